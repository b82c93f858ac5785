package read_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/workers"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// These tests change settings of the process, so none of them is parallel.

var neverAhead = ahead.Sizes{Long: math.MaxInt32, Range: 1}

// withAhead runs f with other sizes and a number of cores, and returns how many ranges its scans have got.
func withAhead(sizes ahead.Sizes, cores int, f func()) int64 {
	defer ahead.SetSizes(ahead.SetSizes(sizes))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	before := ahead.Taken()
	f()
	return ahead.Taken() - before
}

const mixedEpoch = 1_700_000_000_000

var mixedOptions = seglog.Options{Sync: seglog.SyncNever, TimestampAfterMax: -1, SegmentAge: math.MaxInt64, IndexIntervalBytes: 200,
	CleanupPolicy: seglog.CleanupCompact, ProducerIDExpiration: math.MaxInt64, AheadBytes: -1}

// mixedLog writes a closed log with batches of all sizes and codecs, transactions, gaps and damage.
func mixedLog(t *testing.T, random *rand.Rand) string {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "log"), mixedOptions)
	most, transactions, codecs := []int{1, 4, 30}[random.IntN(3)], random.IntN(2) == 0, 1+4*random.IntN(2)
	sequence, open := int32(0), false
	end := func() {
		_, err := l.EndTransaction(seglog.Producer{ID: 7}, []seglog.TransactionResult{seglog.Commit, seglog.Abort}[random.IntN(2)], nil)
		require.NoError(t, err)
		open = false
	}
	for l.Offsets().End < 700 {
		o := record.BuilderOptions{Codec: record.Codec(random.IntN(codecs))}
		n := 1 + random.IntN(most)
		if transactions && random.IntN(12) == 0 {
			o.Producer, o.Transactional = &record.Producer{ID: 7, BaseSequence: sequence}, true
			sequence, open = sequence+int32(n), true
		}
		var records []seglog.Record
		for i := range int64(n) {
			r := seglog.Record{Offset: i, Timestamp: mixedEpoch + l.Offsets().End + random.Int64N(5), Key: fmt.Appendf(nil, "key %d", random.IntN(900))}
			if random.IntN(20) > 0 {
				r.Value = fmt.Appendf(nil, "%0*d", random.IntN(150), random.Int())
			}
			if random.IntN(8) == 0 {
				r.Headers = []record.Header{{Key: fmt.Sprint("h", random.IntN(3)), Value: r.Key}}
			}
			records = append(records, r)
		}
		_, err := l.AppendBatch(testkit.BatchAt(t, o, records...), nil)
		require.NoError(t, err)
		if open && random.IntN(5) == 0 {
			end()
		}
		if random.IntN(400) < n {
			testkit.Roll(t, l)
		}
	}
	if open {
		end()
	}
	if random.IntN(3) == 0 {
		testkit.Compact(t, l, nil)
	}
	bases := testkit.Bases(t, l)
	testkit.CloseLog(t, l)
	for range random.IntN(2) * random.IntN(4) {
		testkit.Edit(t, testkit.SegmentFile(l.Dir(), bases[random.IntN(len(bases))], ".log"), func(data []byte) []byte { return damageSome(random, data) })
	}
	return l.Dir()
}

// damageSome damages one batch of a segment.
func damageSome(random *rand.Rand, data []byte) []byte {
	var batches [][]byte
	rest := data
	for b, err := record.Parse(rest); err == nil; b, err = record.Parse(rest) {
		batches, rest = append(batches, b.Bytes()), rest[b.Size():]
	}
	if len(batches) == 0 {
		return data
	}
	switch b := batches[random.IntN(len(batches))]; random.IntN(5) {
	case 0:
		b[6+random.IntN(2)] ^= 1 << random.IntN(8) // the base offset
	case 1:
		b[random.IntN(record.HeaderSize)] ^= 1 << random.IntN(8)
	case 2:
		b[random.IntN(len(b))] ^= 1
	case 3: // a malformed record
		b[min(record.HeaderSize+random.IntN(5), len(b)-1)] ^= 1 << random.IntN(8)
		testkit.SetCRC(b)
	default:
		return data[:len(data)-1-random.IntN(40)]
	}
	return data
}

// trial is one seeded read of a log, during which something may happen to that log.
type trial struct {
	t      *testing.T
	log    *seglog.Log
	random *rand.Rand
	ctx    context.Context
	cancel func()
	due    int // the number of lines before the event
	lines  []string
}

func textOf(r seglog.Record) string {
	return fmt.Sprintf("%d %d %s %s %t %s", r.Offset, r.Timestamp, r.Key, r.Value, r.Value == nil, r.Headers)
}

func (tr *trial) note(a ...any) {
	tr.lines = append(tr.lines, strings.ReplaceAll(fmt.Sprintln(a...), tr.log.Dir(), ""))
	if len(tr.lines) == tr.due {
		kind := tr.random.IntN(9)
		tr.note("event", kind, tr.event(kind) != nil)
	}
}

func (tr *trial) event(kind int) (err error) {
	l, at := tr.log, tr.random.Int64N(700)
	switch kind {
	case 0:
		tr.cancel()
	case 1:
		if err = l.TruncateTo(at); err == nil {
			_, err = l.Append(slices.Repeat([]seglog.Record{{Timestamp: mixedEpoch, Key: []byte("new")}}, 300), nil)
		}
	case 2:
		_, err = l.Erase(tr.t.Context(), &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: at, Next: at + 40}}})
	case 3, 4:
		_, err = l.SetHighWatermark(at)
	case 5:
		_, err = l.Compact(tr.t.Context(), nil)
	case 6:
		err = l.DeleteBefore(at)
	case 7:
		_, err = l.Roll()
	default:
		err = l.Close()
	}
	return err
}

func (tr *trial) options() *seglog.IterOptions {
	r := tr.random
	o := &seglog.IterOptions{Isolation: seglog.Isolation(r.IntN(3)), SkipDamaged: r.IntN(3) > 0, Control: r.IntN(3) == 0}
	if r.IntN(4) == 0 {
		o.To = 400 + r.Int64N(300)
	}
	if r.IntN(4) == 0 {
		o.Since, o.Until = time.UnixMilli(mixedEpoch+r.Int64N(200)), time.UnixMilli(mixedEpoch+400+r.Int64N(300))
	}
	return o
}

func (tr *trial) read() {
	l, o, from := tr.log, tr.options(), tr.random.Int64N(100)
	switch tr.random.IntN(6) {
	case 0, 1:
		for r, err := range l.Records(tr.ctx, from, o) {
			tr.note(textOf(r), err)
		}
	case 2:
		var kept []seglog.Record // the caller owns them
		for r, err := range l.RecordsBackward(tr.ctx, from, o) {
			tr.note(r.Offset, err)
			kept = append(kept, r)
		}
		tr.due = 0
		for _, r := range kept {
			tr.note(textOf(r))
		}
	case 3:
		for b, err := range l.Batches(tr.ctx, from, o) {
			if tr.note(b.Size(), err); err == nil {
				for r, err := range b.Records(nil) {
					tr.note(textOf(*cmp.Or(r, &seglog.Record{})), err)
				}
			}
		}
	default:
		c := l.Cursor(o)
		defer c.Close()
		tr.note(c.Seek(tr.ctx, from), c.Err())
		for _, step := range []func(context.Context) bool{c.Next, c.Prev, c.Next, c.Prev} {
			for range tr.random.IntN(700) {
				tr.note(step(tr.ctx), textOf(c.Record()), c.Err())
			}
		}
	}
}

// tryRead returns all that a trial has seen, and the files that it has left.
func tryRead(t *testing.T, dir string, seed uint64) []string {
	tr := &trial{t: t, random: rand.New(rand.NewPCG(seed, 2))}
	opts := mixedOptions
	opts.ReadOnly, opts.Replicated = tr.random.IntN(5) == 0, tr.random.IntN(2) == 0
	l, err := seglog.Open(testkit.CopyDir(t, dir, filepath.Join(t.TempDir(), "log")), opts)
	if err != nil {
		return nil
	}
	defer l.Close()
	if opts.Replicated && !opts.ReadOnly {
		_, _ = l.SetHighWatermark(math.MaxInt64) // damage may prevent it, which the trial then shows
	}
	tr.ctx, tr.cancel = context.WithCancel(t.Context())
	defer tr.cancel()
	tr.log, tr.due = l, tr.random.IntN(700)
	tr.read()
	return tr.lines
}

func requireSameLines(t *testing.T, want, got []string, what string) {
	t.Helper()
	i := 0
	for i < min(len(want), len(got)) && want[i] == got[i] {
		i++
	}
	around := func(lines []string) []string { return lines[max(i-2, 0):min(i+3, len(lines))] }
	require.Equal(t, around(want), around(got), "%s, line %d", what, i)
}

func TestReadingAheadChangesNoResultAndNoError(t *testing.T) {
	ranges := int64(0)
	for seed := range level.Seeds(*aheadLogs) {
		random := rand.New(rand.NewPCG(seed, 1))
		dir := mixedLog(t, random)
		compare := func(what string, f func() []string) {
			var want, got []string
			require.Zero(t, withAhead(neverAhead, 4, func() { want = f() }))
			ranges += withAhead(ahead.Sizes{Long: random.Int64N(2), Range: 100 + random.IntN(2000)}, 2+random.IntN(3), func() { got = f() })
			requireSameLines(t, want, got, fmt.Sprint("seed ", seed, ", ", what))
		}
		for i := range uint64(8) {
			compare(fmt.Sprint("read ", i), func() []string { return tryRead(t, dir, 8*seed+i) })
		}
		compare("verify", func() []string {
			report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{Jobs: 2})
			return []string{fmt.Sprint(report.Problems, report.Records, report.Batches, err)}
		})
		compare("segment.File", func() (lines []string) {
			f, err := segment.OpenFile(testkit.SegmentFile(dir, 0, ".log"))
			if err != nil {
				return nil
			}
			defer f.Close()
			for r, err := range f.Records(3) {
				lines = append(lines, fmt.Sprint(textOf(r), err))
			}
			return lines
		})
	}
	require.Greater(t, ranges, int64(100**aheadLogs))
	require.Zero(t, workers.Running())
}

var aheadLogs = flag.Int("ahead.logs", 6, "logs on which reads with and without workers are compared")

// evenLog returns a log of records whose values are their offsets.
func evenLog(t *testing.T, dir string, opts seglog.Options, n int) *seglog.Log {
	opts.Sync, opts.TimestampAfterMax = seglog.SyncNever, -1
	l := testkit.OpenLog(t, dir, opts)
	for first := 0; first < n; first += 5 {
		var records []seglog.Record
		for i := first; i < first+5; i++ {
			records = append(records, seglog.Record{Timestamp: mixedEpoch, Key: fmt.Append(nil, i*i%(n/2)), Value: fmt.Appendf(nil, "%0100d", i)})
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
	return l
}

// scanEven reads such a log, and calls each, which may be nil, after each record.
func scanEven(t *testing.T, l *seglog.Log, each func(offset int64)) {
	next := int64(0)
	for r, err := range l.Records(context.Background(), 0, nil) {
		if err != nil || r.Offset != next || string(r.Value) != fmt.Sprintf("%0100d", next) {
			t.Errorf("offset %d: got %v, %v", next, r, err)
			return
		}
		if next++; each != nil {
			each(r.Offset)
		}
	}
	if next != l.Offsets().End {
		t.Errorf("the scan has ended at offset %d", next)
	}
}

var soonAhead = ahead.Sizes{Long: 1, Range: 1 << 10}

func TestRewritesWithWorkersWriteTheSameBytes(t *testing.T) {
	l := evenLog(t, filepath.Join(t.TempDir(), "log"), seglog.Options{Compression: record.Zstd}, 5000)
	testkit.Roll(t, l)
	testkit.CloseLog(t, l)
	for name, rewrite := range map[string]func(*seglog.Log) (any, error){
		"compact": func(l *seglog.Log) (any, error) { return l.Compact(t.Context(), nil) },
		"pack":    func(l *seglog.Log) (any, error) { return l.Pack(t.Context(), nil) },
		"erase": func(l *seglog.Log) (any, error) {
			return l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("1")}})
		},
	} {
		var files [][]byte
		try := func() {
			l := testkit.OpenLog(t, testkit.CopyDir(t, l.Dir(), filepath.Join(t.TempDir(), "log")), mixedOptions)
			_, err := rewrite(l)
			require.NoError(t, err, name)
			files = append(files, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log")))
		}
		require.Zero(t, withAhead(soonAhead, 1, try), name)
		require.Positive(t, withAhead(soonAhead, 4, try), name)
		require.NotEqual(t, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log")), files[0], name)
		require.True(t, slices.Equal(files[0], files[1]), name)
	}
}

func TestALoopThatEndsOrPausesLeavesNoWorkerAndHoldsNoSegment(t *testing.T) {
	l := evenLog(t, t.TempDir(), seglog.Options{}, 2000)
	testkit.RequireNoLeak(t)
	require.Positive(t, withAhead(soonAhead, 4, func() {
		for r := range l.Records(t.Context(), 0, nil) {
			if r.Offset == 1000 {
				break
			}
		}
		require.Zero(t, workers.Running())

		require.Panics(t, func() {
			scanEven(t, l, func(offset int64) { _ = 1 / (1000 - offset) })
		})
		require.Zero(t, workers.Running())

		next, stop := iter.Pull2(l.Records(t.Context(), 0, nil))
		defer stop()
		c := l.Cursor(nil)
		defer c.Close()
		for range 1000 {
			next()
			require.True(t, c.Prev(t.Context()))
		}
		testkit.Eventually(t, func() bool { return workers.Running() == 0 })
		testkit.Roll(t, l)
		testkit.DeleteBefore(t, l, 2000)
		require.NoFileExists(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
		_, err, _ := next()
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
		require.False(t, c.Prev(t.Context()))
	}))
}

func TestManyScansShareTheWorkersOfTheProcess(t *testing.T) {
	l := evenLog(t, t.TempDir(), seglog.Options{}, 2000)
	for _, cores := range []int{1, 3} {
		ranges := withAhead(soonAhead, cores, func() {
			var scans sync.WaitGroup
			for range 16 {
				scans.Go(func() {
					scanEven(t, l, func(int64) {
						if n := workers.Running(); n >= cores {
							t.Errorf("%d workers on %d cores", n, cores)
						}
					})
				})
			}
			scans.Wait()
		})
		require.Equal(t, cores > 1, ranges > 0)
	}
}

func TestScansThatLoseWhatTheyHaveReadAheadGoOn(t *testing.T) {
	require.Positive(t, withAhead(soonAhead, 4, func() {
		synctest.Test(t, func(t *testing.T) {
			l := evenLog(t, "/log", seglog.Options{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), Compression: record.LZ4}, 2000)
			var scans sync.WaitGroup
			for i := range int64(3 * workers.Leases()) {
				scans.Go(func() {
					scanEven(t, l, func(offset int64) {
						if offset%500 == 100+7*i {
							time.Sleep(time.Duration(1+i) * time.Second)
						}
					})
				})
			}
			scans.Wait()
		})
	}))
}

func TestOnlyALongIterationReadsAhead(t *testing.T) {
	l := evenLog(t, t.TempDir(), seglog.Options{}, 10_000)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	before := ahead.Taken()
	c := l.Cursor(nil)
	defer c.Close()
	for from := int64(0); from < 10_000; from += 500 {
		for range l.Records(t.Context(), from, &seglog.IterOptions{To: from + 500}) {
		}
		for ok := c.Seek(t.Context(), from); ok && c.Record().Offset < from+500; ok = c.Next(t.Context()) {
		}
	}
	require.Equal(t, before, ahead.Taken())
	scanEven(t, l, nil)
	require.Greater(t, ahead.Taken(), before)
}

func TestALoweredWatermarkHidesWhatACursorHasReadAhead(t *testing.T) {
	l := evenLog(t, t.TempDir(), seglog.Options{Replicated: true}, 2000)
	withAhead(soonAhead, 4, func() {
		_, err := l.SetHighWatermark(2000)
		require.NoError(t, err)
		c := l.Cursor(nil)
		defer c.Close()
		for range 1001 {
			require.True(t, c.Next(t.Context()))
		}
		_, err = l.SetHighWatermark(1001)
		require.NoError(t, err)
		require.False(t, c.Next(t.Context()))
	})
}

func TestAReadOnlyLogNoticesATruncationBeforeTheNextRange(t *testing.T) {
	l := evenLog(t, t.TempDir(), seglog.Options{}, 2000)
	reader := testkit.OpenBeside(t, l, seglog.Options{ReadOnly: true})
	withAhead(soonAhead, 4, func() {
		last := int64(0)
		for r, err := range reader.Records(t.Context(), 0, nil) {
			if err != nil {
				break
			}
			if last = r.Offset; last == 1000 {
				testkit.Eventually(t, func() bool { return workers.Running() == 0 })
				require.NoError(t, l.TruncateTo(1005))
			}
		}
		require.Less(t, last, int64(1015))
	})
}

// A cursor that has stepped back reads the records before its next seek too.
func TestASeekAfterStepsBackIsLikeThatOfANewCursor(t *testing.T) {
	for seed := range level.Seeds(*aheadLogs) {
		random := rand.New(rand.NewPCG(seed, 3))
		l, err := seglog.Open(mixedLog(t, random), seglog.Options{ReadOnly: true})
		if err != nil {
			continue
		}
		o := (&trial{random: random}).options()
		used := l.Cursor(o)
		for range 60 {
			offset, steps := random.Int64N(740)-10, random.IntN(20)
			page := func(c *seglog.Cursor) []string {
				lines := []string{fmt.Sprint(c.Seek(t.Context(), offset), textOf(c.Record()), c.Err())}
				for i := 0; i < steps && c.Err() == nil; i++ {
					lines = append(lines, fmt.Sprint(c.Prev(t.Context()), textOf(c.Record()), c.Err()))
				}
				return lines
			}
			fresh := l.Cursor(o)
			requireSameLines(t, page(fresh), page(used), fmt.Sprint("seed ", seed, ", offset ", offset))
			fresh.Close()
		}
		used.Close()
		testkit.CloseLog(t, l)
	}
}
