package read_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// These tests are about transaction indexes without a checksum, which Kafka and releases before 0.10.0 write.

// unsummed closes the log of a history, and removes the checksums.
func unsummed(t *testing.T, h *testkit.TxnHistory) string {
	testkit.CloseLog(t, h.Log)
	testkit.RemoveAbortedSums(t, h.Dir)
	return h.Dir
}

// abortIndexes returns the contents of the transaction indexes that have entries, by base offset.
func abortIndexes(t *testing.T, dir string) map[int64][]byte {
	all := map[int64][]byte{}
	for _, name := range testkit.Names(t, dir) {
		if digits, ok := strings.CutSuffix(name, ".txnindex"); ok && testkit.FileSize(t, filepath.Join(dir, name)) > 0 {
			base, err := strconv.ParseInt(digits, 10, 64)
			require.NoError(t, err)
			all[base] = testkit.ReadFile(t, filepath.Join(dir, name))
		}
	}
	return all
}

// requireCommitted reads from each offset, because the start and the end of a read decide which entries it sees.
func requireCommitted(t *testing.T, l *seglog.Log, want []int64, what string) {
	require.Equal(t, want, testkit.Committed(t, l), what)
	for from := l.Offsets().Start; from < l.Offsets().End; from++ {
		i, _ := slices.BinarySearch(want, from)
		require.Equal(t, want[i:], testkit.ReadCommitted(t, l, from), "%s, from %d", what, from)
	}
}

func TestNoFlippedBitOfATransactionIndexWithoutAChecksumChangesWhatIsCommitted(t *testing.T) {
	const interleaved = "d:a t4:b commit:4 t5:c commit:5 t5:d t4:e t6:f | t5:g abort:5 t5:h commit:5 t4:i abort:4 t4:j "
	for name, c := range map[string]struct {
		script string
		start  int64
	}{
		"active":    {script: interleaved + "commit:4 commit:6"},
		"sealed":    {script: interleaved + "| commit:4 abort:6 t5:k commit:5"},
		"compacted": {script: interleaved + "commit:4 abort:6 d:c,h twice t5:k | abort:5 t5:l commit:5"},
		"deleted":   {script: interleaved + "| commit:4 abort:6 t5:k commit:5", start: 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := testkit.NewTxnHistory(t).Run(c.script)
			testkit.DeleteBefore(t, h.Log, c.start)
			want := testkit.Committed(t, h.Log)
			healthy := unsummed(t, h)
			indexes := abortIndexes(t, healthy)
			require.NotEmpty(t, indexes)
			for base, whole := range indexes {
				for bit := range 8 * len(whole) {
					if at := bit / 8 % 34; (at%8 != 1 || bit%8 > 3) && !effort.Tries(bit) { // the lowest bits give plausible entries
						continue
					}
					dir := testkit.CopyDir(t, healthy, filepath.Join(t.TempDir(), "log"))
					testkit.Edit(t, testkit.SegmentFile(dir, base, ".txnindex"), func(b []byte) []byte {
						b[bit/8] ^= 1 << (bit % 8)
						return b
					})
					if bit%2 == 0 { // a run that reads nothing must not vouch for the file
						testkit.CloseLog(t, testkit.OpenLog(t, dir, h.Opts))
					}
					for _, opts := range []seglog.Options{{ReadOnly: true}, h.Opts, {ReadOnly: true}} {
						l := testkit.OpenLog(t, dir, opts)
						requireCommitted(t, l, want, fmt.Sprintf("bit %d of index %d, read-only %t", bit, base, opts.ReadOnly))
						testkit.CloseLog(t, l)
					}
				}
			}
		})
	}
}

func TestNoCutOfATransactionIndexWithoutAChecksumChangesWhatIsCommitted(t *testing.T) {
	const aborts = "d:a t4:b abort:4 t5:c commit:5 t4:d abort:4 t4:e commit:4 "
	for name, script := range map[string]string{"active": aborts, "sealed": aborts + "| t4:f commit:4"} {
		for _, size := range []int{0, 34} {
			for _, abortFirst := range []bool{false, true} {
				h := testkit.NewTxnHistory(t).Run(script)
				want := testkit.Committed(t, h.Log)
				dir := unsummed(t, h)
				testkit.Edit(t, testkit.SegmentFile(dir, 0, ".txnindex"), func(b []byte) []byte { return b[:size] })
				l := testkit.OpenLog(t, dir, testkit.Quick) // a run that reads nothing must not vouch for the file
				if abortFirst {
					producer := &testkit.Producer{T: t, Log: l, ID: 9, Txn: true}
					producer.Send(1)
					producer.End(seglog.Abort)
				}
				testkit.CloseLog(t, l)
				for _, opts := range []seglog.Options{{ReadOnly: true}, h.Opts, {ReadOnly: true}} {
					l := testkit.OpenLog(t, dir, opts)
					requireCommitted(t, l, want, fmt.Sprintf("%s, %d bytes, abort %t, read-only %t", name, size, abortFirst, opts.ReadOnly))
					testkit.CloseLog(t, l)
				}
			}
		}
	}
}

// requireIndexesPass reads a log, and returns how many transaction indexes it has. None may be rebuilt.
func requireIndexesPass(t *testing.T, dir string, opts seglog.Options) int {
	indexes := abortIndexes(t, dir)
	for _, opts.ReadOnly = range []bool{true, false} {
		var said bytes.Buffer
		opts.Logger = slog.New(slog.NewTextHandler(&said, nil))
		l := testkit.OpenLog(t, dir, opts)
		testkit.Committed(t, l)
		testkit.CloseLog(t, l)
		for base := range indexes {
			require.NotRegexp(t, fmt.Sprintf("rebuilt the transaction index.*%020d", base), said.String(), dir)
		}
	}
	for base, whole := range indexes {
		require.Equal(t, whole, testkit.ReadFile(t, testkit.SegmentFile(dir, base, ".txnindex")))
	}
	return len(indexes)
}

func TestTheTransactionIndexesOfKafkaAndOfReleasesPassTheComparison(t *testing.T) {
	sources := map[string]fs.FS{"4.3.1": os.DirFS(testkit.Kafka("4.3.1")), "recovered": os.DirFS(testkit.Kafka("4.3.1-recovered"))}
	releases, err := filepath.Glob("../release/testdata/*.zip")
	require.NoError(t, err)
	require.NotEmpty(t, releases)
	for _, path := range releases {
		z, err := zip.OpenReader(path)
		require.NoError(t, err)
		defer z.Close()
		sources[filepath.Base(path)], err = fs.Sub(z, "data")
		require.NoError(t, err)
	}
	for name, source := range sources {
		root := t.TempDir()
		require.NoError(t, os.CopyFS(root, source))
		folders, err := filepath.Glob(filepath.Join(root, "*-[0-9]"))
		require.NoError(t, err)
		compared := 0
		for _, dir := range folders {
			if indexes := abortIndexes(t, dir); len(indexes) > 0 && !strings.HasPrefix(filepath.Base(dir), "tiered-") { // those need a store
				if marker, err := fs.ReadFile(source, ".kafka_cleanshutdown"); err == nil { // the last writer has removed it
					testkit.WriteFile(t, filepath.Join(root, ".kafka_cleanshutdown"), marker)
				}
				requireIndexesPass(t, dir, testkit.Quick)
				for base, whole := range indexes {
					if testkit.SummedAborts(t, dir, base) == int64(len(whole)/34) {
						compared++
					}
				}
			}
		}
		require.Positive(t, compared, name)
	}
}

func TestHealthyTransactionIndexesPassAfterCompactionErasureAndRetention(t *testing.T) {
	indexes := 0
	for seed := range level.Seeds(20) {
		random, h := rand.New(rand.NewPCG(seed, 0)), testkit.NewTxnHistory(t)
		open := map[int]bool{}
		for range 80 {
			switch n, step := random.IntN(3), random.IntN(20); {
			case step == 0:
				h.Run([]string{"clean", "twice"}[random.IntN(2)])
			case step < 3:
				h.Run("d:z |")
			case step < 10 && open[n]:
				h.Run(fmt.Sprintf("%s:%d", []string{"abort", "abort", "commit"}[random.IntN(3)], n))
				delete(open, n)
			default:
				h.Run(fmt.Sprintf("t%d:%c", n, 'a'+random.IntN(4)))
				open[n] = true
			}
		}
		for n := range 3 {
			if open[n] {
				h.Run(fmt.Sprintf("abort:%d", n))
			}
		}
		end := h.Log.Offsets().End
		if seed%2 == 0 {
			_, err := h.Log.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("a"), []byte("b")}})
			require.NoError(t, err)
		}
		testkit.DeleteBefore(t, h.Log, random.Int64N(end/2))
		dir := unsummed(t, h)
		for _, offset := range testkit.SnapshotsOf(t, dir) {
			if seed%3 == 0 && offset < end {
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, offset, ".snapshot")))
			}
		}
		indexes += requireIndexesPass(t, dir, h.Opts)
	}
	require.Positive(t, indexes)
}

// largeUnsummed returns a log whose only segment has a plain record at offset 0, an aborted one at 1, a committed one at
// 3, and then 4 MiB of records.
func largeUnsummed(t *testing.T) string {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.Plain(t, l, 1)
	producer := &testkit.Producer{T: t, Log: l, ID: 5, Txn: true}
	for _, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit} {
		producer.Send(1)
		producer.End(result)
	}
	for range 1 << 10 {
		_, err := l.Append([]seglog.Record{{Value: testkit.Noise(4 << 10)}}, nil)
		require.NoError(t, err)
	}
	testkit.CloseLog(t, l)
	testkit.RemoveAbortedSums(t, dir)
	return dir
}

func TestATransactionIndexIsComparedOnceAndOnlyForAnOutcome(t *testing.T) {
	dir := largeUnsummed(t)
	var read atomic.Int64
	scans := func(l *seglog.Log, offset int64, want error) bool {
		read.Store(0)
		_, err := l.Get(offset)
		require.ErrorIs(t, err, want)
		return read.Load() > 2<<20
	}
	opts := seglog.Options{FS: meteredFS{vfs.OS, &read}}
	for _, opts.ReadOnly = range []bool{true, false} {
		l := testkit.OpenLog(t, dir, opts)
		require.False(t, scans(l, 0, nil))
		require.True(t, scans(l, 1, seglog.ErrAborted))
		for i := 0; opts.ReadOnly && i < 2; i++ {
			require.NoError(t, l.Refresh())
		}
		require.False(t, scans(l, 1, seglog.ErrAborted))
		testkit.CloseLog(t, l)
	}
	require.False(t, scans(testkit.OpenLog(t, dir, opts), 1, seglog.ErrAborted))
}

func TestAnEmptyTransactionIndexIsComparedOnlyWithoutItsChecksum(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	producer := &testkit.Producer{T: t, Log: l, ID: 5, Txn: true}
	producer.Send(1)
	producer.End(seglog.Commit)
	for i := range 2 << 10 {
		if i == 1<<10 {
			testkit.Roll(t, l)
		}
		_, err := l.Append([]seglog.Record{{Value: testkit.Noise(4 << 10)}}, nil)
		require.NoError(t, err)
	}
	testkit.CloseLog(t, l)
	scannedSegments := func() int64 {
		var read atomic.Int64
		l := testkit.OpenLog(t, dir, seglog.Options{FS: meteredFS{vfs.OS, &read}})
		defer testkit.CloseLog(t, l)
		_, err := l.Get(0)
		require.NoError(t, err)
		return read.Load() / (4 << 20)
	}
	require.Zero(t, scannedSegments())
	testkit.RemoveAbortedSums(t, dir)
	require.EqualValues(t, 2, scannedSegments())
	require.Zero(t, scannedSegments())
}

func TestAppendsGoOnWhileATransactionIndexIsCompared(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		for _, roll := range []bool{false, true} {
			dir := largeUnsummed(t)
			if damaged {
				testkit.Edit(t, testkit.SegmentFile(dir, 0, ".txnindex"), func(b []byte) []byte {
					b[9] ^= 1 // the producer id
					return b
				})
			}
			var read atomic.Int64
			fsys := faultfs.New(vfs.OS)
			opts := testkit.Quick
			opts.FS = meteredFS{fsys, &read}
			l := testkit.OpenLog(t, dir, opts)
			read.Store(0)
			var appended atomic.Bool
			var aborted int64
			fsys.Do(faultfs.Op(faultfs.Read).Name("*.log"), func(faultfs.Call) error {
				if read.Load() > 2<<20 && !appended.Swap(true) {
					producer := &testkit.Producer{T: t, Log: l, ID: 6, Txn: true}
					aborted = producer.Send(1).BaseOffset
					producer.End(seglog.Abort)
					if roll {
						testkit.Roll(t, l)
					}
				}
				return nil
			})
			_, err := l.Get(1)
			require.ErrorIs(t, err, seglog.ErrAborted)
			require.True(t, appended.Load())
			_, err = l.Get(aborted)
			require.ErrorIs(t, err, seglog.ErrAborted)
			testkit.CloseLog(t, l)
			require.EqualValues(t, 2, testkit.SummedAborts(t, dir, 0))
		}
	}
}

func TestADamagedMarkerDoesNotDiscreditATransactionIndexWithoutAChecksum(t *testing.T) {
	h := testkit.NewTxnHistory(t).Run("t5:a commit:5 t5:b abort:5 | d:c")
	dir := unsummed(t, h)
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
		b[len(b)-1] ^= 1
		return b
	})
	for _, opts := range []seglog.Options{{ReadOnly: true}, h.Opts} {
		l := testkit.OpenLog(t, dir, opts)
		_, err := l.Get(0)
		require.NoError(t, err)
		_, err = l.Get(2)
		require.ErrorIs(t, err, seglog.ErrAborted)
		testkit.CloseLog(t, l)
	}
	require.Zero(t, testkit.SummedAborts(t, dir, 0))
}

func TestADamagedTransactionIndexWithoutAChecksumMisleadsNoRestoreOrOffloadedRead(t *testing.T) {
	for _, tiered := range []bool{false, true} {
		dir, store := t.TempDir(), simstore.New()
		l := testkit.OpenLog(t, dir, testkit.Quick)
		producer := &testkit.Producer{T: t, Log: l, ID: 5, Txn: true}
		for _, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit} {
			producer.Send(1)
			producer.End(result)
		}
		testkit.Roll(t, l)
		testkit.CloseLog(t, l)
		testkit.RemoveAbortedSums(t, dir)
		testkit.Edit(t, testkit.SegmentFile(dir, 0, ".txnindex"), func(b []byte) []byte {
			b[9] ^= 1 // the producer id
			return b
		})

		opts := testkit.Quick
		opts.Remote.Store = store.Client()
		if tiered {
			opts.Tiered, opts.LocalRetentionBytes = true, 1
		}
		l = testkit.OpenLog(t, dir, opts)
		if tiered {
			testkit.Plain(t, l, 1)
			require.NoError(t, l.Offload(t.Context()))
			require.NotContains(t, testkit.Names(t, dir), "00000000000000000000.log")
			require.Equal(t, []int64{2, 4}, testkit.Committed(t, l))
			continue
		}
		require.NoError(t, l.Ship(t.Context()))
		restored := filepath.Join(t.TempDir(), "copy")
		_, err := seglog.RestoreFrom(t.Context(), store.Client(), restored, seglog.RestoreFromOptions{})
		require.NoError(t, err)
		require.Equal(t, []int64{2}, testkit.Committed(t, testkit.OpenLog(t, restored, seglog.Options{ReadOnly: true})))
	}
}
