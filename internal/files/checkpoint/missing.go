package checkpoint

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// MissingPartitions returns the partitions that have no directory in the log directory root, although its
// checkpoints list them, or the files `others` of the same format do. It returns the first line of each,
// and ignores files that do not exist and lines that are damaged.
func MissingPartitions(fsys vfs.FS, root string, others ...string) ([]OffsetEntry, error) {
	return missingPartitions(fsys, root, nil, others, func(string) bool { return false })
}

// MissingOrEmpty is like MissingPartitions, and also returns the partitions whose directory has no file, as
// the mount point of a disk that is not mounted. It lists every partition's directory. The argument
// `expected` has more partitions to look for.
func MissingOrEmpty(fsys vfs.FS, root string, expected []OffsetEntry, others ...string) ([]OffsetEntry, error) {
	return missingPartitions(fsys, root, expected, others, func(name string) bool {
		entries, err := fsys.ReadDir(filepath.Join(root, name))
		return errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() })
	})
}

func missingPartitions(fsys vfs.FS, root string, expected []OffsetEntry, others []string, isEmpty func(name string) bool) (missing []OffsetEntry, err error) {
	var listed []OffsetEntry
	for _, path := range append([]string{filepath.Join(root, layout.HighWatermarkName), filepath.Join(root, layout.RecoveryPointName)}, others...) {
		lines, _, err := ReadOffsets(fsys, path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, ErrCorrupt) {
			return nil, err
		}
		listed = append(listed, lines...)
	}
	listed = append(listed, expected...)
	if len(listed) == 0 {
		return nil, nil
	}
	entries, err := fsys.ReadDir(root)
	if err != nil {
		return nil, err
	}
	// A deleted partition counts as present: a crash may have come between its renaming and the next
	// checkpoint. The renaming truncates a long topic.
	seen, truncated := map[partition]bool{}, map[partition]bool{}
	for _, e := range entries {
		if d, err := layout.ParseDir(e.Name()); err == nil && !e.Type().IsRegular() && (d.State != layout.Live || !isEmpty(e.Name())) {
			seen[partition{d.Topic, d.Partition}] = true
			if d.State != layout.Live && len(e.Name()) == layout.MaxName {
				truncated[partition{d.Topic, d.Partition}] = true
			}
		}
	}
	for _, line := range listed {
		p := partition{line.Topic, line.Partition}
		for n := 1; n < len(line.Topic) && !seen[p]; n++ {
			seen[p] = truncated[partition{line.Topic[:n], line.Partition}]
		}
		if !seen[p] {
			seen[p], missing = true, append(missing, line)
		}
	}
	return missing, nil
}
