package logfiles

import (
	"fmt"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
)

// This file finds the segment that had offsets which are missing, for messages.

// HolderOf returns the base offset of the segment that had the first of the missing offsets, if the manifest lists
// it. The result `shortened` says that its file still has the earlier records.
func (d *Dir) HolderOf(missing manifest.Range) (base int64, shortened, known bool) {
	for _, s := range d.Manifest().Within(missing) {
		if s.End > missing.First {
			exists, _ := d.has(layout.LogName(s.Base)) // it only improves a message
			return s.Base, exists && s.Base < missing.First, true
		}
	}
	return missing.First, false, false
}

// DescribeMissing says which offsets the log in dir lacks, and why.
func DescribeMissing(fsys vfs.FS, dir string, missing manifest.Range) string {
	if d := New(fsys, dir, true); d.ReadState() == nil {
		if base, shortened, _ := d.HolderOf(missing); shortened {
			return fmt.Sprintf("%v are missing: %s has lost its end", missing, layout.LogName(base))
		}
	}
	return fmt.Sprintf("%v are missing: the segment that held them is lost", missing)
}
