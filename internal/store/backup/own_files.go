package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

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

// localFiles is like vitalFiles, for the files that are not shipped.
var localFiles = map[string]func(fsys vfs.FS, dir string) error{
	layout.RewoundName: func(fsys vfs.FS, dir string) error {
		_, err := ledgerOf(fsys, dir).Pending()
		return err
	},
	layout.RemoteStateName: func(fsys vfs.FS, dir string) error {
		_, err := readTies(fsys, dir)
		return err
	},
	layout.PositionName: func(fsys vfs.FS, dir string) error {
		_, err := ReadPosition(fsys, dir)
		return err
	},
}

// CheckedFiles returns the names of the files whose damage keeps a directory from being served.
func CheckedFiles() []string {
	return slices.Concat(slices.Sorted(maps.Keys(vitalFiles)), slices.Sorted(maps.Keys(localFiles)))
}

// CheckFile reads one of CheckedFiles as an open does. It may be absent. Damage matches segment.ErrCorrupt.
func CheckFile(fsys vfs.FS, dir, name string) error {
	check := vitalFiles[name]
	if check == nil {
		check = localFiles[name]
	}
	switch err := check(fsys, dir); {
	case err == nil, errors.Is(err, fs.ErrNotExist):
		return nil
	case errors.As(err, new(*fs.PathError)):
		return err
	default:
		return fmt.Errorf("%w: %w", segment.ErrCorrupt, err)
	}
}

// CheckVitalFiles returns an error if a log directory has a damaged file that is shipped, and without which it cannot
// be served.
func CheckVitalFiles(fsys vfs.FS, dir string) error {
	for _, name := range ownFiles {
		if vitalFiles[name] == nil {
			continue
		}
		if err := CheckFile(fsys, dir, name); err != nil {
			return err
		}
	}
	return nil
}
