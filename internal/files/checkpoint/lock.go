package checkpoint

import (
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Lock takes the lock with which standalone logs guard the small files of their log directory. It waits up to a
// minute, because many processes may be ahead, each with several syncs.
func Lock(fsys vfs.FS, logDir string) (io.Closer, error) {
	for began := time.Now(); ; {
		lock, err := fsys.Lock(filepath.Join(logDir, layout.CheckpointLockName), vfs.Exclusive)
		if !errors.Is(err, vfs.ErrLocked) || time.Since(began) > time.Minute {
			return lock, err
		}
		time.Sleep(time.Millisecond)
	}
}
