package logfiles

import (
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/tailcheck"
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

// LinkTarget returns the log as a partition of its second log directory, if it is a link from one into another.
// Otherwise it returns nil. The result has no state, and serves only to update that directory. The log must be locked.
func (d *Dir) LinkTarget() *Dir {
	for _, root := range d.logDirectories {
		if root != d.Root() {
			target := New(d.FS, d.FS.Resolve(d.Path), true)
			target.logDirectories = []string{root}
			return target
		}
	}
	return nil
}

// HasCoordinators reports whether the log directory has a partition of a coordinator.
func (d *Dir) HasCoordinators() (bool, error) {
	if d.Root() == "" {
		return false, nil
	}
	entries, err := d.FS.ReadDir(d.Root())
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		name, err := layout.ParseDir(e.Name())
		return err == nil && brokermeta.IsInternal(name.Topic)
	}), err
}

// AddRewind stores a rewind of the log for the coordinators of its log directory.
func (d *Dir) AddRewind(r rewound.Rewind) error {
	if d.IsDetached() {
		return d.Rewinds().RecordTruncation(r)
	}
	r.Log = filepath.Base(d.Path)
	return d.ledger(d.Root()).Record(r)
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
