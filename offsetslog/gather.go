package offsetslog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
)

// This file finds the groups that were stored under another partition count. A group's partition is a hash of its id,
// so when the topic grows, most groups belong in another partition than the one that has their records.

// homeOf returns the partition in which a group belongs.
func (s *Store) homeOf(group string) *partition {
	return s.partitions[PartitionFor(group, s.Partitions())]
}

// gatherOnce calls gather before the first request to a read-only Store. Open does so for a writable one.
func (s *Store) gatherOnce(ctx context.Context) error {
	if s.dir != nil {
		return nil
	}
	return s.gather(ctx)
}

// gather loads all partitions, and moves each group to the partition in which it belongs. A read-only Store does so in
// memory. It skips a partition that is unavailable, whose own groups get its error.
func (s *Store) gather(ctx context.Context) error {
	s.gathering.Lock()
	defer s.gathering.Unlock()
	if !s.whole || s.gathered {
		return nil
	}
	for _, p := range s.partitions {
		if err := p.ready(ctx, true); err != nil && ctx.Err() != nil {
			return err
		}
	}
	for _, p := range s.partitions {
		if err := p.moveMisplaced(ctx); err != nil {
			return fmt.Errorf("move groups out of %s: %w", p.name, err)
		}
	}
	s.gathered = s.dir == nil
	return nil
}

// moveMisplaced copies each misplaced group before it removes it, so the next Open completes an interrupted move.
func (p *partition) moveMisplaced(ctx context.Context) error {
	s := p.store
	p.mu.RLock()
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(p.mu.groups)), func(id string) bool { return s.homeOf(id) == p })
	p.mu.RUnlock()
	// The offsets must be those that remain after any loss of records.
	ids = slices.DeleteFunc(ids, func(id string) bool {
		home := s.homeOf(id)
		return !home.loaded.Load() || p.awaitChecked(ctx) != nil || home.awaitChecked(ctx) != nil
	})
	if len(ids) == 0 {
		p.hasMisplaced.Store(false)
		return nil
	}
	slices.Sort(ids)
	if s.dir == nil {
		for _, id := range ids {
			p.moveInMemory(id)
		}
		return nil
	}
	membership, err := p.membershipRecords(ctx, ids)
	if err != nil {
		return err
	}
	// A group with pending offsets also stays, because the marker comes here. EndTransactionIn then moves it again.
	again := p.hasMisplaced.Load()
	p.mu.RLock()
	open := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return p.mu.groups[id] == nil || len(p.mu.groups[id].pending) == 0 })
	p.mu.RUnlock()
	for _, id := range ids {
		if err := s.homeOf(id).adopt(id, p.currentOffsets(id), membership[id], again); err != nil {
			return err
		}
	}
	return p.update(func(e *encoder) error {
		for _, id := range ids {
			if g := p.mu.groups[id]; g != nil && !slices.Contains(open, id) {
				g.tombstones(e)
			}
		}
		p.hasMisplaced.Store(len(open) > 0)
		return nil
	})
}

// currentOffsets returns the committed offsets of a group, without those of deleted partitions.
func (p *partition) currentOffsets(id string) (current table) {
	p.mu.RLock()
	var all []Fetched
	if g := p.mu.groups[id]; g != nil {
		for tp, e := range g.offsets.all() {
			all = append(all, Fetched{TopicPartition: tp, Committed: e.Committed})
		}
	}
	p.mu.RUnlock()
	for _, f := range all {
		if !p.outdated(id, f) {
			current.put(f.TopicPartition, entry{f.Committed, math.MaxInt64}) // no deletion follows it
		}
	}
	return current
}

// lacks reports whether a commit from another partition is newer than the group's own. g may be nil.
func (g *group) lacks(tp TopicPartition, other entry, winsTies bool) bool {
	if g == nil {
		return true
	}
	own, has := g.offsets.get(tp)
	return !has || own.CommitTimestamp < other.CommitTimestamp || winsTies && own.CommitTimestamp == other.CommitTimestamp
}

func (g *group) hasMembership() bool { return g != nil && (g.classic != nil || g.modern != nil) }

// adopt stores the offsets that are newer than the group's own, and the membership if it has none. It returns when they
// are on disk. Set winsTies if the group's own offsets may be earlier copies from the same partition.
func (p *partition) adopt(id string, offsets table, membership []seglog.Record, winsTies bool) error {
	resumes := false
	err := p.update(func(e *encoder) error {
		g := p.mu.groups[id]
		if resumes = !g.hasMembership(); resumes {
			for _, r := range membership {
				e.rawTombstone(string(r.Key))
				e.buf = append(e.buf, r.Value...)
				e.ends[len(e.ends)-1] = len(e.buf)
			}
		}
		for tp, c := range offsets.all() {
			if g.lacks(tp, c, winsTies) {
				e.offset(id, tp, c.Committed)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.lock()
	if g := p.mu.groups[id]; resumes && g != nil {
		p.resumeLocked(g)
	}
	p.unlock()
	if log := p.log.Load(); log != nil && p.store.opts.Sync == seglog.SyncNever {
		return log.Sync()
	}
	return nil
}

// membershipRecords returns the records of the sorted groups that are no offsets, as a compaction would leave them.
func (p *partition) membershipRecords(ctx context.Context, ids []string) (map[string][]seglog.Record, error) {
	latest := map[string]seglog.Record{}
	opts := &seglog.IterOptions{Isolation: seglog.ReadLogEnd, SkipDamaged: true}
	for r, err := range p.log.Load().Records(ctx, seglog.FromStart, opts) {
		if errors.Is(err, seglog.ErrCorrupt) { // loading has counted it
			continue
		} else if fault.IsMissed(err) {
			return p.membershipRecords(ctx, ids)
		} else if err != nil {
			return nil, err
		}
		k, err := viewKey(r.Key)
		if _, wanted := slices.BinarySearch(ids, string(k.group)); err != nil || !wanted || !k.kind.Known() || k.kind.IsOffset() {
			continue
		}
		if delete(latest, string(r.Key)); r.Value != nil {
			latest[string(r.Key)] = seglog.Record{Offset: r.Offset, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
		}
	}
	byGroup := map[string][]seglog.Record{}
	for _, r := range slices.SortedFunc(maps.Values(latest), func(a, b seglog.Record) int { return cmp.Compare(a.Offset, b.Offset) }) {
		k, _ := viewKey(r.Key) // it was decoded above
		byGroup[string(k.group)] = append(byGroup[string(k.group)], r)
	}
	return byGroup, nil
}

// moveInMemory is the move of a read-only Store.
func (p *partition) moveInMemory(id string) {
	offsets, home := p.currentOffsets(id), p.store.homeOf(id)
	p.mu.Lock()
	from := p.mu.groups[id]
	p.mu.offsets -= from.offsets.len()
	delete(p.mu.groups, id)
	p.mu.Unlock()

	home.mu.Lock()
	defer home.mu.Unlock()
	g := home.mu.group([]byte(id))
	if !g.hasMembership() {
		g.classic, g.modern = from.classic, from.modern
	}
	home.mu.offsets -= g.offsets.len()
	for tp, c := range offsets.all() {
		if g.lacks(tp, c, false) {
			g.offsets.put(tp, c)
		}
	}
	home.mu.offsets += g.offsets.len()
	home.mu.tidy(g)
}
