package rewind_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
)

// Version 0.8.0 wrote this fixture on the disk of package logtest. It has the formats which that version has added.
const erased = "erased-0.8.0.zip"

// The log has two segments, each with the keys "a", "secret" and "b". It was killed when an erasure of "secret" had
// replaced only the first.
func TestAnInterruptedErasureOfAnEarlierReleaseIsCompleted(t *testing.T) {
	path := filepath.Join(unpack(t, erased), "erasing")
	state := func() checkpoint.State {
		st, err := checkpoint.ReadState(vfs.OS, filepath.Join(path, layout.SeglogStateName))
		require.NoError(t, err)
		return st
	}
	before := state()
	require.True(t, before.Erasing())

	l := testkit.OpenLog(t, path, seglog.AppOptions())
	w := &world{T: t}
	require.Equal(t, []string{"a", "b", "a", "secret", "b"}, w.committed(l))
	_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("secret")}})
	require.NoError(t, err)
	require.Equal(t, []string{"a", "b", "a", "b"}, w.committed(l))
	require.Empty(t, testkit.FilesWith(t, vfs.OS, path, "secret"))
	require.False(t, state().Erasing())
	require.Greater(t, state().Erasures, before.Erasures)
}

// The log /missed shipped to /store. Its first segment has a batch of 200 records with gzip between two large records.
// The offsets 1, 8, 15 and so on were erased, one at a time. The erasure of the offset 57 kept the size of the segment,
// so version 0.8.0 did not ship it.
func TestAnErasureThatAnEarlierReleaseDidNotShipIsShipped(t *testing.T) {
	disk, files := logtest.NewDisk(logtest.DiskOptions{}).FS(), os.DirFS(unpack(t, erased))
	require.NoError(t, fs.WalkDir(files, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return disk.MkdirAll("/"+name, 0o755)
		}
		data, err := fs.ReadFile(files, name)
		require.NoError(t, err)
		return vfs.WriteFileAtomic(disk, "/"+name, data)
	}))
	require.NoError(t, disk.SetModTime("/missed/"+layout.LogName(0), time.Unix(1_700_000_000, 0))) // as it was
	store, err := remote.NewDirectory("/store", disk)
	require.NoError(t, err)
	restored := func(target string) []seglog.Record {
		_, err := seglog.RestoreFrom(t.Context(), store, target, seglog.RestoreFromOptions{FS: disk})
		require.NoError(t, err)
		return testkit.ReadAll(t, testkit.OpenLog(t, target, seglog.Options{FS: disk, ReadOnly: true}), 0)
	}
	require.Len(t, restored("/before"), 202-8)

	opts := seglog.AppOptions()
	opts.FS, opts.Remote.Store = disk, store
	l := testkit.OpenLog(t, "/missed", opts)
	require.NoError(t, l.Ship(t.Context()))
	require.Len(t, restored("/after"), 202-9)
	require.Equal(t, testkit.ReadAll(t, l, 0), restored("/again"))
}

// debit-0 got "a", "b" and "c" in one batch, and later "d". It was truncated to the offset 3, and later to 4. The group
// reader committed a revision of the offset 3. The program was killed while a consumer of the group billing, which used
// Assign, skipped its commits of the offset 4.
func TestTheRevisionsAndIdleGroupsOfAnEarlierReleaseAreKnown(t *testing.T) {
	path := filepath.Join(unpack(t, erased), "data")
	stored, err := topicfile.Read(vfs.OS, path, nil)
	require.NoError(t, err)
	require.Equal(t, map[string]int64{"billing": -1}, stored.Remembered.IdleGroups)

	node, err := embedded.Open(path)
	require.NoError(t, err)
	defer node.Close()
	w := &world{T: t, node: node}
	require.Equal(t, []string{"a", "b", "c", "d"}, w.committed(w.log(debit)))
	require.EqualValues(t, 4, w.offset("billing"))

	offsets, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "reader"})
	require.NoError(t, err)
	reader := testkit.OpenLog(t, filepath.Join(path, "debit-0"), seglog.Options{ReadOnly: true})
	check, err := reader.CheckPosition(3, offsets[0].Revision)
	require.NoError(t, err)
	require.NotErrorIs(t, check.Cause, seglog.ErrTruncated)
	require.NoError(t, w.log(debit).TruncateTo(2))
	require.NoError(t, reader.Refresh())
	replaced, recreated := reader.ReplacedSince(offsets[0].Revision)
	require.EqualValues(t, 2, replaced)
	require.False(t, recreated)
}
