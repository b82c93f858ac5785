package remote_test

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

// countingFS counts the bytes that are read from segments.
type countingFS struct {
	seglog.FS
	read atomic.Int64
}

type countingFile struct {
	vfs.File
	read *atomic.Int64
}

func (c *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return countingFile{f, &c.read}, nil
}

func (f countingFile) ReadAt(p []byte, position int64) (int, error) {
	f.read.Add(int64(len(p)))
	return f.File.ReadAt(p, position)
}

func flipByte(t *testing.T, disk *logtest.Disk, name string, position int64) {
	f, err := disk.FS().OpenFile(name, os.O_RDWR, 0)
	require.NoError(t, err)
	b := make([]byte, 1)
	_, errRead := f.ReadAt(b, position)
	b[0] ^= 1
	_, errWrite := f.WriteAt(b, position)
	require.NoError(t, errors.Join(errRead, errWrite, f.Close()))
}

func TestDeletedTopicCanBeRestoredWithoutOtherTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		advanceClock(time.Second)
		for _, topic := range []string{"orders", "users", "__consumer_offsets"} {
			w.write(w.log(topic, 0), 30)
		}
		w.ship()
		before, want := time.Now(), viewOf(t, w.Dir)
		advanceClock(time.Second)
		require.NoError(t, w.DeletePartition("orders", 0))
		w.ship()
		deleted := time.Now()
		advanceClock(window / 2)

		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := seglog.RestoreFromOptions{Topics: []string{"orders"}, FS: disk.FS()}
		_, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.ErrorIs(t, err, seglog.ErrNoPoint)
		opts.At = before.Add(-time.Hour)
		_, err = seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.ErrorContains(t, err, "the oldest point is at 2000-01-01T00:00:00Z")

		opts.At, opts.DryRun = deleted.Add(-time.Nanosecond), true
		point, err := seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.NoError(t, err)
		require.Equal(t, []time.Time{before.Add(-time.Second).UTC(), before.UTC(), deleted.UTC()}, []time.Time{point.Oldest, point.Time, point.Newest})
		require.Equal(t, want["orders-0"].End, point.Logs["orders-0"].End)
		_, err = disk.ReadDir("data")
		require.ErrorIs(t, err, fs.ErrNotExist)

		opts.DryRun = false
		_, err = seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.NoError(t, err)
		delete(want, "users-0")
		require.Equal(t, want, viewAt(t, disk, "data"))
		_, err = seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.ErrorIs(t, err, fs.ErrExist)
		part := w.other()
		part.disk = disk
		require.ErrorIs(t, part.takeOver(), seglog.ErrInvalidBackup, "a partial restore must not take over the store")

		advanceClock(2 * window)
		opts.DryRun = true
		_, err = seglog.RestoreFrom(t.Context(), w.store.Client(), "data", opts)
		require.ErrorIs(t, err, seglog.ErrNoPoint)
	})
}

// Each object is removed, shortened and changed in turn. Verify must name it, and a restore must
// fail or give the right result.
func TestDamageToAnyObjectIsFoundAndNamed(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		for range 12 {
			w.step()
			advanceClock(700 * time.Millisecond)
		}
		advanceClock(5 * time.Second)
		want := viewOf(t, w.Dir)
		require.NoError(t, w.Close())
		objects := w.store.Objects()
		keys := slices.Sorted(maps.Keys(objects))
		newest := keys[slices.IndexFunc(keys, func(key string) bool { return !strings.HasPrefix(key, "entries/") })-1]
		for i, key := range keys {
			data := objects[key]
			flipped := slices.Clone(data)
			flipped[w.rand.IntN(len(data))] ^= 4
			for j, damaged := range [][]byte{flipped, data[:len(data)-1], nil} {
				// Some losses are undetectable: nothing refers to the newest entry or to a snapshot, and
				// the first snapshot replaces the first entry.
				unknowable := damaged == nil && (key == newest || strings.HasPrefix(key, "snapshots/")) || i == 0
				if unknowable || !effort.Tries(3*i+j) {
					continue
				}
				store := w.store.Clone()
				store.Set(key, damaged)
				report, err := seglog.VerifyBackup(t.Context(), store.Client(), seglog.VerifyBackupOptions{})
				require.NoError(t, err)
				require.Len(t, report.Damage, 1, key)
				require.Equal(t, key, report.Damage[0].Object)

				disk := logtest.NewDisk(logtest.DiskOptions{})
				if _, err := seglog.RestoreFrom(t.Context(), store.Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()}); err != nil {
					require.ErrorIs(t, err, seglog.ErrInvalidBackup)
					require.ErrorContains(t, err, key)
				} else {
					require.Equal(t, want, viewAt(t, disk, "copy"))
				}
			}
		}
	})
}

func TestErrorForAMissingEntryNamesTheLastGoodPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, defaultSizes)
		var confirmed []confirmedPoint
		for range 4 {
			advanceClock(time.Second)
			w.write(w.log("orders", 0), 1)
			w.ship()
			confirmed = append(confirmed, confirmedPoint{time.Now(), viewOf(t, w.Dir)})
		}
		w.killProcess()
		w.store.Set("entries/00000000000000000005", nil) // after the claim, the empty point and two more
		_, err := seglog.RestoreFrom(t.Context(), w.client, "", seglog.RestoreFromOptions{DryRun: true})
		require.ErrorContains(t, err, "entries/00000000000000000005: no such object; the last point before it is at 2000-01-01T00:00:02Z")
		require.ErrorContains(t, err, "a restart of its writer")
		requireRestorable(t, w.store, confirmed[:2])
	})
}

func TestALongBackupAndRestoreContinueAfterAnInterruption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Remote = seglog.RemoteOptions{} })
		w.write(w.log("orders", 0), 1500)
		want := viewOf(t, w.Dir)
		_, err := seglog.BackupTo(t.Context(), "data", w.client, seglog.BackupOptions{FS: w.disk.FS()})
		require.ErrorIs(t, err, seglog.ErrLocked)
		require.NoError(t, w.Close())

		w.store.Latency = time.Second
		stopAtHalf := func() (context.Context, func(done, total int64)) {
			ctx, cancel := context.WithCancel(t.Context())
			return ctx, func(done, total int64) {
				if done > total*2/3 {
					cancel()
				}
			}
		}
		ctx, progress := stopAtHalf()
		_, err = seglog.BackupTo(ctx, "data", w.client, seglog.BackupOptions{FS: w.disk.FS(), Progress: progress})
		require.ErrorIs(t, err, context.Canceled)
		made, err := seglog.BackupTo(t.Context(), "data", w.client, seglog.BackupOptions{FS: w.disk.FS()})
		require.NoError(t, err)
		require.Less(t, made.Copied, made.Bytes*2/3)

		disk := logtest.NewDisk(logtest.DiskOptions{})
		ctx, progress = stopAtHalf()
		_, err = seglog.RestoreFrom(ctx, w.client, "copy", seglog.RestoreFromOptions{FS: disk.FS(), Progress: progress})
		require.ErrorIs(t, err, context.Canceled)
		_, err = seglog.OpenDir("copy", dirOptions(disk, nil))
		require.ErrorContains(t, err, "has not finished")
		point, err := seglog.RestoreFrom(t.Context(), w.client, "copy", seglog.RestoreFromOptions{FS: disk.FS()})
		require.NoError(t, err)
		require.Less(t, point.Copied, point.Bytes/2)
		require.Equal(t, want, viewAt(t, disk, "copy"))

		// The directory can alternate between continuous shipping and one-time backups.
		w.change = nil
		require.NoError(t, w.open())
		require.NoError(t, w.Close())
		again, err := seglog.BackupTo(t.Context(), "data", w.client, seglog.BackupOptions{FS: w.disk.FS()})
		require.NoError(t, err)
		require.Zero(t, again.Copied)
		require.NoError(t, w.open())
	})
}

func TestABrokersDirectoryIsBackedUpUntouched(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, dir))
	before, store := testkit.Traces(t, dir), simstore.New()
	_, err := seglog.BackupTo(t.Context(), dir, store.Client(), seglog.BackupOptions{})
	require.NoError(t, err)
	testkit.RequireUntouched(t, dir, before)
	target := t.TempDir()
	_, err = seglog.RestoreFrom(t.Context(), store.Client(), target, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	want := readOnlyView(t, dir)
	require.Greater(t, len(want), 2)
	require.Equal(t, want, readOnlyView(t, target))
	require.Equal(t, testkit.ReadFile(t, filepath.Join(dir, "meta.properties")), testkit.ReadFile(t, filepath.Join(target, "meta.properties")))
	for name := range want {
		_, err := seglog.Verify(t.Context(), filepath.Join(target, name), seglog.VerifyOptions{OnProblem: func(p seglog.Problem) { t.Error(name, p) }})
		require.NoError(t, err)
	}
}

func readOnlyView(t *testing.T, dir string) view {
	return viewOf(t, testkit.OpenDir(t, dir, seglog.DirOptions{ReadOnly: true}))
}

// testdata/version1 has a directory, and the backup that release 0.2.0 made of it.
func TestABackupOfVersion1RestoresAndIsReplaced(t *testing.T) {
	backup, target := t.TempDir(), filepath.Join(t.TempDir(), "data")
	require.NoError(t, os.CopyFS(backup, os.DirFS("testdata/version1/backup")))
	want := readOnlyView(t, "testdata/version1/data")
	require.Len(t, want, 2)
	store, err := remote.NewDirectory(backup, nil)
	require.NoError(t, err)
	report, err := seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Damage)
	require.Positive(t, report.Bytes)
	_, err = seglog.Restore(t.Context(), backup, target, nil)
	require.NoError(t, err)
	require.Equal(t, want, readOnlyView(t, target))

	// The backup was made of /data on a simulated disk, so only that path may replace it.
	disk := logtest.NewDisk(logtest.DiskOptions{})
	for _, name := range []string{"backup", "data"} {
		from := os.DirFS("testdata/version1/" + name)
		require.NoError(t, fs.WalkDir(from, ".", func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.IsDir() {
				return errors.Join(err, disk.FS().MkdirAll(filepath.Join(name, path), 0o755))
			}
			data, err := fs.ReadFile(from, path)
			return errors.Join(err, disk.WriteFile(filepath.Join(name, path), data))
		}))
	}
	disk.SyncAll()
	d := testkit.OpenDir(t, "data", dirOptions(disk, nil))
	_, err = testkit.Partition(t, d, "orders", 0).Append([]seglog.Record{{Value: []byte("new")}}, nil)
	require.NoError(t, err)
	newer, crashes := viewOf(t, d), 0
	disk.OnCrash(1, 1, nil, func(c logtest.Crash) {
		if crashes++; effort.Tries(crashes) {
			_, err := seglog.Restore(context.Background(), "backup", "copy", &seglog.RestoreOptions{FS: c.Disk.FS()})
			require.NoError(t, err, c)
			require.Contains(t, []view{want, newer}, viewAt(t, c.Disk, "copy"), c)
		}
	})
	_, err = d.Backup(t.Context(), "backup")
	require.NoError(t, err)
	disk.OnOp(nil)
	names, err := disk.ReadDir("backup")
	require.NoError(t, err)
	require.Equal(t, []string{".seglog-store.lock", "packs", "seglog-backup.lock", "segments", "snapshots"}, names)

	objects, err := filepath.Glob(filepath.Join(backup, "objects", "*"))
	require.NoError(t, err)
	testkit.Edit(t, objects[0], func(b []byte) []byte { b[0] ^= 1; return b })
	_, err = seglog.Restore(t.Context(), backup, t.TempDir(), nil)
	require.ErrorContains(t, err, filepath.Base(objects[0]))
}
