package cli

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/vfs"
)

// trimmable writes a log of a record a minute up to now, in segments of ten.
func trimmable(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever})
	require.NoError(t, err)
	now := time.Now()
	for n := range 45 {
		at := now.Add(time.Duration(n-45) * time.Minute).UnixMilli()
		_, err := log.Append([]seglog.Record{{Timestamp: at, Value: bytes.Repeat([]byte("x"), n)}}, nil)
		require.NoError(t, err)
		if n%10 == 9 {
			_, err := log.Roll()
			require.NoError(t, err)
		}
	}
	require.NoError(t, log.Close())
	return dir
}

func TestTrimAsksAPersonAndTakesOnlyYesForYes(t *testing.T) {
	dir := trimmable(t)
	for _, answer := range []string{"", "\n", "n\n", "yesterday\n", "no"} {
		r := runIn(t, app.Env{Stdin: strings.NewReader(answer), StdinTerminal: true, Now: time.Now}, "trim", dir, "--before", "25")
		require.Equal(t, 1, r.status)
		require.Empty(t, r.stdout)
		require.Equal(t, "delete 2 segments, 1.5 KiB, and every record below offset 25? [y/N] "+
			"logtool: not confirmed: nothing was deleted\n", r.stderr)
		require.FileExists(t, filepath.Join(dir, "00000000000000000000.log"))
	}
	for _, answer := range []string{"y\n", "Yes\n"} {
		dir := trimmable(t)
		r := runIn(t, app.Env{Stdin: strings.NewReader(answer), StdinTerminal: true, Now: time.Now}, "trim", dir, "--before", "25")
		require.Equal(t, 0, r.status, r.stderr)
		require.Contains(t, r.stdout, "start offset is now 25\n")
		require.NoFileExists(t, filepath.Join(dir, "00000000000000000000.log"))
	}
	// There is no prompt if there is nothing to delete.
	r := runIn(t, app.Env{StdinTerminal: true, Now: time.Now}, "trim", dir, "--before", "0")
	require.Equal(t, result{"no segment to delete\nstart offset is now 0\n", "", 0}, r)
}

// A dry run predicts the real run exactly.
func TestATrimDoesWhatItsDryRunSays(t *testing.T) {
	source := trimmable(t)
	random := rand.New(rand.NewPCG(1, 1))
	for range 15 {
		dir := filepath.Join(t.TempDir(), "orders-0")
		require.NoError(t, os.CopyFS(dir, os.DirFS(source)))
		for range 2 { // the second trim starts from the result of the first
			args := [][]string{
				{"--before", fmt.Sprint(random.IntN(46))},
				{"--older-than", fmt.Sprintf("%dm30s", random.IntN(50))},
				{"--keep-size", fmt.Sprint(1 + random.IntN(6000))},
			}[random.IntN(3)]
			args = append([]string{"trim", dir}, args...)
			env := app.Env{Now: time.Now}
			dry := runIn(t, env, append(args, "--dry-run")...)
			done := runIn(t, env, append(args, "--yes")...)
			require.Equal(t, 0, done.status, done.stderr)
			planned := strings.NewReplacer("would delete", "deleted", "would be", "is now", " (dry run)", "").Replace(dry.stdout)
			require.Equal(t, planned, done.stdout, "%v", args)
		}
	}
}

// Without the warning, the user could not see why old segments are kept.
func TestTrimWarnsOfATimeInTheFuture(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, SegmentAge: 100 * 365 * 24 * time.Hour})
	require.NoError(t, err)
	now := time.Now()
	for n := range 30 {
		at := now.Add(-24 * time.Hour)
		if n == 15 {
			at = time.Date(now.Year()+10, 1, 2, 3, 4, 5, 0, time.UTC)
		}
		_, err := log.Append([]seglog.Record{{Timestamp: at.UnixMilli(), Value: []byte("x")}}, nil)
		require.NoError(t, err)
		if n%10 == 9 {
			_, err := log.Roll()
			require.NoError(t, err)
		}
	}
	require.NoError(t, log.Close())
	for _, how := range []string{"--dry-run", "--yes"} {
		r := runIn(t, app.Env{Now: time.Now}, "trim", dir, "--older-than", "12h", how)
		require.Zero(t, r.status, r.stderr)
		require.Contains(t, r.stdout, "delete")
		require.Contains(t, r.stdout, "10")
		require.Equal(t, fmt.Sprintf("logtool: warning: 00000000000000000010 and all later segments stay: offset 15 has a timestamp in the future, %d-01-02T03:04:05Z\n", now.Year()+10), r.stderr)
	}
	require.Empty(t, runIn(t, app.Env{Now: time.Now}, "trim", dir, "--keep-size", "1", "--dry-run").stderr)
}

// fullDisk reports no free space, and records the files that the tool removes directly.
type fullDisk struct {
	vfs.FS
	removed *[]string
}

func (fullDisk) FreeSpace(string) (int64, error) { return 0, nil }

func (d fullDisk) Remove(name string) error {
	*d.removed = append(*d.removed, filepath.Base(name))
	return d.FS.Remove(name)
}

func TestTrimOnAFullDiskRemovesBeforeItOpens(t *testing.T) {
	for _, limit := range [][]string{{"--free", "1"}, {"--free", "3900"}, {"--older-than", "1s"}, {"--before", "25"}, {"--keep-size", "2000"}} {
		var removed []string
		var results []result
		for _, fsys := range []vfs.FS{vfs.OS, fullDisk{vfs.OS, &removed}} {
			dir := trimmable(t)
			r := runIn(t, app.Env{FS: fsys, Now: time.Now}, append([]string{"trim", dir, "--yes"}, limit...)...)
			require.Zero(t, r.status, r.stderr)
			results = append(results, r, run(t, "verify", dir), run(t, "cat", dir), runIn(t, app.Env{Stdin: strings.NewReader("x")}, "append", dir))
		}
		require.Equal(t, results[:4], results[4:], "%v", limit)
		require.Contains(t, removed, "00000000000000000000.log")
	}
}
