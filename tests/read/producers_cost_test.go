package read_test

import (
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// meteredFS counts the bytes that are read from .log files.
type meteredFS struct {
	vfs.FS
	read *atomic.Int64
}

type meteredFile struct {
	vfs.File
	read *atomic.Int64
}

func (m meteredFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return meteredFile{f, m.read}, nil
}

func (f meteredFile) ReadAt(b []byte, at int64) (int, error) {
	f.read.Add(int64(len(b)))
	return f.File.ReadAt(b, at)
}

// Every reader needs the last stable offset, so finding it must not read the writer's whole active segment.
func TestAReaderBesideAWriterFindsTheStableOffsetFromTheLastBatches(t *testing.T) {
	dir, opts := t.TempDir(), seglog.Options{Sync: seglog.SyncNever}
	m := newOutcomes(t, testkit.OpenLog(t, dir, opts))
	fill := func(kilobytes int) {
		for range kilobytes / 4 {
			m.send(0, 4<<10, "a")
		}
	}
	m.send(0, 0, "a")
	m.send(1, 0, "b")
	fill(9 << 10)
	m.log = testkit.Reopen(t, m.log, opts) // saves a resume point on any file system
	fill(2 << 10)

	var read atomic.Int64
	beside := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, FS: meteredFS{vfs.OS, &read}})
	require.Equal(t, int64(1), testkit.Stable(t, beside))
	require.Less(t, read.Swap(0), int64(4<<20))

	m.end(1, seglog.Commit)
	m.send(2, 0, "b")
	require.NoError(t, beside.Refresh())
	require.Equal(t, m.log.Offsets().End-1, testkit.Stable(t, beside))
	require.Less(t, read.Load(), int64(1<<20))
}
