package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/offsetslog"
)

// This file handles a partition of the target that has missed the marker of one of the copy's transactions.
// Kafka 4.3.1 never writes the marker to a partition that has no leader when the transaction ends (KAFKA-20734).
//
// The records then remain in an open transaction, and the marker of the copy's next transaction would also apply
// to them. A commit marker would duplicate aborted records, and an abort marker would discard committed records.

// markerBytes is the byte limit of a fetch that reads one transaction marker.
const markerBytes = 256

// checkMarker makes sure that a partition of the target holds the marker that ends the copy's last transaction.
// If the marker is missing, checkMarker writes it. If committed records have received an abort marker, it
// returns ErrDiverged. The session must not have an open transaction.
func (s *clusterSink) checkMarker(ctx context.Context, d *kafka.Partition, pos *position) error {
	if canFetchMarker(d, pos) {
		aborted, err := d.AbortedAcross(ctx, pos.TargetEnd, markerBytes, s.producer.ID())
		if err := unlessUnanswerable(err); err != nil {
			return err
		}
		if aborted {
			return fmt.Errorf("%w: the target has aborted the copied records below offset %d after their commit", ErrDiverged, pos.TargetEnd)
		}
	}
	if stable, _ := d.LastStableOffset(); stable >= d.Offsets().End {
		return nil
	}
	open, err := d.Transactions(ctx)
	i := slices.IndexFunc(open, func(t seglog.Transaction) bool { return t.ProducerID == s.producer.ID() })
	if i < 0 {
		return unlessUnanswerable(err)
	}
	// The position was written in the same transaction as the records. So that transaction has committed if
	// the position includes the records. An empty transaction with the same outcome writes the missing marker.
	committed := open[i].FirstOffset < pos.TargetEnd
	err = s.producer.Add(ctx, []*kafka.Partition{d})
	if err == nil {
		err = s.producer.End(ctx, committed)
	}
	if err != nil {
		return fmt.Errorf("%w: cannot write a missing marker to %s: %v", errStale, d.URL(), err)
	}
	return nil
}

// unlessUnanswerable returns nil if err means that the target cannot answer a request for a check. That happens
// if the target does not support the request, the user lacks permission, or retention has just deleted the
// offset. Any other error is returned unchanged.
func unlessUnanswerable(err error) error {
	if kafka.IsUnsupported(err) || kafka.IsDenied(err) || errors.Is(err, seglog.ErrOffsetOutOfRange) {
		return nil
	}
	return err
}

// canFetchMarker reports whether the offset after the last copied record can be read at read_committed.
func canFetchMarker(d *kafka.Partition, pos *position) bool {
	stable, _ := d.LastStableOffset()
	return d.Err == nil && pos != nil && pos.TargetEnd > pos.TargetStart && d.Offsets().Start <= pos.TargetEnd && pos.TargetEnd < stable
}

// prefetchMarkers makes the fetches of checkMarker for many partitions in one round trip.
func (s *clusterSink) prefetchMarkers(ctx context.Context, parts []*kafka.Partition) {
	var reads []kafka.Read
	for _, d := range parts {
		if pos := s.positions[offsetslog.TopicPartition{Topic: d.Topic, Partition: d.Number}]; canFetchMarker(d, pos) {
			reads = append(reads, kafka.Read{Partition: d, Offset: pos.TargetEnd, Bytes: markerBytes})
		}
	}
	s.client.Prefetch(ctx, reads, maxBudget, true)
}
