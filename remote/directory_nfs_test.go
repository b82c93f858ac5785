package remote_test

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// nfsClient remembers that a name is absent until its directory is opened. Links and renames go to the server.
type nfsClient struct {
	vfs.FS
	absent     map[string]bool
	noCTO      bool   // the mount option nocto: opening a directory drops nothing
	noLinks    bool   // as for release 0.5.0
	publishing func() // runs just before a link or a rename
}

func newNFSClient() *nfsClient {
	return &nfsClient{FS: vfs.OS, absent: map[string]bool{}, publishing: func() {}}
}

func (c *nfsClient) Stat(name string) (fs.FileInfo, error) {
	if c.absent[name] {
		return nil, fs.ErrNotExist
	}
	info, err := c.FS.Stat(name)
	c.absent[name] = errors.Is(err, fs.ErrNotExist)
	return info, err
}

func (c *nfsClient) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 {
		delete(c.absent, name)
	} else if _, err := c.Stat(name); err != nil {
		return nil, err
	}
	return c.FS.OpenFile(name, flag, perm)
}

func (c *nfsClient) Revalidate(dir string) bool {
	maps.DeleteFunc(c.absent, func(name string, _ bool) bool { return !c.noCTO && filepath.Dir(name) == dir })
	return true
}

func (c *nfsClient) Link(from, to string) error {
	if c.noLinks {
		return errors.ErrUnsupported
	}
	c.publishing()
	return os.Link(from, to)
}

func (c *nfsClient) Rename(from, to string) error {
	c.publishing()
	return c.FS.Rename(from, to)
}

func TestACachedAbsenceDoesNotAdmitASecondWriter(t *testing.T) {
	for _, noCTO := range []bool{false, true} {
		path, client := t.TempDir(), newNFSClient()
		client.noCTO = noCTO
		a, b := directory(t, path, newNFSClient()), directory(t, path, client)
		require.NoError(t, storetest.Put(t.Context(), a, "log/1", []byte("a")))
		_, err := storetest.Get(t.Context(), b, "log/2", 0, 1)
		require.ErrorIs(t, err, remote.ErrNotFound)

		require.NoError(t, storetest.Put(t.Context(), a, "log/2", []byte("a")))
		require.ErrorIs(t, storetest.Put(t.Context(), b, "log/2", []byte("b")), remote.ErrExists)
		want := map[string]string{"log/1": "a", "log/2": "a"}
		require.Equal(t, want, contents(t, a))
		if !noCTO {
			require.Equal(t, want, contents(t, b))
		}
	}
}

func TestAFrozenWriterNeitherBlocksNorReplacesAnotherWrite(t *testing.T) {
	for _, noLinks := range []bool{false, true} {
		path, frozen := t.TempDir(), newNFSClient()
		frozen.noLinks = noLinks
		a, b := directory(t, path, frozen), directory(t, path, newNFSClient())
		frozen.publishing = func() { require.NoError(t, storetest.Put(t.Context(), b, "log/1", []byte("b"))) }
		require.Error(t, storetest.Put(t.Context(), a, "log/1", []byte("a")))
		require.Equal(t, map[string]string{"log/1": "b"}, contents(t, b))
	}
}

// failingLinks fails the next `failures` links with err.
type failingLinks struct {
	vfs.FS
	err                      error
	failures, links, renames int
}

func (f *failingLinks) Link(from, to string) error {
	f.links++
	if f.failures > 0 {
		f.failures--
		return &os.LinkError{Op: "link", Old: from, New: to, Err: f.err}
	}
	return os.Link(from, to)
}

func (f *failingLinks) Rename(from, to string) error {
	f.renames++
	return f.FS.Rename(from, to)
}

func TestAStoreWorksWhateverErrorItsLinksGive(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.EINVAL, syscall.EACCES, syscall.EXDEV, errors.ErrUnsupported} {
		synctest.Test(t, func(t *testing.T) {
			fsys := &failingLinks{FS: vfs.OS, err: cause, failures: 1000}
			d, want := directory(t, t.TempDir(), fsys), map[string]string{}
			for i := range 20 {
				key := "log/" + strconv.Itoa(i)
				want[key] = "a"
				require.NoError(t, storetest.Put(t.Context(), d, key, []byte("a")))
				require.ErrorIs(t, storetest.Put(t.Context(), d, key, []byte("b")), remote.ErrExists)
			}
			require.Equal(t, want, contents(t, d))
			require.Less(t, fsys.links, 20, "of 40 writes")
		})
	}
}

func TestATransientErrorDoesNotDisableLinks(t *testing.T) {
	for failures, renames := range map[int]int{0: 0, 1: 0, 4: 0, 7: 4} {
		synctest.Test(t, func(t *testing.T) {
			fsys := &failingLinks{FS: vfs.OS, err: syscall.EIO, failures: failures}
			d := directory(t, t.TempDir(), fsys)
			for i := range 10 {
				require.NoError(t, storetest.Put(t.Context(), d, strconv.Itoa(i), []byte("a")))
			}
			for _, cause := range []error{syscall.EIO, errors.ErrUnsupported} {
				fsys.err, fsys.failures = cause, 1000
				require.ErrorIs(t, storetest.Put(t.Context(), d, "later", []byte("a")), cause)
			}
			fsys.failures = 0
			require.NoError(t, storetest.Put(t.Context(), d, "later", []byte("a")))
			require.Equal(t, renames, fsys.renames)
		})
	}
}
