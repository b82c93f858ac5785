package rewound

// This file has how far the consumers in this process have read. That shows whether an offset which a program commits
// by hand was read before a rewind or after it.

// maxIdleGroups limits how many groups without a consumer a Tracker remembers.
const maxIdleGroups = 256

// progress is how far a group has read one partition.
type progress struct {
	consumers int
	read      int64 // among the records that the partition has now
	// The group has read the offsets from `cut` to `replaced` before a rewind gave them to other records.
	cut, replaced int64
}

func (p *progress) rewind(end int64) {
	if p.read <= end {
		return
	}
	if p.replaced <= p.read || end < p.cut {
		p.cut = end
	}
	p.replaced = max(p.replaced, p.read)
	p.read = end
}

// Join registers a consumer of a group, until Leave.
func (t *Tracker) Join(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.groups == nil {
		t.groups = map[string]*progress{}
	}
	if t.groups[group] == nil {
		t.groups[group] = new(progress)
	}
	t.groups[group].consumers++
}

// Leave follows Join.
func (t *Tracker) Leave(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.groups[group]
	p.consumers--
	if p.consumers == 0 && len(t.groups) > maxIdleGroups {
		delete(t.groups, group)
	}
}

// Reached records the position of a consumer that has joined. The position is valid as of the mark.
func (t *Tracker) Reached(group string, position int64, m Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.groups[group]
	p.read = max(p.read, min(position, t.cuts.Since(int64(m))))
}

// Limit returns the offset that a group may commit in place of `offset`. That is lower if a running consumer has
// reached the offset only before a rewind.
func (t *Tracker) Limit(group string, offset int64) int64 {
	if t == nil {
		return offset
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.groups[group]; p != nil && p.consumers > 0 && p.read < offset && offset <= p.replaced {
		return p.cut
	}
	return offset
}

// MayBeOfEpochZero reports whether a group may have reached an offset among the records that epoch 0 has lost.
func (t *Tracker) MayBeOfEpochZero(group string, offset int64) bool {
	log := t.attached()
	if log == nil || offset > log.EpochZeroEnd() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.groups[group]
	return p == nil || p.read < offset
}
