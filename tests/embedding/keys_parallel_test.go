package embedding_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/segment"
)

// hookedFS calls a function before it opens a file of the key index.
type hookedFS struct {
	seglog.FS
	hook *atomic.Pointer[func()]
}

func (h hookedFS) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	if hook := h.hook.Load(); hook != nil && filepath.Ext(name) == ".keyindex" {
		(*hook)()
	}
	return h.FS.OpenFile(name, flag, perm)
}

// withIndexFile returns a read-only log of 2,000 records with their offsets as keys, whose index is in a file.
func withIndexFile(t *testing.T, dir string, opts seglog.Options) *seglog.Log {
	opts.KeyIndex, opts.Sync = true, seglog.SyncNever
	l := testkit.OpenLog(t, dir, opts)
	for i := range 2000 {
		ok(t)(l.Append(kv(strconv.Itoa(i), "v"), nil))
	}
	require.Equal(t, []int64{7}, byKey(t, l, "7", nil))
	opts.ReadOnly = true
	l = testkit.Reopen(t, l, opts)
	require.Equal(t, []int64{7}, byKey(t, l, "7", nil))
	return l
}

func TestALookUpByKeyDoesNotWaitForTheReadOfAnother(t *testing.T) {
	var hook atomic.Pointer[func()]
	opts := inMemory()
	opts.FS, opts.LookupBytes = hookedFS{opts.FS, &hook}, -1
	l := withIndexFile(t, "log", opts)
	var inner []int64
	during := func() {
		hook.Store(nil)
		inner = byKey(t, l, "9", nil)
	}
	hook.Store(&during)
	require.Equal(t, []int64{8}, byKey(t, l, "8", nil))
	require.Equal(t, []int64{9}, inner)
}

func TestAKeyIndexFileIsMappedOnceAndUnmappedAtClose(t *testing.T) {
	if segment.NewPlaces(1) == nil {
		t.Skip("this system maps no files for look-ups")
	}
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), inMemory()
	var hook atomic.Pointer[func()]
	opts.FS = hookedFS{disk.FS(), &hook}
	l := withIndexFile(t, "log", opts)
	opened := func() { t.Error("the file was opened again") }
	hook.Store(&opened)
	for i := range int64(2000) {
		require.Equal(t, []int64{i}, byKey(t, l, strconv.FormatInt(i, 10), nil))
	}
	testkit.CloseLog(t, l)
	require.Zero(t, disk.Open()+disk.Mapped())
}

func TestAKeyIndexFileThatShrinksWhileItIsMappedIsRebuilt(t *testing.T) {
	l := withIndexFile(t, t.TempDir(), seglog.Options{})
	require.NoError(t, os.Truncate(testkit.SegmentFile(l.Dir(), 0, ".keyindex"), 0))
	require.Equal(t, []int64{1999}, byKey(t, l, "1999", nil))
}

func TestThePositionCacheShowsNoAbortedRecordByKey(t *testing.T) {
	opts := inMemory()
	opts.KeyIndex = true
	l, p := testkit.OpenLog(t, "log", opts), seglog.Producer{ID: 1, Transactional: true}
	ok(t)(l.Append(kv("k", "kept"), nil))
	testkit.Roll(t, l)
	ok(t)(l.Append(kv("k", "aborted"), &seglog.AppendOptions{Producer: &p}))
	ok(t)(l.EndTransaction(p, seglog.Abort, nil))
	testkit.Roll(t, l)
	for range 2 { // the first look-up fills the cache
		require.Equal(t, []int64{0}, byKey(t, l, "k", nil))
	}
}

func TestParallelLookUpsByKeyAreNeverStale(t *testing.T) {
	opts := inMemory()
	opts.KeyIndex, opts.SegmentBytes = true, 20_000
	l := testkit.OpenLog(t, "log", opts)
	var workers sync.WaitGroup
	for _, key := range []string{"a", "b", "c", "d"} {
		workers.Go(func() {
			for range 300 {
				at, err := l.Append(kv(key, "v"), nil)
				assert.NoError(t, err)
				last, _, err := l.LatestByKey(t.Context(), []byte(key))
				assert.NoError(t, err)
				assert.Equal(t, at.LastOffset, last.Offset)
			}
		})
	}
	workers.Wait()
}

func TestLatestByKeySucceedsDuringTruncations(t *testing.T) {
	opts := inMemory()
	opts.KeyIndex = true
	l := testkit.OpenLog(t, "log", opts)
	ok(t)(l.Append(kv("k", "v"), nil))
	var done atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer done.Store(true)
	reader.Go(func() {
		for good := true; good && !done.Load(); {
			_, found, err := l.LatestByKey(t.Context(), []byte("k"))
			good = assert.NoError(t, err) && assert.True(t, found)
		}
	})
	for range 100 {
		ok(t)(l.Append(slices.Repeat(kv("k", "v"), 4), nil))
		require.NoError(t, l.TruncateTo(l.Offsets().End-3))
	}
}
