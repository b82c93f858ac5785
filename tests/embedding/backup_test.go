package embedding_test

import (
	"context"
	"io/fs"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
)

func TestBackupIsIncrementalAndRestoresTheSameLog(t *testing.T) {
	opts := inMemory()
	opts.SegmentBytes, opts.CleanupPolicy = 2000, seglog.CleanupCompact
	l := testkit.OpenLog(t, "log", opts)
	p, n := seglog.Producer{ID: 7, Transactional: true}, 0
	write := func(records int) {
		for range records {
			n++
			ok(t)(l.Append(kv(strconv.Itoa(n%90), string(filler[0].Value)), nil))
		}
	}
	for i, change := range []func(){
		func() {},
		func() { ok(t)(l.Append(filler, &seglog.AppendOptions{Producer: &p})); write(200) },
		func() { ok(t)(l.EndTransaction(p, seglog.Abort, nil)); write(11) },
		func() { testkit.DeleteBefore(t, l, 33) },
		func() { require.NoError(t, l.TruncateTo(205)); write(8) },
		func() { ok(t)(l.Compact(t.Context(), nil)) },
	} {
		change()
		made, err := l.Backup(t.Context(), "backup")
		require.NoError(t, err)
		if 2 <= i && i <= 4 {
			require.Less(t, made.Copied, made.Bytes/5, i)
		}
		target := "restored" + strconv.Itoa(i)
		ok(t)(seglog.Restore(t.Context(), "backup", target, &seglog.RestoreOptions{FS: opts.FS}))
		require.Empty(t, findings(t, opts.FS, target), i)
		again := testkit.OpenLog(t, target, opts)
		require.Equal(t, made.Logs["log"], again.Offsets())
		require.Equal(t, testkit.ReadAll(t, l, seglog.FromStart), testkit.ReadAll(t, again, seglog.FromStart))
		require.Equal(t, testkit.Committed(t, l), testkit.Committed(t, again))
		require.Equal(t, testkit.Stats(t, l).Producers, testkit.Stats(t, again).Producers, i)
	}
}

func TestDirBackupIsConsistentAcrossPartitions(t *testing.T) {
	opts := seglog.DirOptions{Log: inMemory(), ManualMaintenance: true}
	opts.FS, opts.Log.FS = opts.Log.FS, nil
	opts.Log.SegmentBytes, opts.Log.CleanupPolicy, opts.Log.FileDeleteDelay = 4000, seglog.CleanupCompact, -1
	d := testkit.OpenDir(t, "data", opts)
	a, b := testkit.Create(t, d, "a", 0), testkit.Create(t, d, "b", 0)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for i := int64(1); ctx.Err() == nil; i++ {
			for _, l := range []*seglog.Log{a, b} {
				_, err := l.Append(filler, nil)
				assert.NoError(t, err)
			}
			if i%70 == 0 {
				assert.NoError(t, a.DeleteBefore(i-30))
				assert.NoError(t, d.Maintain(context.Background()))
			}
		}
	})
	for i := range 8 {
		require.NoError(t, b.Wait(ctx, b.Offsets().End+25))
		target := "restored" + strconv.Itoa(i)
		ok(t)(d.Backup(ctx, "backup"))
		ok(t)(seglog.Restore(ctx, "backup", target, &seglog.RestoreOptions{FS: opts.FS}))
		again := testkit.OpenDir(t, target, opts)
		var last []int64
		for _, topic := range []string{"a", "b"} {
			all := testkit.ReadAll(t, testkit.Partition(t, again, topic, 0), seglog.FromStart)
			last = append(last, all[len(all)-1].Offset)
		}
		require.Contains(t, []int64{0, 1}, last[0]-last[1])
	}
}

// DeleteBefore records the new log start in the manifest before it detaches the segments.
func TestBackupAcceptsCompactedSegmentsThatAreBeingDeleted(t *testing.T) {
	opts := inMemory()
	disk := faultfs.New(opts.FS)
	opts.FS = disk
	opts.SegmentBytes, opts.CleanupPolicy = 4000, seglog.CleanupCompact
	l := testkit.OpenLog(t, "log", opts)
	for range 70 {
		ok(t)(l.Append(filler, nil))
	}
	ok(t)(l.Backup(t.Context(), "backup"))
	ok(t)(l.Compact(t.Context(), nil))
	compacted := testkit.ReadAll(t, l, seglog.FromStart)

	disk.Do(faultfs.Op(faultfs.Write).Name("seglog.manifest"), func(faultfs.Call) error {
		_, err := l.Backup(t.Context(), "backup")
		assert.NoError(t, err)
		return nil
	})
	require.NoError(t, l.DeleteBefore(65))

	ok(t)(seglog.Restore(t.Context(), "backup", "restored", &seglog.RestoreOptions{FS: disk}))
	require.Equal(t, compacted, testkit.ReadAll(t, testkit.OpenLog(t, "restored", opts), seglog.FromStart))
}

func TestPowerLossDuringABackupLeavesTheOldOrNewBackup(t *testing.T) {
	disk, opts := logtest.NewDisk(logtest.DiskOptions{}), inMemory()
	opts.FS = disk.FS()
	l := testkit.OpenLog(t, "log", opts)
	ok(t)(l.Append(filler, nil))
	ok(t)(l.Backup(t.Context(), "backup"))
	ok(t)(l.Append(filler, nil))
	ends := map[int64]bool{}
	disk.OnCrash(3, 1, nil, func(c logtest.Crash) {
		got, err := seglog.Restore(context.Background(), "backup", "restored", &seglog.RestoreOptions{FS: c.Disk.FS()})
		assert.NoError(t, err, c)
		ends[got.Logs["log"].End] = true
	})
	ok(t)(l.Backup(t.Context(), "backup"))
	require.Equal(t, map[int64]bool{1: true, 2: true}, ends)
}

func TestBackupAndRestoreCopyAKafkaLogAndRejectBadInput(t *testing.T) {
	ctx, backup, target := t.Context(), t.TempDir(), t.TempDir()
	l := testkit.OpenLog(t, testkit.CopyDir(t, testkit.Kafka("4.3.1", "txn-0"), t.TempDir()), seglog.Options{})
	_, err := seglog.Restore(ctx, backup, target, nil)
	require.ErrorIs(t, err, seglog.ErrInvalidBackup)
	ok(t)(l.Backup(ctx, backup))
	ok(t)(seglog.Restore(ctx, backup, target, nil))
	other := testkit.OpenLog(t, target, seglog.Options{})
	require.Equal(t, testkit.Committed(t, l), testkit.Committed(t, other))

	_, err = seglog.Restore(ctx, backup, target, nil)
	require.ErrorIs(t, err, fs.ErrExist)
	_, err = other.Backup(ctx, backup)
	require.ErrorContains(t, err, "holds the backup of")
	_, err = l.Backup(ctx, target)
	require.ErrorContains(t, err, "empty directory")
	_, err = l.Backup(ctx, filepath.Join(l.Dir(), "inside"))
	require.ErrorIs(t, err, seglog.ErrOption)

	packs, _ := filepath.Glob(filepath.Join(backup, "packs", "*"))
	snapshots, _ := filepath.Glob(filepath.Join(backup, "snapshots", "*"))
	for _, file := range []string{packs[0], snapshots[0]} {
		flip, parent := func(b []byte) []byte { b[len(b)-9] ^= 1; return b }, t.TempDir()
		testkit.Edit(t, file, flip)
		_, err = seglog.Restore(ctx, backup, filepath.Join(parent, "log"), nil)
		require.ErrorIs(t, err, seglog.ErrInvalidBackup)
		require.Empty(t, testkit.Names(t, parent))
		testkit.Edit(t, file, flip)
	}
}

func TestEveryOpenOfABackupPointsToRestore(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.Plain(t, l, 1)
	saved := t.TempDir()
	_, err := l.Backup(t.Context(), saved)
	require.NoError(t, err)
	testkit.CloseLog(t, l)
	for _, readOnly := range []bool{false, true} {
		_, err = seglog.Open(saved, seglog.Options{ReadOnly: readOnly})
		require.ErrorIs(t, err, seglog.ErrNotALog)
		require.ErrorContains(t, err, "it is a backup; use Restore")
		_, err = seglog.OpenDir(saved, seglog.DirOptions{ReadOnly: readOnly})
		require.ErrorContains(t, err, "it is a backup; use Restore")
	}
	_, err = seglog.Verify(t.Context(), saved, seglog.VerifyOptions{})
	require.ErrorContains(t, err, "it is a backup; use Restore")
}
