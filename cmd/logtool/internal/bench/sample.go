package bench

import (
	"context"

	"github.com/seglog/seglog"
)

// This file samples the local records. Each record is equally likely, whatever gap in the offsets precedes it.

// maxDrawsPerRecord is how many random offsets may be tried for each record found. A log with fewer records
// than that is read whole instead.
const maxDrawsPerRecord = 16

// draw samples the targets on its first call.
func (b *bench) draw(ctx context.Context) (err error) {
	if b.targets != nil {
		return nil
	}
	bounds := b.log.Offsets()
	empty := ErrEmpty
	if local := b.log.Tiers().LocalStart; local > bounds.Start {
		bounds.Start = local
		empty = notPossible("all records are offloaded")
	}
	if bounds.Start == bounds.End {
		return empty
	}
	b.targets, err = b.sampleByOffset(ctx, bounds.Start, bounds.End)
	if b.targets != nil || err != nil {
		return err
	}
	b.targets, err = b.sampleByScan(ctx, bounds.Start, bounds.End, b.opts.Sample)
	if b.targets != nil || err != nil {
		return err
	}
	return empty
}

// sampleByOffset draws offsets in [from, to), and rejects those without a record. It returns nil if too few have one.
func (b *bench) sampleByOffset(ctx context.Context, from, to int64) (sample []target, _ error) {
	const spare = 8 // so that a few early misses do not end it
	random := b.rand(-1)
	for draws := 0; len(sample) < b.opts.Sample; draws++ {
		if draws > maxDrawsPerRecord*(len(sample)+spare) {
			return nil, nil
		}
		offset := from + random.Int64N(to-from)
		t, found, err := firstFrom(ctx, b.log, offset, offset+1)
		if err != nil {
			return nil, err
		}
		if found {
			sample = append(sample, t)
		}
	}
	return sample, nil
}

// sampleByScan reads [from, to), and returns a reservoir sample of at most n records, in random order.
func (b *bench) sampleByScan(ctx context.Context, from, to int64, n int) (sample []target, _ error) {
	random := b.rand(-1)
	seen := int64(0)
	for r, err := range b.log.Records(ctx, from, &seglog.IterOptions{To: seglog.Before(to)}) {
		if err != nil {
			return nil, err
		}
		seen++
		t := target{r.Offset, r.Timestamp, size(&r)}
		if len(sample) < n {
			sample = append(sample, t)
		} else if i := random.Int64N(seen); i < int64(n) {
			sample[i] = t
		}
	}
	random.Shuffle(len(sample), func(i, j int) { sample[i], sample[j] = sample[j], sample[i] })
	return sample, nil
}

// firstFrom returns the first record in [offset, to).
func firstFrom(ctx context.Context, l *seglog.Log, offset, to int64) (t target, found bool, err error) {
	for r, err := range l.Records(ctx, offset, &seglog.IterOptions{To: seglog.Before(to)}) {
		return target{r.Offset, r.Timestamp, size(&r)}, err == nil, err
	}
	return target{}, false, nil
}
