package seglog

import (
	"cmp"
	"io/fs"
	"log/slog"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// resolveEmpty refuses an empty path, and returns any other unchanged. Releases up to 0.7.0 took it for the working
// directory, so that stays its meaning if one of the entries there shows a program's data. logger may be nil.
func resolveEmpty(fsys FS, path string, showsData func(name string) bool, logger *slog.Logger) (string, error) {
	if path != "" {
		return path, nil
	}
	fsys = cmp.Or(fsys, FS(vfs.OS))
	entries, _ := fsys.ReadDir(".") // an unreadable directory has no usable data
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return showsData(e.Name()) }) {
		return "", vfs.ErrEmptyPath
	}
	dir, err := vfs.Abs(fsys, ".")
	cmp.Or(logger, slog.Default()).Warn("the path is empty, so the data in the working directory is used; pass that path, or a dot", "dir", dir)
	return dir, err
}

// showsLogDirectory reports whether only a log directory, or a restore into one, has an entry of this name.
func showsLogDirectory(name string) bool {
	return slices.Contains([]string{
		layout.RecoveryPointName, layout.MetaPropertiesName, layout.JournalDirName, layout.RemoteStateName, layout.RestoringName,
		partitionlist.FileName, topicfile.Name,
	}, name)
}

// showsBackup reports whether only a backup has an entry of this name.
func showsBackup(name string) bool {
	return name == layout.BackupManifestName || name == layout.BackupLockName || name == layout.StoreLockName
}
