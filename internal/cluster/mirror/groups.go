package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog"
)

// groupStore reads and commits the offsets of groups in a target.
type groupStore interface {
	fetcher
	Commit(context.Context, offsetslog.CommitRequest) error
}

// groupMover copies the offsets of groups during one session.
type groupMover struct {
	c    *Copier
	sink sink
	// nextRead is when the source's groups should be read again. It is zero before the first read.
	nextRead time.Time
	// sourceGroups is the result of the last read. The field `pending` is true until the method move has
	// processed that result.
	sourceGroups Groups
	pending      bool
	// reached holds the translated offsets that a group is known to have reached or passed in the target. The
	// method move need not commit them. Each key names a group, a partition and an offset.
	reached map[offsetslog.GroupOffset]bool
}

func newGroupMover(c *Copier, s sink) *groupMover { return &groupMover{c: c, sink: s} }

// read reads the source's groups: once in a session, or periodically with Options.Follow.
func (g *groupMover) read(ctx context.Context) (err error) {
	c, began := g.c, time.Now()
	if c.opts.NoGroups {
		g.setOldestGroups()
		return nil
	}
	if !g.nextRead.IsZero() && (!c.opts.Follow || began.Before(g.nextRead)) {
		return nil
	}
	g.sourceGroups, err = c.source.Groups(ctx)
	// Reading many groups is slow. Delay the next read so that these reads take at most a tenth of the
	// session's time.
	g.nextRead, g.pending = began.Add(max(groupsEvery*c.opts.Interval, 10*time.Since(began))), err == nil
	if err != nil {
		return g.fail(ctx, fmt.Errorf("read the groups of the source: %w", err))
	}
	for _, group := range slices.Sorted(maps.Keys(g.sourceGroups.Shares)) {
		if err := g.sourceGroups.Shares[group]; err != nil {
			c.warnf("the share group %q is not moved, or only in part: read its start offsets: %v", group, err)
		}
	}
	g.setOldestGroups()
	return nil
}

// setOldestGroups updates oldestGroup in each partition.
func (g *groupMover) setOldestGroups() {
	for _, p := range g.c.parts {
		p.oldestGroup = math.MaxInt64
	}
	for _, o := range g.sourceGroups.Offsets {
		if p := g.c.parts[o.TopicPartition]; p != nil && o.Offset >= 0 {
			p.oldestGroup = min(p.oldestGroup, o.Offset)
		}
	}
}

// fail handles the result of reading or moving the groups. If ctx has ended or err is transient, it returns
// err, and the session ends. In all other cases it stores err for Copier.Err, and returns nil. Storing nil
// clears an earlier failure.
func (g *groupMover) fail(ctx context.Context, err error) error {
	if ctx.Err() != nil || isTransient(err) {
		return err
	}
	if err != nil && g.c.opts.Persist {
		g.c.warnf("%v", err)
	}
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	g.c.groupErr = err
	return nil
}

// move translates the offsets from the last read, and commits them in the target. An offset beyond the copied
// records is lowered to the end of those records.
func (g *groupMover) move(ctx context.Context) error {
	if !g.pending {
		return nil
	}
	wanted, reached := map[string][]offsetslog.GroupOffset{}, map[offsetslog.GroupOffset]bool{}
	concerned := map[*partition]bool{}
	for _, o := range g.sourceGroups.Offsets {
		if p := g.c.parts[o.TopicPartition]; p != nil && p.active {
			if o.Offset >= 0 {
				o.Offset = g.sink.translate(p, o)
			}
			if g.reached[o] {
				reached[o] = true
			} else {
				wanted[o.Group], concerned[p] = append(wanted[o.Group], o), true
			}
		}
	}
	if len(concerned) > 0 {
		if err := g.sink.confirm(ctx, slices.Collect(maps.Keys(concerned))); err != nil {
			return err
		}
	}
	g.pending, g.reached = false, reached
	var first error
	// Share groups come last, so that the other groups are moved even if the target's share coordinator is
	// unavailable.
	names := slices.Sorted(maps.Keys(wanted))
	for _, group := range slices.Concat(slices.DeleteFunc(slices.Clone(names), g.isShare), slices.DeleteFunc(names, func(name string) bool { return !g.isShare(name) })) {
		switch err := g.moveGroup(ctx, group, wanted[group]); {
		case ctx.Err() != nil:
			return err
		case isTransient(err):
			return fmt.Errorf("move the group %q: %w", group, err)
		case errors.Is(err, offsetslog.ErrNonEmptyGroup):
			g.c.warnf("the group %q has members in the target, so its offsets are not moved", group)
		case err != nil && first == nil:
			first = fmt.Errorf("move the group %q: %w", group, err)
		}
	}
	return g.fail(ctx, first)
}

func (g *groupMover) isShare(group string) bool {
	_, is := g.sourceGroups.Shares[group]
	return is
}

func (g *groupMover) moveGroup(ctx context.Context, group string, offsets []offsetslog.GroupOffset) error {
	if g.isShare(group) {
		return g.moveShareGroup(ctx, group, offsets)
	}
	store, err := g.sink.groups()
	if err != nil {
		return err
	}
	return g.moveOffsets(ctx, store, group, offsets)
}

// moveOffsets moves a group's offsets forward in the target. It never moves an offset back, because the group
// may have consumed further in the target.
func (g *groupMover) moveOffsets(ctx context.Context, store groupStore, group string, offsets []offsetslog.GroupOffset) error {
	fetched, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: group})
	if err != nil {
		return err
	}
	has := map[offsetslog.TopicPartition]int64{}
	for _, f := range fetched {
		has[f.TopicPartition] = f.Offset
	}
	commit := offsetslog.CommitRequest{Group: group}
	for _, o := range offsets {
		if at, ok := has[o.TopicPartition]; !ok || at < o.Offset {
			commit.Offsets = append(commit.Offsets, offsetslog.Commit{TopicPartition: o.TopicPartition, Offset: o.Offset, LeaderEpoch: -1})
		} else if at > o.Offset && o.Offset >= 0 {
			g.c.warnf("the group %q has a higher offset in the target for the topic %s, and is not moved back", group, o.Topic)
		}
	}
	if len(commit.Offsets) > 0 {
		if err := store.Commit(ctx, commit); err != nil {
			return err
		}
		g.c.movedGroups[group] = true
		g.c.mu.Lock()
		g.c.totals.Groups = len(g.c.movedGroups)
		g.c.mu.Unlock()
	}
	for _, o := range offsets {
		g.reached[o] = true
	}
	return nil
}
