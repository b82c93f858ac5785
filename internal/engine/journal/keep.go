package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/vfs"
)

// This file keeps a journal for partitions that were moved out of the log directory before the replay.

// missingOf returns the path of the file that lists the partitions for which a journal file is kept. The
// checkpoints do not say whether a partition was lost before or after that file was written.
func missingOf(path string) string { return strings.TrimSuffix(path, fileSuffix) + ".missing" }

// KeptFor returns the missing partitions for which Replay keeps the journal of a log directory. The
// result is valid only if no writer is using the journal.
func KeptFor(fsys vfs.FS, root string) ([]checkpoint.OffsetEntry, error) {
	if !Exists(fsys, root) {
		return nil, nil
	}
	lists, err := listFiles(fsys, root)
	if err != nil || len(lists) == 0 {
		return nil, err
	}
	for i, path := range lists {
		lists[i] = missingOf(path)
	}
	return missingPartitions(fsys, root, lists...)
}

// missingPartitions also uses seglog.partitions, because the checkpoints lack the newest partitions.
func missingPartitions(fsys vfs.FS, root string, lists ...string) ([]checkpoint.OffsetEntry, error) {
	list, err := partitionlist.Read(fsys, root)
	if err != nil {
		return nil, err
	}
	var expected []checkpoint.OffsetEntry
	for _, name := range list.Names() {
		if dir, err := layout.ParseDir(name); err == nil && list.Get(name).Exists() {
			expected = append(expected, checkpoint.OffsetEntry{Topic: dir.Topic, Partition: dir.Partition})
		}
	}
	missing, err := checkpoint.MissingOrEmpty(fsys, root, expected, lists...)
	if len(missing) == 0 {
		return nil, err
	}
	kept := map[string]bool{}
	nameOf := func(p checkpoint.OffsetEntry) string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }
	for _, path := range lists {
		lines, _, _ := checkpoint.ReadOffsets(fsys, path) // MissingOrEmpty has returned its errors
		for _, p := range lines {
			kept[nameOf(p)] = true
		}
	}
	// The open that lists a partition as lost has noted it for the journal of that time. Later ones have none of its records.
	return slices.DeleteFunc(missing, func(p checkpoint.OffsetEntry) bool {
		name := nameOf(p)
		if kept[name] || list.Get(name).State != partitionlist.Lost {
			return false
		}
		_, err := fsys.Stat(filepath.Join(root, name))
		return errors.Is(err, fs.ErrNotExist)
	}), nil
}

// unneeded returns the journal files from which no missing partition can need records. For each of the
// others, it stores the list of those partitions.
func unneeded(fsys vfs.FS, root string, files []string) (paths []string, err error) {
	for _, path := range files {
		missing, err := missingPartitions(fsys, root, missingOf(path))
		if err != nil {
			return nil, err
		}
		if len(missing) == 0 {
			paths = append(paths, path)
		} else if err := checkpoint.WriteOffsets(fsys, missingOf(path), missing); err != nil && !vfs.IsNoSpace(err) {
			return nil, err // a full disk must not prevent the open that can free space
		}
	}
	return paths, nil
}

// Discard removes the journal that Replay has kept for missing partitions. The caller must have locked
// the directory, and replayed all partitions that are there.
func Discard(fsys vfs.FS, root string) error {
	if !Exists(fsys, root) {
		return nil
	}
	files, err := listFiles(fsys, root)
	if err != nil {
		return err
	}
	return removeFiles(fsys, root, files...)
}
