package compaction_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/segment"
)

func createFile(t *testing.T, dir string, base int64, records ...seglog.Record) *segment.File {
	t.Helper()
	f, err := segment.CreateFile(dir, base, nil)
	require.NoError(t, err)
	t.Cleanup(func() { f.Close() })
	for _, r := range records {
		_, err := f.Append(r)
		require.NoError(t, err)
	}
	return f
}

func requireVerified(t *testing.T, dir string, offsets ...int64) {
	t.Helper()
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Empty(t, slices.DeleteFunc(report.Problems, func(p seglog.Problem) bool { return p.Severity == seglog.Note }))
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	require.Equal(t, offsets, testkit.OffsetsOf(testkit.ReadAll(t, l, l.Offsets().Start)))
	require.NoError(t, l.Close())
}

func TestFilesAndCompactionsTakeTurns(t *testing.T) {
	for _, how := range []string{"create", "create, without merging", "resume the same", "resume the last"} {
		t.Run(how, func(t *testing.T) {
			dir := t.TempDir()
			f := createFile(t, dir, 32, testkit.KV("kept", "1"))
			for round := range int64(4) {
				for range 2 {
					_, err := f.Append(testkit.KV("a", fmt.Sprint(round)))
					require.NoError(t, err)
				}
				require.NoError(t, f.Close())
				opts := &seglog.CompactOptions{}
				if how == "create, without merging" {
					opts.SegmentBytes = 1
				}
				for range 1 + round%2 {
					_, err := seglog.Compact(t.Context(), dir, opts)
					require.NoError(t, err)
				}
				requireVerified(t, dir, 32, 34+2*round)

				paths, err := filepath.Glob(filepath.Join(dir, "*.log"))
				require.NoError(t, err)
				switch how {
				case "resume the same":
					f, err = segment.ResumeFile(f.Path(), nil)
				case "resume the last":
					f, err = segment.ResumeFile(paths[len(paths)-1], nil)
				default:
					f, err = segment.CreateFile(dir, f.NextOffset(), nil)
				}
				require.NoError(t, err)
				require.Equal(t, 35+2*round, f.NextOffset())
			}
			require.NoError(t, f.Close())
			l := testkit.OpenLog(t, dir, seglog.Options{})
			require.False(t, testkit.Stats(t, l).Recovery.StateLost)
			require.Empty(t, testkit.Stats(t, l).Recovery.Missing)
			require.Equal(t, []int64{32, 40}, testkit.OffsetsOf(testkit.ReadAll(t, l, 32)))
		})
	}
}

func TestAFileContinuesACompactedDirectoryOnlyAtItsEnd(t *testing.T) {
	dir := t.TempDir()
	for _, base := range []int64{0, 2} {
		require.NoError(t, createFile(t, dir, base, testkit.KV(fmt.Sprint(base), "1"), testkit.KV("a", "2")).Close())
	}
	_, err := seglog.Compact(t.Context(), dir, &seglog.CompactOptions{SegmentBytes: 1})
	require.NoError(t, err)
	_, err = segment.ResumeFile(testkit.SegmentFile(dir, 0, ".log"), nil)
	require.ErrorContains(t, err, "continues at offset 4")
	_, err = segment.CreateFile(dir, 3, nil)
	require.ErrorContains(t, err, "continues at offset 4")
	requireVerified(t, dir, 0, 2, 3)

	// From now on the state may be all that hides deleted records.
	require.NoError(t, testkit.OpenLog(t, dir, seglog.Options{}).Close())
	_, err = seglog.Compact(t.Context(), dir, nil)
	require.NoError(t, err)
	_, err = segment.CreateFile(dir, 4, nil)
	require.ErrorContains(t, err, "write to it with seglog.Open")
}

func TestAnOpenFileExcludesOtherWriters(t *testing.T) {
	dir := t.TempDir()
	f := createFile(t, dir, 0, testkit.KV("a", "1"), testkit.KV("a", "2"))
	names := testkit.Names(t, dir)
	_, err := seglog.Compact(t.Context(), dir, nil)
	require.ErrorIs(t, err, seglog.ErrLocked)
	_, err = seglog.Open(dir, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrLocked)
	_, err = seglog.Reindex(t.Context(), dir, seglog.ReindexOptions{})
	require.ErrorIs(t, err, seglog.ErrLocked)
	_, err = segment.ResumeFile(f.Path(), nil)
	require.ErrorIs(t, err, seglog.ErrLocked)
	require.Equal(t, names, testkit.Names(t, dir))

	_, err = f.Append(testkit.KV("b", "1"))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	_, err = seglog.Compact(t.Context(), dir, &seglog.CompactOptions{Progress: func(seglog.CompactProgress) {
		_, err := segment.CreateFile(dir, 3, nil)
		require.ErrorIs(t, err, seglog.ErrLocked)
	}})
	require.NoError(t, err)
	requireVerified(t, dir, 1, 2)
}

func TestCompactByPathRefusesADamagedLastBatch(t *testing.T) {
	records := []seglog.Record{testkit.KV("a", "old"), testkit.KV("a", "new")}
	damages := map[string]func([]byte) []byte{
		"flipped": func(b []byte) []byte {
			b[len(b)-2] ^= 1
			return b
		},
		"cut": func(b []byte) []byte { return b[:len(b)-3] },
	}
	for _, writer := range []string{"file", "closed log", "killed log"} {
		for name, damage := range damages {
			t.Run(writer+"/"+name, func(t *testing.T) {
				dir := t.TempDir()
				if writer == "file" {
					require.NoError(t, createFile(t, dir, 0, records...).Close())
				} else {
					l := testkit.OpenLog(t, dir, seglog.Options{AheadBytes: -1, Sync: seglog.SyncNever})
					testkit.AppendEach(t, l, records...)
					if writer == "killed log" {
						dir = testkit.Crash(t, l)
					}
					require.NoError(t, l.Close())
				}
				path := testkit.SegmentFile(dir, 0, ".log")
				testkit.Edit(t, path, damage)
				before := testkit.ReadFile(t, path)
				_, err := seglog.Compact(t.Context(), dir, nil)
				if writer == "killed log" && name == "cut" { // an interrupted write
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				require.Equal(t, before, testkit.ReadFile(t, path))

				_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
				require.NoError(t, err)
				_, err = seglog.Compact(t.Context(), dir, nil)
				require.NoError(t, err)
			})
		}
	}
}

func TestAPowerCutWhileAFileTakesACompactedDirectoryLosesNothing(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	require.NoError(t, disk.FS().MkdirAll("log", 0o755))
	for _, base := range []int64{0, 2} {
		f, err := segment.CreateFile("log", base, &segment.FileOptions{FS: disk.FS()})
		require.NoError(t, err)
		for _, key := range []string{fmt.Sprint(base), "a"} {
			_, err = f.Append(testkit.KV(key, "v"))
			require.NoError(t, err)
		}
		require.NoError(t, f.Close())
	}
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk.FS(), CleanupPolicy: seglog.CleanupCompact, CompactOnly: true})
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true, SegmentBytes: 1})
	require.NoError(t, l.Close())
	disk.SyncAll()

	resume := func(disk *logtest.Disk) {
		f, err := segment.ResumeFile(testkit.SegmentFile("log", 2, ".log"), &segment.FileOptions{FS: disk.FS()})
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	var crashes []logtest.Crash
	disk.OnCrash(4, 1, nil, func(c logtest.Crash) { crashes = append(crashes, c) })
	resume(disk)
	disk.OnOp(nil)
	require.NotEmpty(t, crashes)
	for _, c := range crashes {
		resumed := c.Disk.Kill()
		resume(resumed)
		for _, disk := range []*logtest.Disk{c.Disk, resumed} {
			l, err := seglog.Open("log", seglog.Options{FS: disk.FS(), SegmentIndexBytes: 256})
			require.NoError(t, err, "%s", c)
			requireOffsets(t, l, 0, 2, 3)
			require.NoError(t, l.Close())
		}
	}
}

func TestTheAdvisedRepairLetsAFileGoOnAfterAnInterruptedCompaction(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, createFile(t, dir, 0, testkit.KV("a", "1"), testkit.KV("a", "2")).Close())
	l := testkit.OpenLog(t, dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact, CompactOnly: true})
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
	killed := testkit.Crash(t, l)
	_, err := segment.CreateFile(killed, 2, nil)
	require.ErrorContains(t, err, "complete it with logtool repair")
	_, err = seglog.Repair(t.Context(), killed, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	require.NoError(t, createFile(t, killed, 2, testkit.KV("b", "1")).Close())
	requireVerified(t, killed, 1, 2)
}
