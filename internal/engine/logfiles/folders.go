package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
)

// ErrOtherFolder describes a folder that is only named like a partition.
var ErrOtherFolder = errors.New("it is named like a partition, but has only files of other kinds")

// FolderParser returns a function like layout.ParseDir for the folders of one listing of a log directory. The function
// returns ErrOtherFolder for a folder that has only files of other kinds, unless the log directory has recorded a
// partition of that name. A folder that is empty or unreadable counts as a partition. For the folder of a deleted
// partition it returns a *DeletedError, unless package roster keeps that partition offline.
func FolderParser(fsys vfs.FS, root string) func(folder string) (layout.Dir, error) {
	return newFolders(fsys, root).parse
}

// folders judges the folders of a log directory. It reads each of that directory's files at most once.
type folders struct {
	fsys     vfs.FS
	root     string
	list     func() (*partitionlist.List, error)
	deleted  func() (partitionlist.DeletedLogs, error)
	existing func() map[string][][16]byte // the distinct ids of each topic in the list
}

func newFolders(fsys vfs.FS, root string) *folders {
	f := &folders{fsys: fsys, root: root}
	f.list = sync.OnceValues(func() (*partitionlist.List, error) { return partitionlist.Read(fsys, root) })
	f.deleted = sync.OnceValues(func() (partitionlist.DeletedLogs, error) { return partitionlist.ReadDeletedLogs(fsys, root) })
	f.existing = sync.OnceValue(func() map[string][][16]byte {
		ids := map[string][][16]byte{}
		list, _ := f.list()
		for _, folder := range list.Names() {
			name, err := layout.ParseDir(folder)
			if e := list.Get(folder); err == nil && e.Exists() && !slices.Contains(ids[name.Topic], e.TopicID) {
				ids[name.Topic] = append(ids[name.Topic], e.TopicID)
			}
		}
		return ids
	})
	return f
}

func (f *folders) parse(folder string) (layout.Dir, error) {
	name, err := layout.ParseDir(folder)
	if err != nil || name.State != layout.Live || layout.ReservedDir(folder) {
		return name, err
	}
	list, err := f.list()
	if err != nil {
		return name, nil // opening the log directory for writing reports the error
	}
	state := list.Get(folder).State
	if state != partitionlist.Unlisted && state != partitionlist.Gone && state != partitionlist.Deleted {
		return name, nil
	}
	if err := f.refuseDeleted(folder); err != nil {
		return layout.Dir{}, err
	}
	if state == partitionlist.Deleted || !HasOnlyOtherFiles(f.fsys, filepath.Join(f.root, folder)) || isCheckpointed(f.fsys, f.root, name) {
		return name, nil
	}
	return layout.Dir{}, ErrOtherFolder
}

// HasOnlyOtherFiles reports whether a folder has no file of a log, and has another file.
func HasOnlyOtherFiles(fsys vfs.FS, path string) bool {
	if _, err := fsys.Stat(filepath.Join(path, layout.PartitionMetadataName)); err == nil {
		return false // a broker's partitions are not listed, and may have many files
	}
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return false
	}
	other := false
	for _, e := range entries {
		switch f, _ := layout.ParseFile(e.Name()); {
		case isOnlyInLogs(f):
			return false
		case f.Kind != layout.LockFile && !isAddedToLogs(e):
			other = true
		}
	}
	return other
}

// isOnlyInLogs is false for the files that the copy of a log directory has too.
func isOnlyInLogs(f layout.File) bool {
	switch f.Kind {
	case layout.LeaderEpochCheckpoint, layout.PartitionMetadata, layout.SeglogState, layout.Manifest, layout.Untouched, layout.DurableEnd:
		return true
	}
	return f.Kind.Segment() || f.Name == layout.TiersName || f.Name == layout.RecreatedName
}

func isAddedToLogs(e fs.DirEntry) bool {
	return slices.ContainsFunc(layout.AddedFiles, func(a layout.Added) bool { return a.Matches(e.Name(), layout.InLog) })
}

// isCheckpointed reports whether the checkpoints may have the partition. A broker records its partitions only there.
func isCheckpointed(fsys vfs.FS, root string, name layout.Dir) bool {
	return slices.ContainsFunc([]string{layout.HighWatermarkName, layout.RecoveryPointName}, func(file string) bool {
		lines, _, err := checkpoint.ReadOffsets(fsys, filepath.Join(root, file))
		return vfs.IsFileError(err) && !errors.Is(err, fs.ErrNotExist) || slices.ContainsFunc(lines, func(e checkpoint.OffsetEntry) bool {
			return e.Topic == name.Topic && e.Partition == name.Partition
		})
	})
}
