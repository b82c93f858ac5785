package checkpoint

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

const epochFloorFormat = "version 1\nleader_epoch %d\n"

// ReadEpochFloor returns the lowest leader epoch for new batches in a restored log directory. It returns 0
// for a directory that was never restored.
func ReadEpochFloor(fsys vfs.FS, logDir string) (floor int32, err error) {
	path := filepath.Join(logDir, layout.EpochFloorName)
	data, err := vfs.ReadFile(fsys, path, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	_, err = fmt.Sscanf(string(data), epochFloorFormat, &floor)
	if err != nil || floor < 0 {
		return 0, fmt.Errorf("%w: %s is damaged or of a newer version; you can remove it after you have restarted all consumers", ErrCorrupt, path)
	}
	return floor, nil
}

// WriteEpochFloor stores what ReadEpochFloor returns. It is atomic and durable.
func WriteEpochFloor(fsys vfs.FS, logDir string, floor int32) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(logDir, layout.EpochFloorName), fmt.Appendf(nil, epochFloorFormat, floor))
}
