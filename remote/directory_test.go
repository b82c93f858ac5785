package remote_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/remote"
)

func directory(t *testing.T, path string, fsys vfs.FS) remote.Store {
	store, err := remote.NewDirectory(path, fsys)
	require.NoError(t, err)
	return store
}

func TestADirectoryKeepsTheContract(t *testing.T) {
	for name, disk := range map[string]func() vfs.FS{
		"real disk":         func() vfs.FS { return nil },
		"simulated disk":    func() vfs.FS { return crashfs.New(crashfs.Options{}) },
		"simulated Windows": func() vfs.FS { return crashfs.New(crashfs.Options{WindowsLike: true}) },
	} {
		t.Run(name, storetest.Suite{Keys: 100, LargeBytes: 1 << 20, New: func(t *testing.T) func() remote.Store {
			path, fsys := "/backups//store/", disk() // a path need not be clean
			if fsys == nil {
				path = filepath.Join(t.TempDir(), path)
			}
			return func() remote.Store { return directory(t, path, fsys) }
		}}.Run)
	}
}

func TestTheSimulatedStoreKeepsTheContract(t *testing.T) {
	storetest.Suite{Keys: 100, LargeBytes: 1 << 20, New: func(*testing.T) func() remote.Store {
		store := simstore.New()
		store.Page = 3
		return func() remote.Store { return store.Client() }
	}}.Run(t)
}

// contents leaves out the temporary objects of killed calls.
func contents(t *testing.T, store remote.Store) map[string]string {
	found := map[string]string{}
	for _, o := range storetest.List(t, store, "", "") {
		if !strings.Contains(o.Key, ".") {
			data, err := storetest.Get(t.Context(), store, o.Key, 0, math.MaxInt64)
			require.NoError(t, err)
			found[o.Key] = string(data)
		}
	}
	return found
}

func TestAnObjectIsWholeOrAbsentAfterAPowerLoss(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	before, after, states := map[string]string{}, map[string]string{}, 0
	check := func(crashfs.Op) {
		for state := range disk.States(effort.Size(20, 200), 1) {
			states++
			store := directory(t, "/backups/store", state.FS())
			got := contents(t, store)
			require.True(t, maps.Equal(got, before) || maps.Equal(got, after), "%v: has %.20q", state, got)
			require.NoError(t, storetest.Put(t.Context(), store, "a/b/next", []byte("next")), "%v", state)
		}
	}
	disk.OnOp(check)
	store := directory(t, "/backups/store", disk)
	for i, key := range []string{"a/b/1", "a/b/2", "top", "a/b/1", "a/b/2", "a/b/3"} { // the second mention deletes
		if _, exists := before[key]; exists {
			delete(after, key)
			require.NoError(t, store.Delete(t.Context(), key))
		} else {
			after[key] = strings.Repeat(key, 1+i*12_000)
			require.NoError(t, storetest.Put(t.Context(), store, key, []byte(after[key])))
		}
		before = maps.Clone(after)
		check(crashfs.Op{})
	}
	require.Greater(t, states, 100)
}

func TestWhatAKilledCreateLeftIsDurableAfterTheNextOne(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	var killed []*crashfs.FS
	disk.OnOp(func(crashfs.Op) { killed = append(killed, disk.Kill()) })
	require.NoError(t, storetest.Put(t.Context(), directory(t, "/backups/store", disk), "a/b/k", []byte("first")))
	outcomes := map[string]bool{}
	for _, disk := range killed {
		want := "second"
		if err := storetest.Put(t.Context(), directory(t, "/backups/store", disk), "a/b/k", []byte(want)); err != nil {
			require.ErrorIs(t, err, remote.ErrExists)
			want = "first"
		}
		outcomes[want] = true
		for state := range disk.States(50, 1) {
			require.Equal(t, map[string]string{"a/b/k": want}, contents(t, directory(t, "/backups/store", state.FS())), "%v", state)
		}
	}
	require.Len(t, outcomes, 2)
}

// meanwhile is a body that calls a function before it yields its bytes.
type meanwhile func()

func (m meanwhile) Read([]byte) (int, error) { m(); return 0, io.EOF }

func TestACreateLosesToOneThatEndsBeforeIt(t *testing.T) {
	path := t.TempDir()
	slow, fast := directory(t, path, nil), directory(t, path, nil)
	overtake := meanwhile(func() { require.NoError(t, storetest.Put(t.Context(), fast, "a/k", []byte("fast"))) })
	require.ErrorIs(t, slow.Create(t.Context(), "a/k", io.MultiReader(overtake, bytes.NewReader([]byte("slow"))), 4), remote.ErrExists)
	require.Equal(t, map[string]string{"a/k": "fast"}, contents(t, slow))
	require.Len(t, storetest.List(t, slow, "", ""), 1)
}

func TestAStoreThatWasMovedAwayIsNotEmpty(t *testing.T) {
	for name, use := range map[string]func(remote.Store) error{
		"wrote":  func(s remote.Store) error { return storetest.Put(t.Context(), s, "a/other", nil) },
		"listed": func(s remote.Store) error { _, _, err := s.List(t.Context(), "", ""); return err },
		"read":   func(s remote.Store) error { _, err := storetest.Get(t.Context(), s, "a/k", 0, 1); return err },
	} {
		for _, mountPoint := range []bool{false, true} {
			path := filepath.Join(t.TempDir(), "store")
			require.NoError(t, storetest.Put(t.Context(), directory(t, path, nil), "a/k", []byte("v")))
			store := directory(t, path, nil)
			require.NoError(t, use(store))
			require.NoError(t, os.Rename(path, path+"-moved"))
			if mountPoint {
				require.NoError(t, os.Mkdir(path, 0o755))
			}
			_, _, listErr := store.List(t.Context(), "a/", "")
			_, readErr := store.Read(t.Context(), "a/k", 0, 1)
			for i, err := range []error{listErr, readErr, store.Delete(t.Context(), "a/k"), storetest.Put(t.Context(), store, "a/k", nil)} {
				require.ErrorContains(t, err, "removed or unmounted", "call %d of a client that %s", i, name)
				require.False(t, errors.Is(err, remote.ErrNotFound) || errors.Is(err, remote.ErrRefused), "it may come back")
			}
			if mountPoint {
				require.NoError(t, os.Remove(path), "nothing was written there")
			}
			require.NoError(t, os.Rename(path+"-moved", path))
			require.ErrorIs(t, storetest.Put(t.Context(), store, "a/k", nil), remote.ErrExists)
		}
	}
}

func TestAKeyCannotLeaveTheDirectory(t *testing.T) {
	store := directory(t, filepath.Join(t.TempDir(), "store"), nil)
	for _, key := range []string{"", ".", "../k", "/k", "a/../../k", "a//k"} {
		_, err := store.Read(t.Context(), key, 0, 1)
		require.ErrorIs(t, err, remote.ErrRefused, key)
		require.ErrorIs(t, storetest.Put(t.Context(), store, key, nil), remote.ErrRefused, key)
		require.ErrorIs(t, store.Delete(t.Context(), key), remote.ErrRefused, key)
	}
}
