package seglog

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file tells readers and coordinators of a truncation.

// excludeCoordinators keeps the coordinators from appending to the log. The returned function ends that, and waits
// until they have acted on a truncation. The caller holds no lock of the log.
func (l *Log) excludeCoordinators() (done func()) {
	if l.owner == nil {
		return func() {}
	}
	l.owner.tracker().Lock()
	return func() {
		l.owner.tracker().Unlock()
		_ = l.owner.announceRewinds(true) // rewindLocked has returned any error
	}
}

// rewindLocked calls cut, which makes the log end at offset. It stores the rewind first, so that no crash hides it.
// The argument `fully` says that the records below offset go too.
func (l *Log) rewindLocked(offset int64, fully bool, cut func() error) error {
	if err := l.files.CheckPath(); err != nil {
		return l.failLocked(err)
	}
	r := rewound.New(offset)
	reusesOffsets := offset < l.writes.End()
	if l.owner != nil {
		l.owner.tracker().Begin(r.ID)
		defer l.owner.tracker().End()
	}
	if err := l.storeTruncation(func() (rewound.Rewind, bool) { return l.describeTruncationLocked(r, fully) }); err != nil {
		return err
	}
	abandon := l.beginUnshipping()
	var err error
	if fully || offset < l.files.StateNow().LogStartOffset || offset < l.set().First().Base() {
		err = l.files.Rewinds().WhileEmptying(cut)
	} else {
		err = cut()
	}
	if err != nil { // only the next open can tell which records the files have
		abandon(fmt.Errorf("%w: a truncation has failed: %w", ErrFailed, err))
	}
	if target := l.files.LinkTarget(); err == nil && target != nil {
		err = target.LowerLines(offset, layout.LogStartName)
	}
	if err == nil && reusesOffsets {
		err = l.epochs.Raise(0)
	}
	if err == nil { // now, because the next append may be one that must not wait for the disk
		err = l.epochs.Save()
	}
	if err == nil && offset < l.producers.doubtBelow {
		err = l.limitDoubtLocked(offset)
	}
	if l.owner != nil {
		err = errors.Join(err, l.owner.truncated(offset))
	}
	if err != nil {
		return l.failLocked(err)
	}
	return nil
}

// storeTruncation stores a rewind for the coordinators of the log's directory, and of that of a link's target. The
// function `describe` returns it, and reports whether a group or a transaction can depend on the records that go.
func (l *Log) storeTruncation(describe func() (r rewound.Rewind, needed bool)) error {
	if target := l.files.LinkTarget(); target != nil {
		used, err := target.HasCoordinators()
		if err == nil && used {
			if r, needed := describe(); needed {
				err = target.AddRewind(r)
			}
		}
		if err != nil {
			return err
		}
	}
	detached := l.files.IsDetached() // its log directory must also lower its checkpoints
	if used, err := l.hasCoordinators(); err != nil || (!used && !detached) {
		return err
	}
	r, needed := describe()
	if !needed && !detached {
		return nil
	}
	return l.addRewind(r)
}

// beginGap precedes a truncation that cuts the files below its offset, and then rolls there. If a crash comes in
// between, the offsets of the gap get records, so the groups must go back further than the stored rewind says. Until
// `done` is called, the log therefore keeps a second rewind, which the next open would lower to the log end.
func (l *Log) beginGap(offset int64) (done func() error, _ error) {
	r := rewound.New(offset)
	r.Truncated = true
	r.Done = []string{rewound.ThisLog, brokermeta.TransactionsTopic} // the stored rewind names the producers
	own := l.files.Rewinds()
	return func() error { return own.Remove(r) }, l.unlessFullAndUnused(own.Keep(r))
}

// describeTruncationLocked completes r, and reports whether a group or a transaction can depend on the records that go.
func (l *Log) describeTruncationLocked(r rewound.Rewind, fully bool) (_ rewound.Rewind, needed bool) {
	r.Truncated = true
	r.Opened = true
	losesOpen := fully && l.firstUnstableLocked() < l.writes.End()
	r.Producers = rewound.Producers{}
	if l.cutsTransactionsLocked(r.End, r.Producers) || losesOpen {
		return r, true
	}
	r.Done = []string{brokermeta.TransactionsTopic}
	// Groups may have committed offsets above the high watermark: it can be lowered, and is stored only at intervals.
	return r, r.End < l.writes.End()
}

func (l *Log) addRewind(r rewound.Rewind) error {
	err := l.files.AddRewind(r)
	if vfs.IsNoSpace(err) && l.owner != nil && l.owner.drawOnReserve(err) {
		return l.files.AddRewind(r)
	}
	return err
}

func (l *Log) hasCoordinators() (bool, error) {
	if l.owner != nil {
		return l.owner.hasCoordinators(), nil
	}
	return l.files.HasCoordinators()
}

// unlessFullAndUnused drops the error of a rewind that a full disk has no room for, if no coordinator needs it.
func (l *Log) unlessFullAndUnused(err error) error {
	if vfs.IsNoSpace(err) {
		if used, failed := l.hasCoordinators(); !used {
			return failed
		}
	}
	return err
}

// cutsTransactionsLocked reports whether a transaction may lose a record, a marker or its state if the records
// from offset on are removed. It adds the producers of those that it can read to `found`.
func (l *Log) cutsTransactionsLocked(offset int64, found rewound.Producers) bool {
	switch {
	case strings.HasPrefix(filepath.Base(l.files.Path), brokermeta.TransactionsTopic+"-"):
		return true
	case !l.producers.any:
		return false
	}
	for s := range l.set().From(offset) {
		if l.acquireHere(s) != nil {
			return true
		}
		err := found.Collect(s, offset)
		s.Release()
		if err != nil {
			return true
		}
	}
	return len(found) > 0 || offset < l.view.Load().Local // the offloaded segments go too
}
