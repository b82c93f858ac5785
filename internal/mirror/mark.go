package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/kafka"
	"github.com/seglog/seglog/record"
)

// The errors after which a partition cannot continue without a hole or a repetition.
var (
	// ErrOvertaken means that the source has deleted records before they were copied.
	ErrOvertaken = errors.New("retention has overtaken the copy")
	// ErrRecreated means that a topic was deleted, or created again, on one side.
	ErrRecreated = errors.New("the topic was re-created")
	// ErrDiverged means that one side has lost records that were copied, or their commit.
	ErrDiverged = errors.New("source and target have diverged")
	// ErrOccupied means that a partition of the target has records, and the copy has no position in it.
	ErrOccupied = errors.New("the target already has records")
)

// ErrFenced means that a later copy with the same name has taken over.
var ErrFenced = errors.New("another copy with this name has taken over")

func isForcible(err error) bool {
	return errors.Is(err, ErrOvertaken) || errors.Is(err, ErrRecreated) || errors.Is(err, ErrDiverged)
}

// mark says how far a partition is copied, and identifies the log that it was copied from.
type mark struct {
	SourceID string `json:"source_id,omitempty"`
	// Next is the offset below which everything is copied.
	Next int64 `json:"next"`
	// Last is the offset of the last record that was copied, or -1. Digest is the digest of that record.
	Last   int64  `json:"last"`
	Digest uint32 `json:"digest"`
	// Epoch is the leader epoch of that record, or nil if it is unknown. A log that has lost its tail goes on
	// in a higher epoch, so while Epoch includes Last, the log is unchanged up to Last.
	Epoch *int32 `json:"epoch,omitempty"`
	// Open has the producers of copied transactions whose commit markers lie after Last.
	Open []int64 `json:"open,omitempty"`
	// Skipped is how many offsets below Next had no committed record, while Last is -1.
	Skipped int64 `json:"skipped,omitempty"`
}

// noteLast makes a record of the batch b the last copied one.
func (m *mark) noteLast(b record.Batch, r *record.Record) {
	m.Last, m.Digest, m.Epoch, m.Skipped = r.Offset, digest(r), nil, 0
	if epoch := b.LeaderEpoch(); epoch >= 0 {
		m.Epoch = &epoch
	}
}

// unchecked returns the offset from which the history does not vouch for the log. The offsets from there to
// Next had no committed record, but after a lost tail they may have some.
func (m *mark) unchecked() int64 {
	if m.Last >= 0 {
		return m.Last + 1
	}
	return m.Next - m.Skipped
}

// stillOpen returns a copy of Open. It returns nothing if retention may have removed one of the markers, because
// the next marker of that producer would then be taken for it.
func (m *mark) stillOpen(p *partition) []int64 {
	if p.bounds.Start > m.unchecked() {
		return nil
	}
	return slices.Clone(m.Open)
}

// endTransaction removes the producer of a marker from `open`. It returns an error if the marker aborts a
// transaction that was copied as committed. In the epoch of Last that cannot be: the marker then belongs to a
// later transaction, and compaction has removed the commit.
func (m *mark) endTransaction(open []int64, marker record.Batch) ([]int64, error) {
	i := slices.Index(open, marker.ProducerID())
	if i < 0 {
		return open, nil
	}
	if kafka.Marker(marker) == record.Abort && (m.Epoch == nil || *m.Epoch != marker.LeaderEpoch()) {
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

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// digest covers what compaction and packing never change in a record.
func digest(r *record.Record) uint32 {
	var head [16]byte
	binary.BigEndian.PutUint64(head[:], uint64(r.Timestamp))
	binary.BigEndian.PutUint64(head[8:], uint64(len(r.Key)))
	return crc32.Update(crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, r.Key), castagnoli, r.Value)
}

// checkBounds returns an error if the source's id or offsets show that the copy cannot continue at m.
func (m *mark) checkBounds(p *partition) error {
	switch b := p.bounds; {
	case differ(m.SourceID, p.id):
		return fmt.Errorf("%w: its id in the source is %s, and the copy began with %s", ErrRecreated, p.id, m.SourceID)
	case b.End <= m.Last || m.Last < 0 && b.End < m.Next:
		return fmt.Errorf("%w: the source ends at offset %d, but was copied up to %d: it was truncated, or created again", ErrDiverged, b.End, m.Next)
	case b.Start > m.Next:
		return fmt.Errorf("%w: the source has deleted the offsets %d to %d before they were copied", ErrOvertaken, m.Next, b.Start-1)
	}
	return nil
}

// checkLast returns an error if the source's history no longer includes the last copied record. Call it after
// reading further records, so that it also detects a truncation just before that read.
func (m *mark) checkLast(ctx context.Context, p *partition, it *record.Iterator) error {
	found, err := m.compareLast(ctx, p, it)
	if err != nil || found || m.Epoch == nil {
		return err
	}
	// Retention or compaction has removed the record, or whatever has taken its place.
	shared, err := p.log.EndOffsetForEpoch(ctx, *m.Epoch)
	if err == nil && shared.Epoch >= 0 && (shared.Epoch != *m.Epoch || shared.EndOffset <= m.Last) {
		return fmt.Errorf("%w: the source has lost its tail: offset %d was copied in leader epoch %d, but epoch %d now ends at offset %d",
			ErrDiverged, m.Last, *m.Epoch, shared.Epoch, shared.EndOffset)
	}
	return err
}

// compareLast compares the record at the offset Last, if the source has one. The digest covers a log that was
// truncated without a new epoch, or created again.
func (m *mark) compareLast(ctx context.Context, p *partition, it *record.Iterator) (found bool, err error) {
	if m.Last < p.bounds.Start {
		return false, nil
	}
	for b, err := range p.log.Batches(ctx, m.Last, m.Last+1, false) {
		if errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return false, nil // the next checkBounds decides
		} else if err != nil {
			return false, err
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return false, err
			} else if r.Offset == m.Last && (digest(r) != m.Digest || m.Epoch != nil && *m.Epoch != b.LeaderEpoch()) {
				return true, fmt.Errorf("%w: the source has another record at offset %d than the copy: one was truncated, created again or written to", ErrDiverged, m.Last)
			} else if r.Offset >= m.Last {
				return r.Offset == m.Last, nil
			}
		}
	}
	return false, nil
}

// checkTail reads what follows the last copied record. It returns an error if a copied transaction is aborted
// now, and lowers Next if committed records have taken offsets below it.
func (m *mark) checkTail(ctx context.Context, p *partition) error {
	open, from, to := m.stillOpen(p), max(m.unchecked(), p.bounds.Start), p.bounds.Stable
	if len(open) == 0 {
		to = min(to, m.Next)
	}
	for b, err := range p.log.Batches(ctx, from, to, true) {
		switch {
		case errors.Is(err, seglog.ErrOffsetOutOfRange):
			return nil // the next checkBounds decides
		case err != nil:
		case b.IsControl():
			open, err = m.endTransaction(open, b)
		case b.Count() > 0 && max(from, b.BaseOffset()) < m.Next:
			m.Next, m.Skipped = from, 0
		}
		if err != nil || len(open) == 0 && b.NextOffset() >= m.Next {
			return err
		}
	}
	return nil
}

// check makes all checks of a position that was stored earlier.
func (m *mark) check(ctx context.Context, p *partition, it *record.Iterator) error {
	if err := m.checkBounds(p); err != nil {
		return err
	}
	return m.checkLast(ctx, p, it)
}
