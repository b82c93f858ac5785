package logfiles

import (
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// Root returns the log directory that contains the log, or "". The log must be locked.
func (d *Dir) Root() string {
	if roots := d.journalRoots(); len(roots) > 0 {
		return roots[0]
	}
	return ""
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
	r.Log = filepath.Base(d.Path)
	return d.ledger(d.Root()).Record(r)
}

// RecordLoss is rewound.Ledger.RecordLoss for this log.
func (d *Dir) RecordLoss(end int64, shipped bool) error {
	return d.ledger(filepath.Dir(d.Path)).RecordLoss(filepath.Base(d.Path), end, shipped)
}

func (d *Dir) ledger(root string) rewound.Ledger {
	return rewound.Ledger{FS: d.FS, Dir: root, Exclusive: d.Host != nil}
}

// Rewinds returns the rewinds in the log's own directory.
func (d *Dir) Rewinds() rewound.InLog { return rewound.InLog{FS: d.FS, Path: d.Path} }
