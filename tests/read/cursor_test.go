package read_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

func openCursor(t *testing.T, l *seglog.Log, opts *seglog.IterOptions) *seglog.Cursor {
	c := l.Cursor(opts)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// requireAt checks the result of a seek or a step.
func requireAt(t *testing.T, c *seglog.Cursor, found bool, offset int64) {
	t.Helper()
	require.NoError(t, c.Err())
	require.True(t, found)
	require.Equal(t, offset, c.Record().Offset)
}

// requireNowhere checks a seek or a step that has found no record.
func requireNowhere(t *testing.T, c *seglog.Cursor, found bool, want error) {
	t.Helper()
	require.ErrorIs(t, c.Err(), want)
	require.False(t, found)
	require.Zero(t, c.Record())
}

// stepped returns the offsets of all steps, with corruptMarker for damage. It ends at any other error.
func stepped(t *testing.T, c *seglog.Cursor, step func(context.Context) bool) (offsets []int64) {
	for {
		switch {
		case step(t.Context()):
			offsets = append(offsets, c.Record().Offset)
		case errors.Is(c.Err(), seglog.ErrCorrupt):
			offsets = append(offsets, corruptMarker)
			require.Less(t, len(offsets), 1<<20)
		default:
			return offsets
		}
	}
}

func reversed(offsets []int64) []int64 {
	offsets = slices.Clone(offsets)
	slices.Reverse(offsets)
	return offsets
}

// requireCursorMatchesRecords compares whole scans, and a random walk with seeks.
func requireCursorMatchesRecords(t *testing.T, l *seglog.Log, opts seglog.IterOptions) {
	t.Helper()
	ctx, random := t.Context(), rand.New(rand.NewPCG(3, 4))
	var want []seglog.Record
	for r, err := range l.Records(ctx, seglog.FromStart, &opts) {
		require.NoError(t, err)
		want = append(want, r.Clone())
	}
	c := openCursor(t, l, &opts)
	i := -1
	check := func(found bool) {
		require.NoError(t, c.Err())
		i = max(-1, min(i, len(want)))
		require.Equal(t, i >= 0 && i < len(want), found, "record %d of %d, %+v", i, len(want), opts)
		if got := c.Record(); found && (got.Offset != want[i].Offset || i%16 == 0 || !slices.Equal(got.Value, want[i].Value)) {
			testkit.RequireSame(t, want[i], got)
		}
	}
	walk := func(steps, by int) {
		for range steps {
			i += by
			if by > 0 {
				check(c.Next(ctx))
			} else {
				check(c.Prev(ctx))
			}
		}
	}
	walk(len(want)+2, 1)
	walk(len(want)+2, -1)
	for at, round := l.Offsets(), 0; round < 12; round++ {
		offset := at.Start + random.Int64N(at.End-at.Start+1)
		i, _ = slices.BinarySearchFunc(want, offset, func(r seglog.Record, offset int64) int { return cmp.Compare(r.Offset, offset) })
		if round%2 == 0 {
			check(c.Seek(ctx, offset))
		} else {
			i--
			check(c.SeekBefore(ctx, offset))
		}
		for turn := range 6 {
			walk(1+random.IntN(1<<random.IntN(9)), 1-turn%2*2)
		}
	}
}

// appendShaped appends batches whose records differ in their values and headers.
func appendShaped(t *testing.T, l *seglog.Log, valueBytes int, batches ...int) {
	for _, n := range batches {
		list := make([]seglog.Record, n)
		for i := range list {
			offset := l.Offsets().End + int64(i)
			list[i] = seglog.Record{Key: fmt.Append(nil, offset*offset%1009), Value: fmt.Appendf(nil, "%0*d", valueBytes, offset)}
			if offset%5 < 3 {
				list[i].Headers = []seglog.Header{{Key: fmt.Sprint("header-", offset%3), Value: list[i].Key}}
			}
		}
		_, err := l.Append(list, nil)
		require.NoError(t, err)
	}
}

func TestACursorReturnsWhatRecordsYields(t *testing.T) {
	mixed := slices.Repeat([]int{1, 1, 1, 1, 1, 1, 7, 300, 1, 2}, 12)
	for name, tt := range map[string]struct {
		opts seglog.Options
		fill func(*testing.T, *seglog.Log)
	}{
		"empty":          {fill: func(*testing.T, *seglog.Log) {}},
		"single records": {fill: func(t *testing.T, l *seglog.Log) { appendShaped(t, l, 200, slices.Repeat([]int{1}, 4000)...) }},
		"small segments": {seglog.Options{SegmentBytes: 50_000}, func(t *testing.T, l *seglog.Log) { appendShaped(t, l, 100, mixed...) }},
		"with pread":     {seglog.Options{LookupBytes: -1}, func(t *testing.T, l *seglog.Log) { appendShaped(t, l, 200, mixed...) }},
		"compressed":     {seglog.Options{Compression: record.LZ4}, func(t *testing.T, l *seglog.Log) { appendShaped(t, l, 100, mixed...) }},
		"a batch of more records than a cursor holds": {fill: func(t *testing.T, l *seglog.Log) { appendShaped(t, l, 1, 3, 20_000, 3) }},
		"a batch that is decompressed piece by piece": {seglog.Options{Compression: record.LZ4}, func(t *testing.T, l *seglog.Log) {
			appendShaped(t, l, 500_000, 1, 10, 1)
		}},
		"large records before small ones": {fill: func(t *testing.T, l *seglog.Log) {
			appendShaped(t, l, 700_000, slices.Repeat([]int{1}, 9)...)
			appendShaped(t, l, 10, 500, 500)
		}},
		"compacted": {seglog.Options{SegmentBytes: 50_000, CleanupPolicy: seglog.CleanupCompact}, func(t *testing.T, l *seglog.Log) {
			appendShaped(t, l, 100, mixed...)
			testkit.Roll(t, l)
			require.NoError(t, l.Sync())
			_, err := l.Compact(t.Context(), nil)
			require.NoError(t, err)
			require.Less(t, len(testkit.ReadAll(t, l, 0)), 1009)
		}},
		"a long gap": {fill: func(t *testing.T, l *seglog.Log) {
			appendShaped(t, l, 100, mixed...)
			_, err := l.AppendReplicated(testkit.PlainBatch(t, 1<<40, 1<<40+2), nil)
			require.NoError(t, err)
		}},
		"a start within a batch": {fill: func(t *testing.T, l *seglog.Log) {
			appendShaped(t, l, 100, mixed...)
			testkit.DeleteBefore(t, l, 150)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tt.opts.Sync = seglog.SyncNever
			l := testkit.OpenLog(t, t.TempDir(), tt.opts)
			tt.fill(t, l)
			requireCursorMatchesRecords(t, l, seglog.IterOptions{})
			requireCursorMatchesRecords(t, l, seglog.IterOptions{To: seglog.Before(l.Offsets().End / 2)})
		})
	}
}

// legacyLog has plain messages at the offsets 0, 4, 8 and so on, and wrappers of three messages between them.
func legacyLog(t *testing.T, opts seglog.Options) *seglog.Log {
	var file []byte
	for base := int64(0); base < 200; base += 4 {
		var inner []byte
		for i := range int64(3) {
			inner = append(inner, testkit.LegacyMessage(1, i, 5, 0, nil, fmt.Append(nil, base+1+i))...)
		}
		file = append(file, testkit.LegacyMessage(1, base, 5, 0, nil, fmt.Append(nil, base))...)
		file = append(file, testkit.LegacyMessage(1, base+3, 5, byte(record.Gzip), nil, testkit.Gzipped(t, inner))...)
	}
	dir := t.TempDir()
	testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".log"), file)
	return testkit.OpenLog(t, dir, opts)
}

func TestACursorReadsLegacyMessages(t *testing.T) {
	l := legacyLog(t, testkit.Quick)
	require.Len(t, testkit.ReadAll(t, l, 0), 200)
	requireCursorMatchesRecords(t, l, seglog.IterOptions{})
	requireCursorMatchesRecords(t, l, seglog.IterOptions{To: 102})
}

func TestACursorObeysIsolationAndControlInBothDirections(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 4096, StartOffset: 7})
	a, b := testkit.Producer{T: t, Log: l, ID: 2, Txn: true}, testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	for i := range 40 {
		a.Send(1 + i%9)
		b.Send(1)
		testkit.Plain(t, l, 3)
		a.End([]seglog.TransactionResult{seglog.Commit, seglog.Abort}[i%2])
		if i%3 == 0 {
			b.End([]seglog.TransactionResult{seglog.Abort, seglog.Commit}[i%2])
		}
	}
	a.Send(5) // stays open
	testkit.Plain(t, l, 3)
	for _, isolation := range []seglog.Isolation{0, seglog.ReadCommitted, seglog.ReadLogEnd} {
		requireCursorMatchesRecords(t, l, seglog.IterOptions{Isolation: isolation})
		requireCursorMatchesRecords(t, l, seglog.IterOptions{Isolation: isolation, Control: true, To: 300})
	}
}

func TestACursorPassesTheEndsAndSeesLaterRecords(t *testing.T) {
	ctx, l := t.Context(), testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, StartOffset: 5})
	c, durable := openCursor(t, l, nil), openCursor(t, l, &seglog.IterOptions{Durable: true})
	requireNowhere(t, c, c.Prev(ctx), nil)
	requireNowhere(t, c, c.Next(ctx), nil)
	testkit.Plain(t, l, 2)
	require.Equal(t, []int64{5, 6}, stepped(t, c, c.Next))
	requireAt(t, c, c.Prev(ctx), 6)
	testkit.Plain(t, l, 1)
	requireAt(t, c, c.Next(ctx), 7)
	require.Equal(t, []int64{6, 5}, stepped(t, c, c.Prev))
	requireAt(t, c, c.Next(ctx), 5)

	requireNowhere(t, durable, durable.Last(ctx), nil)
	require.NoError(t, l.Sync())
	requireAt(t, durable, durable.Next(ctx), 5)

	requireAt(t, c, c.Last(ctx), 7)
	requireAt(t, c, c.First(ctx), 5)
	requireNowhere(t, c, c.Seek(ctx, 8), nil)
	requireAt(t, c, c.Prev(ctx), 7)
	requireAt(t, c, c.SeekBefore(ctx, 100), 7)
	requireNowhere(t, c, c.SeekBefore(ctx, 5), nil)
	requireNowhere(t, c, c.SeekBefore(ctx, seglog.FromStart), nil)
	requireNowhere(t, c, c.SeekBefore(ctx, 4), seglog.ErrOffsetOutOfRange)
	for _, outside := range []int64{-1, 4, 9} {
		requireNowhere(t, c, c.Seek(ctx, outside), seglog.ErrOffsetOutOfRange)
		requireNowhere(t, c, c.Next(ctx), seglog.ErrOffsetOutOfRange)
	}

	for _, opts := range []seglog.IterOptions{{To: -1}, {Isolation: 9}} {
		invalid := openCursor(t, l, &opts)
		requireNowhere(t, invalid, invalid.Prev(ctx), seglog.ErrOption)
		requireNowhere(t, invalid, invalid.Seek(ctx, 5), seglog.ErrOption)
	}
	none := openCursor(t, l, &seglog.IterOptions{To: seglog.Before(0), Follow: true})
	requireNowhere(t, none, none.First(ctx), nil)
	requireNowhere(t, none, none.Last(ctx), nil)

	requireAt(t, c, c.First(ctx), 5)
	require.NoError(t, c.Close())
	requireNowhere(t, c, false, nil)
	requireNowhere(t, c, c.Next(ctx), seglog.ErrClosed)
}

func TestACursorReportsWhatHappenedUnderIt(t *testing.T) {
	deleteBefore := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.DeleteBefore(offset) }
	}
	replaceFrom := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error {
			cut := l.TruncateTo(offset)
			_, err := l.Append(testkit.Many(1000-int(offset), 2), nil)
			return errors.Join(cut, err)
		}
	}
	// The cursor has been at 460, and is at 450.
	for name, tt := range map[string]struct {
		change           func(*seglog.Log) error
		next, prev       []int64
		nextErr, prevErr error
	}{
		"start below it":                   {change: deleteBefore(440), next: testkit.Span(451, 999), prev: reversed(testkit.Span(440, 449))},
		"its record is deleted":            {change: deleteBefore(451), next: testkit.Span(451, 999), prevErr: seglog.ErrOffsetOutOfRange},
		"start above it":                   {change: deleteBefore(452), nextErr: seglog.ErrOffsetOutOfRange, prevErr: seglog.ErrOffsetOutOfRange},
		"truncated above what it has seen": {change: func(l *seglog.Log) error { return l.TruncateTo(461) }, next: testkit.Span(451, 460), prev: reversed(testkit.Span(0, 449))},
		"what it has seen is replaced":     {change: replaceFrom(460), nextErr: seglog.ErrTruncated, prevErr: seglog.ErrTruncated},
		"its record is replaced":           {change: replaceFrom(300), nextErr: seglog.ErrTruncated, prevErr: seglog.ErrTruncated},
		"closed":                           {change: (*seglog.Log).Close, nextErr: seglog.ErrClosed, prevErr: seglog.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, l := t.Context(), thousandRecords(t)
			next, prev := openCursor(t, l, nil), openCursor(t, l, nil)
			for _, c := range []*seglog.Cursor{next, prev} {
				requireAt(t, c, c.Seek(ctx, 450), 450)
				for _, step := range []func(context.Context) bool{c.Next, c.Prev} {
					for range 10 {
						require.True(t, step(ctx))
					}
				}
			}
			require.NoError(t, tt.change(l))
			require.Equal(t, tt.next, stepped(t, next, next.Next))
			requireNowhere(t, next, next.Next(ctx), tt.nextErr)
			require.Equal(t, tt.prev, stepped(t, prev, prev.Prev))
			requireNowhere(t, prev, prev.Prev(ctx), tt.prevErr)
			if tt.nextErr != seglog.ErrClosed {
				requireAt(t, next, next.Last(ctx), l.Offsets().End-1)
			}
		})
	}
}

func TestAFollowingCursorWaitsOnlyForwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, l := t.Context(), testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		c := openCursor(t, l, &seglog.IterOptions{Follow: true})
		requireNowhere(t, c, c.Last(ctx), nil)
		waitFor := func(change func()) bool {
			found := make(chan bool)
			go func() { found <- c.Next(ctx) }()
			synctest.Wait()
			change()
			return <-found
		}
		requireAt(t, c, waitFor(func() { testkit.Plain(t, l, 2) }), 0)
		requireAt(t, c, c.Next(ctx), 1)

		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		requireNowhere(t, c, c.Next(short), context.DeadlineExceeded)
		requireNowhere(t, c, c.Prev(short), context.DeadlineExceeded)
		requireAt(t, c, c.Prev(ctx), 0)
		requireAt(t, c, c.Next(ctx), 1)

		requireAt(t, c, waitFor(func() { testkit.Plain(t, l, 1) }), 2)
		requireNowhere(t, c, waitFor(func() { require.NoError(t, l.TruncateTo(2)) }), seglog.ErrTruncated)
		requireAt(t, c, c.Last(ctx), 1)
		requireNowhere(t, c, waitFor(func() { require.NoError(t, l.Close()) }), seglog.ErrClosed)
	})
}

func TestACursorReportsDamageInItsPlace(t *testing.T) {
	for _, damaged := range []int64{0, 4, 9} {
		l := thousandRecords(t)
		testkit.Roll(t, l)
		require.NoError(t, l.Close())
		testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
			b[len(b)/10*int(damaged)+100] ^= 1
			return b
		})
		ctx := t.Context()
		l = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
		want := slices.Concat(testkit.Span(0, 100*damaged-1), []int64{corruptMarker}, testkit.Span(100*damaged+100, 999))
		c := openCursor(t, l, &seglog.IterOptions{SkipDamaged: true})
		require.Equal(t, want, stepped(t, c, c.Next))
		require.False(t, c.Seek(ctx, 1000))
		require.Equal(t, reversed(want), stepped(t, c, c.Prev))
		require.Equal(t, want, stepped(t, c, c.Next))

		strict := openCursor(t, l, nil)
		requireNowhere(t, strict, strict.Seek(ctx, 100*damaged+50), seglog.ErrCorrupt)
		requireNowhere(t, strict, strict.Next(ctx), seglog.ErrCorrupt)
		requireNowhere(t, strict, strict.SeekBefore(ctx, 100*damaged+100), seglog.ErrCorrupt)
		requireNowhere(t, strict, strict.Prev(ctx), seglog.ErrCorrupt)
	}
}

// The checksum of each batch is right, but one of them claims a record too many.
func TestACursorReportsAMalformedBatchAfterItsGoodRecords(t *testing.T) {
	for _, size := range []int64{1, 40} {
		var file []byte
		for first := int64(0); first < 9*size; first += size {
			b := testkit.PlainBatch(t, first, first+size-1)
			if first == 4*size {
				b[record.HeaderSize-1]++
				b = testkit.SetCRC(b)
			}
			file = append(file, b...)
		}
		dir := t.TempDir()
		testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".log"), file)
		l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
		want := slices.Concat(testkit.Span(0, 5*size-1), []int64{corruptMarker}, testkit.Span(5*size, 9*size-1))
		require.Equal(t, reversed(want), requireBackwardMatchesForward(t, l, 0, seglog.IterOptions{SkipDamaged: true}))
		c := openCursor(t, l, &seglog.IterOptions{SkipDamaged: true})
		require.Equal(t, want, stepped(t, c, c.Next))
		require.Equal(t, reversed(want), stepped(t, c, c.Prev))
	}
}

func TestRecordsReachAHighWatermarkWithinABatch(t *testing.T) {
	opts := seglog.Options{Replicated: true, Sync: seglog.SyncNever}
	plain := testkit.OpenLog(t, t.TempDir(), opts)
	appendShaped(t, plain, 10, 1, 6, 1, 1, 5)
	for _, l := range []*seglog.Log{plain, legacyLog(t, opts)} {
		for _, isolation := range []seglog.Isolation{seglog.ReadUncommitted, seglog.ReadCommitted} {
			o := seglog.IterOptions{Isolation: isolation}
			tail := openCursor(t, l, &o)
			for watermark := int64(1); watermark <= 14; watermark++ {
				_, err := l.SetHighWatermark(watermark)
				require.NoError(t, err)
				require.Equal(t, reversed(testkit.Span(0, watermark-1)), requireBackwardMatchesForward(t, l, 0, o))
				require.Equal(t, []int64{watermark - 1}, stepped(t, tail, tail.Next))
				for b, err := range l.Batches(t.Context(), 0, &o) {
					require.NoError(t, err)
					require.Less(t, b.LastOffset(), watermark)
				}
			}
		}
	}
}

func TestFollowersGetEachRecordWhenTheHighWatermarkPassesIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Replicated: true, Sync: seglog.SyncNever})
		appendShaped(t, l, 10, 1, 6, 5)
		opts := &seglog.IterOptions{Follow: true, To: 11}
		byRecords, byCursor := make(chan int64, 20), make(chan int64, 20)
		go func() {
			for r := range l.Records(t.Context(), 0, opts) {
				byRecords <- r.Offset
			}
			close(byRecords)
		}()
		go func() {
			for c := l.Cursor(opts); c.Next(t.Context()); {
				byCursor <- c.Record().Offset
			}
			close(byCursor)
		}()
		next := int64(0)
		for _, watermark := range []int64{4, 5, 9, 11} {
			_, err := l.SetHighWatermark(watermark)
			require.NoError(t, err)
			synctest.Wait()
			require.Len(t, byRecords, int(watermark-next))
			require.Len(t, byCursor, int(watermark-next))
			for ; next < watermark; next++ {
				require.Equal(t, [2]int64{next, next}, [2]int64{<-byRecords, <-byCursor})
			}
		}
		_, more := <-byRecords
		require.False(t, more)
		_, more = <-byCursor
		require.False(t, more)
	})
}

// The writer leaves no gaps, so a step that succeeds must move by exactly one offset.
func TestACursorNeverSkipsBesideAppendsRetentionAndTruncations(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 8192})
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	for seed := range uint64(2) {
		readers.Go(func() {
			random, c := rand.New(rand.NewPCG(seed, 1)), l.Cursor(nil)
			defer c.Close()
			for ctx.Err() == nil {
				for ok, by := c.Last(ctx), int64(-1); ok; {
					if random.IntN(100) == 0 {
						by = -by
					}
					want := c.Record().Offset + by
					ok = (by > 0 && c.Next(ctx)) || (by < 0 && c.Prev(ctx))
					if ok && (c.Record().Offset != want || testkit.StampedError(c.Record()) != nil) {
						t.Errorf("got %+v, want offset %d", c.Record(), want)
					}
				}
				if err := c.Err(); err != nil && ctx.Err() == nil && !errors.Is(err, seglog.ErrTruncated) && !errors.Is(err, seglog.ErrOffsetOutOfRange) {
					t.Error(err)
				}
			}
		})
	}
	defer readers.Wait()
	defer stop()
	for round := range 40 {
		for i := range 20 {
			_, err := testkit.AppendStamped(l, 1+i%4*3)
			require.NoError(t, err)
		}
		require.NoError(t, l.TruncateTo(l.Offsets().End-int64(round)))
		require.NoError(t, l.DeleteBefore(max(0, l.Offsets().End-300)))
	}
}
