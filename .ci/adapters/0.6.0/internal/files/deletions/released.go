package deletions

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// WriteRewinds removes the rewinds of a directory. Only the test kit of 0.6.0 calls it, with nil. CI compiles that
// kit against this code. Package rewound owns the file.
func WriteRewinds(fsys vfs.FS, dir string, _ []struct{}) error {
	return vfs.RemoveDurably(fsys, filepath.Join(dir, layout.RewoundName))
}
