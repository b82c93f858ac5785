package offsetslog

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sort"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/revisions"
)

// This file uses committed offsets as evidence that a log has lost its end.

// seenHeaders are on the record of an offset that its log had reached at the commit. An offset without them may have
// been set past the end on purpose.
var seenHeaders = []seglog.Header{{Key: "seglog.seen.v1"}}

// seenRecords has the offsets of the records with seenHeaders, in ascending order.
type seenRecords []seglog.OffsetRange

func (s *seenRecords) note(r *seglog.Record) {
	if len(r.Headers) > 0 && r.Headers[0].Key == seenHeaders[0].Key {
		s.add(r.Offset)
	}
}

func (s *seenRecords) add(offset int64) {
	if n := len(*s); n > 0 && (*s)[n-1].Next == offset {
		(*s)[n-1].Next++
	} else {
		*s = append(*s, seglog.OffsetRange{First: offset, Next: offset + 1})
	}
}

// below drops the records from `end` on. It reuses the slice.
func (s seenRecords) below(end int64) seenRecords {
	s = slices.DeleteFunc(s, func(r seglog.OffsetRange) bool { return r.First >= end })
	if n := len(s); n > 0 {
		s[n-1].Next = min(s[n-1].Next, end)
	}
	return s
}

func (s seenRecords) has(offset int64) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].Next > offset })
	return i < len(s) && s[i].First <= offset
}

// mayBeSeen reports whether the offset can be evidence. That of a partition in another Dir cannot.
func (c *Committed) mayBeSeen() bool {
	return c.Offset > 0 && (c.Revision == "" || revisions.IsShort(c.Revision))
}

// awaitChecked is awaitRewinds. Once after loading, it also rewinds the logs that end below a committed offset.
func (p *partition) awaitChecked(ctx context.Context) error {
	err := p.awaitRewinds(ctx) // the known rewinds explain their offsets
	seen := p.unchecked.Load()
	if err != nil || seen == nil {
		return err
	}
	for tp, end := range p.seenEnds(*seen) {
		err = errors.Join(err, p.store.tracker(tp).Expect(end))
	}
	if err != nil {
		return coordinatorError(err)
	}
	p.unchecked.Store(nil)
	return p.awaitRewinds(ctx)
}

// seenEnds returns the offset that each log is known to have reached before the Dir was opened.
func (p *partition) seenEnds(seen seenRecords) map[TopicPartition]int64 {
	ends := map[TopicPartition]int64{}
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, g := range p.mu.groups {
		for _, offsets := range slices.AppendSeq([]*table{&g.offsets}, maps.Values(g.pending)) {
			for tp, e := range offsets.all() {
				if seen.has(e.record) && !otherTopic(e.TopicID, p.store.logs.Incarnation(tp.Topic, tp.Partition).TopicID) {
					ends[tp] = max(ends[tp], e.Offset)
				}
			}
		}
	}
	return ends
}
