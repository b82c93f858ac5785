package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// This file enforces one rule: the copy reports no position in a partition of the target, and begins no
// transaction there, until its last transaction is known to have ended in that partition.
//
// The answer to EndTxn does not prove that. The coordinator writes the markers later, and Kafka 4.3.1 never writes
// one to a partition that has no leader at that time (KAFKA-20734). The records then remain in an open
// transaction, and the marker of the copy's next transaction would also apply to them. A commit marker would
// duplicate aborted records, and an abort marker would discard committed records.
//
// A partition is active only while the rule holds for it. After each commit, awaitEnd waits for the markers, and a
// partition that does not show its marker becomes inactive. Attaching a partition calls endOpenTransaction, which
// writes a missing marker, and then checkOutcome. An abort ends the session, so all partitions are attached again.
// For the state topic, takeOver does the same with endOpenState.

const (
	// markerBytes is the byte limit of a fetch that reads one transaction marker.
	markerBytes = 256
	// markerPatience is how long awaitEnd waits.
	markerPatience = 5 * time.Second
)

// ErrUnconfirmed means that a partition of the target does not show that the copy's last transaction has ended.
// The partition waits, as it does for a leader.
var ErrUnconfirmed = errors.New("the target does not show the end of the copy's last transaction")

// awaitEnd waits for the markers of the transaction that a producer has just ended. `ends` has an offset for each
// partition, below which the transaction's records lie. awaitEnd returns the partitions that are not known to have
// their marker, for whatever reason. It refreshes the offsets of the others.
func (s *clusterSink) awaitEnd(ctx context.Context, producer *kafka.Producer, ends map[*kafka.Partition]int64) (unconfirmed []*kafka.Partition) {
	pending, began := slices.Collect(maps.Keys(ends)), s.Throttle.Now()
	backoff := waiting.Backoff{First: 2 * time.Millisecond, Max: 200 * time.Millisecond}
	for s.client.Refresh(ctx, pending) == nil {
		// In these partitions, a later record or marker has arrived, but a transaction is still open. It may be
		// an older one of another producer.
		var held []*kafka.Partition
		pending = slices.DeleteFunc(pending, func(d *kafka.Partition) bool {
			stable, _ := d.LastStableOffset()
			if d.Err != nil {
				unconfirmed = append(unconfirmed, d)
			} else if stable < ends[d] && d.Offsets().End > ends[d] {
				held = append(held, d)
			}
			return d.Err != nil || stable >= ends[d]
		})
		// A lost marker shows only by its absence. Give a marker the usual time to arrive before asking.
		if s.Throttle.Since(began) > markerPatience/10 {
			held = slices.Clone(pending)
		}
		ended, lost := s.askForMarkers(ctx, producer, held)
		pending = slices.DeleteFunc(pending, func(d *kafka.Partition) bool {
			if slices.Contains(lost, d) {
				unconfirmed = append(unconfirmed, d)
				return true
			}
			return slices.Contains(ended, d) && d.Offsets().End > ends[d]
		})
		if len(pending) == 0 || s.Throttle.Since(began) > markerPatience || waiting.Sleep(ctx, backoff.Next()) != nil {
			break
		}
	}
	return append(unconfirmed, pending...)
}

// askForMarkers returns the partitions in which the producer's last transaction has ended, and those that have lost
// its marker. A partition is in neither result if its marker is on the way, or if the target does not tell.
//
// It asks the coordinator first, because a leader also counts a marker that is not replicated yet.
func (s *clusterSink) askForMarkers(ctx context.Context, producer *kafka.Producer, parts []*kafka.Partition) (ended, lost []*kafka.Partition) {
	if len(parts) == 0 {
		return nil, nil
	}
	unsent, err := s.client.AwaitingMarkers(ctx, producer.TransactionalID())
	if err != nil {
		return nil, nil
	}
	parts = slices.DeleteFunc(parts, func(d *kafka.Partition) bool { return slices.Contains(unsent, nameOf(d)) })
	if lost, err = producer.OpenIn(ctx, parts); err != nil {
		return nil, lost
	}
	return slices.DeleteFunc(parts, func(d *kafka.Partition) bool { return slices.Contains(lost, d) }), lost
}

func nameOf(d *kafka.Partition) offsetslog.TopicPartition {
	return offsetslog.TopicPartition{Topic: d.Topic, Partition: d.Number}
}

// endOpenTransaction returns nil once no transaction of the copy is open in a refreshed partition. It writes the
// marker of one that is open. `copiedEnd` is the offset after the records that the stored position includes. The
// session must not have an open transaction.
func (s *clusterSink) endOpenTransaction(ctx context.Context, d *kafka.Partition, copiedEnd int64) error {
	// The copy writes nothing to an inactive partition. So its records lie below the end that the first attempt
	// has seen, however many transactions other producers have begun since.
	end, known := s.inactiveEnds[nameOf(d)]
	if !known || end > d.Offsets().End {
		end = d.Offsets().End
	}
	s.inactiveEnds[nameOf(d)] = end
	stable, _ := d.LastStableOffset()
	if stable >= end {
		return nil
	}
	open, err := d.Transactions(ctx)
	if kafka.IsUnsupported(err) || kafka.IsDenied(err) {
		return fmt.Errorf("%w: a transaction is open at offset %d, and the target does not tell whose it is: %v", ErrUnconfirmed, stable, err)
	} else if err != nil {
		return err
	}
	for _, t := range open {
		id, err := s.idOfProducer(ctx, t.ProducerID)
		if err == nil && id != "" {
			// The position was written in the same transaction as the records. So that transaction has
			// committed if the position includes the records.
			err = s.writeMarker(ctx, id, d, t.FirstOffset < copiedEnd)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeMarker ends the open transaction of one of the copy's ids in a refreshed partition, by an empty transaction
// with the wanted outcome. If the process is killed between its two requests, the coordinator writes an abort
// marker, which checkOutcome then reports.
func (s *clusterSink) writeMarker(ctx context.Context, id string, d *kafka.Partition, commit bool) (err error) {
	producer := s.producer
	if id != producer.TransactionalID() {
		producer, err = s.client.Producer(ctx, id, s.transactionTimeout, true)
		if errors.As(err, new(*kafka.BlockedError)) {
			return fmt.Errorf("%w: %v", ErrUnconfirmed, err)
		} else if err != nil {
			return err
		}
	}
	late, cancel := kafka.Lingering(ctx)
	defer cancel()
	if err = producer.Add(late, []*kafka.Partition{d}); err == nil {
		err = producer.End(late, commit)
	}
	if err != nil {
		return fmt.Errorf("%w: cannot write a missing marker to %s: %v", errStale, d.URL(), err)
	}
	if len(s.awaitEnd(ctx, producer, map[*kafka.Partition]int64{d: d.Offsets().End})) > 0 {
		return ErrUnconfirmed
	}
	return nil
}

// checkOutcome returns ErrDiverged if a partition of the target and the state topic disagree on the outcome of one
// of the copy's transactions. That happens if a lost commit marker was replaced by an abort marker.
func (s *clusterSink) checkOutcome(ctx context.Context, d *kafka.Partition, pos *position) error {
	err := checkCommitted(ctx, d, pos)
	// Without other writers, clusterSink.pair finds committed records that have no position at less cost.
	if lost := pos.aborted; err == nil && lost != nil && (s.merge || pos.Foreign >= 0) && lost.TargetEnd > max(lost.TargetStart, pos.TargetEnd) {
		var outcome record.ControlType
		if outcome, err = outcomeAt(ctx, d, lost.TargetEnd-1); outcome == record.Commit {
			return fmt.Errorf("%w: the target has copied records below offset %d, but has lost their position", ErrDiverged, lost.TargetEnd)
		}
	}
	switch {
	case kafka.IsDenied(err):
		s.c.warnf("the copy cannot check that the target has kept its last records in %s: %v", d.Topic, err)
	case !errors.Is(err, seglog.ErrOffsetOutOfRange): // retention may just have deleted the records
		return err
	}
	return nil
}

// checkCommitted returns ErrDiverged if the last records that a position includes have an abort marker.
func checkCommitted(ctx context.Context, d *kafka.Partition, pos *position) error {
	if pos.TargetEnd == pos.TargetStart {
		return nil
	}
	if canFetchMarker(d, pos) {
		if suspect, err := d.AbortedAcross(ctx, pos.TargetEnd, markerBytes); err != nil || !suspect {
			return err
		}
	}
	outcome, err := outcomeAt(ctx, d, pos.TargetEnd-1)
	if outcome == record.Abort {
		return fmt.Errorf("%w: the target has aborted the copied records below offset %d after their commit", ErrDiverged, pos.TargetEnd)
	}
	return err
}

// outcomeAt reads from a transactional record to its marker, and returns the marker's type. That works also above
// the last stable offset. The type is record.UnknownControl if the partition no longer has one of the two.
func outcomeAt(ctx context.Context, d *kafka.Partition, offset int64) (record.ControlType, error) {
	if o := d.Offsets(); offset < o.Start || offset >= o.End {
		return record.UnknownControl, nil
	}
	producerID := int64(-1)
	for b, err := range d.Batches(ctx, offset, nil) {
		switch {
		case err != nil:
			return record.UnknownControl, err
		case producerID >= 0:
			if kafka.EndsTransaction(b) && b.ProducerID() == producerID {
				return kafka.Marker(b), nil
			}
		case b.BaseOffset() > offset || !b.IsTransactional() || b.IsControl() || b.Count() == 0:
			return record.UnknownControl, nil
		default:
			producerID = b.ProducerID()
		}
	}
	if stable, _ := d.LastStableOffset(); producerID < 0 || stable > offset {
		return record.UnknownControl, nil
	}
	return record.UnknownControl, fmt.Errorf("%w: no marker follows offset %d", ErrUnconfirmed, offset)
}

// canFetchMarker reports whether the offset after the last copied record can be read at read_committed.
func canFetchMarker(d *kafka.Partition, pos *position) bool {
	stable, _ := d.LastStableOffset()
	return d.Err == nil && pos != nil && pos.TargetEnd > pos.TargetStart && d.Offsets().Start <= pos.TargetEnd && pos.TargetEnd < stable
}

// prefetchMarkers makes the first fetch of checkCommitted for many partitions in one round trip.
func (s *clusterSink) prefetchMarkers(ctx context.Context, parts []*kafka.Partition) {
	var reads []kafka.Read
	for _, d := range parts {
		if pos := s.positions[nameOf(d)]; canFetchMarker(d, pos) {
			reads = append(reads, kafka.Read{Partition: d, Offset: pos.TargetEnd, Bytes: markerBytes})
		}
	}
	s.client.Prefetch(ctx, reads, maxBudget, true)
}

// decision is the outcome that the coordinator has for a transaction that is open in the state topic.
type decision struct {
	id     string // the transactional id
	first  int64  // the offset of the transaction's first record
	commit bool
}

// noteDecisions asks the coordinator for the outcome of the transactions that are open in the state topic. Call it
// before creating a producer, because that makes the coordinator forget the outcome.
//
// The coordinator knows only an id's last transaction. By the rule of this file, that is the open one.
func (s *clusterSink) noteDecisions(ctx context.Context, reader *stateReader) error {
	if len(reader.open) == 0 {
		return nil
	}
	ids, err := s.describeIDs(ctx)
	for _, m := range ids {
		commit, abort := m.State == txn.PrepareCommit || m.State == txn.CompleteCommit, m.State == txn.PrepareAbort || m.State == txn.CompleteAbort
		records := reader.open[m.ProducerID]
		if len(records) == 0 || !commit && !abort {
			continue
		}
		// Keep what an earlier session has learned. The last transaction may since be a failed writeMarker.
		if known, ok := s.decisions[m.ProducerID]; !ok || known.first != records[0].Offset {
			s.decisions[m.ProducerID] = decision{m.ID, records[0].Offset, commit}
		}
	}
	return err
}

// endOpenState writes the marker of a transaction that is still open in the state topic after its producer was
// fenced. It always returns an error, so that the next session reads the state topic again.
func (s *clusterSink) endOpenState(ctx context.Context, reader *stateReader) error {
	hanging := fmt.Errorf("%w: %s has no marker for an earlier transaction of the copy %q", ErrHanging, s.state.URL(), s.name)
	for producerID, records := range reader.open {
		known, ok := s.decisions[producerID]
		if !ok || known.first != records[0].Offset {
			continue
		}
		if err := s.writeMarker(ctx, known.id, s.state.Partition, known.commit); !errors.Is(err, ErrUnconfirmed) {
			return cmp.Or(err, errRestart)
		}
	}
	return hanging
}
