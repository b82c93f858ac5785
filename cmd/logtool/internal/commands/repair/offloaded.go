package repair

import (
	"errors"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/layout"
)

// withOffloaded returns the file system in which the library sees the offloaded segments of a log, or of
// the log to which a file belongs. It returns nil, the operating system's, if the user has named no store.
// The caller calls release, also after an error.
func withOffloaded(a *app.App, path string) (_ seglog.FS, release func(), err error) {
	if ondisk.IsLogFile(path) && filepath.Base(path) != layout.TiersName {
		release, err = a.FlattenFor(path)
		return a.FS, release, err
	}
	if !stores.IsURL(path) && (a.Remote == nil || !a.IsTiered(path)) {
		return a.FS, func() {}, nil
	}
	unpin := a.Pin(path)
	unflatten, err := a.Flatten(path)
	return a.FS, func() { unflatten(); unpin() }, err
}

// isRemote reports whether a problem is in a remote segment, which no command repairs.
func isRemote(a *app.App, path string, p seglog.Problem) bool {
	if ondisk.IsLogFile(path) {
		path = filepath.Dir(path)
	}
	f, _ := layout.ParseFile(p.File)
	return stores.IsURL(path) || f.Kind.Segment() && a.IsTiered(path) && f.Base < ondisk.FirstLocal(a, path)
}

// mount returns the path under which the segments at a URL are checked. It returns "" for the URL of a
// whole store that is not a cluster's, whose history is checked instead.
func (o *verifyOptions) mount(url string) (string, error) {
	view, err := o.app.OpenURL(url)
	if err != nil {
		return "", err
	}
	if view.IsRoot() {
		// The check of the history retries for longer, and reports a store that cannot be reached.
		if ours, err := view.HasHistory(); ours || err != nil {
			return "", nil
		}
	}
	if err = o.app.Mount(view); errors.Is(err, app.ErrNotFound) && view.IsRoot() && !view.HasDeeperSegments() {
		return "", nil // it may be a backup of version 1
	}
	return view.Path, err
}
