package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// This file protects the remote segments of a directory that was restored to an earlier point. The
// directory's seglog.tiers files may list segments that the newest point does not use. Until the directory
// has shipped a point, those files are the only record that the segments are needed.

// listedSegments returns the remote segments of the given history that are in the directory's seglog.tiers
// files. It skips an unreadable file, because the log of that file cannot be opened either.
func (w *Writer) listedSegments(history string) (all []*tier.Segment, err error) {
	entries, err := w.FS.ReadDir(w.Source)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	dirs := []string{w.Source}
	for _, e := range entries {
		if name, err := layout.ParseDir(e.Name()); err == nil && name.State == layout.Live && vfs.IsDir(w.FS, w.Source, e) {
			dirs = append(dirs, filepath.Join(w.Source, e.Name()))
		}
	}
	for _, dir := range dirs {
		if list, _ := tier.ReadList(w.FS, dir); list != nil && list.History == history {
			all = append(all, list.Slice()...)
		}
	}
	return all, nil
}

// refuseExpired returns an error if the clean-up has removed a segment that is in one of the directory's
// seglog.tiers files. s is the newest state.
func (w *Writer) refuseExpired(ctx context.Context, s *State) error {
	listed, err := w.listedSegments(s.History)
	if err != nil || len(listed) == 0 {
		return err
	}
	used := map[string]bool{}
	for r := range s.remoteSegments {
		used[r.Key] = true
	}
	sizes, err := w.listUploads(ctx)
	for _, r := range listed {
		for _, x := range objectsOf(r) {
			if err == nil && !used[r.Key] && sizes[x.Object] != x.Size {
				err = fmt.Errorf("%w: the point of this directory has expired, and its segment %s is gone; restore a later point into an empty directory", ErrTakenOver, x.Object)
			}
		}
	}
	return err
}
