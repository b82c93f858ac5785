//go:build unix

package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/testkit"
)

// openDirectory returns a directory that everyone can read. It sets the umask, so its caller is not parallel.
func openDirectory(t *testing.T) string {
	umask := syscall.Umask(0o022)
	t.Cleanup(func() { syscall.Umask(umask) })
	dir := t.TempDir()
	require.NoError(t, os.Chmod(dir, 0o755))
	return dir
}

func walkModes(t *testing.T, top string, visit func(path string, mode fs.FileMode)) {
	require.NoError(t, filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			visit(path, info.Mode())
		} else if !os.IsNotExist(err) {
			return err
		}
		return nil
	}))
}

// requireClosed fails for each file at or below top that has one of the permissions. It returns the names.
func requireClosed(t *testing.T, top string, permissions fs.FileMode) (names string) {
	t.Helper()
	var open []string
	walkModes(t, top, func(path string, mode fs.FileMode) {
		if names += path + "\n"; mode&permissions != 0 {
			open = append(open, mode.String()+" "+path)
		}
	})
	require.Empty(t, open)
	return names
}

var busyOptions = seglog.DirOptions{Journal: true, ManualMaintenance: true,
	Log: seglog.Options{CleanupPolicy: seglog.CleanupCompact, KeyIndex: true, Sync: seglog.SyncAlways}}

func fillAndCompact(t *testing.T, l *seglog.Log) {
	for range 3 {
		testkit.Put(t, l, "old", "value")
		testkit.Put(t, l, "new", "value")
		testkit.Roll(t, l)
	}
	testkit.Compact(t, l, nil)
	testkit.Put(t, l, "last", "value")
	_, _, err := l.LatestByKey(t.Context(), []byte("old"))
	require.NoError(t, err)
}

func TestNewFilesOfAPrivateDirectoryArePrivate(t *testing.T) {
	for name, c := range map[string]struct{ files, dirs, closed fs.FileMode }{
		"owner":      {0o600, 0o700, 0o077},
		"group":      {0o640, 0o750, 0o027},
		"only files": {0o600, 0o755, 0o077},
	} {
		t.Run(name, func(t *testing.T) {
			data := filepath.Join(openDirectory(t), "data")
			d := testkit.OpenDir(t, data, busyOptions)
			fillAndCompact(t, testkit.Create(t, d, "t", 0))
			require.NoError(t, d.Close())
			earlier := map[string]bool{}
			walkModes(t, data, func(path string, mode fs.FileMode) {
				earlier[path] = mode.IsDir()
				require.NoError(t, os.Chmod(path, map[bool]fs.FileMode{false: c.files, true: c.dirs}[mode.IsDir()]))
			})
			check := func(expected ...string) {
				t.Helper()
				var all string
				walkModes(t, data, func(path string, mode fs.FileMode) {
					if all += path + "\n"; !earlier[path] {
						require.Zero(t, mode&c.closed, "%v %s", mode, path)
					}
				})
				for _, part := range expected {
					require.Contains(t, all, part)
				}
			}

			d = testkit.OpenDir(t, data, busyOptions)
			fillAndCompact(t, testkit.Partition(t, d, "t", 0))
			fillAndCompact(t, testkit.Create(t, d, "other", 0))
			check("journal", "other-0")
			require.NoError(t, d.Close())
			check(".key")

			log := filepath.Join(data, "t-0")
			testkit.Edit(t, testkit.SegmentFile(log, 0, ".log"), func(b []byte) []byte { b[len(b)-2]++; return b })
			run(t, "repair", log, "--yes")
			check(".cut")
			require.Zero(t, serveOnce(t, data, "--listen", "127.0.0.1:0", "--topic", "served").status)
			check("served-0", "seglog.server")
			handOver(t, data)
			check(brokermeta.DirName)
		})
	}
}

func TestOnePrivateTopicStaysPrivate(t *testing.T) {
	data := filepath.Join(openDirectory(t), "data")
	d := testkit.OpenDir(t, data, busyOptions)
	testkit.Create(t, d, "secret", 0)
	require.NoError(t, d.Close())
	require.NoError(t, os.Chmod(filepath.Join(data, "secret-0"), 0o700))

	d = testkit.OpenDir(t, data, busyOptions)
	testkit.Put(t, testkit.Create(t, d, "public", 0), "k", "v")
	for range 2 { // a log joins the journal at its first sync
		testkit.Put(t, testkit.Partition(t, d, "secret", 0), "k", "a secret record")
	}
	testkit.Create(t, d, "secret", 1)
	requireClosed(t, filepath.Join(data, "secret-1"), 0o077)
	var copies int
	walkModes(t, data, func(path string, mode fs.FileMode) {
		switch {
		case !mode.IsRegular() || strings.Contains(path, "secret-0"):
		case strings.Contains(path, "public-0"):
			require.EqualValues(t, 0o644, mode, path)
		case strings.Contains(string(testkit.ReadFile(t, path)), "a secret record"):
			require.EqualValues(t, 0o600, mode, path)
			copies++
		}
	})
	require.Equal(t, 1, copies, "the journal")
}

func TestCopiesOfADirectoryArePrivate(t *testing.T) {
	top := openDirectory(t)
	in := func(name string) string { return filepath.Join(top, name) }
	writer := startServing(t, standbyArgs(in("data"), newStore(t, in("store")))...)
	require.Zero(t, writer.produce("a record"))
	standby := launch(t, standbyArgs(in("standby"), urlOfStore(t, in("store")))...)
	require.Zero(t, writer.stop())
	require.Zero(t, standby.awaitServing().produce("another record"))
	require.Zero(t, standby.stop())

	succeeds(t, "backup", in("standby"), urlOfStore(t, in("backup")))
	succeeds(t, "restore", urlOfStore(t, in("backup")), in("restored"))
	succeeds(t, "recover", in("data/t-0"), "--output-dir", in("recovered"))
	succeeds(t, "copy", in("data"), in("copied"))
	require.NoError(t, os.Mkdir(in("mounted"), 0o755))
	succeeds(t, "copy", in("data"), in("mounted"))
	require.Zero(t, startServing(t, in("taken"), "--remote", urlOfStore(t, in("store")), "--restore").stop())
	d := testkit.OpenDir(t, in("data"), noSettings)
	_, err := d.Backup(t.Context(), in("saved"))
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), in("saved"), in("loaded"), nil)
	require.NoError(t, err)
	for _, name := range []string{"store", "backup", "saved"} {
		requireClosed(t, in(name), 0o077)
	}
	for _, name := range []string{"standby", "restored", "taken", "loaded", "recovered", "copied", "mounted/t-0"} {
		require.Contains(t, requireClosed(t, in(name), 0o077), ".log")
	}
}

func TestHandOverKeepsPasswordHashesPrivate(t *testing.T) {
	users, data := filepath.Join(openDirectory(t), "users.json"), servedDirectory(t, nil)
	added := runWithInput(t, "password\n", "users", "add", users, "shop")
	require.Zero(t, added.status, added.stderr)
	for range 2 { // the second replaces the snapshot
		handOver(t, data, "--users", users)
		require.Contains(t, requireClosed(t, filepath.Join(data, brokermeta.DirName), 0o077), ".checkpoint")
	}
}
