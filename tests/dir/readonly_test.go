package dir_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

var readOnly = seglog.DirOptions{ReadOnly: true}

// treeOf returns the contents and metadata of every file under dir.
func treeOf(t *testing.T, dir string) map[string]testkit.Trace {
	t.Helper()
	files := map[string]testkit.Trace{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		require.NoError(t, err)
		info, err := e.Info()
		require.NoError(t, err)
		tr := testkit.Trace{Info: info}
		if info.Mode().IsRegular() {
			tr.Data = string(testkit.ReadFile(t, path))
		}
		files[path] = tr
		return nil
	}))
	return files
}

func requireTreeUntouched(t *testing.T, dir string, before map[string]testkit.Trace) {
	t.Helper()
	after := treeOf(t, dir)
	require.Len(t, after, len(before))
	for path, was := range before {
		require.Contains(t, after, path)
		require.Equal(t, was.Data, after[path].Data, path)
		require.Equal(t, was.Info.ModTime(), after[path].Info.ModTime(), path)
		require.True(t, os.SameFile(was.Info, after[path].Info), path)
	}
}

// No call on a read-only Dir changes the directory, whether it was closed cleanly, killed or corrupted.
func TestAReadOnlyDirChangesNothing(t *testing.T) {
	testkit.RequireNoLeak(t)
	closed := brokerDir(t, "4.3.1")
	killed := brokerDir(t, "4.3.1")
	require.NoError(t, os.Remove(filepath.Join(killed, ".kafka_cleanshutdown")))
	testkit.Edit(t, testkit.SegmentFile(filepath.Join(killed, "none-0"), 0, ".log"), func(b []byte) []byte { return append(b, "torn"...) })
	bare := t.TempDir()
	copyTree(t, filepath.Join(closed, "none-0"), mkdir(t, filepath.Join(bare, "none-0")))
	copyTree(t, filepath.Join(closed, "lz4-0"), mkdir(t, filepath.Join(bare, "lz4-0.0123456789abcdef0123456789abcdef-delete")))
	for name, dir := range map[string]string{"of a broker": closed, "killed": killed, "without top-level files": bare} {
		t.Run(name, func(t *testing.T) {
			before := treeOf(t, dir)
			d := testkit.OpenDir(t, dir, readOnly)
			require.NoError(t, d.Load(t.Context(), nil))
			require.NotEmpty(t, d.Partitions())
			for _, p := range d.Partitions() {
				require.NoError(t, p.Err)
				l := testkit.Partition(t, d, p.Topic, p.Partition)
				testkit.OffsetsFrom(t, l, l.Offsets().Start)
				_, err := l.Producers()
				require.NoError(t, err)
				_, err = l.Append(testkit.Many(1, 1), nil)
				require.ErrorIs(t, err, seglog.ErrReadOnly)
			}
			require.Equal(t, int64(60), testkit.Partition(t, d, "none", 0).Offsets().End)
			_, err := d.CreatePartition("new", 0, nil)
			require.ErrorIs(t, err, seglog.ErrReadOnly)
			require.ErrorIs(t, d.DeletePartition("none", 0), seglog.ErrReadOnly)
			require.ErrorIs(t, d.Maintain(t.Context()), seglog.ErrReadOnly)
			require.ErrorIs(t, d.AlterTopic("none", nil), seglog.ErrReadOnly)
			require.NoError(t, d.Refresh())
			require.NoError(t, d.Close())
			requireTreeUntouched(t, dir, before)
		})
	}
	_, err := seglog.OpenDir(filepath.Join(bare, "none-0"), readOnly)
	require.ErrorIs(t, err, seglog.ErrNotALog)
	_, err = seglog.OpenDir(filepath.Join(bare, "missing"), readOnly)
	require.ErrorIs(t, err, fs.ErrNotExist)
	require.NoDirExists(t, filepath.Join(bare, "missing"))
	mine := readOnly
	mine.Identity = &seglog.Identity{ClusterID: "other", NodeID: 1}
	for _, dir := range []string{closed, bare} {
		_, err = seglog.OpenDir(dir, mine)
		require.ErrorIs(t, err, seglog.ErrIdentity)
	}
	require.NoFileExists(t, filepath.Join(bare, "meta.properties"))
	require.Error(t, testkit.OpenDir(t, t.TempDir(), testkit.Manual).Refresh())
}

func mkdir(t *testing.T, path string) string {
	t.Helper()
	require.NoError(t, os.MkdirAll(path, 0o755))
	return path
}

// A read-only Dir can be open at the same time as a writer, and sees its changes after each Refresh.
func TestAReadOnlyDirFollowsAWriter(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.Create(t, d, "short-lived", 0)
	testkit.AppendEach(t, l, testkit.Many(10, 1)...)

	r := testkit.OpenDir(t, d.Path(), readOnly)
	require.Equal(t, []string{"orders", "short-lived"}, r.Topics())
	rl := testkit.Partition(t, r, "orders", 0)
	require.Len(t, testkit.ReadAll(t, rl, 0), 10)
	short := testkit.Partition(t, r, "short-lived", 0)

	testkit.AppendEach(t, l, testkit.Many(5, 11)...)
	require.NoError(t, l.DeleteBefore(4))
	testkit.AppendEach(t, testkit.Create(t, d, "new", 3), testkit.Many(2, 1)...)
	require.NoError(t, d.DeletePartition("short-lived", 0))
	require.Len(t, testkit.ReadAll(t, rl, 0), 10, "unchanged before Refresh")
	_, err := r.Partition("new", 3)
	require.ErrorIs(t, err, seglog.ErrNoPartition)

	require.NoError(t, r.Refresh())
	require.Same(t, rl, testkit.Partition(t, r, "orders", 0))
	require.Equal(t, testkit.Span(4, 14), testkit.OffsetsOf(testkit.ReadAll(t, rl, 4)))
	require.Equal(t, int64(4), rl.Offsets().Start)
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, r, "new", 3), 0), 2)
	_, err = r.Partition("short-lived", 0)
	require.ErrorIs(t, err, seglog.ErrNoPartition)
	_, err = short.Get(0)
	require.ErrorIs(t, err, seglog.ErrClosed)
	require.Len(t, r.Leftovers(), 1)
	require.Equal(t, seglog.PartitionDeleted, r.Leftovers()[0].State)

	require.NoError(t, d.Close())
	require.NoError(t, r.Refresh())
	require.Len(t, testkit.ReadAll(t, rl, 4), 11)
}

// A partition that failed to open is retried, because the writer may have been creating it.
func TestReadOnlyDirRetriesAPartitionThatFailedToOpen(t *testing.T) {
	dir := t.TempDir()
	mkdir(t, filepath.Join(dir, "orders-0"))
	d := testkit.OpenDir(t, dir, readOnly)
	_, err := d.Partition("orders", 0)
	require.ErrorIs(t, err, seglog.ErrNotALog)
	require.Equal(t, 1, d.Stats().SetAside)
	testkit.WriteLog(t, filepath.Join(dir, "orders-0"), 0, testkit.PlainBatch(t, 0, 4))
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 0), 5)
	require.Zero(t, d.Stats().SetAside)
}

// A Dir and its logs may be refreshed concurrently, while a broker replaces its checkpoints.
func TestReadOnlyDirAndItsLogsRefreshConcurrently(t *testing.T) {
	dir := t.TempDir()
	testkit.WriteLog(t, filepath.Join(dir, "orders-0"), 0, testkit.PlainBatch(t, 0, 4))
	path := filepath.Join(dir, "recovery-point-offset-checkpoint")
	replace := func(others int) {
		text := fmt.Sprintf("0\n%d\norders 0 5\n", others+1)
		for i := range others {
			text += fmt.Sprintf("others %d 5\n", i)
		}
		testkit.WriteFile(t, path+".tmp", []byte(text))
		require.NoError(t, seglog.OSFS().Rename(path+".tmp", path))
	}
	replace(0)
	d := testkit.OpenDir(t, dir, readOnly)
	l := testkit.Partition(t, d, "orders", 0)
	var users sync.WaitGroup
	for _, refresh := range []func() error{d.Refresh, l.Refresh} {
		users.Go(func() {
			for range 200 {
				if err := refresh(); err != nil {
					t.Errorf("refresh: %v", err)
				}
			}
		})
	}
	for i := range 200 {
		replace(i)
	}
	users.Wait()
	require.Len(t, testkit.ReadAll(t, l, 0), 5)
}

// The limit on open files also applies to read-only logs.
func TestAReadOnlyDirBoundsOpenFiles(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	for i := range 40 {
		testkit.AppendEach(t, testkit.Create(t, d, "topic", int32(i)), testkit.Many(3, 1)...)
	}
	require.NoError(t, d.Close())
	opts := readOnly
	opts.MaxOpenSegments = 8
	r := testkit.OpenDir(t, d.Path(), opts)
	for range 2 {
		for i := range 40 {
			require.Len(t, testkit.ReadAll(t, testkit.Partition(t, r, "topic", int32(i)), 0), 3)
			require.LessOrEqual(t, r.Stats().OpenSegments, 10)
		}
	}
}

// The writer deletes a partition before each call that the reader makes.
func TestAReadOnlyDirDropsAPartitionThatIsDeletedMeanwhile(t *testing.T) {
	for n, reached := 1, true; reached; n++ {
		path := t.TempDir()
		writer := testkit.OpenDir(t, path, seglog.DirOptions{Log: testkit.Quick})
		for p := range int32(2) {
			l, err := writer.CreatePartition("orders", p, nil)
			require.NoError(t, err)
			testkit.AppendEach(t, l, testkit.Many(3, 1)...)
		}
		fsys := faultfs.New(seglog.OSFS())
		d, late := testkit.OpenDir(t, path, seglog.DirOptions{ReadOnly: true, FS: fsys}), testkit.OpenDir(t, path, readOnly)
		testkit.Partition(t, d, "orders", 1)
		reached = false
		fsys.Do(faultfs.Op().Nth(n), func(faultfs.Call) error {
			reached = true
			require.NoError(t, writer.DeletePartition("orders", 1))
			return nil
		})
		require.NoError(t, d.Refresh(), "call %d", n)
		fsys.Clear()
		require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 0), 3)
		if reached {
			_, err := late.Partition("orders", 1)
			require.ErrorIs(t, err, seglog.ErrNoPartition)
		}
		require.NoError(t, errors.Join(d.Close(), late.Close(), writer.Close()))
	}
}
