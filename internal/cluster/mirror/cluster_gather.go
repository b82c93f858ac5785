package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// shipment is what one round writes to one partition.
type shipment struct {
	source *partition
	destination
	batches []packed
	cursor  cursor // the partition's cursor after these batches
	first   bool   // these are the transaction's first batches in the partition
}

// gatherRound builds the shipments of one round. It passes the error of a partition to the function `failed`,
// and stops if that function returns an error. The result `full` reports that the budget has limited the round,
// and that no partition has failed.
func (s *clusterSink) gatherRound(ctx context.Context, parts []*partition, failed func(*partition, error) error) (round []*shipment, full bool, err error) {
	s.packer.reset()
	budget := s.c.roundBytes(s.budget)
	share := max(budget/max(1, len(parts)), minBudget)
	// Prefetch an eighth less than the budget, because the packed batches may be a little larger than the
	// source's batches.
	parts, full = s.c.prefetch(ctx, parts, s.readAt, budget-budget/8, true)
	var leaderless, anyFailed bool
	for _, p := range parts {
		if s.packer.size >= budget {
			break
		}
		limit := min(budget, s.packer.size+share)
		if p.prefetched {
			limit = budget
		} else if leaderless {
			// Skip the partitions that were not prefetched. A broker may be down, and each read would then
			// wait for its own timeout.
			continue
		}
		sh, err := s.gather(ctx, p, limit)
		if err == nil {
			round = append(round, sh)
			continue
		}
		anyFailed, leaderless = true, leaderless || kafka.IsLeaderless(err)
		if err := failed(p, err); err != nil {
			return nil, false, err
		}
	}
	return round, (full || s.packer.size >= budget/2) && !anyFailed, nil
}

// gatherMore is gatherRound for a transaction that is already open. It returns no shipments if the source is
// slow or a partition fails. The transaction then commits, and the next step meets the error again and handles
// it.
func (s *clusterSink) gatherMore(ctx context.Context, parts []*partition) (round []*shipment, full bool) {
	ctx, cancel := context.WithTimeout(ctx, slowRound)
	defer cancel()
	round, full, _ = s.gatherRound(ctx, parts, func(_ *partition, err error) error { return err })
	return round, full
}

func (s *clusterSink) readAt(p *partition) (*cursor, int64) {
	cur := &s.positions[p.TopicPartition].cursor
	return cur, max(cur.unchecked(), p.bounds.Start)
}

// gather builds the shipment for one partition. It reads committed records until the packer holds `budget`
// bytes.
func (s *clusterSink) gather(ctx context.Context, p *partition, budget int) (*shipment, error) {
	pos := s.positions[p.TopicPartition]
	if err := pos.checkBounds(p); err != nil {
		return nil, err
	}
	origins, err := s.c.inflows.origins(p, pos.unchecked(), pos.TargetID)
	if err != nil {
		return nil, err
	}
	pos.Origins = slices.Compact(slices.Sorted(slices.Values(append(origins, pos.Origins...))))
	sh := &shipment{source: p, destination: s.destinations[p.TopicPartition], cursor: pos.cursor}
	s.packer.begin(sh.maxBatch, p.ratio)
	if err = s.pack(ctx, sh, budget); err == nil {
		err = s.packer.flush()
	}
	sh.batches, p.ratio = s.packer.batches, s.packer.ratio
	if p.log.local() == nil {
		if err == nil {
			err = pos.checkLast(ctx, p, &s.c.it)
		}
		return sh, err
	}
	if err == nil {
		if err = sh.cursor.checkRevision(p, sh.cursor.copied()); err == nil {
			return sh, nil
		} else if isForcible(err) {
			err = fmt.Errorf("the source keeps changing while it is read: %w", seglog.ErrTruncated)
		}
	}
	// If the change concerns no record that the target has, the next step reads again with a new revision.
	return nil, cmp.Or(pos.checkRevision(p, pos.copied()), err)
}

// pack gives records to the packer, and moves the shipment's cursor past them.
func (s *clusterSink) pack(ctx context.Context, sh *shipment, budget int) error {
	p, cur, k := sh.source, &sh.cursor, &s.packer
	copied := *cur // what earlier shipments have copied
	open := cur.stillOpen(p)
	_, from := s.readAt(p)
	reached := from
	var kept record.Record // the last copied record, if others were skipped after it
	for b, err := range p.batches(ctx, from, p.stop, cur.Times, true, func() bool { return len(open) > 0 }) {
		if err == nil && b.IsControl() {
			open, err = copied.endTransaction(open, b)
		}
		if err != nil {
			return err
		}
		reached = b.NextOffset()
		if b.IsControl() {
			continue
		}
		var last *record.Record
		for r, err := range b.Records(&s.c.it) {
			if err != nil {
				return err
			}
			if r.Offset < from {
				continue
			}
			if r.Offset >= p.stop {
				break
			}
			if !cur.Times.has(r.Timestamp) {
				if last != nil && last != &kept {
					kept = last.Clone()
					last = &kept
				}
				continue
			}
			if err := k.add(r, s.acceptedCodec(b.Codec())); err != nil {
				return err
			}
			if last, from = r, r.Offset+1; k.pending() >= budget {
				break
			}
		}
		if last == nil {
			continue
		}
		if b.IsTransactional() && !slices.Contains(open, b.ProducerID()) {
			open = append(open, b.ProducerID())
		}
		// `last` points into the iterator s.c.it, which overwrites a record only after two more calls of Next.
		// The loop above has called Next at most once since it set `last`, or has cloned the record.
		cur.noteLast(b, last)
		cur.Open, p.lastBatch = slices.Clone(open), b.Size()
		if k.pending() >= budget {
			cur.Next = from
			return nil
		}
	}
	if reached < p.stop { // the rest is aborted, a gap or outside the range, unless the source has lowered its read limit
		if ok, err := p.stillReaches(); err != nil {
			return err
		} else if !ok {
			p.stop = max(reached, cur.Next)
			p.until = p.stop
		}
	}
	cur.Next = max(p.stop, cur.Last+1)
	if cur.Last < 0 {
		cur.Skipped = max(0, cur.Next-from)
	}
	return nil
}
