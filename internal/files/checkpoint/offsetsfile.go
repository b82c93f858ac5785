package checkpoint

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// OffsetsFile is an offset checkpoint file together with a cache of its entries. It is not safe for
// concurrent use.
type OffsetsFile struct {
	FS   vfs.FS
	Path string

	lines []OffsetEntry
	at    map[partition]int64 // a broker uses the last of duplicate lines
	known bool                // the file holds exactly the cached lines
	read  stamp               // the file's stamp at the last ReadAgain
}

type partition struct {
	topic string
	n     int32
}

// stamp detects that a file was replaced.
type stamp struct {
	modified time.Time
	size     int64
}

func (f *OffsetsFile) set(lines []OffsetEntry, known bool) {
	f.lines, f.known, f.at = lines, known, byPartition(lines)
}

func byPartition(lines []OffsetEntry) map[partition]int64 {
	at := make(map[partition]int64, len(lines))
	for _, e := range lines {
		at[partition{e.Topic, e.Partition}] = e.Offset
	}
	return at
}

// Read reads the file as ReadOffsets does. It uses the valid lines of a damaged file.
func (f *OffsetsFile) Read() (problems []error, err error) {
	lines, bad, err := ReadOffsets(f.FS, f.Path)
	for _, problem := range bad {
		problems = append(problems, problem)
	}
	f.set(lines, len(bad) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist)))
	return problems, err
}

// ReadAgain reads the file if another process has replaced it. A file that cannot be read is treated
// as empty.
func (f *OffsetsFile) ReadAgain() {
	var now stamp
	if fi, err := f.FS.Stat(f.Path); err == nil {
		now = stamp{fi.ModTime(), fi.Size()}
	}
	if now != f.read || now.modified.IsZero() {
		_, _ = f.Read()
		f.read = now
	}
}

// Find returns the offset of a partition.
func (f *OffsetsFile) Find(topic string, n int32) (offset int64, listed bool) {
	offset, listed = f.at[partition{topic, n}]
	return offset, listed
}

// AtZero returns an entry with the offset 0 for each partition of the file.
func (f *OffsetsFile) AtZero() []OffsetEntry {
	entries := slices.Clone(f.lines)
	for i := range entries {
		entries[i].Offset = 0
	}
	return entries
}

// Known returns false if the file's contents may differ from the results of Find, because the file is
// damaged or a Write failed.
func (f *OffsetsFile) Known() bool { return f.known }

// Write replaces the file's contents with the entries, unless the contents would not change. Existing
// partitions keep their order in the file, and new partitions are added at the end.
func (f *OffsetsFile) Write(entries []OffsetEntry) error {
	want := byPartition(entries)
	lines := make([]OffsetEntry, 0, len(want))
	for _, e := range slices.Concat(f.lines, entries) {
		p := partition{e.Topic, e.Partition}
		if offset, ok := want[p]; ok {
			e.Offset = offset
			lines = append(lines, e)
			delete(want, p)
		}
	}
	if f.known && slices.Equal(lines, f.lines) {
		return nil
	}
	if err := WriteOffsets(f.FS, f.Path, lines); err != nil {
		f.set(slices.Concat(f.lines, lines), false) // the file holds either the old or the new lines
		return err
	}
	f.set(lines, true)
	return nil
}
