package seglog

import (
	"fmt"

	"github.com/seglog/seglog/internal/engine/retention"
)

// This file has the holds that prevent the deletion of records.

// Hold prevents retention from deleting records that you have not read yet. Create a Hold with
// [Log.Hold]. A Hold exists only in memory, and is not safe for concurrent use. In a Dir it belongs to the
// partition, so it stays in force when the log is closed and opened again, as by Dir.Reindex.
type Hold struct{ hold retention.Hold }

// HoldInfo describes a hold.
type HoldInfo struct {
	Name   string
	Offset int64 // the first protected offset
	// MaxBytes is the maximum size of the log that the hold protects. 0 means no limit.
	MaxBytes int64
	// Lost is true once retention has removed records at or above Offset, because keeping them would
	// have exceeded MaxBytes.
	Lost bool
}

// Hold prevents retention from deleting the records at or above offset, until you advance or release
// the hold. The offset may be FromStart. An offset outside the log gives an *OffsetError. The name is
// only a label, and need not be unique.
//
// maxBytes limits the size of the protected range, from the hold's offset to the log end. 0 means no
// limit. If the range grows larger, retention may remove its segments, and then marks the hold as
// lost. DeleteBefore, truncation and compaction ignore holds.
//
// With Options.MaxBytes, an append to a full log removes the segments that every hold has moved past.
// Holds are not stored on disk, so after a restart create all holds before you append.
func (l *Log) Hold(name string, offset, maxBytes int64) (*Hold, error) {
	if maxBytes < 0 {
		return nil, fmt.Errorf("hold %q: %w", name, &OptionError{Field: "maxBytes", Value: fmt.Sprint(maxBytes), Want: "0 or above"})
	}
	l.maintain.Lock() // excludes retention, so the offset stays valid
	defer l.maintain.Unlock()
	offset = l.orStart(offset)
	if err := l.check(offset); err != nil {
		return nil, fmt.Errorf("hold %q: %w", name, err)
	}
	return &Hold{l.holds.Add(retention.Info{Name: name, Offset: offset, MaxBytes: maxBytes})}, nil
}

// Advance moves the hold to offset, which releases the records below offset. The offset may be beyond
// the log end. A hold never moves backwards.
func (h *Hold) Advance(offset int64) { h.hold.Advance(offset) }

// Release ends the hold. A second call does nothing.
func (h *Hold) Release() { h.hold.Release() }

// Info describes the hold now.
func (h *Hold) Info() HoldInfo { return HoldInfo(h.hold.Info()) }

// Holds describes the holds of a log, in the order in which they were made.
func (l *Log) Holds() []HoldInfo {
	infos := []HoldInfo{}
	for info := range l.holds.All {
		infos = append(infos, HoldInfo(*info))
	}
	return infos
}
