package robustness_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// loopUntilDone calls f repeatedly in a goroutine, until done is set or f fails.
func loopUntilDone(t *testing.T, wg *sync.WaitGroup, done *atomic.Bool, f func() error) {
	wg.Go(func() {
		for !done.Load() {
			if err := f(); err != nil {
				t.Error(err)
				return
			}
		}
	})
}

func TestATailReaderSeesWholeBatchesAndNothingBeyondTheEnd(t *testing.T) {
	testkit.RequireNoLeak(t)
	l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
	_, err := testkit.AppendStamped(l, 1)
	require.NoError(t, err)
	var done atomic.Bool
	var readers sync.WaitGroup
	for i := range 8 {
		last := int64(0)
		loopUntilDone(t, &readers, &done, func() error {
			before := l.Offsets().End
			if before < last {
				return fmt.Errorf("the end went from %d to %d", last, before)
			}
			last = before
			if i%2 == 0 {
				r, err := l.Get(before - 1)
				return errors.Join(err, testkit.StampedError(r))
			}
			return readTail(l, before)
		})
	}
	random := rand.New(rand.NewPCG(1, 2))
	for batch := range 1500 * *testkit.RaceRounds {
		_, err := testkit.AppendStamped(l, 1+random.IntN(50))
		require.NoError(t, err)
		if batch%100 == 99 {
			_, err := l.Roll()
			require.NoError(t, err)
		}
	}
	done.Store(true)
	readers.Wait()
	require.NoError(t, l.Close())
}

// readTail reads raw bytes at end-1, and checks that they are complete, valid batches below the returned end.
func readTail(l *seglog.Log, end int64) error {
	res, err := l.Read(end-1, 1<<20, nil)
	if err != nil {
		return err
	}
	if len(res.Batches) == 0 {
		return fmt.Errorf("nothing at %d, below the end", end-1)
	}
	for rest := res.Batches; len(rest) > 0; {
		b, err := record.Parse(rest)
		if err == nil {
			err = b.Check()
		}
		if err != nil {
			return err
		}
		if b.LastOffset() >= res.End {
			return fmt.Errorf("batch up to %d, at or above the end %d", b.LastOffset(), res.End)
		}
		rest = rest[b.Size():]
	}
	return nil
}

func TestRollsReadsAndRetentionDoNotBlockEachOther(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := testkit.Dense
	opts.SegmentBytes = 2000
	opts.RetentionBytes = 20_000
	l := testkit.OpenLog(t, t.TempDir(), opts)
	_, err := testkit.AppendStamped(l, 1)
	require.NoError(t, err)
	watchdog(t, 3*time.Minute)
	var done atomic.Bool
	var others sync.WaitGroup
	for i := range 8 {
		random := rand.New(rand.NewPCG(3, uint64(i)))
		loopUntilDone(t, &others, &done, func() error { return lookUpAnywhere(l, random) })
	}
	loopUntilDone(t, &others, &done, func() error { return scanWithoutGap(l) })
	loopUntilDone(t, &others, &done, func() error {
		_, err := l.ApplyRetention(context.Background())
		return err
	})
	for range effort.Size(600, 2000) * *testkit.RaceRounds {
		_, err := testkit.AppendStamped(l, 3)
		require.NoError(t, err)
	}
	done.Store(true)
	others.Wait()
	_, err = l.ApplyRetention(t.Context()) // the appends may have finished before retention ran
	require.NoError(t, err)
	require.Greater(t, l.Offsets().Start, int64(0))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// watchdog ends the process with all stacks if the test does not end in time.
func watchdog(t *testing.T, limit time.Duration) {
	timer := time.AfterFunc(limit, func() { panic("deadlock: " + t.Name()) })
	t.Cleanup(func() { timer.Stop() })
}

// lookUpAnywhere gets a random offset, sometimes at a segment boundary. The result must have been correct at
// some moment during the call.
func lookUpAnywhere(l *seglog.Log, random *rand.Rand) error {
	at := l.Offsets()
	offset := at.Start + random.Int64N(at.End-at.Start+1)
	if random.IntN(4) == 0 {
		infos, err := l.Segments()
		if err != nil {
			return err
		}
		offset = infos[random.IntN(len(infos))].BaseOffset - int64(random.IntN(2))
	}
	r, err := l.Get(offset)
	switch {
	case err == nil && r.Offset != offset:
		return fmt.Errorf("asked for %d, got %d", offset, r.Offset)
	case err == nil:
		return testkit.StampedError(r)
	case errors.Is(err, seglog.ErrOffsetOutOfRange):
		if now := l.Offsets(); offset >= now.Start && offset < at.End {
			return fmt.Errorf("offset %d is inside [%d, %d): %w", offset, now.Start, at.End, err)
		}
		return nil
	}
	return err
}

// scanWithoutGap reads from the log start. Retention may end the scan with an error, but no record may be
// skipped.
func scanWithoutGap(l *seglog.Log) error {
	next := l.Offsets().Start
	for r, err := range l.Records(context.Background(), next, nil) {
		if errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return nil
		}
		if err != nil {
			return err
		}
		if r.Offset != next {
			return fmt.Errorf("offset %d after %d", r.Offset, next-1)
		}
		next++
	}
	return nil
}

// While all of these run concurrently, readers get only valid records, in order.
func TestAWriterReadersFollowersRetentionAndTruncationTogether(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := testkit.Dense
	opts.SegmentBytes = 3000
	opts.RetentionBytes = 30_000
	l := testkit.OpenLog(t, t.TempDir(), opts)
	_, err := testkit.AppendStamped(l, 5)
	require.NoError(t, err)
	watchdog(t, 3*time.Minute)

	ctx, cancel := context.WithCancel(t.Context())
	var done atomic.Bool
	var others sync.WaitGroup
	for i := range 8 {
		random := rand.New(rand.NewPCG(5, uint64(i)))
		loopUntilDone(t, &others, &done, func() error { return scanAnywhere(l, random, i) })
	}
	var followed atomic.Int64
	for range 3 {
		others.Go(func() {
			if err := follow(ctx, l, &followed); err != nil {
				t.Error(err)
			}
		})
	}
	loopUntilDone(t, &others, &done, func() error {
		_, err := l.ApplyRetention(ctx)
		if errors.Is(err, context.Canceled) {
			return nil
		}
		return err
	})
	loopUntilDone(t, &others, &done, l.Sync)
	random := rand.New(rand.NewPCG(7, 7))
	steps := effort.Size(120, 600)
	for i := range steps {
		switch {
		case i%25 == 24: // truncate in the writer's goroutine, so that it knows the log end
			at := l.Offsets()
			require.NoError(t, l.TruncateTo(max(at.Start, at.End-random.Int64N(40))))
		case i%40 == 39:
			_, err := l.Roll()
			require.NoError(t, err)
		case i == steps*5/6:
			at := l.Offsets()
			require.NoError(t, l.DeleteBefore(at.Start+(at.End-at.Start)/2))
		default:
			_, err := testkit.AppendStamped(l, 1+random.IntN(10))
			require.NoError(t, err)
		}
	}
	testkit.Eventually(t, func() bool { return followed.Load() > 0 }) // the appends may finish before a follower starts
	done.Store(true)
	cancel()
	others.Wait()
	at := l.Offsets()
	for r, err := range l.Records(t.Context(), at.Start, nil) {
		require.NoError(t, err)
		require.NoError(t, testkit.StampedError(r))
	}
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
	again := testkit.OpenLog(t, l.Dir(), opts)
	require.Equal(t, at.Start, again.Offsets().Start)
	require.Equal(t, at.End, again.Offsets().End)
}

// scanAnywhere reads from a random offset with one of four read APIs.
func scanAnywhere(l *seglog.Log, random *rand.Rand, way int) error {
	at := l.Offsets()
	if at.End == at.Start {
		return nil
	}
	from := at.Start + random.Int64N(at.End-at.Start)
	var err error
	switch way % 4 {
	case 0:
		err = scanRecords(l, from)
	case 1:
		for b, e := range l.Batches(context.Background(), from, nil) {
			if err = e; e == nil {
				err = b.Check()
			}
		}
	case 2:
		_, _, err = l.OffsetForTime(1 + from)
	case 3:
		var res seglog.ReadResult
		if res, err = l.Read(from, 5000, nil); err == nil && len(res.Batches) > 0 {
			var b record.Batch
			if b, err = record.Parse(res.Batches); err == nil {
				err = b.Check()
			}
		}
	}
	if errors.Is(err, seglog.ErrOffsetOutOfRange) || errors.Is(err, seglog.ErrTruncated) {
		return nil // retention or truncation removed the offset first
	}
	return err
}

func scanRecords(l *seglog.Log, from int64) error {
	last := from - 1
	for r, err := range l.Records(context.Background(), from, nil) {
		if err != nil {
			return err
		}
		if r.Offset <= last {
			return fmt.Errorf("offset %d after %d", r.Offset, last)
		}
		last = r.Offset
		if err := testkit.StampedError(r); err != nil {
			return err
		}
	}
	return nil
}

// follow tails the log, and restarts when truncation or retention removes its position.
func follow(ctx context.Context, l *seglog.Log, seen *atomic.Int64) error {
	for ctx.Err() == nil {
		at := l.Offsets()
		next := at.Start + (at.End-at.Start)/2
		for r, err := range l.Records(ctx, next, &seglog.IterOptions{Follow: true}) {
			switch {
			case errors.Is(err, context.Canceled):
				return nil
			case errors.Is(err, seglog.ErrOffsetOutOfRange), errors.Is(err, seglog.ErrTruncated):
			case err != nil:
				return err
			case r.Offset < next:
				return fmt.Errorf("offset %d, want %d or above", r.Offset, next)
			default:
				next = r.Offset + 1
				seen.Add(1)
				if err := testkit.StampedError(r); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// Every record is stored once, each batch is contiguous, and Append returns the correct offsets.
func TestConcurrentAppendsGetDistinctOffsets(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := seglog.Options{SegmentBytes: 20_000}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	const writers, appends, n = 8, 30, 5
	owner := make([]atomic.Int64, writers*appends*n)
	var wg sync.WaitGroup
	for w := range int64(writers) {
		wg.Go(func() {
			for range appends {
				var records []seglog.Record
				for range n {
					records = append(records, testkit.One(1+w, fmt.Sprint("writer ", w)))
				}
				res, err := l.Append(records, nil)
				if err != nil || res.LastOffset-res.BaseOffset != n-1 || l.Offsets().Durable <= res.LastOffset {
					t.Errorf("%+v, %v", res, err)
					return
				}
				for o := res.BaseOffset; o <= res.LastOffset; o++ {
					if !owner[o].CompareAndSwap(0, 1+w) {
						t.Errorf("offset %d was assigned twice", o)
					}
				}
			}
		})
	}
	wg.Wait()
	all := testkit.ReadAll(t, l, 0)
	require.Equal(t, testkit.Span(0, writers*appends*n-1), testkit.OffsetsOf(all))
	for i, r := range all {
		require.Equal(t, owner[i].Load(), r.Timestamp)
	}
}

// Wait also returns when its context is cancelled or the log is closed, but not after a truncation.
func TestWaitReturnsOnceTheOffsetIsAppended(t *testing.T) {
	testkit.RequireNoLeak(t)
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	require.NoError(t, l.Wait(t.Context(), -1))
	testkit.AppendEach(t, l, testkit.Many(2, 1)...)
	require.NoError(t, l.Wait(t.Context(), 1), "it was appended before")

	waited := make(chan error)
	go func() { waited <- l.Wait(context.Background(), 3) }()
	testkit.AppendEach(t, l, testkit.One(1, "2"))
	select {
	case err := <-waited:
		t.Fatalf("offset 3 is not there yet: %v", err)
	default:
	}
	require.NoError(t, l.TruncateTo(1))
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	require.NoError(t, <-waited)

	ctx, cancel := context.WithCancelCause(t.Context())
	cause := errors.New("enough")
	go func() { waited <- l.Wait(ctx, 100) }()
	cancel(cause)
	require.ErrorIs(t, <-waited, cause)

	go func() { waited <- l.Wait(context.Background(), 100) }()
	testkit.CloseLog(t, l)
	require.ErrorIs(t, <-waited, seglog.ErrClosed)
}

// Simulates a writer in another process that writes each batch in several pieces.
func TestAReadOnlyLogNeverSeesAPartiallyWrittenBatch(t *testing.T) {
	testkit.RequireNoLeak(t)
	dir := t.TempDir()
	path := testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 0))
	ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	content := testkit.ReadFile(t, path)
	next := int64(1)
	for range 60 {
		batch := testkit.BatchOfSize(t, 200, next, next)
		for from := 0; from < len(batch); from += 37 {
			content = append(content, batch[from:min(from+37, len(batch))]...)
			testkit.WriteFile(t, path, content)
			require.NoError(t, ro.Refresh())
			whole := from+37 >= len(batch)
			want := next
			if whole {
				want++
			}
			require.Equal(t, want, ro.Offsets().End)
			require.Equal(t, testkit.Span(0, want-1), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
			require.Equal(t, whole, len(testkit.Stats(t, ro).Recovery.Cut) == 0)
		}
		next++
	}
	// A preallocated file ends in zeros.
	testkit.WriteFile(t, path, append(content, make([]byte, 5000)...))
	require.NoError(t, ro.Refresh())
	require.Equal(t, testkit.Span(0, next-1), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
}

// The writer appends, rolls, truncates and deletes.
func TestRefreshFollowsAWriter(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := testkit.Dense
	opts.SegmentBytes = 1000
	l := testkit.OpenLog(t, t.TempDir(), opts)
	_, err := testkit.AppendStamped(l, 3)
	require.NoError(t, err)
	ro := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	random := rand.New(rand.NewPCG(9, 9))
	for i := range 200 {
		switch random.IntN(8) {
		case 0:
			at := l.Offsets()
			require.NoError(t, l.TruncateTo(max(at.Start, at.End-random.Int64N(20))))
		case 1:
			at := l.Offsets()
			testkit.DeleteBefore(t, l, at.Start+random.Int64N(at.End-at.Start+1))
		case 2:
			_, err := l.Roll()
			require.NoError(t, err)
		default:
			_, err := testkit.AppendStamped(l, 1+random.IntN(5))
			require.NoError(t, err)
		}
		require.NoError(t, ro.Refresh())
		at := l.Offsets()
		require.Equal(t, at.Start, ro.Offsets().Start, "step %d", i)
		require.Equal(t, testkit.Bases(t, l), testkit.Bases(t, ro), "step %d", i)
		require.Equal(t, testkit.ReadAll(t, l, at.Start), testkit.ReadAll(t, ro, at.Start), "step %d", i)
	}
	other := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	require.ErrorIs(t, other.Refresh(), seglog.ErrOption)
}

// hookedFS calls a function once, before a file is opened.
type hookedFS struct {
	vfs.FS
	file string
	hook func()
}

func (h *hookedFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	if hook := h.hook; hook != nil && filepath.Base(name) == h.file {
		h.hook = nil
		hook()
	}
	return h.FS.OpenFile(name, flag, perm)
}

// The state file says "closed cleanly" until the writer's first append. A reader that reads the state before
// that append, and the segment after it, must still see the open transaction.
func TestAReaderSeesATransactionThatStartsDuringItsOpen(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	l = testkit.Reopen(t, l, testkit.Quick)
	opts := seglog.Options{ReadOnly: true}
	opts.FS = &hookedFS{FS: vfs.OS, file: layout.LogName(0), hook: func() {
		_, err := l.Append(testkit.Many(2, 4), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Transactional: true}})
		require.NoError(t, err)
	}}
	view := testkit.OpenLog(t, l.Dir(), opts)
	require.EqualValues(t, 5, view.Offsets().End)
	require.EqualValues(t, 3, testkit.Stable(t, view))
	require.Equal(t, []int64{0, 1, 2}, testkit.Committed(t, view))
}

// If a truncation replaces batches after a reader has listed the segments, the reader retries instead of
// reporting corruption.
func TestAConcurrentTruncationIsNotReportedAsCorruption(t *testing.T) {
	opts := testkit.Quick
	disk := &hookedFS{FS: vfs.OS, file: layout.LogName(0)}
	opts.FS = disk
	l := testkit.OpenLog(t, t.TempDir(), opts)
	add := func(n int) {
		_, err := testkit.AppendStamped(l, n)
		require.NoError(t, err)
	}
	add(10)
	testkit.Roll(t, l)
	add(5)
	add(5)
	testkit.Roll(t, l) // at 20
	add(5)
	l = testkit.Reopen(t, l, opts)
	disk.hook = func() {
		require.NoError(t, l.TruncateTo(15))
		add(5)
		add(5) // offsets from 20 on are now in the segment that used to end at 20
	}
	require.Equal(t, int64(22), testkit.OffsetForTime(t, l, 1+22))
	require.Nil(t, disk.hook)
}
