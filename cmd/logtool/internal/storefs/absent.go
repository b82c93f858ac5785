package storefs

import (
	"context"
	"io"
	"path/filepath"
	"sync/atomic"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Absent stands in for the store of the log or log directory at Dir, if the user has named no store.
// With it a log opens, and knows its remote segments. Every request fails with an error that says what
// to pass. The URL in seglog.tiers is only shown: a file must not decide which host is contacted.
type Absent struct {
	FS  vfs.FS
	Dir string
	// Needed gets the error of a request, because a Log passes on only its text.
	Needed *atomic.Pointer[seglog.NeedsStoreError]
}

// String implements remote.Store.
func (Absent) String() string { return "none" }

// Create implements remote.Store.
func (a Absent) Create(context.Context, string, io.Reader, int64) error { return a.refuse() }

// Delete implements remote.Store.
func (a Absent) Delete(context.Context, ...string) error { return a.refuse() }

// Read implements remote.Store.
func (a Absent) Read(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, a.refuse()
}

// List implements remote.Store.
func (a Absent) List(context.Context, string, string) ([]remote.Object, bool, error) {
	return nil, false, a.refuse()
}

func (a Absent) refuse() error {
	dirs := []string{a.Dir}
	entries, _ := a.FS.ReadDir(a.Dir) // without them the message lacks the URL
	for _, e := range entries {
		if vfs.IsDir(a.FS, a.Dir, e) {
			dirs = append(dirs, filepath.Join(a.Dir, e.Name()))
		}
	}
	needs := &seglog.NeedsStoreError{Path: a.Dir}
	for i := 0; i < len(dirs) && needs.Store == ""; i++ {
		if list, _ := tier.ReadList(a.FS, dirs[i]); list != nil {
			needs.Store = list.Store
		}
	}
	a.Needed.Store(needs)
	return marked{needs, remote.ErrRefused}
}
