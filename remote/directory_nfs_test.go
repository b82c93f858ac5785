package remote_test

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"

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
