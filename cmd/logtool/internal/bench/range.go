package bench

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/seglog/seglog"
)

const (
	// rangeRecords is about the number of records in a range, if the times of the log are evenly spread.
	rangeRecords = 1000
	// ranges is how many different ones are read.
	ranges = 16
)

// timeRange begins at the time of a target, and ends before until.
type timeRange struct {
	target
	until int64
}

// exactly reads the records of r, and checks that they are in it and include its target.
func (r timeRange) exactly(ctx context.Context, l *seglog.Log) (records, bytes int64, err error) {
	found := false
	opts := &seglog.IterOptions{Since: time.UnixMilli(r.timestamp), Until: time.UnixMilli(r.until)}
	for rec, err := range l.Records(ctx, max(l.Offsets().Start, l.Tiers().LocalStart), opts) {
		if err != nil {
			return 0, 0, err
		}
		if rec.Timestamp < r.timestamp || rec.Timestamp >= r.until {
			return 0, 0, fmt.Errorf("%w: offset %d of time %d, want a time in [%d, %d)", ErrWrong, rec.Offset, rec.Timestamp, r.timestamp, r.until)
		}
		records, bytes, found = records+1, bytes+int64(size(&rec)), found || rec.Offset == r.offset
	}
	if !found {
		err = fmt.Errorf("%w: the times [%d, %d) lack offset %d", ErrWrong, r.timestamp, r.until, r.offset)
	}
	return records, bytes, err
}

// roughly reads the records between the look-ups of r's ends. If times are out of order, those are other records.
func (r timeRange) roughly(ctx context.Context, l *seglog.Log) (records, bytes int64, _ error) {
	var ends [2]int64
	for i, timestamp := range [2]int64{r.timestamp, r.until} {
		at, found, err := l.OffsetForTime(timestamp)
		if err != nil {
			return 0, 0, err
		}
		if ends[i] = at.Offset; !found {
			ends[i] = l.Offsets().End
		}
	}
	for rec, err := range l.Records(ctx, ends[0], &seglog.IterOptions{To: seglog.Before(ends[1])}) {
		if err != nil {
			return 0, 0, err
		}
		records, bytes = records+1, bytes+int64(size(&rec))
	}
	return records, bytes, nil
}

// byRange reads ranges by time. It reads each once beforehand, so that the scan for the log's bounds is not measured.
func byRange(read func(timeRange, context.Context, *seglog.Log) (int64, int64, error)) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) error {
		b, err := b.timed()
		if err != nil {
			return err
		}
		oldest, newest := b.targets[0], b.targets[0]
		for _, t := range b.targets {
			if t.timestamp < oldest.timestamp {
				oldest = t
			} else if t.timestamp > newest.timestamp {
				newest = t
			}
		}
		offsets := max(newest.offset-oldest.offset, oldest.offset-newest.offset)
		width := max(1, (newest.timestamp-oldest.timestamp)/max(1, offsets/rangeRecords))
		var all []timeRange
		for _, t := range b.targets[:min(ranges, len(b.targets))] {
			one := timeRange{t, t.timestamp + min(width, math.MaxInt64/4)}
			if t.timestamp > math.MaxInt64/2 { // the end would overflow
				continue
			}
			if _, _, err := read(one, ctx, b.log); err != nil {
				return err
			}
			all = append(all, one)
		}
		if len(all) == 0 {
			return notPossible("no sampled record has a plausible timestamp")
		}
		return b.measure(ctx, r, 0, func(next int) op {
			return func() (int64, int64, error) {
				next++
				return read(all[next%len(all)], ctx, b.log)
			}
		})
	}
}
