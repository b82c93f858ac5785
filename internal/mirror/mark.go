package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/record"
)

// The errors after which a partition cannot continue without a hole or a repetition.
var (
	// ErrOvertaken means that the source has deleted records before they were copied.
	ErrOvertaken = errors.New("retention has overtaken the copy")
	// ErrRecreated means that a topic was deleted, or created again, on one side.
	ErrRecreated = errors.New("the topic was re-created")
	// ErrDiverged means that one side no longer has the last record that was copied.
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

// checkLast returns an error if the source has another record where the last copied one was. Retention and
// compaction may have removed it. Call it after reading further records, so that it also detects a
// truncation just before that read.
func (m *mark) checkLast(ctx context.Context, p *partition, it *record.Iterator) error {
	if m.Last < p.bounds.Start {
		return nil
	}
	for b, err := range p.log.Batches(ctx, m.Last, m.Last+1, false) {
		if errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return nil // the next checkBounds decides
		} else if err != nil {
			return err
		}
		for r, err := range b.Records(it) {
			if err != nil {
				return err
			} else if r.Offset == m.Last && digest(r) != m.Digest {
				return fmt.Errorf("%w: the source has another record at offset %d than the copy: one was truncated, created again or written to", ErrDiverged, m.Last)
			} else if r.Offset >= m.Last {
				return nil
			}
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
