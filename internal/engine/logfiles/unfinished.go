package logfiles

import (
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
)

// IsUnfinished reports whether the log has no segment only because a crash has interrupted its creation or a
// truncation, or because a copy has omitted an empty file. The next open for writing creates the segment. Call it if a
// listing has found no segment.
func (d *Dir) IsUnfinished() bool {
	return d.Rewinds().IsEmptying() || d.isBeingCreated() || d.isRecordedAsEmpty()
}

func (d *Dir) isRecordedAsEmpty() bool {
	now := New(d.FS, d.Path, true)
	now.Host = d.Host
	if now.ReadState() != nil || !now.HasOwnState() {
		return false
	}
	lost, _ := now.HasLostAll() // it reads no file for a log with a state
	return !lost
}

// isBeingCreated reports whether the log is a partition of which nothing says that it ever had a segment. A Dir lists
// a partition before it accepts the first record.
func (d *Dir) isBeingCreated() bool {
	root, name := filepath.Dir(d.Path), filepath.Base(d.Path)
	if _, err := layout.ParseDir(name); err != nil || !IsLogDirectory(d.FS, root) {
		return false
	}
	list, err := partitionlist.Read(d.FS, root)
	if err != nil {
		return false
	}
	listed := list.Get(name).Exists() || list.Get(name).State == partitionlist.Lost
	if listed || d.BrokerState().RecoveryPoint < UnknownOffset {
		return false
	}
	entries, err := d.FS.ReadDir(d.Path)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, _ := layout.ParseFile(e.Name())
		return f.State != layout.Temp && f.Kind != layout.PartitionMetadata && f.Kind != layout.LockFile
	})
}
