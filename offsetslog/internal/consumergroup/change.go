package consumergroup

// Begin starts a change to the group. End the change with Commit or Rollback.
func (g *Group) Begin() {
	before := *g
	g.before, g.edited = &before, map[string]*Member{}
}

// set replaces a member, or removes it if m is nil.
func (g *Group) set(id string, m *Member) {
	if _, noted := g.edited[id]; !noted && g.before != nil {
		g.edited[id] = g.Members[id]
	}
	g.Members[id] = m
	if m == nil {
		delete(g.Members, id)
	}
}

// Rollback undoes everything since Begin. After Commit it does nothing.
func (g *Group) Rollback() {
	if g.before == nil {
		return
	}
	for id, old := range g.edited {
		g.set(id, old)
	}
	*g = *g.before
}

// Commit ends the change, and returns the ids of the members that were edited or removed.
func (g *Group) Commit() (ids []string) {
	for id, old := range g.edited {
		if ids = append(ids, id); old != nil {
			g.unindex(old)
		}
	}
	for _, id := range ids {
		if m := g.Members[id]; m != nil {
			g.index(m)
		}
	}
	g.before, g.edited = nil, nil
	return ids
}

// Index builds the lookup maps Group.instances and Group.holders. Call it after replaying the members
// from the log, or after converting them from a classic group.
func (g *Group) Index() {
	for _, m := range g.Members {
		g.index(m)
	}
}

func (g *Group) index(m *Member) {
	if m.InstanceID != "" {
		g.instances[m.InstanceID] = m.ID
	}
	for _, held := range []Set{m.Assigned, m.Revoking} {
		for p := range held {
			g.holders[p] = m.ID
		}
	}
}

func (g *Group) unindex(m *Member) {
	delete(g.instances, m.InstanceID)
	for _, held := range []Set{m.Assigned, m.Revoking} {
		for p := range held {
			if g.holders[p] == m.ID {
				delete(g.holders, p)
			}
		}
	}
}
