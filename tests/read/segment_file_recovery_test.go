package read_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file gives the same crashes and the same damage to a segment.File and to a Log.

func recordAt(offset int64) record.Record {
	return record.Record{Offset: offset, Timestamp: 1000, Value: bytes.Repeat([]byte{byte(1 + offset)}, 100+int(offset%5)*300)}
}

// fileWorkload appends, syncs, resumes and rolls. It keeps in *synced the offset below which records are durable.
func fileWorkload(disk *logtest.Disk, synced *int64) (err error) {
	opts := &segment.FileOptions{FS: disk.FS(), IndexIntervalBytes: 1000}
	var f *segment.File
	for _, step := range strings.Fields("create append sync append append close resume append sync append close create append sync append close") {
		switch step {
		case "create":
			f, err = segment.CreateFile("log", *synced, opts)
		case "resume":
			f, err = segment.ResumeFile(f.Path(), opts)
		case "append":
			for i := 0; i < 3 && err == nil; i++ {
				_, err = f.Append(recordAt(f.NextOffset()))
			}
		case "sync":
			err = f.Sync()
		case "close":
			err = f.Close()
		}
		if err != nil {
			if f != nil {
				f.Close()
			}
			return err
		}
		if step == "sync" || step == "close" {
			*synced = f.NextOffset()
		}
	}
	return nil
}

func diskForFiles(t *testing.T) *logtest.Disk {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	require.NoError(t, disk.FS().MkdirAll("log", 0o755))
	disk.SyncAll()
	return disk
}

// requireSameRecovery recovers copies of a disk with a Log, with ResumeFile and with CreateFile.
func requireSameRecovery(t *testing.T, disk *logtest.Disk, synced int64, what string) {
	t.Helper()
	names, err := disk.ReadDir("log")
	require.NoError(t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return filepath.Ext(name) != ".log" })
	if len(names) == 0 {
		require.Zero(t, synced, what)
		return
	}
	readAll := func(disk *logtest.Disk) int64 {
		l, err := seglog.Open("log", seglog.Options{FS: disk.FS(), SegmentIndexBytes: 4096})
		require.NoError(t, err, what)
		defer l.Close()
		all := testkit.ReadAll(t, l, 0)
		for i, r := range all {
			require.Equal(t, recordAt(int64(i)).Value, r.Value, what)
		}
		return int64(len(all))
	}
	end := readAll(disk.Kill())
	require.GreaterOrEqual(t, end, synced, what)
	last := filepath.Join("log", names[len(names)-1])
	for _, create := range []bool{false, true} {
		after := disk.Kill()
		var f *segment.File
		if create && filepath.Base(last) != layout.LogName(end) {
			f, err = segment.CreateFile("log", end, &segment.FileOptions{FS: after.FS()})
		} else {
			f, err = segment.ResumeFile(last, &segment.FileOptions{FS: after.FS()})
		}
		require.NoError(t, err, what)
		require.Equal(t, end, f.NextOffset(), what)
		_, err = f.Append(recordAt(end))
		require.NoError(t, err, what)
		require.NoError(t, f.Close(), what)
		require.Zero(t, after.Open()+after.Mapped()+after.Locked(), what)
		report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: after.FS(), Jobs: 1})
		require.NoError(t, err, what)
		for _, p := range report.Problems { // a power cut in CreateFile may leave only an index
			require.True(t, p.Severity == seglog.Note || p.Kind == "orphan", "%s: %s", what, p)
		}
		require.Equal(t, end+1, readAll(after), what)
	}
}

func TestAFileAndALogRecoverAlikeAfterAPowerCut(t *testing.T) {
	t.Parallel()
	disk := diskForFiles(t)
	var synced int64
	disk.OnCrash(max(4, *testkit.CrashStates/10), 1, nil, testkit.SampleCrashes(func(c logtest.Crash) {
		requireSameRecovery(t, c.Disk, synced, c.String())
	}))
	require.NoError(t, fileWorkload(disk, &synced))
}

func TestAFileAndALogRecoverAlikeAfterEveryFault(t *testing.T) {
	t.Parallel()
	n := 0
	for disk := range logtest.Faults(diskForFiles(t), func(disk *logtest.Disk) { require.NoError(t, fileWorkload(disk, new(int64))) }) {
		if n++; n%*testkit.FaultsEvery != 0 {
			continue
		}
		var synced int64
		_ = fileWorkload(disk, &synced)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s", disk)
		requireSameRecovery(t, disk, synced, fmt.Sprint("after ", disk))
	}
}

func TestAPowerCutDuringTheRecoveryOfAFileLosesNothing(t *testing.T) {
	t.Parallel()
	disk := diskForFiles(t)
	f, err := segment.CreateFile("log", 0, &segment.FileOptions{FS: disk.FS()})
	require.NoError(t, err)
	defer f.Close()
	for offset := range int64(20) {
		if offset == 10 {
			require.NoError(t, f.Sync())
		}
		_, err := f.Append(recordAt(offset))
		require.NoError(t, err)
	}
	n := 0
	for after := range disk.States(100, 1) {
		requireSameRecovery(t, after, 10, after.String())
		if n++; n%20 > 0 {
			continue
		}
		after.OnCrash(3, 1, nil, testkit.SampleCrashes(func(c logtest.Crash) {
			requireSameRecovery(t, c.Disk, 10, fmt.Sprint(after, ", then ", c))
		}))
		resumed, err := segment.ResumeFile(f.Path(), &segment.FileOptions{FS: after.FS()})
		require.NoError(t, err)
		require.NoError(t, resumed.Close())
	}
}

func TestEveryCutOfSyncedRecordsIsRefusedUntilARepair(t *testing.T) {
	t.Parallel()
	for _, closed := range []bool{true, false} {
		disk := diskForFiles(t)
		f, err := segment.CreateFile("log", 0, &segment.FileOptions{FS: disk.FS(), IndexIntervalBytes: 100})
		require.NoError(t, err)
		defer f.Close()
		for offset := range int64(4) {
			_, err := f.Append(record.Record{Timestamp: 1000 + offset, Value: []byte("value")})
			require.NoError(t, err)
		}
		require.NoError(t, f.Sync())
		if closed {
			require.NoError(t, f.Close())
		}
		whole, err := disk.ReadFile(f.Path())
		require.NoError(t, err)
		for size := range f.Size() {
			what, cut := fmt.Sprintf("closed: %t, %d bytes", closed, size), disk.Kill()
			opts := &segment.FileOptions{FS: cut.FS()}
			require.NoError(t, cut.WriteFile(f.Path(), whole[:size]))
			_, err := segment.ResumeFile(f.Path(), opts)
			require.ErrorIs(t, err, segment.ErrCorrupt, what)
			require.ErrorContains(t, err, "logtool repair log --yes")
			_, err = segment.CreateFile("log", 4, opts)
			require.ErrorIs(t, err, segment.ErrCorrupt, what)
			_, err = seglog.Open("log", seglog.Options{FS: cut.FS()})
			require.ErrorIs(t, err, seglog.ErrCorrupt, what)
			plan, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: cut.FS()})
			require.NoError(t, err, what)
			if size%73 == 0 || !closed {
				require.Equal(t, seglog.OffsetRange{First: size / 73, Next: 4}, plan.Missing, what)
			}
			if size%7 == 0 || size%73 == 0 {
				requireFileGoesOnAfterRepair(t, cut, f.Path(), int(size/73), what)
			}
		}
	}
}

// requireFileGoesOnAfterRepair also checks that the repair keeps the intact records.
func requireFileGoesOnAfterRepair(t *testing.T, disk *logtest.Disk, path string, intact int, what string) {
	t.Helper()
	report, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: disk.FS(), Apply: true})
	require.NoError(t, err, what)
	for _, create := range []bool{false, true} {
		after := disk.Kill()
		var f *segment.File
		if create && report.End > 0 {
			f, err = segment.CreateFile("log", report.End, &segment.FileOptions{FS: after.FS()})
		} else {
			f, err = segment.ResumeFile(path, &segment.FileOptions{FS: after.FS()})
		}
		require.NoError(t, err, what)
		offset, err := f.Append(recordAt(0))
		require.NoError(t, err, what)
		require.Equal(t, report.End, offset, what)
		require.NoError(t, f.Close())
		found, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: after.FS(), Jobs: 1})
		require.NoError(t, err, what)
		require.Zero(t, found.Damage, "%s: %v", what, found.Problems)
		l := testkit.OpenLog(t, "log", seglog.Options{FS: after.FS(), SegmentIndexBytes: 4096})
		require.Len(t, testkit.ReadAll(t, l, 0), intact+1, what)
		require.NoError(t, l.Close())
	}
}

func TestAFileGoesOnAfterAnInterruptedRepair(t *testing.T) {
	t.Parallel()
	disk := diskForFiles(t)
	f, err := segment.CreateFile("log", 0, &segment.FileOptions{FS: disk.FS()})
	require.NoError(t, err)
	for offset := range int64(5) {
		_, err := f.Append(recordAt(offset))
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	data, err := disk.ReadFile(f.Path())
	require.NoError(t, err)
	data[300] ^= 1
	require.NoError(t, disk.WriteFile(f.Path(), data))
	var killed []*logtest.Disk
	disk.OnOp(func(logtest.Op) { killed = append(killed, disk.Kill()) })
	_, err = seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: disk.FS(), Apply: true})
	require.NoError(t, err)
	disk.OnOp(nil)
	requireFileGoesOnAfterRepair(t, disk, f.Path(), 4, "no kill")
	for i, after := range killed {
		if testkit.InSample(i) {
			requireFileGoesOnAfterRepair(t, after, f.Path(), 4, fmt.Sprint("kill ", i))
		}
	}
}

func TestTheNextSegmentBeginsWhereThePreviousOneEnds(t *testing.T) {
	f, want := busyFile(t, t.TempDir(), nil)
	end := f.NextOffset()
	for _, noted := range []bool{true, false} { // a release before 0.11.0 leaves no note
		dir := testkit.CopyDir(t, filepath.Dir(f.Path()), t.TempDir())
		if noted {
			_, err := segment.CreateFile(dir, end+1, nil)
			require.ErrorContains(t, err, fmt.Sprint("ends before offset ", end))
		} else {
			require.NoError(t, os.Remove(filepath.Join(dir, layout.DurableEndName)))
		}
		_, err := segment.CreateFile(dir, end-1, nil)
		require.ErrorIs(t, err, segment.ErrOverlap)
		next, err := segment.CreateFile(dir, end, nil)
		require.NoError(t, err)
		require.NoError(t, next.Close())
		report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
		require.NoError(t, err)
		require.Empty(t, report.Problems)
		requireRecords(t, openFile(t, filepath.Join(dir, filepath.Base(f.Path()))), want)
	}

	// A program may close a segment after it has created the next.
	dir := filepath.Dir(f.Path())
	next, err := segment.CreateFile(dir, end, nil)
	require.NoError(t, err)
	require.NoError(t, verifyOnce(t, testkit.CopyDir(t, dir, t.TempDir()), nil))
	require.NoError(t, f.Close())
	require.FileExists(t, filepath.Join(dir, layout.DurableEndName))
	require.NoError(t, next.Close())
	require.NoFileExists(t, filepath.Join(dir, layout.DurableEndName))
}

func TestOpenFileReportsSyncedRecordsThatAKilledFileHasLost(t *testing.T) {
	f, want := busyFile(t, t.TempDir(), &segment.FileOptions{IndexIntervalBytes: 1 << 30})
	require.NoError(t, f.Sync())
	last, err := f.Locate(f.NextOffset() - 1)
	require.NoError(t, err)
	dir := filepath.Dir(f.Path())
	killed := contents(t, dir)
	require.NoError(t, f.Close())
	got, err := recordsOf(openFile(t, withLog(t, dir, killed, []byte(killed[filepath.Base(f.Path())][:last.Position]))), 0)
	require.ErrorIs(t, err, segment.ErrCorrupt)
	require.Equal(t, want[:len(want)-1], got)
}
