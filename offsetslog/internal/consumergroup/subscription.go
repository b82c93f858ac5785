package consumergroup

import (
	"maps"
	"regexp"
	"slices"
	"time"
)

// Subscribe sets the topics that m subscribes to by name. m must come from Edit.
func (g *Group) Subscribe(m *Member, topics []string) {
	if topics = union(topics); !slices.Equal(topics, m.Topics) {
		m.Topics = topics
		g.Outdate()
	}
}

// SubscribePattern sets the regular expression of m, which must come from Edit. Call Match afterwards.
func (g *Group) SubscribePattern(m *Member, pattern string) {
	if pattern != m.Pattern {
		m.Pattern, m.compiled, m.matched = pattern, nil, nil
		g.Outdate()
	}
}

// Match updates the list of topics that match m's pattern. The pattern must match the whole topic name.
// m must come from Edit. Each member has its own list, because two members may be allowed to see
// different topics.
func (g *Group) Match(m *Member, topics []string, visible func(string) bool) (err error) {
	before := g.matches(m)
	if m.compiled == nil {
		m.compiled, err = regexp.Compile(m.Pattern)
		if err != nil {
			return err
		}
		m.compiled.Longest()
	}
	m.matched = nil
	for _, name := range topics {
		if m.compiled.FindString(name) == name && (visible == nil || visible(name)) {
			m.matched = append(m.matched, name)
		}
	}
	if slices.Sort(m.matched); !slices.Equal(before, m.matched) {
		g.Outdate()
	}
	return nil
}

// matches returns the topics that match m's pattern. For a member that was loaded from the log, it
// returns the stored matches until the member sends a heartbeat.
func (g *Group) matches(m *Member) []string {
	if m.compiled == nil {
		return g.patterns[m.Pattern]
	}
	return m.matched
}

func (g *Group) subscription(m *Member) []string {
	if m.Pattern == "" {
		return m.Topics
	}
	return union(m.Topics, g.matches(m))
}

// Subscribed reports whether any member is subscribed to the topic.
func (g *Group) Subscribed(topic string) bool {
	for _, m := range g.Members {
		if slices.Contains(m.Topics, topic) || slices.Contains(g.matches(m), topic) {
			return true
		}
	}
	return false
}

// For a group with more than smallGroup members, the target assignment is computed at most once per
// assignmentInterval. Without this limit, n joins would cause n computations, each over up to n
// members. (Kafka applies such a limit to every group.)
const (
	smallGroup         = 16
	assignmentInterval = time.Second
)

// Refresh recomputes the target assignments of all members if they are out of date. They are out of
// date if the group has changed, or if the metadata of a subscribed topic has changed. The argument
// `edited` is the member whose request is being handled, and must come from Edit. Refresh checks only
// the topics of that member; the other members' heartbeats check the remaining topics. In a group with
// more than smallGroup members, Refresh does nothing until assignmentInterval has passed since the last
// computation.
func (g *Group) Refresh(edited *Member, lookup func(name string) Topic, now time.Time) {
	changed := func(name string) bool { return g.topics[name] != lookup(name) }
	if g.topics != nil && g.Epoch == g.TargetEpoch && !slices.ContainsFunc(g.subscription(edited), changed) {
		return
	}
	if len(g.Members) > smallGroup && now.Sub(g.assigned) < assignmentInterval {
		return
	}
	g.assigned = now
	g.assignments++
	g.survey(lookup)
	for id, target := range g.assign() {
		m := g.Members[id]
		if m.Target != nil && maps.Equal(m.Target, target) {
			continue
		}
		if m != edited {
			m = g.Edit(id)
		}
		m.Target = target
		g.Outdate()
	}
	g.Epoch = max(g.Epoch, g.TargetEpoch)
	g.TargetEpoch = g.Epoch
}

// survey saves in g the current metadata of all subscribed topics, and the topics that each pattern
// matches.
func (g *Group) survey(lookup func(name string) Topic) {
	topics, patterns := map[string]Topic{}, map[string][]string{}
	for _, m := range g.Members {
		if m.Pattern != "" {
			patterns[m.Pattern] = union(patterns[m.Pattern], g.matches(m))
		}
		for _, name := range g.subscription(m) {
			if _, ok := topics[name]; !ok {
				topics[name] = lookup(name)
			}
		}
	}
	g.topics, g.patterns = topics, patterns
}

// union returns the strings of all the lists in a new slice, sorted and without duplicates.
func union(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
