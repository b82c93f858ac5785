package producerstate

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// maxFile is the size limit of a snapshot file. It is enough for five million producers.
const maxFile = 256 << 20

// ReadFile reads a file and parses it with Parse. It returns fs.ErrNotExist if the file is missing.
func ReadFile(fsys vfs.FS, path string) ([]Entry, error) {
	data, err := vfs.ReadFile(fsys, path, maxFile)
	if errors.Is(err, vfs.ErrTooLarge) {
		return nil, &CorruptError{File: path, Rule: fmt.Sprintf("more than %d bytes", maxFile)}
	}
	if err != nil {
		return nil, err
	}
	entries, err := Parse(data)
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		corrupt.File = path
	}
	return entries, err
}

// writeTemp writes a file that nobody reads before it is renamed.
func writeTemp(fsys vfs.FS, path string, data []byte, sync bool) (err error) {
	file, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if _, err = vfs.WriteFull(file, data, 0); err == nil && sync {
		err = file.Sync()
	}
	return err
}

// List returns the offsets of the snapshots in a log's directory, in ascending order.
func List(fsys vfs.FS, dir string) ([]int64, error) {
	files, err := fsys.ReadDir(dir)
	return snapshotsAmong(files), err
}

func snapshotsAmong(files []fs.DirEntry) []int64 {
	var offsets []int64
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), layout.Snapshot.Suffix()) {
			continue
		}
		name, ok := layout.ParseFile(file.Name())
		if ok && name.Kind == layout.Snapshot && name.State == layout.Live && file.Type().IsRegular() {
			offsets = append(offsets, name.Base) // names sort by offset
		}
	}
	return offsets
}

// Stray returns the snapshots that a log does not need when it is opened, given the offsets of all
// snapshots and the ascending base offsets of the segments. A snapshot at a segment's base offset is needed. Of
// the other snapshots, only the latest is needed, and only if its offset is >= the last segment's
// base offset, because a clean close then took it at the log end.
func Stray(snapshots, bases []int64) []int64 {
	var stray []int64
	for _, offset := range snapshots {
		if _, found := slices.BinarySearch(bases, offset); !found {
			stray = append(stray, offset)
		}
	}
	if len(stray) == 0 {
		return nil
	}
	slices.Sort(stray)
	if latest := len(stray) - 1; len(bases) == 0 || stray[latest] >= slices.Max(bases) {
		stray = stray[:latest]
	}
	return stray
}
