package erase_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// This file has the places other than the segments in which a record can be.

func TestNoFileOfADirKeepsTheBytes(t *testing.T) {
	t.Parallel()
	base := small
	base.Sync, base.FileDeleteDelay = seglog.SyncAlways, time.Hour
	root := t.TempDir()
	d := testkit.OpenDir(t, root, seglog.DirOptions{Log: base, Journal: true, JournalBytes: 1 << 20})
	fill(t, testkit.Create(t, d, "orders", 0), 3, 1, 1)
	require.NoError(t, d.DeletePartition("orders", 0))
	l := testkit.Create(t, d, "orders", 0)
	fill(t, l, 40, 1, 2, 38)
	testkit.DeleteBefore(t, l, 20)
	found := strings.Join(testkit.FilesWith(t, vfs.OS, root, victim), " ")
	for _, place := range []string{"-delete", ".log.deleted", "seglog.journal"} {
		require.Contains(t, found, place)
	}

	require.Equal(t, []int64{38}, offsetsOf(erase(t, l, byKey(victim))))
	requireGone(t, vfs.OS, root)
	require.Empty(t, d.HealthProblems())
}

// Only a deleted file has the key, so no record matches.
func TestWhatCompactionHasRemovedLeavesTheDiskToo(t *testing.T) {
	t.Parallel()
	base := small
	base.CleanupPolicy, base.FileDeleteDelay = seglog.CleanupCompact, time.Hour
	root := t.TempDir()
	l := testkit.Create(t, testkit.OpenDir(t, root, seglog.DirOptions{Log: base, ManualMaintenance: true}), "users", 0)
	testkit.Put(t, l, victim, secret)
	testkit.Put(t, l, victim, "")
	testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DeleteRetention: -1})
	require.NotEmpty(t, testkit.FilesWith(t, vfs.OS, root, victim))
	require.Zero(t, erase(t, l, byKey(victim)).Records)
	requireGone(t, vfs.OS, root)
}

// An earlier release drops the state's key for erasures, and so does the loss of the state.
func TestAReaderNoticesAnErasureAfterTheStateHasLostTheLastOne(t *testing.T) {
	t.Parallel()
	l := testkit.OpenLog(t, t.TempDir(), small)
	fill(t, l, 30, 1, 4)
	erase(t, l, &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: 20, Next: 21}}})
	reader := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	_, err := reader.Get(4)
	require.NoError(t, err)
	require.NoError(t, l.Close())

	files := checkpoint.StateFiles{FS: vfs.OS, Dir: l.Dir()}
	state, err := files.Read()
	require.NoError(t, err)
	state.Erasures = 0
	require.NoError(t, files.Write(state))

	erase(t, testkit.OpenLog(t, l.Dir(), small), byKey(victim))
	_, err = reader.Get(4)
	require.ErrorIs(t, err, seglog.ErrNoRecord)
}

func TestAReaderInAnotherProcessGivesUpTheOldFile(t *testing.T) {
	t.Parallel()
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		opts := small
		opts.Compression, opts.KeyIndex = codec, true
		l := testkit.OpenLog(t, t.TempDir(), opts)
		fill(t, l, 30, 3, 4, 88)
		want := stored(t, l, 4, 88)
		reads := []func(*seglog.Log) bool{
			func(r *seglog.Log) bool { _, err := r.Get(4); return err == nil },
			func(r *seglog.Log) bool { _, err := r.Get(88); return err == nil },
			func(r *seglog.Log) bool { return len(testkit.ReadAll(t, r, 0)) > len(want) },
			func(r *seglog.Log) bool {
				res, err := r.Read(3, 1, nil)
				require.NoError(t, err)
				b, err := record.Parse(res.Batches)
				require.NoError(t, err)
				return b.Count() == 3
			},
			func(r *seglog.Log) (found bool) {
				for _, err := range r.RecordsByKey(t.Context(), []byte(victim), nil) {
					require.NoError(t, err)
					found = true
				}
				return found
			},
		}
		var readers []*seglog.Log
		for _, finds := range reads {
			r := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true, KeyIndex: true})
			for range 10 { // maps the file, and fills the position cache
				require.True(t, finds(r))
			}
			readers = append(readers, r)
		}
		revision := readers[0].Revision(89)

		erase(t, l, byKey(victim))
		for i, finds := range reads {
			require.False(t, finds(readers[i]), "%v: read %d", codec, i)
			require.Equal(t, want, stored(t, readers[i]))
		}
		check, err := readers[0].CheckPosition(89, revision)
		require.NoError(t, err)
		require.ErrorIs(t, check.Cause, seglog.ErrErased)
		require.NotErrorIs(t, check.Cause, seglog.ErrTruncated, "an erasure is no truncation")
		replaced, recreated := readers[0].ReplacedSince(revision)
		require.Greater(t, replaced, int64(90))
		require.False(t, recreated)
	}
}

// countingFS sums the bytes that are read from each .log file.
type countingFS struct {
	vfs.FS
	mu   sync.Mutex
	read map[string]int
}

// countedFile hides the descriptor, so that the file is not mapped.
type countedFile struct {
	vfs.File
	fs *countingFS
}

func (c *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return countedFile{f, c}, nil
}

func (f countedFile) ReadAt(p []byte, position int64) (int, error) {
	n, err := f.File.ReadAt(p, position)
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.read[filepath.Base(f.Name())] += n
	return n, err
}

// The second open does not ask for the index, as a tool would not.
func TestTheKeyIndexLimitsTheWorkAndLosesTheHash(t *testing.T) {
	t.Parallel()
	opts := small
	opts.KeyIndex, opts.SegmentBytes = true, 1<<20
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for range 30 {
		fill(t, l, 2, 10, 105)
		testkit.Roll(t, l)
	}
	_, found, err := l.LatestByKey(t.Context(), []byte(victim))
	require.NoError(t, err)
	require.True(t, found)
	want := stored(t, l, 105)
	testkit.CloseLog(t, l)
	hash := string(binary.BigEndian.AppendUint32(nil, crc32.Checksum([]byte(victim), crc32.MakeTable(crc32.Castagnoli))))
	require.Len(t, testkit.FilesWith(t, vfs.OS, l.Dir(), hash), 1)

	counter := &countingFS{FS: vfs.OS, read: map[string]int{}}
	l = testkit.OpenLog(t, l.Dir(), seglog.Options{FS: counter})
	require.Equal(t, []int64{105}, offsetsOf(erase(t, l, byKey(victim))))
	testkit.CloseLog(t, l)
	require.Positive(t, counter.read["00000000000000000100.log"])
	require.LessOrEqual(t, len(counter.read), 3, "that segment, and the last batch of the index: %v", counter.read)
	require.Empty(t, testkit.FilesWith(t, vfs.OS, l.Dir(), hash))

	l = testkit.OpenLog(t, l.Dir(), opts)
	require.Equal(t, want, stored(t, l))
	n := 0
	for _, err := range l.RecordsByKey(t.Context(), []byte("other-1"), nil) {
		require.NoError(t, err)
		n++
	}
	require.Equal(t, 86, n)
}

func TestWhatARepairHasSetAsideIsRemovedOrNamed(t *testing.T) {
	t.Parallel()
	for _, o := range []*seglog.EraseOptions{byKey(victim), byOffset(3)} {
		l := testkit.OpenLog(t, t.TempDir(), small)
		fill(t, l, 30, 1, 3)
		testkit.CloseLog(t, l)
		testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
			b = bytes.Replace(b, []byte(secret+" 3"), []byte(secret+" ?"), 1)
			return bytes.Replace(b, []byte("public 6"), []byte("public ?"), 1)
		})
		_, err := seglog.Repair(t.Context(), l.Dir(), seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		matching, other := testkit.FilesWith(t, vfs.OS, l.Dir(), secret), testkit.FilesWith(t, vfs.OS, l.Dir(), "public ?")
		require.Len(t, matching, 1)

		l = testkit.OpenLog(t, l.Dir(), small)
		require.Equal(t, matching, erase(t, l, dry(o)).Files)
		require.FileExists(t, matching[0])
		o.DryRun = false
		res := erase(t, l, o)
		require.Equal(t, matching, res.Files)
		require.Equal(t, other, res.Remains.Files)
		require.FileExists(t, other[0])
		requireGone(t, vfs.OS, l.Dir())
	}
}

func TestAFileThatWasSetAsideWithOtherRecordsIsRefused(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"orders-0/00000000000000000000.log.cut", "seglog.unshipped.17.4.orders-0.00000000000000000000.log"} {
		root := t.TempDir()
		l := testkit.OpenLog(t, filepath.Join(root, "orders-0"), small)
		fill(t, l, 5, 1, 3)
		l = testkit.Reopen(t, l, small)
		aside := filepath.Join(root, name)
		testkit.WriteFile(t, aside, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log")))
		requireRefused(t, l, byKey(victim), aside)
		require.Zero(t, erase(t, l, byKey("nobody")).Records)
		fill(t, l, 1, 1)
		require.Equal(t, []string{aside}, erase(t, l, byOffset(5)).Remains.Files, "it may have an earlier attempt to append that record")
		require.NoError(t, os.Remove(aside))
		require.EqualValues(t, 1, erase(t, l, byKey(victim)).Records)
	}
}

func TestTheResultNamesOtherDirectoriesAndTheTargetOfALink(t *testing.T) {
	t.Parallel()
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	l := testkit.OpenLog(t, filepath.Join(root, "orders-0"), small)
	fill(t, l, 30, 1, 3)
	testkit.CloseLog(t, l)
	want := []string{filepath.Join(root, "orders-0.0123456789abcdef0123456789abcdef-future")}
	require.NoError(t, os.Mkdir(want[0], 0o755))
	if runtime.GOOS != "windows" { // where a link needs a privilege
		name, target := testkit.SegmentFile(l.Dir(), 0, ".log"), filepath.Join(root, "moved")
		require.NoError(t, os.Rename(name, target))
		require.NoError(t, os.Symlink(target, name))
		want = append(want, target)
	}
	remains := erase(t, testkit.OpenLog(t, l.Dir(), small), byKey(victim)).Remains
	require.ElementsMatch(t, want, remains.Files)
	require.Subset(t, remains.Notes(), want)
	require.Contains(t, strings.Join(remains.Notes(), "\n"), "copies")
}

// tieredLog returns a log of 60 records in batches of one, whose sealed segments are tiered. A local limit of 0 keeps
// them on the disk too.
func tieredLog(t *testing.T, store *simstore.Store, indexed bool, localBytes int64, victims ...int64) (*seglog.Log, seglog.Options) {
	t.Helper()
	opts := shipping(logtest.NewDisk(logtest.DiskOptions{}), store.Client())
	opts.Tiered, opts.LocalRetentionBytes, opts.KeyIndex = true, localBytes, indexed
	l := testkit.OpenLog(t, "log", opts)
	fill(t, l, 60, 1, victims...)
	require.NoError(t, l.Offload(t.Context()))
	require.Greater(t, l.Tiers().RemoteEnd, int64(30))
	require.Equal(t, localBytes > 0, l.Tiers().LocalStart > 30)
	return l, opts
}

// requireLeavesTheStore erases, and checks the latest point and the date of the result.
func requireLeavesTheStore(t *testing.T, l *seglog.Log, store *simstore.Store, o *seglog.EraseOptions) {
	t.Helper()
	want := stored(t, l)
	require.NotEmpty(t, objectsWith(store, secret))
	res := erase(t, l, o)
	require.Equal(t, want, stored(t, l))
	requireRestored(t, store, want)
	testkit.Pass(time.Until(res.Remains.Until))
	require.Empty(t, objectsWith(store, secret))
	requireRestored(t, store, want)
}

// eachChoice runs a test for each way to choose the victim's record at offset 1.
func eachChoice(t *testing.T, test func(t *testing.T, indexed bool, o *seglog.EraseOptions)) {
	for _, indexed := range []bool{false, true} {
		for name, o := range map[string]*seglog.EraseOptions{"key": byKey(victim), "offset": byOffset(1)} {
			t.Run(fmt.Sprintf("by %s/indexed %v", name, indexed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, indexed, o) })
			})
		}
	}
}

func TestADeletedRecordInAnOffloadedSegmentIsRefusedUntilTheSegmentIsDeleted(t *testing.T) {
	t.Parallel()
	eachChoice(t, func(t *testing.T, indexed bool, o *seglog.EraseOptions) {
		store := simstore.New()
		l, opts := tieredLog(t, store, indexed, 1500, 1)
		testkit.DeleteBefore(t, l, 3)
		require.Zero(t, erase(t, l, byKey("nobody")).Records)
		require.Zero(t, erase(t, l, dry(byKey("nobody"))).Records)

		err := requireRefused(t, l, o, "offset 1 is below the log start")
		require.ErrorIs(t, err, seglog.ErrOffloaded)
		l = testkit.Reopen(t, l, opts)
		require.EqualError(t, requireRefused(t, l, o, ""), err.Error())

		opts.ReadOnly, o.DryRun = true, true
		_, dryErr := testkit.OpenLog(t, "log", opts).Erase(t.Context(), o)
		require.EqualError(t, dryErr, err.Error())

		_, advice, _ := strings.Cut(err.Error(), "delete the records before offset ")
		var next int64
		_, err = fmt.Sscanf(advice, "%d", &next)
		require.NoError(t, err)
		testkit.DeleteBefore(t, l, next-1)
		requireRefused(t, l, o, "offset 1 is below the log start")
		testkit.DeleteBefore(t, l, next)
		o.DryRun = false
		requireLeavesTheStore(t, l, store, o)
	})
}

func TestWhatRetentionHasRemovedFromTheRemoteTierLeavesTheStore(t *testing.T) {
	t.Parallel()
	eachChoice(t, func(t *testing.T, indexed bool, o *seglog.EraseOptions) {
		store := simstore.New()
		l, opts := tieredLog(t, store, indexed, 1500, 1)
		opts.RetentionBytes = 4000
		l = testkit.Reopen(t, l, opts)
		_, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.True(t, 1 < l.Offsets().Start && l.Offsets().Start < l.Tiers().LocalStart)
		requireLeavesTheStore(t, l, store, o)
	})
}

func TestADeletedRecordInATieredSegmentThatIsStillLocalLeavesTheStore(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"nothing", "pack before", "pack after"} {
		t.Run(step, func(t *testing.T) {
			eachChoice(t, func(t *testing.T, indexed bool, o *seglog.EraseOptions) {
				store := simstore.New()
				l, _ := tieredLog(t, store, indexed, 0, 1)
				packIf := func(now string) {
					if step == now {
						_, err := l.Pack(t.Context(), nil)
						require.NoError(t, err)
					}
				}
				packIf("pack before")
				testkit.DeleteBefore(t, l, 3)
				packIf("pack after")
				requireLeavesTheStore(t, l, store, o)
			})
		})
	}
}

func TestAStandbyLosesARecordThatWasDeletedBeforeTheErasure(t *testing.T) {
	t.Parallel()
	for _, start := range []int64{3, 30} {
		synctest.Test(t, func(t *testing.T) {
			store := simstore.New()
			require.NoError(t, seglog.InitStore(t.Context(), store.Client()))
			open := func(fsys vfs.FS) (*seglog.Dir, error) {
				return seglog.OpenStandby(t.Context(), "data", seglog.DirOptions{
					FS: fsys, ManualMaintenance: true,
					Log:    seglog.Options{RetentionTime: -1, SegmentBytes: 1000, SegmentIndexBytes: 4096, Tiered: true},
					Remote: seglog.RemoteOptions{Store: store.Client(), Sync: true, Window: 4 * time.Minute},
				}, seglog.StandbyOptions{})
			}
			second := logtest.NewDisk(logtest.DiskOptions{}).FS()
			writer, err := open(logtest.NewDisk(logtest.DiskOptions{}).FS())
			require.NoError(t, err)
			defer writer.Close()
			l := testkit.Create(t, writer, "t", 0)
			promoted := make(chan *seglog.Dir, 1)
			go func() {
				d, _ := open(second)
				promoted <- d
			}()
			fill(t, l, 40, 1, 1)
			require.NoError(t, l.Offload(t.Context()))
			testkit.Pass(10 * time.Second)
			reader := testkit.OpenLog(t, "data/t-0", seglog.Options{FS: second, ReadOnly: true, Remote: seglog.RemoteOptions{Store: store.Client()}})
			_, err = reader.Get(1)
			require.NoError(t, err)

			testkit.DeleteBefore(t, l, start)
			testkit.Pass(10 * time.Second)
			until := erase(t, l, byKey(victim)).Remains.Until
			testkit.Pass(10 * time.Second)
			requireGone(t, second, "data")
			_, err = reader.Get(1)
			require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)

			require.NoError(t, writer.Close())
			next := <-promoted
			require.NotNil(t, next)
			defer next.Close()
			testkit.Pass(time.Until(until))
			require.Empty(t, objectsWith(store, secret))
		})
	}
}
