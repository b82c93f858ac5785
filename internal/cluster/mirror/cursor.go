package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/record"
)

// After these errors, a partition cannot continue without missing or repeating records.
var (
	// ErrOvertaken means that the source has deleted records before they were copied. If compaction has removed a
	// tombstone, the error also matches seglog.ErrTombstoneExpired.
	ErrOvertaken = errors.New("retention has overtaken the copy")
	// ErrRecreated means that a topic was deleted or re-created, in the source or in the target.
	ErrRecreated = errors.New("the topic was re-created")
	// ErrDiverged means that the source or the target has lost copied records, or has lost the commit marker
	// of a copied transaction.
	ErrDiverged = errors.New("source and target have diverged")
	// ErrOccupied means that a partition of the target has records, but the copy has no position in it.
	ErrOccupied = errors.New("the target already has records")
)

// ErrFenced means that a later run has taken over the copy, by using the same name in the same target.
var ErrFenced = errors.New("another copy with this name has taken over")

// isForcible reports whether Options.Force applies to the error.
func isForcible(err error) bool {
	return errors.Is(err, ErrOvertaken) || errors.Is(err, ErrRecreated) || errors.Is(err, ErrDiverged)
}

// cursor records how far a source partition is copied. It also holds enough information about the source log to
// detect that the log was later truncated or re-created. All offsets are source offsets.
type cursor struct {
	SourceID string `json:"source_id,omitempty"`
	// Next is the offset below which everything is copied.
	Next int64 `json:"next"`
	// Last is the offset of the last record that was copied, or -1. The field Digest is the checksum of that
	// record.
	Last   int64  `json:"last"`
	Digest uint32 `json:"digest"`
	// Epoch is the leader epoch of the record at offset Last, or nil if it is unknown. After a log has lost
	// its tail, new records get a higher epoch. So if offset Last still belongs to this epoch in the source,
	// the source has lost no copied record.
	Epoch *int32 `json:"epoch,omitempty"`
	// Open lists the producer id of each copied transaction whose commit marker comes after offset Last. The
	// copy checks those markers when it reaches them.
	Open []int64 `json:"open,omitempty"`
	// Skipped counts the offsets just below cursor.Next that were read but held no committed record. The copy
	// needs this count to read those offsets again; see cursor.unchecked. The count is used only until the
	// first record is copied. After that it is 0, because the offsets to read again begin at cursor.Last+1.
	Skipped int64 `json:"skipped,omitempty"`
	// Revision is the text for seglog.Log.CheckPosition. It is empty if the source is a cluster, and in the positions
	// of release 0.9.0 and earlier. Only then are Digest and Epoch compared with the source.
	Revision string `json:"revision,omitempty"`
	// Times is the range that the copy selects, or nil.
	Times *timeRange `json:"times,omitempty"`

	// gap is set if the target is a directory whose last offset has no record, as after an erasure.
	gap *copiedGap
}

// copiedGap is the last offset of a gap, and its leader epoch.
type copiedGap struct {
	last  int64
	epoch int32
}

// noteLast sets r, a record of the batch b, as the last copied record.
func (cur *cursor) noteLast(b record.Batch, r *record.Record) {
	cur.Last, cur.Digest, cur.Epoch, cur.Skipped = r.Offset, digest(r), nil, 0
	if epoch := b.LeaderEpoch(); epoch >= 0 {
		cur.Epoch = &epoch
	}
}

// unchecked returns the offset after the last copied record. If no record is copied yet, it returns the first
// skipped offset. The offsets from the result up to cur.Next held no committed record when they were read, and
// checkLast cannot detect a change in them. Callers read those offsets again, because a source that has lost
// its tail may have reused them for new records.
func (cur *cursor) unchecked() int64 {
	if cur.Last >= 0 {
		return cur.Last + 1
	}
	return cur.Next - cur.Skipped
}

// stillOpen returns a clone of cur.Open: the ids of the producers whose commit markers are still to be
// checked. If retention may have removed one of those markers, it returns nil. That keeps endTransaction from
// mistaking the producer's next marker for the removed one.
func (cur *cursor) stillOpen(p *partition) []int64 {
	if p.bounds.Start > cur.unchecked() {
		return nil
	}
	return slices.Clone(cur.Open)
}

// endTransaction removes the marker's producer id from `open`. It returns an error if the marker aborts a
// transaction that was copied as committed.
//
// An abort marker in the leader epoch cur.Epoch is not an error, because a log cannot lose a commit marker
// within one epoch. In that case compaction has removed the commit marker, and the abort marker belongs to a
// later transaction of the same producer.
func (cur *cursor) endTransaction(open []int64, marker record.Batch) ([]int64, error) {
	i := slices.Index(open, marker.ProducerID())
	if i < 0 {
		return open, nil
	}
	if kafka.Marker(marker) == record.Abort && (cur.Epoch == nil || *cur.Epoch != marker.LeaderEpoch()) {
		return nil, fmt.Errorf("%w: the source has lost the commit of a copied transaction, and has aborted it at offset %d", ErrDiverged, marker.BaseOffset())
	}
	return slices.Delete(open, i, i+1), nil
}

func idText(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return checkpoint.UUID(id).String()
}

// differ reports whether two topic ids are both known, and are not the same.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

// digest returns a checksum of a record's timestamp, key and value. Compaction and packing never change
// these.
func digest(r *record.Record) uint32 {
	var head [16]byte
	binary.BigEndian.PutUint64(head[:], uint64(r.Timestamp))
	binary.BigEndian.PutUint64(head[8:], uint64(len(r.Key)))
	return crc32c.Update(crc32c.Update(crc32c.Sum(head[:]), r.Key), r.Value)
}

// checkBounds returns an error if the source's topic id or bounds show that the copy cannot continue at cur.
func (cur *cursor) checkBounds(p *partition) error {
	switch b := p.bounds; {
	case differ(cur.SourceID, p.id):
		return fmt.Errorf("%w: its id in the source is %s, and the copy began with %s", ErrRecreated, p.id, cur.SourceID)
	case b.End <= cur.Last || cur.Last < 0 && b.End < cur.Next:
		return fmt.Errorf("%w: the source ends at offset %d, but was copied up to %d: it was truncated, or created again", ErrDiverged, b.End, cur.Next)
	case b.Start > cur.Next:
		return fmt.Errorf("%w: the source has deleted the offsets %d to %d before they were copied", ErrOvertaken, cur.Next, b.Start-1)
	}
	return nil
}

// checkLast returns an error if the source has replaced the last copied record, or has lost it in a
// truncation. Removal by retention or compaction is not an error. Call checkLast after reading the next
// records to copy, so that it also detects a truncation that happened just before that read.
// It is for a cursor without a revision, and for the last record of a directory, to which others may have written.
func (cur *cursor) checkLast(ctx context.Context, p *partition, it *record.Iterator) error {
	if cur.gap != nil {
		if err := checkEpoch(ctx, p, cur.gap.last, cur.gap.epoch); err != nil {
			return err
		}
	}
	found, err := cur.compareLast(ctx, p, it)
	if err != nil || found || cur.Epoch == nil {
		return err
	}
	// The source has no record at cur.Last, so the digest cannot be compared. The leader epochs still show
	// whether the source was truncated below cur.Last.
	return checkEpoch(ctx, p, cur.Last, *cur.Epoch)
}

// checkEpoch returns an error if a copied offset no longer belongs to its leader epoch in the source.
func checkEpoch(ctx context.Context, p *partition, offset int64, epoch int32) error {
	shared, err := p.log.EndOffsetForEpoch(ctx, epoch)
	if err == nil && shared.Epoch >= 0 && (shared.Epoch != epoch || shared.EndOffset <= offset) {
		return fmt.Errorf("%w: the source has lost its tail: offset %d was copied in leader epoch %d, but epoch %d now ends at offset %d",
			ErrDiverged, offset, epoch, shared.Epoch, shared.EndOffset)
	}
	return err
}

// compareLast compares the source's record at offset cur.Last with cur.Digest and cur.Epoch. The result `found`
// is false if the source has no such record. The digest detects two cases that the epoch can miss: a re-created
// log, and a truncation without a new epoch.
func (cur *cursor) compareLast(ctx context.Context, p *partition, it *record.Iterator) (found bool, err error) {
	if cur.Last < p.bounds.Start {
		return false, nil
	}
	for b, err := range p.log.Batches(ctx, cur.Last, cur.Last+1, false) {
		if errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return false, nil // the next call of checkBounds shows whether records were lost
		} else if err != nil {
			return false, err
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return false, err
			} else if r.Offset == cur.Last && (digest(r) != cur.Digest || cur.Epoch != nil && *cur.Epoch != b.LeaderEpoch()) {
				return true, fmt.Errorf("%w: the source has another record at offset %d than the copy: one was truncated, created again or written to", ErrDiverged, cur.Last)
			} else if r.Offset >= cur.Last {
				return r.Offset == cur.Last, nil
			}
		}
	}
	return false, nil
}

// checkTail reads the source after the last copied record. It returns an error if the source has since
// aborted a copied transaction.
//
// A source that has lost its tail may also have reused offsets that the copy has skipped. If checkTail finds
// committed records there, it lowers cur.Next so that those records are copied.
func (cur *cursor) checkTail(ctx context.Context, p *partition) error {
	open, from, to := cur.stillOpen(p), max(cur.unchecked(), p.bounds.Start), p.bounds.Stable
	if len(open) == 0 {
		to = min(to, cur.Next)
	}
	for b, err := range p.log.Batches(ctx, from, to, true) {
		switch {
		case errors.Is(err, seglog.ErrOffsetOutOfRange):
			return nil // the next call of checkBounds shows whether records were lost
		case err != nil:
		case b.IsControl():
			open, err = cur.endTransaction(open, b)
		case b.Count() > 0 && max(from, b.BaseOffset()) < cur.Next:
			cur.Next, cur.Skipped = from, 0
		}
		if err != nil || len(open) == 0 && b.NextOffset() >= cur.Next {
			return err
		}
	}
	return nil
}

// check returns an error if the copy cannot continue at a cursor that an earlier session has stored.
func (cur *cursor) check(ctx context.Context, p *partition, has copied, it *record.Iterator) error {
	if p.log.local() == nil {
		cur.Revision = ""
	}
	err := cur.checkBounds(p)
	if err == nil && cur.Revision == "" {
		err = cur.checkLast(ctx, p, it)
	}
	if err != nil {
		return err
	}
	return cur.checkRevision(p, has)
}
