package seglog

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the losses that an open finds, or that a repair has recorded in the log's directory.

// rewindIfEmptied records a rewind if a log without segments may have had records from the offset `base` on. The
// result `recreated` says that the log existed before, and has lost its state too.
func (l *Log) rewindIfEmptied(base int64, crashed bool) (recreated bool, err error) {
	f := l.files
	existed := f.Existed || l.owner != nil && l.owner.wasLost()
	if l.owner == nil && f.Root() != "" && !f.Ships {
		list, err := partitionlist.Read(f.FS, f.Root())
		if err != nil {
			return false, err
		}
		listed := list.Get(filepath.Base(f.Path))
		existed = listed.Exists() || listed.State == partitionlist.Lost
	}
	// A log has a state only after its first segment. Only a full truncation removes all segments.
	recreated = existed && !f.HasOwnState()
	if !recreated && (!crashed || !f.HasOwnState() || f.Rewinds().IsEmptying()) {
		return false, nil
	}
	l.recovery.Rewound = true
	if err := f.RecordLoss(base); err != nil || !recreated {
		return false, err
	}
	return true, vfs.MakeEmpty(f.FS, filepath.Join(f.Path, layout.RecreatedName))
}

// applyRewinds acts on the rewinds in the log's own directory: it passes them to the log directory, and puts the open
// transactions in doubt. After a rewind or a crash it begins a leader epoch.
func (l *Log) applyRewinds(crashed bool) error {
	all, err := l.files.Rewinds().Pending(l.writes.End())
	if err != nil {
		return err
	}
	var epoch int32
	var doubtBelow int64
	for _, r := range all {
		if r.Emptying { // this open has only completed a truncation
			l.recovery.Restarted = false
		}
		if r.Concerns(rewound.ThisLog) {
			epoch = max(epoch, r.Epoch)
			doubtBelow = max(doubtBelow, min(r.End, l.writes.End()))
		}
		if r.Concerns(rewound.ThisLog) && !r.Opened {
			if err := l.epochs.NoteLoss(r.End); err != nil {
				return err
			}
		}
		if r.AwaitsDirectory() && l.files.Root() != "" {
			if err := l.passToDirectory(r); err != nil {
				return err
			}
		}
	}
	if crashed || l.epochs.Current() < epoch {
		err = l.epochs.Raise(epoch)
	}
	if err != nil || len(all) == 0 {
		return err
	}
	if err := l.epochs.Save(); err != nil {
		return err
	}
	// A replica gets its markers from the leader, and the group coordinator must be able to lower pending offsets.
	if l.opts.Replicated || strings.HasPrefix(filepath.Base(l.files.Path), brokermeta.OffsetsTopic+"-") {
		doubtBelow = 0
	}
	return l.limitDoubtLocked(doubtBelow)
}

// passToDirectory gives the log directory a rewind that the log has kept for it.
func (l *Log) passToDirectory(r rewound.Rewind) error {
	if r.Truncated {
		if err := errors.Join(l.lowerCheckpoints(r.End), l.lowerStart(l.files.State.LogStartOffset)); err != nil {
			return err
		}
	}
	return l.unlessFullAndUnused(l.addRewind(r))
}

// tracked is a partition's log, as the partition's rewound.Tracker uses it.
type tracked struct{ log *Log }

func (t tracked) Start() int64 { return t.log.logStart() }

func (t tracked) End() int64 { return t.log.writes.End() }

func (t tracked) EpochZeroEnd() int64 { return t.log.files.StateNow().Marks.ZeroEnd }

// RecordLoss does for an open log what an open does after a loss.
func (t tracked) RecordLoss(end int64) error {
	l := t.log
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.files.RecordLoss(end); err != nil {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(l.opts.FS, l.files.Root())
	if err != nil {
		return err
	}
	if err := l.epochs.Raise(floor); err != nil {
		return err
	}
	if err := l.applyRewinds(false); err != nil {
		return err
	}
	return l.owner.announceRewinds(false)
}
