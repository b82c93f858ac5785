package app

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Stores is the state of a run for remote stores: the store of the flag --remote, and the stores that
// arguments name.
type Stores struct {
	// Remote is the store of --remote, or nil.
	Remote remote.Store
	// StoreTimeout is how long a request may stall. 0 means the library's default.
	StoreTimeout time.Duration

	ctx       context.Context
	remoteURL string
	views     []*storefs.View
	shownAs   *strings.Replacer
	needed    atomic.Pointer[seglog.NeedsStoreError] // see storefs.Absent
}

// OpenStore is like stores.Open, and makes a mistake in the settings a usage error.
func OpenStore(ctx context.Context, url string) (remote.Store, error) {
	store, err := stores.Open(ctx, url)
	if err != nil && !stores.MayPass(err) {
		return nil, UsageErrorf("%w", err)
	}
	return store, err
}

// OpenRemote opens the store of --remote. It makes no request.
func (a *App) OpenRemote() (err error) {
	a.Remote, err = OpenStore(a.ctx, a.remoteURL)
	if err != nil {
		return fmt.Errorf("--remote: %w", err)
	}
	if local, ok := a.Remote.(*remote.Directory); ok { // its objects would count as missing
		_, err = a.FS.Stat(local.Path())
	}
	return err
}

// OpenURL finds the store in a URL argument.
func (a *App) OpenURL(url string) (*storefs.View, error) {
	v, err := storefs.Open(a.ctx, url, a.StoreTimeout, a.WarnOnce)
	if errors.Is(err, storefs.ErrURL) {
		return nil, UsageErrorf("%w", err)
	} else if err != nil {
		return nil, err
	}
	a.views = append(a.views, v)
	return v, nil
}

// Mount makes v.Path a path in a.FS.
func (a *App) Mount(v *storefs.View) error {
	a.Verbosef("reading the store %s", v.Store)
	fsys, err := v.Mount(a.FS)
	if errors.Is(err, storefs.ErrNothing) {
		return Hint(NotFoundf("%w", err), "check the URL; logtool ls on the URL of a store lists its partitions")
	} else if err == nil {
		a.FS = fsys
	}
	return err
}

// InStore returns the log at dir if it is in a store that an argument names, and otherwise nil.
func (a *App) InStore(dir string) *storefs.Partition {
	for _, v := range a.views {
		if p := v.Partition(dir); p != nil {
			return p
		}
	}
	return nil
}

// HasStore reports whether the user has named a store for the log at dir.
func (a *App) HasStore(dir string) bool { return a.Remote != nil || a.InStore(dir) != nil }

// StoreDamage reports the segments that were omitted from the stores because they are damaged.
func (a *App) StoreDamage() error {
	var n int64
	for _, v := range a.views {
		for _, p := range v.TakeDamage() {
			n++
			a.Notef("%s: %s", p.File, Visible(p.Detail))
		}
	}
	if n == 0 {
		return nil
	}
	return Damagef("%s damaged, and omitted", Plural(n, "segment in the store is", "segments in the store are"))
}

// Shown returns a path or a message as the user would write it. Package filepath shortens the slashes of
// a URL.
func (a *App) Shown(text string) string {
	for _, v := range a.views {
		text = v.Restore(text)
	}
	if a.shownAs != nil {
		text = a.shownAs.Replace(text)
	}
	return text
}

// ShowAs makes Shown replace texts: each pair of arguments has a text and what the user wrote for it.
func (a *App) ShowAs(pairs ...string) { a.shownAs = strings.NewReplacer(pairs...) }

// ReadRemote returns the options with which a log, or a log directory, reads its offloaded segments.
// If the user has named no store, the log still opens, and only such reads fail.
func (a *App) ReadRemote(dir string) seglog.RemoteOptions {
	o := seglog.RemoteOptions{Store: a.Remote, NoShipping: true, Timeout: a.StoreTimeout}
	if p := a.InStore(dir); p != nil {
		o.Store = p.Store
	} else if o.Store == nil {
		o.Store = storefs.Absent{FS: a.FS, Dir: dir, Needed: &a.needed}
	}
	return o
}

// WriteRemote is like ReadRemote for a writer. It returns no store for a directory that has never had
// one, because a writer with a store empties remote-log-index-cache, which may be a Kafka broker's.
func (a *App) WriteRemote(dir string) seglog.RemoteOptions {
	dirs := []string{dir}
	entries, _ := a.FS.ReadDir(dir) // the open reports the error
	for _, e := range entries {
		if _, err := layout.ParseDir(e.Name()); err == nil {
			dirs = append(dirs, filepath.Join(dir, e.Name()))
		}
	}
	for _, d := range dirs {
		if a.IsTiered(d) {
			return a.ReadRemote(dir)
		}
	}
	return seglog.RemoteOptions{}
}

// IsTiered reports whether the log at dir is on a local disk and has remote segments.
func (a *App) IsTiered(dir string) bool {
	if stores.IsURL(dir) {
		return false
	}
	_, err := a.Disk().Stat(filepath.Join(dir, layout.TiersName))
	return err == nil
}

// CheckRemote warns if --remote is not the store to which a log was tiered. The store may have been
// moved. Otherwise its segments will be reported as missing.
func (a *App) CheckRemote(dir string) {
	if a.Remote == nil || a.InStore(dir) != nil {
		return
	}
	if list, _ := tier.ReadList(a.FS, dir); list != nil && list.Store != a.Remote.String() {
		a.WarnOnce("the segments were tiered to %.300q, but --remote is %s", list.Store, a.Remote)
	}
}

// Segments is like log.Segments, but reads no record of a log in a store.
func (a *App) Segments(log *seglog.Log) ([]seglog.SegmentInfo, error) {
	if p := a.InStore(log.Dir()); p != nil {
		return p.Segments, nil
	}
	return log.Segments()
}

// Flatten serves commands that open segment files by name. Until release is called, a.FS shows the
// offloaded segments of dir as files. If a writer may be running, call Pin first. Do not open a Log
// meanwhile: it would make requests for each segment.
func (a *App) Flatten(dir string) (release func(), err error) {
	flat, err := a.Flat(dir)
	if flat == nil {
		return func() {}, err
	}
	before := a.FS
	a.FS = flat
	return func() {
		a.FS = before
		flat.Close()
	}, nil
}

// Flat returns the file system of Flatten, or nil if a.FS has all segments of dir. The caller closes it.
func (a *App) Flat(dir string) (*storefs.Flat, error) {
	a.CheckRemote(dir)
	flat, err := storefs.Flatten(a.ctx, a.FS, dir, a.InStore(dir), a.ReadRemote(dir).Store, a.StoreTimeout)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return flat, nil
}

// FlattenFor calls Flatten for the directory of path, if path may name a file of an offloaded segment.
func (a *App) FlattenFor(path string) (release func(), err error) {
	dir := filepath.Dir(path)
	if f, ok := layout.ParseFile(filepath.Base(path)); ok && f.Kind.Segment() {
		if _, err := a.FS.Stat(path); a.InStore(dir) != nil || err != nil && a.IsTiered(dir) {
			return a.Flatten(dir)
		}
	}
	return func() {}, nil
}

// Disk returns a.FS without the effect of Flatten.
func (a *App) Disk() vfs.FS {
	if flat, ok := a.FS.(*storefs.Flat); ok {
		return flat.FS
	}
	return a.FS
}
