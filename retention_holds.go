package seglog

import (
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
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
	// Group is true if Name is one of the topic's [Dir.RetentionGroups].
	Group bool
}

// Hold prevents retention from deleting the records at or above offset, until you advance or release
// the hold. The offset may be FromStart. An offset outside the log gives an *OffsetError. The name is
// only a label, and need not be unique.
//
// maxBytes limits the size of the protected range, from the hold's offset to the log end. 0 means no
// limit. If the range grows larger, retention may remove its segments, and then marks the hold as
// lost. DeleteBefore and truncation ignore holds. Compaction removes superseded records, but no tombstone that
// a hold has yet to pass.
//
// With Options.MaxBytes, an append to a full log removes the segments that every hold has moved past.
// Holds are not stored on disk, so after a restart create all holds before you append.
// For a hold that is stored and follows the commits of a group, see [Dir.RetentionGroups].
func (l *Log) Hold(name string, offset, maxBytes int64) (*Hold, error) {
	if maxBytes < 0 {
		return nil, fmt.Errorf("hold %q: %w", name, &OptionError{Field: "maxBytes", Value: fmt.Sprint(maxBytes), Want: "0 or above"})
	}
	l.maintain.Lock() // excludes retention, so the offset stays valid
	defer l.maintain.Unlock()
	offset = l.reader.OrStart(offset)
	if err := l.reader.Check(offset); err != nil {
		return nil, fmt.Errorf("hold %q: %w", name, err)
	}
	return &Hold{l.holds.Add(retention.Info{Name: name, Offset: offset, MaxBytes: maxBytes})}, nil
}

// Advance moves the hold to offset, which releases the records below offset. The offset may be beyond
// the log end. A hold never moves backwards.
//
// A hold also keeps markers and aborted records. So in a log with transactions and Options.MaxBytes, read with
// IterOptions.Control and advance past each marker, or the log can stay full.
func (h *Hold) Advance(offset int64) { h.hold.Advance(offset) }

// Release ends the hold. A second call does nothing.
func (h *Hold) Release() { h.hold.Release() }

// Info describes the hold now.
func (h *Hold) Info() HoldInfo { return HoldInfo(h.hold.Info()) }

// Holds describes the holds of a log, in the order in which they were made, and then those of its groups.
func (l *Log) Holds() []HoldInfo {
	infos := []HoldInfo{}
	for info := range l.holds.All {
		infos = append(infos, HoldInfo(*info))
	}
	l.readGroupPositions()
	for _, info := range l.groupHolds() {
		infos = append(infos, HoldInfo(info))
	}
	return infos
}

// heldFrom returns the lowest offset that a hold or a group has yet to read, or math.MaxInt64. The caller holds no lock
// of a log or a coordinator.
func (l *Log) heldFrom() int64 {
	from := int64(math.MaxInt64)
	for _, h := range l.Holds() {
		if !h.Lost {
			from = min(from, h.Offset)
		}
	}
	if l.owner == nil {
		if _, err := l.storedGroups(); err != nil {
			return 0
		}
	}
	return from
}

// readGroupPositions brings the result of groupHolds up to date. The caller holds no lock of a log or a coordinator.
func (l *Log) readGroupPositions() {
	if l.owner != nil {
		l.owner.readPositions(l)
	}
}

// reportRetention reports the groups that retention has passed or waits for. The caller holds no lock of a log or a
// coordinator.
func (l *Log) reportRetention(earlierStart int64) {
	if l.owner != nil {
		l.owner.retained(l, earlierStart)
	}
}

// groupHolds returns the holds of the topic's groups. A caller that removes records holds the maintain lock. If a
// partition is opened without its Dir, the offsets are unknown, so its groups hold everything.
func (l *Log) groupHolds() (holds []retention.Info) {
	if l.owner != nil {
		return l.owner.groupHolds(l)
	}
	groups, _ := l.storedGroups() // mayRetain returns the error
	for _, group := range groups {
		holds = append(holds, retention.Info{Name: group, Offset: l.logStart(), Group: true})
	}
	return holds
}

// storedGroups returns the groups of a partition that is opened without its Dir. The log's lock keeps a Dir from
// changing them.
func (l *Log) storedGroups() ([]string, error) {
	if known := l.maintain.groups.Load(); known != nil {
		return *known, nil
	}
	var groups []string
	if name, err := layout.ParseDir(filepath.Base(l.files.Path)); err == nil && l.files.Root() != "" {
		stored, err := topicfile.Read(l.opts.FS, l.files.Root(), nil)
		if err != nil {
			return nil, fmt.Errorf("the groups that hold the log are unknown: %w", err)
		}
		groups = topicconfig.GroupsIn(stored.Topics).Of(name.Topic)
	}
	l.maintain.groups.Store(&groups)
	return groups, nil
}

// mayRetain is mayMaintain for a removal that respects holds.
func (l *Log) mayRetain() error {
	err := l.mayMaintain()
	if err == nil && l.owner == nil {
		_, err = l.storedGroups()
	}
	return err
}

// standaloneHoldsDelay is the longest time that a standalone log waits for holds after its open.
const standaloneHoldsDelay = 30 * time.Second

// awaitsHolds reports whether the program may still be creating its holds, which a restart has lost. That time ends
// with the first round of retention. A standalone log may never get one, so its wait has a limit.
func (l *Log) awaitsHolds() bool {
	switch {
	case l.owner != nil && l.owner.retentionPaused():
		return true
	case !l.opts.dropsRemote() || l.tiers.retained.Load(): // l.opts has the options of the open
		return false
	}
	return l.owner != nil || time.Since(l.tiers.opened) < standaloneHoldsDelay
}

// holdsMoved wakes the writers that wait for room. After a move back it waits for a removal that is under way.
func (l *Log) holdsMoved(back bool) {
	if back {
		l.maintain.Lock()
		defer l.maintain.Unlock()
	}
	l.holds.Moved.Ring()
}
