package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/dynamic"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// vitalFiles has a check for each shipped file whose damage keeps a directory from being served. seglog never
// deletes these files.
var vitalFiles = map[string]func(fsys vfs.FS, dir string) error{
	topicfile.Name: func(fsys vfs.FS, dir string) error {
		_, err := topicfile.Read(fsys, dir, nil)
		return err
	},
	layout.ServerSettingsName: func(fsys vfs.FS, dir string) error {
		_, err := dynamic.Open(fsys, dir)
		return err
	},
	layout.ServerStateName: func(fsys vfs.FS, dir string) error {
		s, err := serverfile.Read(fsys, dir)
		if err == nil && s.Version != serverfile.Version {
			path := filepath.Join(dir, layout.ServerStateName)
			return fmt.Errorf("%s has version %d, and this seglog reads version %d", path, s.Version, serverfile.Version)
		}
		return err
	},
	layout.EpochFloorName: func(fsys vfs.FS, dir string) error {
		_, err := checkpoint.ReadEpochFloor(fsys, dir)
		return err
	},
	layout.ProducerIDsName: func(fsys vfs.FS, dir string) error {
		_, err := checkpoint.ReadProducerIDs(fsys, dir)
		return err
	},
}

// CheckVitalFiles returns an error if a log directory has a damaged file without which it cannot be served.
func CheckVitalFiles(fsys vfs.FS, dir string) error {
	for _, name := range ownFiles {
		check := vitalFiles[name]
		if check == nil {
			continue
		}
		switch err := check(fsys, dir); {
		case err == nil, errors.Is(err, fs.ErrNotExist):
		case errors.As(err, new(*fs.PathError)):
			return err
		default:
			return fmt.Errorf("%w: %w", segment.ErrCorrupt, err)
		}
	}
	return nil
}
