package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/record"
)

const (
	// A step's budget is the number of bytes that it may transfer over a connection. nextBudget uses these
	// constants to adapt the budget to the speed of the connection.
	minBudget, maxBudget = 64 << 10, 16 << 20
	maxGrowth            = 8
	usualStep, slowStep  = 2 * time.Second, 10 * time.Second
)

// nextBudget returns the byte budget of the next step. If the last step was limited by its budget (`full`)
// and took less than usualStep, the budget grows so that a step takes about usualStep. maxGrowth and `most`
// cap that growth. If the last step took longer than slowStep, the budget is halved.
func nextBudget(budget int, full bool, took time.Duration, most int) int {
	switch {
	case full && took < usualStep:
		return min(int(float64(budget)*min(usualStep.Seconds()/took.Seconds(), maxGrowth)), most)
	case took > slowStep:
		return max(budget/2, minBudget)
	}
	return budget
}

// shipment is what one transaction writes to one partition.
type shipment struct {
	source *partition // nil for the state topic
	destination
	batches []packed
	cursor  cursor // the partition's cursor once the shipment is committed
}

func (s *clusterSink) copy(ctx context.Context, parts []*partition) error {
	if len(s.unsaved) > 0 {
		if err := s.transact(ctx, nil); err != nil {
			return err
		}
	}
	parts, err := s.withLeader(ctx, parts)
	if err != nil {
		return err
	}
	s.packer.reset()
	budget, began := s.c.stepBytes(s.budget), time.Now()
	share := max(budget/max(1, len(parts)), minBudget)
	// Prefetch an eighth less than the budget, because the packed batches may be a little larger than the
	// source's batches.
	parts, full := s.c.prefetch(ctx, parts, s.readAt, budget-budget/8, true)
	var all []*shipment
	var leaderless bool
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
		leaderless = leaderless || kafka.IsLeaderless(err)
		if tooLarge := (*tooLargeError)(nil); errors.As(err, &tooLarge) && s.raiseLimit(ctx, p, tooLarge.size) {
			return errRestart
		}
		if err == nil {
			all = append(all, sh)
		} else if err := s.c.failSource(ctx, err, p); err != nil {
			return err
		}
	}
	if len(all) == 0 {
		return nil
	}
	full = full || s.packer.size >= budget/2
	if err := s.transact(ctx, all); err != nil {
		return err
	}
	s.budget = nextBudget(s.budget, full, time.Since(began), maxBudget)
	for _, sh := range all {
		var records, bytes int64
		for _, b := range sh.batches {
			records, bytes = records+int64(b.Count()), bytes+int64(b.Size())
		}
		s.c.advance(sh.source, sh.cursor.Next, records, bytes)
	}
	return nil
}

// withLeader returns the partitions whose destination has a leader. It deactivates the others to keep them
// out of the transaction, because a cluster cannot end a transaction that includes a leaderless partition.
func (s *clusterSink) withLeader(ctx context.Context, parts []*partition) (led []*partition, err error) {
	if len(parts) == 0 || len(s.destinations) == 1 {
		return parts, nil
	}
	var all []*kafka.Partition
	for _, p := range parts {
		all = append(all, s.destinations[p.TopicPartition].Partition)
	}
	if err := s.client.FindLeaders(ctx, all); err != nil {
		return nil, err
	}
	for _, p := range parts {
		if s.destinations[p.TopicPartition].Leader >= 0 {
			led = append(led, p)
		} else if err := s.c.fail(ctx, fmt.Errorf("in the target: %w", kafka.ErrLeaderless), p); err != nil {
			return nil, err
		}
	}
	return led, nil
}

func (s *clusterSink) readAt(p *partition) (*cursor, int64) {
	cur := &s.positions[p.TopicPartition].cursor
	return cur, max(cur.unchecked(), p.bounds.Start)
}

// gather builds the shipment for one partition. It reads committed records until the packer has `budget`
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
	s.packer.begin(sh.maxBatch)
	if err := s.pack(ctx, sh, budget); err != nil {
		return nil, err
	}
	err = s.packer.flush()
	sh.batches = s.packer.batches
	if err != nil {
		return nil, err
	}
	return sh, pos.checkLast(ctx, p, &s.c.it)
}

// pack gives records to the packer, and moves the shipment's cursor past them.
func (s *clusterSink) pack(ctx context.Context, sh *shipment, budget int) error {
	p, cur, k := sh.source, &sh.cursor, &s.packer
	copied := *cur // what earlier shipments have copied
	open := cur.stillOpen(p)
	_, from := s.readAt(p)
	for b, err := range p.log.Batches(ctx, from, p.stop, true) {
		if err == nil && b.IsControl() {
			open, err = copied.endTransaction(open, b)
		}
		if err != nil {
			return err
		}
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
		// s.c.it reuses its records, but only after two more calls of Next. The loop above has made at most
		// one since it set `last`, so `last` is still valid.
		cur.noteLast(b, last)
		cur.Open, p.lastBatch = slices.Clone(open), b.Size()
		if k.pending() >= budget {
			cur.Next = from
			return nil
		}
	}
	cur.Next = max(p.stop, cur.Last+1)
	if cur.Last < 0 {
		cur.Skipped = max(0, cur.Next-from)
	}
	return nil
}

// transact writes the shipments, their positions and s.unsaved in one transaction. After an error the
// positions in memory are wrong, so the session must end.
func (s *clusterSink) transact(ctx context.Context, all []*shipment) error {
	// Try to end the transaction even after ctx is canceled, because an open transaction blocks the target's
	// read_committed consumers.
	late, cancel := kafka.Lingering(ctx)
	defer cancel()
	parts := []*kafka.Partition{s.state.Partition}
	for _, sh := range all {
		if len(sh.batches) > 0 {
			parts = append(parts, sh.Partition)
		}
	}
	err := s.producer.Begin(late, parts)
	if err == nil {
		if err = s.write(late, all); err == nil {
			return s.producer.End(late, true)
		}
		_ = s.producer.End(late, false) // on failure, the next session or a timeout aborts the transaction
	}
	var refusal *kafka.PartitionError
	if errors.As(err, new(*kafka.MissingError)) {
		return fmt.Errorf("%w: %v", errStale, err)
	} else if !errors.As(err, &refusal) {
		return err
	}
	for _, sh := range all {
		if sh.Partition == refusal.Partition {
			if kafka.MayBeCodec(refusal.Err) && s.disableCodec(sh.batches) {
				return errRestart
			}
			if err = refusal.Err; !isForcible(err) {
				err = fmt.Errorf("the target refuses a record at or after offset %d: %w", sh.batches[0].runs[0].source, err)
			}
			return cmp.Or(s.c.fail(ctx, err, sh.source), errRestart)
		}
	}
	return err
}

// acceptedCodec returns the codec with which to send records whose source batch has the codec `own`. Some
// managed services accept only gzip, or no compression at all.
func (s *clusterSink) acceptedCodec(own record.Codec) record.Codec {
	for _, codec := range []record.Codec{own, record.Gzip} {
		if !s.refusedCodecs[codec] {
			return codec
		}
	}
	return record.None
}

// disableCodec adds one codec of the refused batches to s.refusedCodecs. It picks gzip only if the batches
// use no other codec. It returns false if none of the batches is compressed.
func (s *clusterSink) disableCodec(refused []packed) bool {
	for _, codec := range []record.Codec{record.Zstd, record.LZ4, record.Snappy, record.Gzip} {
		if slices.ContainsFunc(refused, func(b packed) bool { return b.Codec() == codec }) {
			s.refusedCodecs[codec] = true
			return true
		}
	}
	return false
}

// write sends the shipments and then the records of the state topic, within the open transaction.
func (s *clusterSink) write(ctx context.Context, all []*shipment) error {
	if err := s.send(ctx, all); err != nil {
		return err
	}
	for _, sh := range all {
		p := sh.source
		pos := s.positions[p.TopicPartition]
		for _, gone := range pos.forget(p.bounds.Start, p.oldestGroup) {
			s.unsaved = append(s.unsaved, stateRecord(pageKey(s.name, p.TopicPartition, gone), nil))
		}
		pos.cursor = sh.cursor
		s.unsaved = append(s.unsaved, stateRecord(positionKey(s.name, p.TopicPartition), pos))
	}
	s.packer.begin(s.state.maxBatch)
	for i := range s.unsaved {
		if err := s.packer.add(&s.unsaved[i], record.None); err != nil {
			return fmt.Errorf("%s: %w", s.state.URL(), err)
		}
	}
	if err := s.packer.flush(); err != nil {
		return fmt.Errorf("%s: %w", s.state.URL(), err)
	}
	s.unsaved = nil
	return s.send(ctx, []*shipment{{destination: s.state, batches: s.packer.batches}})
}

// send sends the batches of the shipments, and notes the offsets that they get.
func (s *clusterSink) send(ctx context.Context, all []*shipment) error {
	batches := map[*kafka.Partition][]record.Batch{}
	for _, sh := range all {
		for _, b := range sh.batches {
			batches[sh.Partition] = append(batches[sh.Partition], b.Batch)
		}
	}
	bases, err := s.producer.Send(ctx, batches)
	for _, sh := range all {
		for i := 0; err == nil && sh.source != nil && i < len(sh.batches); i++ {
			err = s.pair(ctx, sh, i, bases[sh.Partition][i])
		}
	}
	return err
}

// pair adds the offsets of the batch sh.batches[i] to the partition's mapping from source offsets to target
// offsets. `base` is the offset at which the target has stored the batch. If `base` is higher than expected,
// pair checks the gap for records of other writers.
func (s *clusterSink) pair(ctx context.Context, sh *shipment, i int, base int64) error {
	tp := sh.source.TopicPartition
	pos := s.positions[tp]
	expected := pos.TargetEnd
	if i == 0 && pos.TargetEnd > pos.TargetStart {
		expected++ // the marker of the previous transaction
	}
	if base < expected {
		return fmt.Errorf("%w: %s has put a batch at offset %d, want at least %d", errStale, sh.URL(), base, expected)
	}
	if base > expected && pos.Foreign < 0 {
		if foreign, err := s.hasRecords(ctx, sh.Partition, pos.TargetEnd, base); err != nil {
			return err
		} else if foreign {
			pos.Foreign = pos.TargetEnd
		}
	}
	for _, r := range sh.batches[i].runs {
		if pos.pair(offsetRun{r.source, base + r.target, r.count}) {
			full := pos.full[len(pos.full)-1]
			s.unsaved = append(s.unsaved, stateRecord(pageKey(s.name, tp, full), storedPage{stateVersion, full}))
		}
	}
	return nil
}

// hasRecords reports whether the target may have committed records in [from, to). The aborted records of a
// killed run do not count.
func (s *clusterSink) hasRecords(ctx context.Context, d *kafka.Partition, from, to int64) (bool, error) {
	if err := s.client.Refresh(ctx, []*kafka.Partition{d}); err != nil || d.Err != nil {
		return false, cmp.Or(err, d.Err)
	}
	if stable, _ := d.LastStableOffset(); stable < to {
		return true, nil
	}
	for b, err := range d.CommittedBatches(ctx, max(from, d.Offsets().Start), to) {
		if kafka.IsDenied(err) {
			return true, nil
		} else if err != nil {
			return false, err
		} else if b.IsControl() || b.Count() == 0 {
			continue
		}
		if b.ProducerID() == s.producer.ID() && !s.c.opts.Force.Match(d.Topic) {
			err = &kafka.PartitionError{Partition: d, Err: fmt.Errorf("%w: the target has copied records at offset %d, but has lost their position", ErrDiverged, b.BaseOffset())}
		}
		return true, err
	}
	return false, nil
}
