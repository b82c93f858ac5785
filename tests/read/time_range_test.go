package read_test

import (
	"context"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

func between(since, until int64) *seglog.IterOptions {
	return &seglog.IterOptions{Since: time.UnixMilli(since), Until: time.UnixMilli(until)}
}

func offsetsIn(t testing.TB, records iter.Seq2[seglog.Record, error]) (offsets []int64) {
	for r, err := range records {
		require.NoError(t, err)
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// requireRange compares each way of reading a range with a scan that filters.
func requireRange(t *testing.T, l *seglog.Log, from int64, opts seglog.IterOptions, order int) {
	t.Helper()
	ctx, all := t.Context(), opts
	all.Since, all.Until = time.Time{}, time.Time{}
	var want []int64
	for r, err := range l.Records(ctx, from, &all) {
		require.NoError(t, err)
		if at := r.Timestamp; (opts.Since.IsZero() || at >= opts.Since.UnixMilli()) && (opts.Until.IsZero() || at < opts.Until.UnixMilli()) {
			want = append(want, r.Offset)
		}
	}
	ways := []func(){
		func() { require.Equal(t, want, offsetsIn(t, l.Records(ctx, from, &opts)), "forwards") },
		func() {
			got := offsetsIn(t, l.RecordsBackward(ctx, from, &opts))
			slices.Reverse(got)
			require.Equal(t, want, got, "backwards")
		},
		func() {
			n, err := l.Count(ctx, from, &opts)
			require.NoError(t, err)
			require.EqualValues(t, len(want), n, "count")
		},
		func() {
			c := l.Cursor(&opts)
			defer c.Close()
			var got []int64
			for ok := c.Seek(ctx, from); ok; ok = c.Next(ctx) {
				if got = append(got, c.Record().Offset); len(got)%7 == 0 {
					require.True(t, c.Prev(ctx))
					require.Equal(t, got[len(got)-2], c.Record().Offset, "a step back")
					require.True(t, c.Next(ctx))
				}
			}
			require.NoError(t, c.Err())
			require.Equal(t, want, got, "cursor")
		},
	}
	for i := range ways { // each of them is sometimes the one that scans for the bounds
		ways[(i+order)%len(ways)]()
	}
}

func TestRangesEqualAFilteredScan(t *testing.T) {
	for seed := range uint64(max(1, *testkit.Histories/5)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rangeHistory(t, rand.New(rand.NewPCG(seed, 1)))
		})
	}
}

func rangeHistory(t *testing.T, random *rand.Rand) {
	opts := testkit.Compacted
	opts.SegmentBytes, opts.ManualEpochs = 64<<10<<random.IntN(4), true
	l := testkit.OpenLog(t, t.TempDir(), opts)
	reader, clock := testkit.OpenBeside(t, l, seglog.Options{}), int64(1_000_000)
	records := func(n int) (all []seglog.Record) {
		for range n {
			clock += random.Int64N(3)
			at := clock
			if random.IntN(100) == 0 {
				at += random.Int64N(3000) - 2500
			}
			all = append(all, seglog.Record{Timestamp: at, Key: fmt.Append(nil, random.IntN(5000)), Value: make([]byte, random.IntN(200))})
		}
		return all
	}
	encoded := func(codec record.Codec) []byte {
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: l.Offsets().End, Codec: codec, LeaderEpoch: l.LeaderEpoch()})
		for _, r := range records(1 + random.IntN(200)) {
			require.NoError(t, b.Append(r))
		}
		batch, err := b.Build()
		require.NoError(t, err)
		return batch
	}
	for step := range 120 {
		var err error
		at := l.Offsets()
		somewhere := at.Start + random.Int64N(at.End-at.Start+1)
		switch random.IntN(20) {
		case 0, 1, 2:
			_, err = l.Append(records(1+random.IntN(200)), nil)
		case 3, 4:
			testkit.AppendEach(t, l, records(random.IntN(300))...)
		case 5:
			_, err = l.AppendBatch(encoded(record.Codec(random.IntN(3))), nil)
		case 6: // some clients leave the largest timestamp out
			b, _ := record.Parse(encoded(record.Codec(random.IntN(2))))
			require.NoError(t, b.SetMaxTimestamp(record.CreateTime, record.NoTimestamp))
			_, err = l.AppendReplicated(b.Bytes(), nil)
		case 7:
			_, err = l.AppendLater(records(1 + random.IntN(50)))
			require.NoError(t, l.Flush())
		case 8:
			_, err = l.Append(records(50), &seglog.AppendOptions{Producer: &seglog.Producer{ID: int64(step), Transactional: true}})
			(&testkit.Producer{T: t, Log: l, ID: int64(step), Txn: true}).End([]seglog.TransactionResult{seglog.Abort, seglog.Commit}[step%2])
		case 9:
			if open, _ := l.Transactions(); len(open) == 0 {
				err = l.ForceTruncateTo(max(somewhere, at.End-600))
				clock += random.Int64N(4000) - 2000
			}
		case 10:
			testkit.Compact(t, l, nil)
		case 11:
			testkit.DeleteBefore(t, l, min(somewhere, at.Start+100, testkit.Stable(t, l)))
		case 12:
			l = testkit.Reopen(t, l, opts)
		case 13:
			testkit.Roll(t, l)
		default:
			o := between(1_000_000+random.Int64N(max(1, clock-1_000_000)), 0)
			o.Until = o.Since.Add(time.Duration(random.Int64N(int64(1500 * time.Millisecond))))
			o.Control, o.Isolation = step%3 == 0, []seglog.Isolation{seglog.ReadCommitted, seglog.ReadUncommitted}[step%2]
			from := int64(seglog.FromStart)
			switch random.IntN(6) {
			case 0:
				o.Since = time.Time{}
			case 1:
				o.Until = time.Time{}
			case 2:
				from, o.To = somewhere, somewhere+1+random.Int64N(2000)
			}
			requireRange(t, l, from, *o, step)
			require.NoError(t, reader.Refresh())
			requireRange(t, reader, from, *o, step)
		}
		require.NoError(t, err)
	}
}

func TestTheEndsOfARange(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for _, hour := range []int64{1, 5, 2, 9, 3, 0, 4, 8, 2} {
		testkit.AppendEach(t, l, seglog.Record{Timestamp: 1000 + hour})
	}
	ctx, at := t.Context(), time.UnixMilli
	for _, tt := range []struct {
		since, until time.Time
		want         []int64
	}{
		{at(1002), at(1005), []int64{2, 4, 6, 8}},
		{at(1002).Add(1), at(1005).Add(999_999), []int64{2, 4, 6, 8}},
		{at(1002).Add(2), at(1002).Add(1), nil},
		{at(1002), at(1002), nil},
		{time.Time{}, at(1001), []int64{5}},
		{at(1009), time.Unix(math.MaxInt64/2, 0), []int64{3}},
		{time.Unix(math.MinInt64/2, 0), at(1001), []int64{5}},
	} {
		require.Equal(t, tt.want, offsetsIn(t, l.Records(ctx, 0, &seglog.IterOptions{Since: tt.since, Until: tt.until})))
	}
	_, err := l.Count(ctx, 0, between(1005, 1002))
	require.ErrorIs(t, err, seglog.ErrOption)
}

func TestARangeThatBeginsBeforeAnAppendHasItsRecord(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for offset := range int64(200) {
		start := time.Now()
		testkit.AppendEach(t, l, seglog.Record{Value: []byte("v")})
		requireRange(t, l, offset, seglog.IterOptions{Since: start}, 0)
		require.Equal(t, []int64{offset}, offsetsIn(t, l.Records(t.Context(), offset, &seglog.IterOptions{Since: start})))
		require.Empty(t, offsetsIn(t, l.Records(t.Context(), offset, &seglog.IterOptions{Until: start})), "the adjacent range")
		at, found, err := l.OffsetAtOrAfter(start)
		require.NoError(t, err)
		require.True(t, found && at.Offset <= offset)
	}
	_, found, err := l.OffsetAtOrAfter(time.Unix(math.MaxInt64/2, 0))
	require.NoError(t, err)
	require.False(t, found, "a time that has no timestamp")
}

func TestFollowWaitsForLateRecordsOfARange(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	opts := between(100, 200)
	opts.Follow = true
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := range int64(3000) {
			at := 1000 + i
			if i%1000 == 999 {
				at = 150
			}
			_, _ = l.Append([]seglog.Record{{Timestamp: at, Value: make([]byte, 100)}}, nil)
		}
	})
	var got []int64
	for r, err := range l.Records(ctx, 0, opts) {
		if err != nil {
			require.ErrorIs(t, err, context.Canceled)
		} else if got = append(got, r.Offset); len(got) == 3 {
			cancel()
		}
	}
	require.Equal(t, []int64{999, 1999, 2999}, got)
}

// openedLogs notes the segments whose .log file is opened.
type openedLogs struct {
	seglog.FS
	names *sync.Map
}

func (f openedLogs) OpenFile(name string, flag int, perm os.FileMode) (seglog.File, error) {
	if base, ok := strings.CutSuffix(filepath.Base(name), ".log"); ok {
		f.names.Store(strings.TrimLeft(base, "0"), true)
	}
	return f.FS.OpenFile(name, flag, perm)
}

// openedForRange returns the base offsets of the segments that the first range after an open reads.
func openedForRange(t *testing.T, dir string, opts seglog.Options, want ...int64) (bases []string) {
	fsys := openedLogs{seglog.OSFS(), new(sync.Map)}
	opts.FS = fsys
	l := testkit.OpenLog(t, dir, opts)
	fsys.names.Clear()
	require.Equal(t, want, offsetsIn(t, l.Records(t.Context(), 0, between(1350, 1352))))
	for name := range fsys.names.Range {
		if base := fmt.Sprint(name); base != "1000" { // the active segment
			bases = append(bases, base)
		}
	}
	require.NoError(t, l.Close())
	slices.Sort(bases)
	return bases
}

func TestARangeOpensOnlyTheSegmentsThatMayMatch(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	for offset := range int64(1000) {
		at := 1000 + offset
		if offset == 777 {
			at = 1351
		}
		testkit.AppendEach(t, l, seglog.Record{Timestamp: at})
		if offset == 550 { // the appends after an open do not show the times of the whole segment
			l = testkit.Reopen(t, l, testkit.Quick)
		}
		if offset%100 == 99 {
			testkit.Roll(t, l)
		}
	}
	testkit.Eventually(t, func() bool {
		return strings.Contains(string(testkit.ReadFile(t, filepath.Join(dir, "seglog.manifest"))), "times 500 600 1500 1599")
	})
	require.NoError(t, l.Close())
	for _, opts := range []seglog.Options{{ReadOnly: true}, testkit.Quick} {
		require.Equal(t, []string{"300", "700"}, openedForRange(t, dir, opts, 350, 351, 777))
	}

	require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest"))) // the rebuilt one has no times
	testkit.RemoveState(t, dir)                                          // so it is not known either whether the time indexes can be trusted
	require.NoError(t, testkit.OpenLog(t, dir, testkit.Quick).Close())
	require.Len(t, openedForRange(t, dir, testkit.Quick, 350, 351, 777), 10)
	require.Equal(t, []string{"300", "700"}, openedForRange(t, dir, testkit.Quick, 350, 351, 777))
}

func TestARangeReportsTheDamageThatMayHideAMatch(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	for offset := range int64(400) {
		testkit.AppendEach(t, l, seglog.Record{Timestamp: 1000 + offset, Value: fmt.Appendf(nil, "<%03d>", offset)})
		if offset%200 == 199 {
			testkit.Roll(t, l)
		}
	}
	require.NoError(t, l.Close())
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte { return []byte(strings.Replace(string(b), "<100>", "<???>", 1)) })
	l = testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	for range 2 {
		_, err := l.Count(t.Context(), 0, between(1099, 1102))
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		opts := between(1099, 1102)
		opts.SkipDamaged = true
		n, err := l.Count(t.Context(), 0, opts)
		require.NoError(t, err)
		require.EqualValues(t, 2, n)
		require.Equal(t, []int64{300}, offsetsIn(t, l.Records(t.Context(), 0, between(1300, 1301))))
	}
}

// The log has several blocks in one segment, and a range is much larger than a window of a cursor.
func TestLongRanges(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Roomy)
	for first := int64(0); first < 16_000; first += 10 {
		batch := make([]seglog.Record, 10)
		for i := range batch {
			batch[i] = seglog.Record{Timestamp: 1 + first + int64(i), Value: make([]byte, 1000)}
		}
		if first == 15_000 {
			batch[3].Timestamp = 2000
		}
		_, err := l.Append(batch, nil)
		require.NoError(t, err)
	}
	for order := range 2 {
		requireRange(t, l, 0, *between(1500, 10_000), order)
		l = testkit.Reopen(t, l, testkit.Roomy)
	}
}

func TestRangesInKafkasLogs(t *testing.T) {
	segments, err := filepath.Glob(testkit.Kafka("*[1y]", "*-0", "*.timeindex")) // not those of the killed broker
	require.NoError(t, err)
	logs := 0
	for i, segment := range segments {
		if i > 0 && filepath.Dir(segments[i-1]) == filepath.Dir(segment) {
			continue
		}
		l := testkit.OpenLog(t, filepath.Dir(segment), seglog.Options{ReadOnly: true})
		if all := testkit.ReadAll(t, l, seglog.FromStart); len(all) > 0 {
			a, b := all[len(all)/2].Timestamp, all[len(all)*3/4].Timestamp
			requireRange(t, l, seglog.FromStart, *between(min(a, b), max(a, b)+1), logs)
			logs++
		}
	}
	require.Greater(t, logs, 5)
}

// BenchmarkRange reads ten minutes of ten events a second, of which one in 200 is up to ten minutes late.
func BenchmarkRange(b *testing.B) {
	const start, minutes = 1_700_000_000_000, 60_000
	for _, size := range []struct{ events, batch int }{{800_000, 100}, {800_000, 1}, {8_000_000, 100}} {
		l, random := testkit.OpenLog(b, b.TempDir(), seglog.Options{Sync: seglog.SyncNever}), rand.New(rand.NewPCG(1, 2))
		batch, value := make([]seglog.Record, size.batch), make([]byte, 120)
		for first := 0; first < size.events; first += len(batch) {
			for i := range batch {
				batch[i] = seglog.Record{Timestamp: start + 100*int64(first+i), Value: value}
				if random.IntN(200) == 0 {
					batch[i].Timestamp -= random.Int64N(10 * minutes)
				}
			}
			_, err := l.Append(batch, nil)
			require.NoError(b, err)
		}
		since := start + 100*int64(size.events/3)
		read := func(b *testing.B, from int64, opts *seglog.IterOptions) {
			for _, err := range l.Records(b.Context(), from, opts) {
				if err != nil {
					b.Fatal(err)
				}
			}
		}
		b.Run(fmt.Sprintf("%d in batches of %d/look-ups", size.events, size.batch), func(b *testing.B) {
			for b.Loop() {
				read(b, testkit.OffsetForTime(b, l, since), &seglog.IterOptions{To: testkit.OffsetForTime(b, l, since+10*minutes)})
			}
		})
		b.Run(fmt.Sprintf("%d in batches of %d/range", size.events, size.batch), func(b *testing.B) {
			for read(b, 0, between(since, since+10*minutes)); b.Loop(); {
				read(b, 0, between(since, since+10*minutes))
			}
		})
		require.NoError(b, l.Close())
	}
}
