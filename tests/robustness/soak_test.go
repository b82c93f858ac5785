package robustness_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/record"
)

// soak holds a log that many goroutines use concurrently, and its acknowledged records.
type soak struct {
	t    *testing.T
	log  *seglog.Log
	done atomic.Bool

	appended, read, followed, truncated, removed, rolled atomic.Int64

	// truncations is incremented before and after each truncation, so it is odd while one is running. Records
	// read or appended during that time may be gone.
	truncations atomic.Int64
	known       struct {
		sync.Mutex
		at map[int64]soakRecord // acknowledged, by offset
	}
}

// soakRecord identifies a record, and is encoded in its value.
type soakRecord struct {
	appender, number int64 // the goroutine, and its batch number
	index, size      int64 // the record's index in the batch, and the batch's record count
}

func (r soakRecord) value(padding int) []byte {
	b := make([]byte, 0, 36+padding)
	for _, n := range []int64{r.appender, r.number, r.index, r.size} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	for range padding {
		b = append(b, byte(r.number))
	}
	return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b))
}

func parseSoakRecord(b []byte) (soakRecord, error) {
	if len(b) < 36 || crc32.ChecksumIEEE(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return soakRecord{}, fmt.Errorf("corrupt value of %d bytes", len(b))
	}
	n := func(i int) int64 { return int64(binary.BigEndian.Uint64(b[8*i:])) }
	return soakRecord{n(0), n(1), n(2), n(3)}, nil
}

// check compares a record with the one acknowledged at its offset, unless a truncation overlapped the read.
// before is the value of s.truncations before the read.
func (s *soak) check(r seglog.Record, before int64) error {
	got, err := parseSoakRecord(r.Value)
	if err != nil {
		return fmt.Errorf("offset %d: %w", r.Offset, err)
	}
	s.known.Lock()
	defer s.known.Unlock()
	want, ok := s.known.at[r.Offset]
	if ok && got != want && before%2 == 0 && s.truncations.Load() == before {
		return fmt.Errorf("offset %d holds %+v, want %+v", r.Offset, got, want)
	}
	return nil
}

// append returns a function that appends one batch per call.
func (s *soak) append(appender int64) func() error {
	random := rand.New(rand.NewPCG(1+level.Seed(), uint64(appender)))
	number := int64(0)
	return func() error {
		number++
		size := 1 + random.Int64N(6)
		records := make([]seglog.Record, size)
		for i := range records {
			records[i].Value = soakRecord{appender, number, int64(i), size}.value(random.IntN(200))
		}
		policy := seglog.SyncNever
		if random.IntN(8) == 0 {
			policy = seglog.SyncAlways
		}
		before := s.truncations.Load()
		at, err := s.log.Append(records, &seglog.AppendOptions{Sync: &policy})
		if err != nil {
			return err
		}
		if at.LastOffset-at.BaseOffset != size-1 {
			return fmt.Errorf("%d records got the offsets %d to %d", size, at.BaseOffset, at.LastOffset)
		}
		s.appended.Add(size)
		return s.acknowledge(at, soakRecord{appender, number, 0, size}, before)
	}
}

func (s *soak) acknowledge(at seglog.AppendResult, first soakRecord, before int64) error {
	s.known.Lock()
	defer s.known.Unlock()
	if before%2 != 0 || s.truncations.Load() != before {
		return nil
	}
	for o := at.BaseOffset; o <= at.LastOffset; o++ {
		if other, ok := s.known.at[o]; ok {
			return fmt.Errorf("offset %d was given to %+v and to %+v", o, other, first)
		}
		s.known.at[o] = first
		first.index++
	}
	return nil
}

// checkReads returns a function that reads from a random offset with one of four read APIs.
func (s *soak) checkReads(reader int) func() error {
	random := rand.New(rand.NewPCG(2+level.Seed(), uint64(reader)))
	var buf []byte
	return func() error {
		before := s.truncations.Load()
		at := s.log.Offsets()
		if at.Start == at.End {
			return nil
		}
		from := at.Start + random.Int64N(at.End-at.Start)
		var err error
		switch reader % 4 {
		case 0:
			err = s.scan(from, before)
		case 1:
			var r seglog.Record
			if r, buf, err = s.log.GetBuffer(from, buf); err == nil {
				err = s.check(r, before)
			}
		case 2:
			err = s.readRaw(from)
		case 3:
			if _, _, err = s.log.OffsetForTime(time.Now().UnixMilli() - random.Int64N(1000)); err == nil {
				_, err = s.log.Segments()
			}
		}
		if wasRemoved(err) {
			return nil
		}
		s.read.Add(1)
		return err
	}
}

// wasRemoved reports whether err means that retention or truncation removed the offset first.
func wasRemoved(err error) bool {
	return errors.Is(err, seglog.ErrOffsetOutOfRange) || errors.Is(err, seglog.ErrTruncated) || errors.Is(err, seglog.ErrNoRecord)
}

func (s *soak) scan(from, before int64) error {
	last := from - 1
	for r, err := range s.log.Records(context.Background(), from, &seglog.IterOptions{To: from + 200}) {
		if err != nil {
			return err
		}
		if r.Offset <= last {
			return fmt.Errorf("offset %d comes after %d", r.Offset, last)
		}
		last = r.Offset
		if err := s.check(r, before); err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) readRaw(from int64) error {
	res, err := s.log.Read(from, 20_000, nil)
	for rest := res.Batches; err == nil && len(rest) > 0; {
		var b record.Batch
		if b, err = record.Parse(rest); err == nil {
			err = b.Check()
			rest = rest[b.Size():]
		}
	}
	return err
}

// follow reads records as they become durable, and restarts from the log start when its position is removed.
func (s *soak) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		before := s.truncations.Load()
		last := int64(-1)
		for r, err := range s.log.Records(ctx, s.log.Offsets().Start, &seglog.IterOptions{Follow: true, Durable: true}) {
			if errors.Is(err, context.Canceled) || wasRemoved(err) {
				break
			}
			if err == nil && r.Offset <= last {
				err = fmt.Errorf("followed from %d to %d", last, r.Offset)
			}
			if err == nil {
				err = s.check(r, before)
			}
			if err != nil {
				return err
			}
			last = r.Offset
			s.followed.Add(1)
		}
	}
	return nil
}

// followBatches is like follow, but reads batches up to the log end. Each batch is read on demand, so the
// iterator must never return one that was already truncated.
func (s *soak) followBatches(ctx context.Context) error {
	var it record.Iterator
	defer it.Close()
	for ctx.Err() == nil {
		before := s.truncations.Load()
		for b, err := range s.log.Batches(ctx, s.log.Offsets().Start, &seglog.IterOptions{Follow: true}) {
			if errors.Is(err, context.Canceled) || wasRemoved(err) {
				break
			}
			if err != nil {
				return err
			}
			for r, err := range b.Records(&it) {
				if err == nil {
					err = s.check(*r, before)
				}
				if err != nil {
					return err
				}
				s.followed.Add(1)
			}
			before = s.truncations.Load()
		}
	}
	return nil
}

func (s *soak) truncate(random *rand.Rand) error {
	s.truncations.Add(1)
	at := s.log.Offsets()
	to := max(at.Start, at.End-random.Int64N(100))
	err := s.log.TruncateTo(to)
	s.known.Lock()
	defer s.known.Unlock()
	for o := range s.known.at {
		if o >= to {
			delete(s.known.at, o)
		}
	}
	s.truncations.Add(1)
	s.truncated.Add(1)
	return err
}

// forget drops the known records below the log start.
func (s *soak) forget() {
	start := s.log.Offsets().Start
	s.known.Lock()
	defer s.known.Unlock()
	for o := range s.known.at {
		if o < start {
			delete(s.known.at, o)
		}
	}
}

// maintain returns a function that waits for a few dozen records and then runs a random maintenance call.
func (s *soak) maintain(ctx context.Context, random *rand.Rand) func() error {
	return func() error {
		if err := s.log.Wait(ctx, s.log.Offsets().End+random.Int64N(100)); err != nil {
			if ctx.Err() != nil {
				return nil // the test has ended
			}
			return err
		}
		switch n := random.IntN(20); {
		case n < 2:
			return s.truncate(random)
		case n == 2:
			at := s.log.Offsets()
			err := s.log.DeleteBefore(at.Start + (at.End-at.Start)/2)
			s.forget()
			if errors.Is(err, seglog.ErrOffsetOutOfRange) {
				return nil
			}
			return err
		case n < 5:
			res, err := s.log.ApplyRetention(context.Background())
			s.removed.Add(int64(res.Segments))
			s.forget()
			return err
		case n < 10:
			_, err := s.log.Roll()
			s.rolled.Add(1)
			return err
		case n < 12:
			return s.log.Sync()
		}
		_, err := s.log.Stats()
		return err
	}
}

// Runs eight appenders, eight readers, two followers, and a goroutine that rolls, truncates, deletes and
// syncs, for the duration of -soak. Run it under the race detector for minutes:
//
//	go test -race -run TestSoak -soak 10m
func TestSoak(t *testing.T) {
	testkit.RequireNoLeak(t)
	watchdog(t, *testkit.SoakTime+2*time.Minute)
	opts := seglog.Options{SegmentBytes: 64 << 10, IndexIntervalBytes: 500, RetentionBytes: 256 << 10, MaxOpenSegments: 8,
		FlushInterval: 20 * time.Millisecond}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	s := &soak{t: t, log: l}
	s.known.at = map[int64]soakRecord{}

	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for i := range 8 {
		loopUntilDone(t, &all, &s.done, s.append(int64(i)))
		loopUntilDone(t, &all, &s.done, s.checkReads(i))
	}
	for _, follow := range []func(context.Context) error{s.follow, s.followBatches} {
		all.Go(func() {
			if err := follow(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	loopUntilDone(t, &all, &s.done, s.maintain(ctx, rand.New(rand.NewPCG(3+level.Seed(), 3))))
	timer := time.AfterFunc(*testkit.SoakTime, func() {
		// On a busy machine the followers may not have had a turn yet.
		assert.Eventually(t, func() bool { return s.followed.Load() > 0 || s.done.Load() }, time.Minute, time.Millisecond)
		s.done.Store(true)
		cancel()
	})
	all.Wait()
	timer.Stop()
	cancel()
	t.Logf("appended %d records, read %d times, followed %d records, %d truncations, %d rolls, %d segments removed",
		s.appended.Load(), s.read.Load(), s.followed.Load(), s.truncated.Load(), s.rolled.Load(), s.removed.Load())
	require.Positive(t, s.followed.Load())

	s.requireKnown(l)
	l = testkit.Reopen(t, l, opts)
	s.requireKnown(l)
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// requireKnown requires that every acknowledged record that was not removed is in the log, and that every
// record is valid.
func (s *soak) requireKnown(l *seglog.Log) {
	start := l.Offsets().Start
	found := map[int64]soakRecord{}
	for r, err := range l.Records(s.t.Context(), start, nil) {
		require.NoError(s.t, err)
		got, err := parseSoakRecord(r.Value)
		require.NoError(s.t, err)
		found[r.Offset] = got
	}
	for o, want := range s.known.at {
		if o >= start {
			require.Equal(s.t, want, found[o], "offset %d", o)
		}
	}
}
