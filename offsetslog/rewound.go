package offsetslog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/offsetslog/internal/rewinds"
	"github.com/seglog/seglog/record"
)

// Rewinds is a hook for the coordinators of transactions and share groups: it has the partitions that may have
// lost acknowledged records. An application does not need it. It returns nil for a nil or read-only Store.
func (s storeHooks) Rewinds() *rewinds.List {
	if s.Store == nil {
		return nil
	}
	return s.rewinds
}

func (p *partition) pendingRewinds() []rewound.Rewind { return p.store.rewinds.Peek(p.name) }

// followRewinds applies the pending rewinds. A partition serves no group while it has one, so all commits
// that this lowers are older than the rewind.
func (s *Store) followRewinds(ctx context.Context) (err error) {
	s.rewinding.Lock()
	defer s.rewinding.Unlock()
	all := s.rewinds.Peek(Topic)
	awaited := map[int64]bool{} // by ID; the others wait for another coordinator
	for _, p := range s.partitions {
		for _, r := range p.pendingRewinds() {
			awaited[r.ID] = true
		}
	}
	for _, r := range all {
		if !awaited[r.ID] {
			continue
		}
		var done []string
		for _, p := range s.partitions {
			if !slices.ContainsFunc(p.pendingRewinds(), r.Is) {
				continue
			}
			failed := p.ready(ctx, true)
			if failed == nil {
				pending := s.rewinds.Pending(p.name)
				i := slices.IndexFunc(pending, r.Is)
				if i < 0 { // it was merged into a later one meanwhile
					continue
				}
				failed = p.rewind(pending[i])
			}
			if failed == nil {
				done = append(done, p.name)
			} else if !errors.Is(failed, errElsewhere) {
				err = errors.Join(err, fmt.Errorf("%s: %w", p.name, failed))
			}
		}
		if len(done) > 0 {
			err = errors.Join(err, s.rewinds.Done([]rewound.Rewind{r}, done...))
		}
	}
	return err
}

// onRewind is the Store's watcher. After a failure, the next request of a group tries again.
func (s *Store) onRewind() {
	if err := s.followRewinds(context.Background()); err != nil && !s.closed.Load() {
		s.dir.Hooks().ReportingLogger(s.opts.Logger).Error("cannot reset the groups after a loss of records", "cause", err)
	}
}

// awaitRewinds returns nil once p has no pending rewind.
func (p *partition) awaitRewinds(ctx context.Context) error {
	for pending := p.pendingRewinds(); len(pending) > 0; pending = p.pendingRewinds() {
		if err := p.store.followRewinds(ctx); err != nil && slices.ContainsFunc(p.pendingRewinds(), pending[0].Is) {
			return fmt.Errorf("%w: %w", ErrNotAvailable, err)
		}
	}
	return nil
}

// rewind removes the members that would otherwise commit their old positions, and lowers the
// offsets that lie beyond the end of the rewound log.
func (p *partition) rewind(r rewound.Rewind) error {
	err := p.update(func(e *encoder) (err error) {
		for _, g := range p.mu.groups {
			if g.mustRejoin(r) {
				err = errors.Join(err, g.removeMembers(e))
			}
		}
		return err
	})
	log := p.log.Load()
	if err != nil || log == nil {
		return err
	}
	p.order.Lock()
	defer p.order.Unlock()
	if err := p.drain(); err != nil {
		return err
	}
	if err := p.lowerOffsets(log, r); err != nil {
		return err
	}
	if err := p.drain(); err != nil {
		return err
	}
	return log.SyncLocal(log.Offsets().End) // also with SyncNever: if this were lost, the group would skip records
}

// lowerOffsets appends the lowered offsets. They stay evidence, because a restored log may end even below r.End.
// p.order must be held.
func (p *partition) lowerOffsets(log *seglog.Log, r rewound.Rewind) error {
	var unchecked seenRecords
	if before := p.unchecked.Load(); before != nil {
		unchecked = slices.Clone(*before)
		defer p.unchecked.CompareAndSwap(before, &unchecked)
	}
	for _, c := range p.commitsBeyond(r) {
		at, err := p.rewrite(log, c, c.mayBeSeen() && c.Offset <= r.End)
		if err != nil {
			return err
		}
		if at >= 0 && unchecked.has(c.record) {
			unchecked.add(at)
		}
	}
	return nil
}

// mustRejoin reports whether a rewind removes the group's members. A truncation concerns only the readers of its
// topic, and consumers in this process notice it by themselves.
func (g *group) mustRejoin(r rewound.Rewind) bool {
	name, _ := layout.ParseDir(r.Log)
	switch {
	case g.modern != nil && len(g.modern.members) == 0:
		return false
	case !r.Truncated:
		return true
	case g.modern == nil && g.classic != nil && g.classic.isInProcess():
		return false
	}
	return g.isSubscribed(name.Topic)
}

func (c *classic) isInProcess() bool {
	for _, m := range c.members {
		if m.clientHost != InProcess {
			return false
		}
	}
	return true
}

// rewoundHeader is on the record of a lowered offset. Its value is Committed.RewoundFrom, in decimal.
const rewoundHeader = "seglog.rewound.v1"

// revisionHeader has Committed.Revision.
const revisionHeader = "seglog.revision.v1"

// readHeaders sets the fields that are not in the record's value.
func (c *Committed) readHeaders(headers []seglog.Header) {
	for _, h := range headers {
		switch h.Key {
		case rewoundHeader:
			c.RewoundFrom, _ = strconv.ParseInt(string(h.Value), 10, 64) // 0 means none
		case revisionHeader:
			c.Revision = string(h.Value)
		}
	}
}

// storedCommit is a committed offset, or the pending offset of a producer.
type storedCommit struct {
	entry
	group      string
	tp         TopicPartition
	producerID int64
}

// commitsBeyond returns what must be written to lower the offsets. The newest record decides between a
// committed offset and a pending one, so it returns all of a group's offsets for the log, in their order.
func (p *partition) commitsBeyond(r rewound.Rewind) (all []storedCommit) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, g := range p.mu.groups {
		var own []storedCommit
		beyond := false
		collect := func(producerID int64, offsets *table) {
			for tp, e := range offsets.all() {
				if tp.String() != r.Log {
					continue
				}
				if e.Offset > r.End && !p.store.rewinds.Spares(r, e.CommitTimestamp) {
					e.RewoundFrom = max(e.RewoundFrom, e.Offset)
					e.Offset, e.LeaderEpoch = r.End, -1
					beyond = true
				}
				own = append(own, storedCommit{e, g.id, tp, producerID})
			}
		}
		collect(record.NoProducerID, &g.offsets)
		for id, offsets := range g.pending {
			collect(id, offsets)
		}
		if beyond {
			all = append(all, own...)
		}
	}
	slices.SortFunc(all, func(a, b storedCommit) int { return cmp.Compare(a.record, b.record) })
	return all
}

// rewrite appends c again, and returns the offset of the record. A pending offset stays part of its transaction. If its
// producer is unknown, the result is -1. p.order must be held.
func (p *partition) rewrite(log *seglog.Log, c storedCommit, seen bool) (at int64, err error) {
	var producer *seglog.Producer
	if c.producerID != record.NoProducerID {
		known, err := log.Producers()
		i := slices.IndexFunc(known, func(k seglog.ProducerInfo) bool { return k.ID == c.producerID })
		if i < 0 {
			return -1, err
		}
		producer = &seglog.Producer{ID: c.producerID, Epoch: known[i].Epoch, Sequence: record.IncrementSequence(known[i].LastSequence, 1), Transactional: true}
		delete(p.sequences, c.producerID)
	}
	e := newEncoder()
	if seen {
		e.seen = append(e.seen, e.len())
	}
	e.offset(c.group, c.tp, c.Committed)
	return p.append(e, producer)
}
