package standby

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/repair"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// Promotion describes a copy that has become a log directory.
type Promotion struct {
	// Point is the time of the copy's restore point, or zero if the copy has not recorded it.
	Point time.Time
	// Whole is false if the standby may have been interrupted between two points.
	Whole bool
	// Partitions names all partitions, and Tiered those whose older segments are only in the store.
	Partitions, Tiered []string
	// Damaged has an error for each partition that does not open.
	Damaged []error
	// Repeated says that the directory was promoted before. Nothing was changed, and no partition was checked.
	Repeated bool
}

// PromoteConfig describes a call of Promote.
type PromoteConfig struct {
	Restore            *backup.Restore
	DryRun, DropTiered bool
	// OpenLog opens and closes the log at a path, and returns its end.
	OpenLog func(path string) (end int64, _ error)
}

// Promote makes a standby's copy a log directory, without the store. A call can be repeated.
func Promote(ctx context.Context, c PromoteConfig) (p Promotion, err error) {
	r := c.Restore
	entries, err := r.FS.ReadDir(r.Target)
	if err != nil {
		return p, err
	}
	repeated := backup.IsPromoted(r.FS, r.Target)
	if repeated {
		c.DryRun = true
	} else if !backup.IsCopy(r.FS, r.Target) {
		if _, err := r.FS.Stat(filepath.Join(r.Target, layout.RestoringName)); err == nil {
			return p, errors.New("it is an unfinished restore, or a standby's copy that has never been complete")
		}
		return p, errors.New("it is not a standby's copy, so it needs no promotion")
	}
	if !c.DryRun {
		if err := r.Begin(); err != nil {
			return p, err
		}
		defer func() { err = errors.Join(err, r.Close()) }()
	}
	at, err := backup.ReadPosition(r.FS, r.Target)
	if err != nil {
		return p, err
	}
	p = Promotion{Point: at.Time, Whole: at.Stage == backup.Copied, Repeated: repeated}
	var epoch int32
	logs := map[string]rewound.Copy{}
	for _, e := range entries {
		if !isPartition(r, e) {
			continue
		}
		path := filepath.Join(r.Target, e.Name())
		p.Partitions = append(p.Partitions, e.Name())
		if _, err := r.FS.Stat(filepath.Join(path, layout.TiersName)); err == nil {
			p.Tiered = append(p.Tiered, e.Name())
		}
		if c.DryRun {
			continue
		}
		if err := c.resetLog(path); err != nil {
			return p, err
		}
		_, err := repair.Reindex(ctx, path, repair.ReindexOptions{FS: r.FS}, &repair.Holder{})
		if ctx.Err() != nil || vfs.IsNoSpace(err) {
			return p, errors.Join(err, waiting.Err(ctx))
		}
		if end, err := c.OpenLog(path); err == nil { // it also finds what has made the reindex fail
			logs[e.Name()] = describeCopy(r.FS, path, end, p.Whole)
		} else if !errors.Is(err, fault.ErrNeedsStore) {
			p.Damaged = append(p.Damaged, fmt.Errorf("partition %s: %w", e.Name(), err))
		}
		epochs, _ := leaderepoch.ReadFile(r.FS, filepath.Join(path, layout.LeaderEpochCheckpointName)) // Detach adds a margin
		for _, e := range epochs {
			epoch = max(epoch, e.Epoch)
		}
	}
	if repeated && c.DropTiered && len(p.Tiered) > 0 {
		return p, errors.New("it is already promoted with its tiered segments, and a second promotion cannot drop them")
	}
	if c.DryRun {
		return p, nil
	}
	return p, r.Detach(epoch, logs)
}

// describeCopy describes the log at a path. Between two points, its segments may be newer than its state.
func describeCopy(fsys vfs.FS, path string, end int64, whole bool) rewound.Copy {
	if state, err := (&checkpoint.StateFiles{FS: fsys, Dir: path}).Read(); err == nil && whole {
		return rewound.Copy{End: end, Truncations: state.Truncations}
	}
	return rewound.Copy{End: end, Truncations: rewound.Never}
}

// resetLog gives a log the files that a restore would have before it opens the log, and makes them durable.
func (c PromoteConfig) resetLog(path string) error {
	fsys := c.Restore.FS
	states := checkpoint.StateFiles{FS: fsys, Dir: path}
	if state, err := states.Read(); err == nil {
		state.Clean = nil
		state.Manifest = 0
		state.Offloaded = false
		if err := writeState(fsys, path, state); err != nil {
			return err
		}
	} else if ignoreAbsent(err) != nil && !errors.Is(err, checkpoint.ErrCorrupt) {
		return err
	}
	entries, err := fsys.ReadDir(path)
	for _, e := range entries {
		name := e.Name()
		switch {
		case err != nil:
		case name == layout.ManifestName:
			own := manifest.File{FS: fsys, Path: filepath.Join(path, name)}
			if err = own.Read(0); err == nil {
				err = own.Manifest().Lineage(own.StoredID()).Write(fsys, own.Path)
			}
		case strings.HasPrefix(name, layout.IncomingPrefix),
			c.DropTiered && (name == layout.TiersName || name == layout.OffloadedName):
			err = fsys.Remove(filepath.Join(path, name))
		case !e.IsDir() && backup.IsOwn(name, layout.InLog):
			err = editFile(fsys, filepath.Join(path, name), vfs.File.Sync)
		}
	}
	return errors.Join(err, forgetResumePoints(fsys, path), fsys.SyncDir(path))
}

// isPartition reports whether an entry at the top of the directory is a live partition.
func isPartition(r *backup.Restore, e fs.DirEntry) bool {
	name, err := layout.ParseDir(e.Name())
	return err == nil && name.State == layout.Live && !layout.ReservedDir(e.Name()) && vfs.IsDir(r.FS, r.Target, e) &&
		!logfiles.HasOnlyOtherFiles(r.FS, filepath.Join(r.Target, e.Name()))
}
