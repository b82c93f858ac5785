package seglog

import (
	"fmt"

	"github.com/seglog/seglog/internal/retention"
)

// Hold keeps retention away from records that you have still to read. [Log.Hold] makes one.
// It lives in memory, and is for one goroutine at a time.
type Hold struct{ hold retention.Hold }

// HoldInfo describes a hold.
type HoldInfo struct {
	Name   string
	Offset int64 // the first one that is held
	// MaxBytes is how much of the log the hold may keep: 0 for any amount.
	MaxBytes int64
	// Lost is true once retention removed something at or above Offset, because
	// more than MaxBytes would have had to stay.
	Lost bool
}

// Hold keeps retention away from the records at or above offset, until you advance or
// release the hold. The offset may be FromStart; one outside the log is an *OffsetError.
// The name is for people, and need not be unique.
//
// maxBytes limits what the hold keeps, counted up to the log end. 0 means no limit. Beyond
// it, retention removes segments and marks the hold as lost. DeleteBefore, truncation and
// compaction ignore holds.
//
// With Options.MaxBytes, appends remove what all holds have passed. Holds are not stored,
// so after a restart make all of them before you append.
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

// Advance releases the records below offset, also those that are not yet appended. A hold never
// moves back.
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
