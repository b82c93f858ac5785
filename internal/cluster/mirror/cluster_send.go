package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// transaction is the open transaction of a step.
type transaction struct {
	// added holds the partitions of the target that the transaction includes.
	added map[*kafka.Partition]bool
	// sources lists the partitions for which the transaction stores a new position.
	sources []*partition
	sent    map[*partition]Totals
}

func newTransaction() *transaction {
	return &transaction{added: map[*kafka.Partition]bool{}, sent: map[*partition]Totals{}}
}

func (s *clusterSink) copy(ctx context.Context, parts []*partition) error {
	if len(s.unsaved) > 0 {
		if err := s.save(ctx); err != nil {
			return err
		}
	}
	if len(parts) == 0 {
		return nil
	}
	if err := s.awaitThrottle(ctx); err != nil {
		return err
	}
	parts, err := s.withLeader(ctx, parts)
	if err != nil {
		return err
	}
	began := time.Now()
	round, full, err := s.gatherRound(ctx, parts, func(p *partition, err error) error {
		if tooLarge := (*tooLargeError)(nil); errors.As(err, &tooLarge) && s.raiseLimit(ctx, p, tooLarge.size) {
			return errRestart
		}
		return s.c.failSource(ctx, err, p)
	})
	if err != nil || len(round) == 0 {
		return err
	}
	// Try to end the transaction even after ctx is canceled, because an open transaction blocks the target's
	// read_committed consumers.
	late, cancel := kafka.Lingering(ctx)
	defer cancel()
	txn, limit, opened := newTransaction(), s.maxRounds, s.startTimer()
	s.maxRounds = 1 // if the transaction fails, the next transaction has only one round
	for rounds, roundBegan := 1, began; len(round) > 0; rounds++ {
		sending := s.startTimer()
		if err := s.sendRound(late, txn, round); err != nil {
			return s.explainTimeout(s.abort(ctx, txn, round, err), opened)
		}
		s.adaptBudget(full, time.Since(roundBegan), sending)
		if !full {
			break
		}
		if rounds == limit {
			limit *= 2
			break
		}
		roundBegan = time.Now()
		_, pause := s.Throttle.Pauses() // the next round would have to wait that long
		round, full = s.gatherMore(ctx, s.c.nextRound(ctx, began.Add(-pause), parts, s.readAt))
	}
	if err := s.commit(ctx, late, txn); err != nil {
		return s.explainTimeout(err, opened)
	}
	s.maxRounds = limit
	return nil
}

// save writes s.unsaved in a transaction of its own.
func (s *clusterSink) save(ctx context.Context) error {
	if err := s.awaitThrottle(ctx); err != nil {
		return err
	}
	late, cancel := kafka.Lingering(ctx)
	defer cancel()
	txn := newTransaction()
	if err := s.sendRound(late, txn, nil); err != nil {
		return s.abort(ctx, txn, nil, err)
	}
	return s.commit(ctx, late, txn)
}

// freshLeader is how long the answer of a leader saves the round trip of withLeader.
const freshLeader = 500 * time.Millisecond

// withLeader returns the partitions that have a leader in the target, and deactivates the others. A transaction
// that included a partition without a leader could not end, and would block the transactional id.
func (s *clusterSink) withLeader(ctx context.Context, parts []*partition) (led []*partition, err error) {
	if len(s.destinations) == 1 {
		return parts, nil
	}
	var all []*kafka.Partition
	for _, p := range parts {
		all = append(all, s.destinations[p.TopicPartition].Partition)
	}
	if !slices.ContainsFunc(all, func(d *kafka.Partition) bool { return time.Since(s.answered[d]) > freshLeader }) {
		return parts, nil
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

// sendRound adds the partitions of the shipments to the transaction, and sends their batches. It advances
// s.positions, but does not write those positions to the state topic.
func (s *clusterSink) sendRound(ctx context.Context, txn *transaction, round []*shipment) error {
	var missing []*kafka.Partition
	if !txn.added[s.state.Partition] {
		missing = append(missing, s.state.Partition)
	}
	for _, sh := range round {
		sh.first = len(sh.batches) > 0 && !txn.added[sh.Partition]
		if sh.first {
			missing = append(missing, sh.Partition)
		}
	}
	if err := s.producer.Add(ctx, missing); err != nil {
		return err
	}
	for _, d := range missing {
		txn.added[d] = true
	}
	if err := s.send(ctx, round); err != nil {
		return err
	}
	for _, sh := range round {
		s.positions[sh.source.TopicPartition].cursor = sh.cursor
		sent, known := txn.sent[sh.source]
		if !known {
			txn.sources = append(txn.sources, sh.source)
		}
		for _, b := range sh.batches {
			sent.Records += int64(b.Count())
			sent.Bytes += int64(b.Size())
		}
		txn.sent[sh.source] = sent
	}
	return nil
}

// commit writes the new positions and s.unsaved, and commits the transaction. It then advances the partitions that
// show the commit, and deactivates the others. It sends its requests with the context `late`, which outlasts ctx.
func (s *clusterSink) commit(ctx, late context.Context, txn *transaction) error {
	if err := s.sendState(late, txn.sources); err != nil {
		return s.abort(ctx, txn, nil, err)
	}
	if err := s.producer.End(late, true); err != nil {
		return err
	}
	ends := map[*kafka.Partition]int64{s.state.Partition: s.checked}
	for _, p := range txn.sources {
		if d := s.destinations[p.TopicPartition].Partition; txn.added[d] {
			ends[d] = s.positions[p.TopicPartition].TargetEnd
		}
	}
	unconfirmed := s.awaitEnd(late, s.producer, ends)
	clear(s.answered)
	for d := range ends {
		if !slices.Contains(unconfirmed, d) {
			s.answered[d] = time.Now()
		}
	}
	// Without its marker, the state topic does not have the position of any partition.
	stateUnconfirmed := slices.Contains(unconfirmed, s.state.Partition)
	for _, p := range txn.sources {
		if stateUnconfirmed || slices.Contains(unconfirmed, s.destinations[p.TopicPartition].Partition) {
			p.active, s.unconfirmed[p.TopicPartition] = false, txn.sent[p]
		} else {
			s.c.advance(p, s.positions[p.TopicPartition].Next, txn.sent[p].Records, txn.sent[p].Bytes)
		}
	}
	if stateUnconfirmed {
		return fmt.Errorf("%w: %s: %v", errStale, s.state.URL(), ErrUnconfirmed)
	}
	return nil
}

// abort aborts the transaction after the error `err`. If the target has refused a shipment of `round`, that
// partition fails. The positions in memory are now wrong, so this method always returns an error, which ends
// the session.
func (s *clusterSink) abort(ctx context.Context, txn *transaction, round []*shipment, err error) error {
	if len(txn.added) > 0 {
		// The transaction's own context may have ended while a broker was throttling its records.
		late, cancel := kafka.Lingering(ctx)
		defer cancel()
		_ = s.producer.End(late, false) // on failure, the next session or a timeout aborts the transaction
	}
	var refusal *kafka.PartitionError
	if errors.As(err, new(*kafka.MissingError)) {
		return fmt.Errorf("%w: %v", errStale, err)
	} else if !errors.As(err, &refusal) {
		return err
	}
	for _, sh := range round {
		if sh.Partition == refusal.Partition {
			if kafka.MayBeCodec(refusal.Err) && s.disableCodec(sh.batches) {
				return errRestart
			}
			if err = refusal.Err; kafka.IsPassing(err) {
				err = fmt.Errorf("in the target: %w", err)
			} else if !isForcible(err) {
				err = fmt.Errorf("the target refuses a record at or after offset %d, and the copy stays at offset %d: %w",
					sh.batches[0].runs[0].source, sh.source.next, err)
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

// sendState sends the positions of the partitions and s.unsaved to the state topic, and then calls
// checkSoleWriter. If sendState returns an error, the transaction must not commit.
func (s *clusterSink) sendState(ctx context.Context, parts []*partition) error {
	for _, p := range parts {
		pos := s.positions[p.TopicPartition]
		for _, gone := range pos.forget(p.bounds.Start, p.oldestGroup) {
			s.unsaved = append(s.unsaved, stateRecord(pageKey(s.name, p.TopicPartition, gone), nil))
		}
		s.unsaved = append(s.unsaved, stateRecord(positionKey(s.name, p.TopicPartition), pos))
	}
	s.packer.reset()
	s.packer.begin(s.state.maxBatch, 1)
	for i := range s.unsaved {
		if err := s.packer.add(&s.unsaved[i], record.None); err != nil {
			return fmt.Errorf("%s: %w", s.state.URL(), err)
		}
	}
	if err := s.packer.flush(); err != nil {
		return fmt.Errorf("%s: %w", s.state.URL(), err)
	}
	s.unsaved = nil
	var batches []record.Batch
	for _, b := range s.packer.batches {
		batches = append(batches, b.Batch)
	}
	sent, err := s.producer.Send(ctx, map[*kafka.Partition][]record.Batch{s.state.Partition: batches})
	if err != nil {
		return err
	}
	bases, last := sent[s.state.Partition], len(batches)-1
	return s.checkSoleWriter(ctx, bases[0], bases[last]+int64(batches[last].Count()))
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
		for i := 0; err == nil && i < len(sh.batches); i++ {
			err = s.pair(ctx, sh, i, bases[sh.Partition][i])
		}
	}
	return err
}

// pair adds the offsets of the batch sh.batches[i] to the partition's mapping from source offsets to target
// offsets. `base` is the offset at which the target has stored the batch. If `base` is higher than expected,
// this method checks the gap for records of other writers.
func (s *clusterSink) pair(ctx context.Context, sh *shipment, i int, base int64) error {
	tp := sh.source.TopicPartition
	pos := s.positions[tp]
	expected := pos.TargetEnd
	if sh.first && i == 0 && pos.TargetEnd > pos.TargetStart {
		expected++ // the marker of the previous transaction
	}
	// The previous marker is missing only if the target has lost it after it had shown it. That is not an error
	// here: the commit of the current transaction supplies the marker, and an abort would discard the records of
	// both transactions.
	if base < pos.TargetEnd {
		return fmt.Errorf("%w: %s has put a batch at offset %d, want at least %d", errStale, sh.URL(), base, pos.TargetEnd)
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

// hasRecords reports whether a partition of the target may contain committed records in [from, to). The aborted
// records of a killed run do not count. Nor do control records and unused offsets, however many a target has.
func (s *clusterSink) hasRecords(ctx context.Context, d *kafka.Partition, from, to int64) (bool, error) {
	if err := s.client.Refresh(ctx, []*kafka.Partition{d}); err != nil || d.Err != nil {
		return false, cmp.Or(err, d.Err)
	}
	if d.Offsets().End < to { // a new leader does not show all of the range yet
		return true, nil
	}
	stable, _ := d.LastStableOffset()
	stable = min(stable, to)
	b, found, err := firstData(d.Batches(ctx, max(from, d.Offsets().Start), &seglog.IterOptions{To: seglog.Before(to)}))
	if found && b.BaseOffset() < stable {
		b, found, err = firstData(d.CommittedBatches(ctx, max(b.BaseOffset(), d.Offsets().Start), stable))
		if found {
			return true, s.checkForeign(ctx, d, b)
		}
		if err == nil {
			_, found, err = firstData(d.Batches(ctx, stable, &seglog.IterOptions{To: seglog.Before(to)}))
		}
	}
	if kafka.IsDenied(err) {
		return true, nil
	}
	return found, err
}

// checkForeign returns ErrDiverged if a committed batch that has no position is the copy's own.
func (s *clusterSink) checkForeign(ctx context.Context, d *kafka.Partition, b record.Batch) error {
	offset := b.BaseOffset()
	id, err := s.idOfProducer(ctx, b.ProducerID())
	if id == "" || s.c.opts.Force.Match(d.Topic) {
		return err
	}
	err = fmt.Errorf("%w: the target has copied records at offset %d, but has lost their position", ErrDiverged, offset)
	return &kafka.PartitionError{Partition: d, Err: err}
}

// firstData returns the first batch that has records other than control records.
func firstData(batches iter.Seq2[record.Batch, error]) (_ record.Batch, found bool, _ error) {
	for b, err := range batches {
		if err != nil || !b.IsControl() && b.Count() > 0 {
			return b, err == nil, err
		}
	}
	return record.Batch{}, false, nil
}
