package dir_test

import (
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// A directory is owned by a broker, by a Dir, or by writers that opened individual logs in it. Readers
// are always allowed.
func TestALogDirectoryHasOneOwner(t *testing.T) {
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)

	_, err := seglog.OpenDir(dir, testkit.Manual)
	require.ErrorIs(t, err, seglog.ErrLocked)
	_, err = seglog.Open(l.Dir(), testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrLocked, "it is in a Dir that is open")
	_, err = seglog.Open(filepath.Join(dir, "orders-1"), testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrLocked, "a new log would also be in the open Dir")
	_, err = seglog.Repair(t.Context(), l.Dir(), seglog.RepairOptions{})
	require.ErrorIs(t, err, seglog.ErrLocked)
	ro := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	require.Len(t, testkit.ReadAll(t, ro, 0), 3)
	testkit.CloseLog(t, ro)
	require.NoFileExists(t, filepath.Join(l.Dir(), ".lock"), "the Dir's lock covers all logs")
	require.NoError(t, d.Close())

	l = testkit.OpenLog(t, filepath.Join(dir, "orders-0"), testkit.Quick)
	_, err = seglog.OpenDir(dir, testkit.Manual)
	require.ErrorIs(t, err, seglog.ErrLocked)
	other := testkit.OpenLog(t, filepath.Join(dir, "orders-2"), testkit.Quick)
	testkit.CloseLog(t, other)
	testkit.CloseLog(t, l)

	broker, err := vfs.OS.Lock(filepath.Join(dir, ".lock"), vfs.Exclusive)
	require.NoError(t, err)
	before := rootFiles(t, dir)
	_, err = seglog.OpenDir(dir, testkit.Manual)
	require.ErrorIs(t, err, seglog.ErrLocked)
	require.Equal(t, before, rootFiles(t, dir))
	require.NoError(t, broker.Close())
	d = testkit.OpenDir(t, dir, testkit.Manual)
	require.Len(t, d.Partitions(), 2)
}

// A log that was opened standalone, before its parent became a Dir, holds only its own lock.
func TestALogThatIsOpenElsewhereIsNotOpenedTwice(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, filepath.Join(dir, "orders-0"), testkit.Quick)
	d := testkit.OpenDir(t, dir, testkit.Manual)
	_, err := d.Partition("orders", 0)
	require.ErrorIs(t, err, seglog.ErrLocked)
	testkit.AppendEach(t, l, testkit.One(1, "mine"))
	testkit.CloseLog(t, l)
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 0), 1, "the retry gets the lock")
}

// lockHookFS is a file system that calls a function before a lock is taken.
type lockHookFS struct {
	vfs.FS
	before func()
}

func (f lockHookFS) Lock(name string, mode vfs.LockMode) (io.Closer, error) {
	f.before()
	return f.FS.Lock(name, mode)
}

// The parent directory is first opened as a Dir during a standalone Open of the log. The Dir checks the
// log's lock before Open has taken it.
func TestLogIsNotOpenedTwiceWhenOpenRacesWithOpenDir(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "orders-0")
	testkit.CloseLog(t, testkit.OpenLog(t, path, testkit.Quick))
	var l *seglog.Log
	opts := testkit.Quick
	opts.FS = lockHookFS{vfs.OS, sync.OnceFunc(func() { l = testkit.Partition(t, testkit.OpenDir(t, dir, testkit.Manual), "orders", 0) })}
	_, err := seglog.Open(path, opts)
	require.ErrorIs(t, err, seglog.ErrLocked)
	testkit.AppendEach(t, l, testkit.One(1, "mine"))
}

// Opening a log standalone removes the clean shutdown marker. Otherwise a broker would skip recovery
// after this process crashed.
func TestStandaloneOpenRemovesTheCleanShutdownMarker(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	ro := testkit.OpenLog(t, filepath.Join(dir, "none-0"), seglog.Options{ReadOnly: true})
	require.FileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
	testkit.CloseLog(t, ro)
	testkit.OpenLog(t, filepath.Join(dir, "none-0"), testkit.Quick)
	require.NoFileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
}

func TestOpenDirRejectsAPartitionDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	testkit.CloseLog(t, testkit.OpenLog(t, dir, testkit.Quick))
	_, err := seglog.OpenDir(dir, testkit.Manual)
	require.ErrorIs(t, err, seglog.ErrNotALog)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		require.NotContains(t, e.Name(), "offset-checkpoint")
	}
}

func TestADirOfAnotherClusterIsRefused(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	before := rootFiles(t, dir)
	mine := testkit.Manual
	for _, other := range []seglog.Identity{
		{ClusterID: "other", NodeID: 1}, {ClusterID: "c2VnbG9nLWludGVyb3AtMQ", NodeID: 2},
		{ClusterID: "c2VnbG9nLWludGVyb3AtMQ", NodeID: 1, DirectoryID: "AAAAAAAAAAAAAAAAAAAAAQ"},
	} {
		mine.Identity = &other
		_, err := seglog.OpenDir(dir, mine)
		require.ErrorIs(t, err, seglog.ErrIdentity)
		require.Equal(t, before, rootFiles(t, dir))
	}
	mine.Identity = &seglog.Identity{ClusterID: "c2VnbG9nLWludGVyb3AtMQ", NodeID: 1}
	require.NoError(t, testkit.OpenDir(t, dir, mine).Close())

	for content, fits := range map[string]bool{
		"version=0\nbroker.id=1\n":                                                                       true,
		"broker.id=2\n":                                                                                  false,
		"version=0\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\n":                                                 true,
		"version=0\ncluster.id=other\n":                                                                  false,
		"version=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\nnode.id=1\n":                                      true,
		"version=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\n":                                                 false,
		"version=2\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\nnode.id=1\n":                                      false,
		"version=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\nnode.id=one\n":                                    false,
		"version=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\n": false,
		"version=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAZA\n": true,
	} {
		dir := t.TempDir()
		testkit.WriteFile(t, filepath.Join(dir, "meta.properties"), []byte(content))
		d, err := seglog.OpenDir(dir, mine)
		require.Equal(t, fits, err == nil, content)
		if err == nil {
			require.NoError(t, d.Close())
		}
		require.Equal(t, content, rootFiles(t, dir)["meta.properties"])
	}

	fresh := t.TempDir()
	mine.Identity.DirectoryID = "DfEy367j32duxogDB0otsA"
	require.NoError(t, testkit.OpenDir(t, fresh, mine).Close())
	require.Regexp(t, `^#\n#[A-Z][a-z]{2} [A-Z][a-z]{2} \d\d [\d:]{8} UTC \d{4}
node.id=1\ndirectory.id=DfEy367j32duxogDB0otsA\nversion=1\ncluster.id=c2VnbG9nLWludGVyb3AtMQ\n$`, rootFiles(t, fresh)["meta.properties"])
	require.NoError(t, testkit.OpenDir(t, fresh, mine).Close())
	for _, bad := range []seglog.Identity{{NodeID: 1}, {ClusterID: "a=b"}, {ClusterID: "a", NodeID: -1}, {ClusterID: "a", DirectoryID: "short"}} {
		mine.Identity = &bad
		_, err := seglog.OpenDir(fresh, mine)
		require.ErrorIs(t, err, seglog.ErrOption)
	}
}

func TestOpenDirRejectsInvalidOptions(t *testing.T) {
	for name, opts := range map[string]seglog.DirOptions{
		"limit": {MaxOpenSegments: -1}, "threads": {RecoveryThreads: -1}, "interval": {RetentionCheckInterval: -1},
		"budget": {RemovalBytesPerSecond: -1}, "default": {Log: seglog.Options{SegmentBytes: 1}},
		"topic": {Topics: map[string]seglog.Options{"a": {SegmentBytes: 1}}}, "read-only": {Log: seglog.Options{ReadOnly: true}},
		"files": {Log: seglog.Options{FS: vfs.OS}},
	} {
		_, err := seglog.OpenDir(t.TempDir(), opts)
		require.ErrorIs(t, err, seglog.ErrOption, name)
	}
}
