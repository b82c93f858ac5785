package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/seglog/seglog"
)

// target is a record to look up, with the expected result.
type target struct {
	offset, timestamp int64
	size              int // of key and value
}

// get looks t up by its offset, and checks the result.
func (t *target) get(l *seglog.Log, buf []byte) ([]byte, error) {
	rec, buf, err := l.GetBuffer(t.offset, buf)
	if got := (target{rec.Offset, rec.Timestamp, size(&rec)}); err == nil && got != *t {
		err = fmt.Errorf("%w: offset %d of time %d with %d bytes, want offset %d of time %d with %d",
			ErrWrong, got.offset, got.timestamp, got.size, t.offset, t.timestamp, t.size)
	}
	return buf, err
}

// find looks up the time of t, and checks the result.
func (t *target) find(l *seglog.Log) error {
	at, found, err := l.OffsetForTime(t.timestamp)
	if err == nil && (!found || at.Offset > t.offset || at.Timestamp < t.timestamp) {
		err = fmt.Errorf("%w: found %v, offset %d of time %d, want one from time %d on, up to offset %d",
			ErrWrong, found, at.Offset, at.Timestamp, t.timestamp, t.offset)
	}
	return err
}

// hotRecords is the number of records in the hot workloads: few enough to fit any cache.
const hotRecords = 1000

func size(r *seglog.Record) int { return len(r.Key) + len(r.Value) }

// choice returns a generator of numbers in [0, n).
type choice func(r *rand.Rand, n int) func() int

func hot(r *rand.Rand, n int) func() int {
	return func() int { return r.IntN(min(n, hotRecords)) }
}

func random(r *rand.Rand, n int) func() int {
	return func() int { return r.IntN(n) }
}

// zipf favors the first targets. Targets are unordered, so those are spread over the log.
func zipf(r *rand.Rand, n int) func() int {
	z := rand.NewZipf(r, 1.1, 1, uint64(n-1))
	return func() int { return int(z.Uint64()) }
}

// chosen returns a generator of targets. The sequence is precomputed, because a random draw costs as
// much as some lookups.
func (b *bench) chosen(worker int, c choice) func() *target {
	draw := c(b.rand(worker), len(b.targets))
	order := make([]int32, 1<<16)
	for i := range order {
		order[i] = int32(draw())
	}
	i := 0
	return func() *target {
		i++
		return &b.targets[order[i&(len(order)-1)]]
	}
}

// get looks records up by offset. It reads each target once beforehand, so that disk reads are not
// measured.
func get(c choice) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) error {
		if err := b.each(ctx, func(t *target) error { _, err := t.get(b.log, nil); return err }); err != nil {
			return err
		}
		return b.measure(ctx, r, 0, func(worker int) op {
			next := b.chosen(worker, c)
			var buf []byte
			return func() (int64, int64, error) {
				t := next()
				var err error
				buf, err = t.get(b.log, buf)
				return 1, int64(t.size), err
			}
		})
	}
}

// getAll looks up offsets of the whole local log, in order or at random. Unlike the sample, they may need
// more memory than the caches have. An offset without a committed record counts as a lookup too.
//
// It opens the log again, so that the result does not depend on what earlier workloads have cached.
func getAll(inOrder bool) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) (err error) {
		opts := b.opts.Open
		opts.ReadOnly, opts.LookupBytes = true, 0 // the default cache
		l, err := seglog.Open(b.log.Dir(), opts)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.Close()) }()
		start, end := b.log.Tiers().LocalStart, b.log.Offsets().End
		return b.measure(ctx, r, 0, func(worker int) op {
			random, next := b.rand(worker), b.targets[worker%len(b.targets)].offset
			var buf []byte
			return func() (_, _ int64, err error) {
				offset := next
				if !inOrder {
					offset = start + random.Int64N(end-start)
				} else if offset >= end {
					offset = start
				}
				var rec seglog.Record
				if rec, buf, err = l.GetBuffer(offset, buf); err != nil {
					var gap *seglog.GapError
					if errors.As(err, &gap) {
						next, err = gap.Next, nil
					} else if errors.Is(err, seglog.ErrAborted) || errors.Is(err, seglog.ErrTransactionOpen) {
						next, err = offset+1, nil
					}
					return 0, 0, err
				}
				if next = offset + 1; rec.Offset != offset {
					err = fmt.Errorf("%w: offset %d, want %d", ErrWrong, rec.Offset, offset)
				}
				return 1, int64(size(&rec)), err
			}
		})
	}
}

// open measures opening the log, up to its first answer, and closing it.
func open(ctx context.Context, b *bench, r *Result) error {
	opts, t := b.opts.Open, &b.targets[0]
	opts.ReadOnly = true
	return b.measure(ctx, r, 0, func(int) op {
		return func() (int64, int64, error) {
			l, err := seglog.Open(b.log.Dir(), opts)
			if err != nil {
				return 0, 0, err
			}
			_, err = t.get(l, nil)
			return 1, int64(t.size), errors.Join(err, l.Close())
		}
	})
}

// byTime looks up the first record that is not older than a target.
func byTime(c choice) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) error {
		b, err := b.timed()
		if err != nil {
			return err
		}
		lookUp := func(t *target) error { return t.find(b.log) }
		if err := b.each(ctx, lookUp); err != nil {
			return err
		}
		return b.measure(ctx, r, 0, func(worker int) op {
			next := b.chosen(worker, c)
			return func() (int64, int64, error) { return 1, 0, lookUp(next()) }
		})
	}
}

// timed returns a copy of b without the targets that have no timestamp (magic 0), which a lookup by
// time cannot find, and without those whose lookup would end in an offloaded segment.
func (b *bench) timed() (*bench, error) {
	timed, newest := *b, int64(-1)
	if b.log.Tiers().OffloadedSegments > 0 {
		segments, _ := b.log.Segments() // the lookups report a log that cannot be read
		for _, s := range segments {
			if s.Offloaded {
				newest = max(newest, s.MaxTimestamp)
			}
		}
	}
	timed.targets = slices.DeleteFunc(slices.Clone(b.targets), func(t target) bool { return t.timestamp <= newest })
	switch {
	case len(timed.targets) > 0:
		return &timed, nil
	case b.log.Tiers().OffloadedSegments > 0:
		return nil, notPossible("no sampled record is newer than the offloaded segments")
	}
	return nil, notPossible("no sampled record has a timestamp")
}

func (b *bench) each(ctx context.Context, do func(*target) error) error {
	for i := range b.targets {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := do(&b.targets[i]); err != nil {
			return err
		}
	}
	return nil
}
