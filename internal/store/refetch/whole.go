package refetch

import (
	"errors"
	"io/fs"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// IsVacant reports whether the directory of a log is absent, or has no segment, state or manifest, as the
// mount point of a disk that is not mounted.
func IsVacant(fsys vfs.FS, dir string) (bool, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, _ := layout.ParseFile(e.Name())
		return f.State != layout.Temp && (f.Kind == layout.Log || f.Kind == layout.SeglogState || f.Kind == layout.Manifest)
	}), nil
}

// Seed gives a directory all files of the copy but its segments. The state outdates any manifest,
// and says which offsets are absent, so Fetch then fetches them, also after a crash.
func (l *Log) Seed() error {
	state := l.Copy.Log.State()
	state.DurableEnd = max(l.Copy.Log.End, l.Copy.Log.Lost.End)
	return l.seed(l.Copy.Log.Start, state)
}

func (l *Log) seed(start int64, state checkpoint.State) error {
	fsys, dir := l.Files.FS, l.Files.Path
	if err := vfs.MakeDirectory(fsys, dir); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(l.Copy.Files)) {
		if f, _ := layout.ParseFile(name); f.Kind == layout.Log {
			continue
		}
		if err := l.download(name, l.Copy.Files[name], nil); err != nil {
			return err
		}
	}
	if err := tier.WriteList(fsys, dir, tier.NewList(l.Copy.Origin, 0, l.Copy.Remote).From(start).Below(state.DurableEnd)); err != nil {
		return err
	}
	if err := vfs.MakeEmpty(fsys, l.path(layout.UntouchedName)); err != nil {
		return err
	}
	if err := vfs.WriteCopiesAtomic(fsys, checkpoint.AppendState(nil, state), l.path(layout.SeglogStateName), l.path(layout.SeglogStateCopyName)); err != nil {
		return err
	}
	return l.Copy.Log.ForCopy().Write(fsys, l.path(layout.ManifestName))
}
