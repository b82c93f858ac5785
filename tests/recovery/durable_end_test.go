package recovery_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

const (
	notedLog     = "data/events-0"
	notedSegment = notedLog + "/00000000000000000000.log"
	notedFile    = notedLog + "/" + layout.DurableEndName
)

func appendSingles(t testing.TB, l *seglog.Log, n int) {
	testkit.AppendEach(t, l, testkit.Recent(n)...)
}

// editBatches changes a segment. The function gets its bytes without the preallocated space.
func editBatches(t *testing.T, fsys vfs.FS, name string, change func(data []byte, batches []testkit.Stored) []byte) {
	data, err := vfs.ReadFile(fsys, name, 1<<30)
	require.NoError(t, err)
	data = bytes.Clone(data)
	var walker segment.Walker
	walker.Reset(bytes.NewReader(data), 0, 0, int64(len(data)))
	for walker.Next() {
		if part := walker.Part(); part.Kind == segment.Zeros {
			data = data[:part.Position]
		}
	}
	require.NoError(t, vfs.WriteFileAtomic(fsys, name, change(data, testkit.ParseAll(t, data))))
}

func flipInBatch(i int) func([]byte, []testkit.Stored) []byte {
	return func(data []byte, batches []testkit.Stored) []byte {
		data[batches[i].Position+65] ^= 1
		return data
	}
}

func cutAtBatch(i int, extra int64) func([]byte, []testkit.Stored) []byte {
	return func(data []byte, batches []testkit.Stored) []byte { return data[:batches[i].Position+extra] }
}

// requireLossUntilRepair checks that a log which had reached the offset `end` reports its loss in every way.
func requireLossUntilRepair(t *testing.T, fsys vfs.FS, dir string, end int64) {
	t.Helper()
	for range 2 { // a refusal leaves the evidence
		_, err := seglog.Open(dir, seglog.Options{FS: fsys})
		require.ErrorIs(t, err, seglog.ErrCorrupt)
	}
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{FS: fsys})
	require.NoError(t, err)
	require.Positive(t, report.Damage, "%v", report.Problems)

	reader := testkit.OpenLog(t, dir, seglog.Options{FS: fsys, ReadOnly: true})
	_, complains := served(t, reader)
	require.True(t, complains)
	for _, err = range reader.Records(t.Context(), seglog.FromStart, nil) {
		if err != nil {
			break
		}
	}
	require.ErrorIs(t, err, seglog.ErrCorrupt, "a replay must not end early in silence")
	testkit.CloseLog(t, reader)

	_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{FS: fsys, Apply: true})
	require.NoError(t, err)
	l := testkit.OpenLog(t, dir, seglog.Options{FS: fsys})
	require.Equal(t, end, l.Offsets().End, "no offset is used again")
	require.Positive(t, l.LeaderEpoch())
	testkit.CloseLog(t, l)
}

func TestDamageBelowTheDurableEndIsAnErrorUntilARepair(t *testing.T) {
	damages := map[string]func([]byte, []testkit.Stored) []byte{
		"a bit in the tenth batch":  flipInBatch(10),
		"a bit in the last batch":   flipInBatch(99),
		"a cut between two batches": cutAtBatch(50, 0),
		"an emptied file":           cutAtBatch(0, 0),
		"a zeroed end": func(data []byte, batches []testkit.Stored) []byte {
			clear(data[batches[98].Position:])
			return data
		},
	}
	for extra := range int64(70) {
		if extra < 2 || effort.Tries(int(extra)) {
			damages[fmt.Sprint("a cut at byte ", extra, " of the last batch")] = cutAtBatch(99, extra)
		}
	}
	writers := map[string]func(*testing.T, *logtest.Disk) *logtest.Disk{
		"synced appends": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			appendSingles(t, testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()}), 100)
			return disk.Kill()
		},
		"one sync": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever})
			appendSingles(t, l, 100)
			require.NoError(t, l.Sync())
			return disk.Kill()
		},
		"a lost state": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			appendSingles(t, testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()}), 100)
			disk = disk.Kill()
			for _, name := range []string{"seglog.state", "seglog.state.copy"} {
				require.NoError(t, disk.FS().Remove(notedLog+"/"+name))
			}
			return disk
		},
		"a truncation": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()})
			appendSingles(t, l, 120)
			require.NoError(t, l.TruncateTo(100))
			return disk.Kill()
		},
		"a second kill": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			appendSingles(t, testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()}), 100)
			disk = disk.Kill()
			testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()})
			return disk.Kill()
		},
		"the journal": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			d := testkit.OpenDir(t, "data", seglog.DirOptions{FS: disk.FS(), Journal: true})
			appendSingles(t, testkit.Create(t, d, "events", 0), 100)
			disk = disk.Kill()
			_, err := journal.Replay(disk.FS(), "data", false) // a later replay would repair the damage
			require.NoError(t, err)
			return disk
		},
		"a clean close": func(t *testing.T, disk *logtest.Disk) *logtest.Disk {
			l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()})
			appendSingles(t, l, 100)
			testkit.CloseLog(t, l)
			return disk
		},
	}
	for writer, write := range writers {
		killed := write(t, logtest.NewDisk(logtest.DiskOptions{}))
		for name, damage := range damages {
			if writer == "a clean close" && strings.HasPrefix(name, "a bit") {
				continue // such a log opens without reading its batches, and reads report the damage
			}
			t.Run(writer+"/"+name, func(t *testing.T) {
				fsys := killed.Kill().FS()
				editBatches(t, fsys, notedSegment, damage)
				requireLossUntilRepair(t, fsys, notedLog, 100)
			})
		}
	}
}

func TestAPartitionWithDamageBelowItsDurableEndIsOffline(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	d := testkit.OpenDir(t, "data", seglog.DirOptions{FS: disk.FS()})
	appendSingles(t, testkit.Create(t, d, "events", 0), 100)
	appendSingles(t, testkit.Create(t, d, "events", 1), 100)
	fsys := disk.Kill().FS()
	editBatches(t, fsys, notedSegment, flipInBatch(10))

	d = testkit.OpenDir(t, "data", seglog.DirOptions{FS: fsys})
	_, err := d.Partition("events", 0)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.ErrorIs(t, d.Partitions()[0].Err, seglog.ErrCorrupt)
	require.EqualValues(t, 100, testkit.Partition(t, d, "events", 1).Offsets().End)

	_, err = d.Repair(t.Context(), "events", 0, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	found, _ := testkit.OffsetsFrom(t, testkit.Partition(t, d, "events", 0), 0)
	require.Equal(t, testkit.Spans(testkit.Span(0, 9), testkit.Span(11, 99)), found)
}

func TestDamageBelowTheDurableEndIsFetchedFromTheStore(t *testing.T) {
	for name, damage := range map[string]func([]byte, []testkit.Stored) []byte{
		"the tenth batch": flipInBatch(10), "the last batch": flipInBatch(19), "a cut": cutAtBatch(15, 7),
	} {
		t.Run(name, func(t *testing.T) {
			disk, store := logtest.NewDisk(logtest.DiskOptions{}), testkit.NewRemote(1).Clone()
			opts := seglog.Options{FS: disk.FS()}
			store.Connect(&opts)
			opts.Remote.Sync = true
			appendSingles(t, testkit.OpenLog(t, notedLog, opts), 20)
			opts = seglog.Options{FS: disk.Kill().FS()}
			editBatches(t, opts.FS, notedSegment, damage)
			store.Clone().Connect(&opts)
			found, damaged := testkit.OffsetsFrom(t, testkit.OpenLog(t, notedLog, opts), 0)
			require.Empty(t, damaged)
			require.Equal(t, testkit.Span(0, 19), found)
		})
	}
}

func TestDamageAboveTheDurableEndIsStillCut(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever})
	appendSingles(t, l, 10)
	require.NoError(t, l.Sync())
	appendSingles(t, l, 10)
	for _, damage := range []func([]byte, []testkit.Stored) []byte{flipInBatch(10), cutAtBatch(10, 30), cutAtBatch(10, 0)} {
		fsys := disk.Kill().FS()
		editBatches(t, fsys, notedSegment, damage)
		require.EqualValues(t, 10, testkit.OpenLog(t, notedLog, seglog.Options{FS: fsys}).Offsets().End)
	}
}

func TestALogOpensWithAnyRemainsOfItsDurableEnd(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	appendSingles(t, testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS()}), 20)
	whole, err := disk.ReadFile(notedFile)
	require.NoError(t, err)
	remains := [][]byte{make([]byte, len(whole)), bytes.Repeat([]byte{0xff}, 5000)}
	for i := range whole {
		flipped := bytes.Clone(whole)
		flipped[i] ^= 0x40
		remains = append(remains, whole[:i], flipped)
	}
	for _, content := range remains {
		killed := disk.Kill()
		require.NoError(t, killed.WriteFile(notedFile, content))
		l := testkit.OpenLog(t, notedLog, seglog.Options{FS: killed.FS()})
		require.EqualValues(t, 20, l.Offsets().End)
		testkit.CloseLog(t, l)
		_, err := killed.ReadFile(notedFile)
		require.ErrorIs(t, err, os.ErrNotExist)
	}
}

// No crash may leave a note that is ahead of the log, also not while the log is shortened or skips offsets.
func TestTheDurableEndIsNeverAheadAfterAPowerLoss(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, notedLog, seglog.Options{FS: disk.FS(), ManualEpochs: true})
	appendSingles(t, l, 12)
	states := 0
	disk.OnOp(func(op logtest.Op) {
		for state := range disk.States(effort.Size(4, 40), 1) {
			after, err := seglog.Open(notedLog, seglog.Options{FS: state.FS()})
			require.NoError(t, err, "%v: %v", op, state)
			for _, cut := range testkit.Stats(t, after).Recovery.Cut {
				require.NotContains(t, fmt.Sprint(cut.Reason), "no such gap", "%v: %v", op, state)
			}
			require.NoError(t, after.Close())
			states++
		}
	})
	require.NoError(t, l.TruncateTo(5))
	appendSingles(t, l, 2)
	_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 20, LeaderEpoch: l.LeaderEpoch()}, testkit.At(20, 1, "v")), nil)
	require.NoError(t, err)
	require.NoError(t, l.TruncateTo(15))
	require.NoError(t, l.TruncateFullyAndStartAt(2))
	appendSingles(t, l, 2)
	disk.OnOp(nil)
	require.Greater(t, states, 100)
}

func TestAppendsSucceedIfTheDurableEndCannotBeWritten(t *testing.T) {
	fsys := faultfs.New(vfs.OS)
	fsys.Do(faultfs.Op(faultfs.Write), func(c faultfs.Call) error {
		if filepath.Base(c.Name) == layout.DurableEndName {
			return syscall.ENOSPC
		}
		return nil
	})
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: fsys})
	appendSingles(t, l, 20)
	fsys.Clear()
	appendSingles(t, l, 1)
	note, err := checkpoint.ReadDurableEnd(vfs.OS, l.Dir())
	require.NoError(t, err)
	require.EqualValues(t, 21, note.End)
}

func TestABusyLogNotesItsDurableEndWithoutSystemCalls(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	fsys := faultfs.New(disk.FS())
	l := testkit.OpenLog(t, notedLog, seglog.Options{FS: fsys})
	appendSingles(t, l, 10)
	fsys.Do(faultfs.Op(faultfs.Open, faultfs.Write, faultfs.Sync, faultfs.Flush), func(c faultfs.Call) error {
		require.NotEqual(t, layout.DurableEndName, filepath.Base(c.Name))
		return nil
	})
	appendSingles(t, l, 100)
	note, err := checkpoint.ReadDurableEnd(disk.FS(), notedLog)
	require.NoError(t, err)
	require.EqualValues(t, 110, note.End)
}

// copyRunning copies a log directory as cp or tar may: the durable end comes last, after the log has gone on.
func copyRunning(t *testing.T, root string, preserve bool, goOn func()) (copied string) {
	copied = t.TempDir()
	copyFile := func(name string) {
		info, err := os.Stat(filepath.Join(root, name))
		require.NoError(t, err)
		to := filepath.Join(copied, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(to), 0o755))
		testkit.WriteFile(t, to, testkit.ReadFile(t, filepath.Join(root, name)))
		if preserve {
			require.NoError(t, os.Chtimes(to, time.Time{}, info.ModTime()))
		}
	}
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != layout.DurableEndName && path.Ext(name) != ".lock" {
			copyFile(name)
		}
		return err
	}))
	goOn()
	copyFile("events-0/" + layout.DurableEndName)
	return copied
}

func TestACopyOfARunningLogOpens(t *testing.T) {
	for _, preserve := range []bool{false, true} {
		for _, journaled := range []bool{false, true} {
			for _, rolls := range []bool{false, true} {
				t.Run(fmt.Sprintf("preserve=%v,journal=%v,rolls=%v", preserve, journaled, rolls), func(t *testing.T) {
					d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Journal: journaled})
					l := testkit.Create(t, d, "events", 0)
					appendSingles(t, l, 20)
					copied := copyRunning(t, d.Path(), preserve, func() {
						if rolls {
							testkit.Roll(t, l)
						}
						appendSingles(t, l, 20)
					})
					report, err := seglog.Verify(t.Context(), filepath.Join(copied, "events-0"), seglog.VerifyOptions{})
					require.NoError(t, err)
					require.Zero(t, report.Damage, "%v", report.Problems)
					again := testkit.Partition(t, testkit.OpenDir(t, copied, seglog.DirOptions{}), "events", 0)
					require.EqualValues(t, 20, again.Offsets().End)
					require.EqualValues(t, 20, testkit.OpenLog(t, testkit.Crash(t, again), seglog.Options{}).Offsets().End)
				})
			}
		}
	}
}

// A copy through a pipe may write both files within one tick of the clock, long after it has read them.
func TestACopyWithEqualTimesOpens(t *testing.T) {
	root := t.TempDir()
	l := testkit.OpenLog(t, filepath.Join(root, "events-0"), seglog.Options{})
	appendSingles(t, l, 20)
	dir := filepath.Join(copyRunning(t, root, false, func() { appendSingles(t, l, 20) }), "events-0")
	later := time.Now().Add(time.Hour)
	for _, name := range testkit.Names(t, dir) {
		require.NoError(t, os.Chtimes(filepath.Join(dir, name), later, later))
	}
	require.EqualValues(t, 20, testkit.OpenLog(t, dir, seglog.Options{}).Offsets().End)
}

func TestACopyKeepsItsDurableEnd(t *testing.T) {
	root := t.TempDir()
	appendSingles(t, testkit.OpenLog(t, filepath.Join(root, "events-0"), seglog.Options{}), 100)
	for name, row := range map[string]struct {
		damage  func([]byte, []testkit.Stored) []byte
		changed time.Duration
	}{
		"a bit that flipped before the copy": {flipInBatch(10), -time.Hour},
		"a cut after the copy":               {cutAtBatch(50, 0), time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(copyRunning(t, root, true, func() {}), "events-0")
			file := testkit.SegmentFile(dir, 0, ".log")
			editBatches(t, vfs.OS, file, row.damage)
			require.NoError(t, os.Chtimes(file, time.Time{}, time.Now().Add(row.changed)))
			requireLossUntilRepair(t, vfs.OS, dir, 100)
		})
	}
}
