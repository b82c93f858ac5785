package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/internal/vfs"
)

// Root returns the log directory that contains the log, or "". The log must be locked.
func (d *Dir) Root() string {
	if roots := d.journalRoots(); len(roots) > 0 {
		return roots[0]
	}
	return ""
}

// IsDetached reports whether the log is a partition that was opened outside its log directory: through the target of a
// link, or after a move. The log must be locked.
func (d *Dir) IsDetached() bool { return d.noBrokerSince && d.Root() == "" }

// linkTarget returns the log as a partition of its second log directory, if it is a link from one into another.
// Otherwise it returns nil. The result has no state, and serves only to update that directory. The log must be locked.
func (d *Dir) linkTarget() *Dir {
	for _, root := range d.logDirectories {
		if root != d.Root() {
			target := New(d.FS, d.FS.Resolve(d.Path), true)
			target.logDirectories = []string{root}
			return target
		}
	}
	return nil
}

// HasCoordinators reports whether a coordinator may have stored anything in the log directory.
func (d *Dir) HasCoordinators() (bool, error) {
	if d.Host != nil {
		return d.Host.HasCoordinators(), nil
	}
	if d.Root() == "" {
		return false, nil
	}
	entries, err := d.FS.ReadDir(d.Root())
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		name, err := layout.ParseDir(e.Name())
		return err == nil && brokermeta.IsInternal(name.Topic)
	}), err
}

// UnlessFullAndUnused drops the error of a rewind that a full disk has no room for, if no coordinator needs it.
func (d *Dir) UnlessFullAndUnused(err error) error {
	if vfs.IsNoSpace(err) {
		if used, failed := d.HasCoordinators(); !used {
			return failed
		}
	}
	return err
}

// StoreTruncation stores a rewind for the coordinators of the log's directory, and of that of a link's target. The
// function `describe` returns it, and reports whether a group or a transaction can depend on the records that go. A
// trial stores nothing, but fails where the real call would.
func (d *Dir) StoreTruncation(describe func() (r rewound.Rewind, needed bool), trial bool) error {
	if target := d.linkTarget(); target != nil {
		if err := target.StoreTruncation(describe, trial); err != nil {
			return err
		}
	}
	detached := d.IsDetached() // its log directory must also lower its checkpoints
	if used, err := d.HasCoordinators(); err != nil || !used && !detached {
		return err
	}
	r, needed := describe()
	if !needed && !detached {
		return nil
	}
	if trial {
		return d.addRewind(trialFS{d.FS}, r)
	}
	return d.addRewind(d.FS, r)
}

// trialFS writes a temporary file without a sync, and then removes it instead of renaming it.
type trialFS struct{ vfs.FS }

func (t trialFS) Rename(temporary, _ string) error { return t.Remove(temporary) }
func (trialFS) SyncDir(string) error               { return nil }

func (t trialFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := t.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return trialFile{f}, nil
}

type trialFile struct{ vfs.File }

func (trialFile) Sync() error { return nil }

// PassRewind gives the log directory a rewind that the log has kept for it.
func (d *Dir) PassRewind(r rewound.Rewind) error {
	if !r.Truncated {
		return d.UnlessFullAndUnused(d.addRewind(d.FS, r))
	}
	if err := errors.Join(d.LowerCheckpoints(r.End, r.End), d.LowerCheckpointedStart(d.StateNow().LogStartOffset)); err != nil {
		return err
	}
	return d.StoreTruncation(func() (rewound.Rewind, bool) { return r, true }, false)
}

// addRewind stores a rewind of the log for the coordinators of its log directory.
func (d *Dir) addRewind(fsys vfs.FS, r rewound.Rewind) error {
	if d.IsDetached() {
		return rewound.InLog{FS: fsys, Path: d.Path}.RecordTruncation(r)
	}
	ledger := d.ledger(d.Root())
	ledger.FS, r.Log = fsys, filepath.Base(d.Path)
	err := ledger.Record(r)
	if vfs.IsNoSpace(err) && d.Host != nil && d.Host.DrawOnReserve(err) {
		return ledger.Record(r)
	}
	return err
}

// RecordLoss is rewound.Ledger.RecordLoss for this log.
func (d *Dir) RecordLoss(end int64) error {
	return d.ledger(filepath.Dir(d.Path)).RecordLoss(filepath.Base(d.Path), end)
}

func (d *Dir) ledger(root string) rewound.Ledger {
	return rewound.Ledger{FS: d.FS, Dir: root, Exclusive: d.Host != nil}
}

// Rewinds returns the rewinds in the log's own directory.
func (d *Dir) Rewinds() rewound.InLog { return rewound.InLog{FS: d.FS, Path: d.Path} }

// Synced returns what the state, and the checkpoint of a broker that wrote the log last, say about its durable records.
func (d *Dir) Synced() tailcheck.Synced {
	synced := tailcheck.Synced{Start: d.State.LogStartOffset, End: d.State.DurableEnd}
	if d.State.RecoveryPoint < UnknownOffset {
		synced.RecoveryPoint = d.State.RecoveryPoint
	}
	if d.Untouched() {
		synced.Closed = d.wasClosed
		return synced
	}
	if point := d.BrokerState().RecoveryPoint; point < UnknownOffset {
		synced.End = max(synced.End, point)
	}
	return synced
}
