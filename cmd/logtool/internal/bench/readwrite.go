package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// scan reads the log from its start, repeatedly, until the time is up. It may stop in the middle of a
// long log.
func scan(ctx context.Context, b *bench, r *Result) error {
	began := time.Now()
	defer func() { r.Elapsed = time.Since(began) }()
	for {
		r.Ops++
		last := int64(-1)
		for rec, err := range b.log.Records(ctx, b.log.Tiers().LocalStart, nil) {
			if err != nil {
				return err
			}
			if rec.Offset <= last {
				return fmt.Errorf("%w: offset %d after %d", ErrWrong, rec.Offset, last)
			}
			last = rec.Offset
			r.Records++
			r.Bytes += int64(size(&rec))
			if r.Records%1024 == 0 && time.Since(began) > b.opts.Time {
				return nil
			}
		}
		if time.Since(began) > b.opts.Time {
			return nil
		}
	}
}

var appends = []workload{
	{Workload{"append-1", "append 1 record, without fsync"}, appendTo(seglog.SyncNever, 1)},
	{Workload{"append-100", "append 100 records, without fsync"}, appendTo(seglog.SyncNever, 100)},
	{Workload{"sync-1", "append 1 record and fsync"}, appendTo(seglog.SyncAlways, 1)},
	{Workload{"sync-100", "append 100 records and fsync"}, appendTo(seglog.SyncAlways, 100)},
}

// Appends reports whether a workload writes, to a log in Options.Scratch.
func Appends(name string) bool {
	return slices.ContainsFunc(appends, func(w workload) bool { return w.Name == name })
}

// maxAppended is how many bytes of records an append workload may put on the disk.
const maxAppended = 1 << 30

// maxAppendBytes limits the memory for the records to append, once there are enough for one batch.
const maxAppendBytes = 16 << 20

// maxBatchBytes is the hard limit on that memory. Each goroutine needs the same amount again for its
// batch.
const maxBatchBytes = 256 << 20

// anyBatch is the largest valid MaxMessageBytes, so that no batch of the measured records is rejected.
const anyBatch = math.MaxInt32

// appendTo appends records of the log to a new log, batch records at a time.
func appendTo(sync seglog.SyncPolicy, batch int) func(context.Context, *bench, *Result) error {
	return func(ctx context.Context, b *bench, r *Result) (err error) {
		if err := b.take(maxBatchBytes); err != nil {
			return err
		}
		if len(b.records) < batch {
			return notPossible(fmt.Sprintf("%d records take more than %d MiB", batch, maxBatchBytes>>20))
		}
		r.Codec, err = b.codec(ctx)
		if err != nil {
			return err
		}
		dir, err := os.MkdirTemp(b.opts.Scratch, "logtool-bench-")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
		l, err := seglog.Open(dir, seglog.Options{Sync: sync, Compression: r.Codec, MaxMessageBytes: anyBatch})
		if err != nil {
			return err
		}
		err = b.measure(ctx, r, maxAppended, func(worker int) op {
			at := worker * batch
			return func() (int64, int64, error) {
				at = (at + batch) % (len(b.records) - batch + 1)
				records, bytes := b.records[at:at+batch], 0
				for i := range records {
					bytes += size(&records[i])
				}
				_, err := l.Append(records, nil)
				return int64(batch), int64(bytes), err
			}
		})
		if got := l.Offsets().End; err == nil && got != r.Records {
			err = fmt.Errorf("%w: the log ends at offset %d after %d records", ErrWrong, got, r.Records)
		}
		return errors.Join(err, l.Close())
	}
}

// codec returns the most frequent compression among the first sampled records.
func (b *bench) codec(ctx context.Context) (most record.Codec, _ error) {
	counts := map[record.Codec]int{}
	for _, t := range b.targets[:min(len(b.targets), 100)] {
		for batch, err := range b.log.Batches(ctx, t.offset, nil) {
			if err != nil {
				return most, err
			}
			if counts[batch.Codec()]++; counts[batch.Codec()] > counts[most] {
				most = batch.Codec()
			}
			break
		}
	}
	return most, nil
}

// take copies records from the log and gives them the current time. It copies at least one, and
// otherwise at most most bytes.
func (b *bench) take(most int) error {
	if b.records != nil {
		return nil
	}
	now, bytes := time.Now().UnixMilli(), 0
	for i := 0; len(b.records) < 100 || i < len(b.targets) && i < 4096 && bytes < maxAppendBytes; i++ {
		r, err := b.log.Get(b.targets[i%len(b.targets)].offset)
		if err != nil {
			return err
		}
		if b.records != nil && size(&r) > most-bytes {
			return nil
		}
		r.Timestamp = now
		bytes += size(&r)
		b.records = append(b.records, r)
	}
	return nil
}

// Shape describes the records of a synthetic log.
type Shape struct {
	Records              int64
	Batch                int
	KeyBytes, ValueBytes int
	SegmentBytes         int64
}

// Make creates a log of random records in dir, with ten records per millisecond of timestamp.
func Make(ctx context.Context, dir string, s Shape, seed uint64, progress func(done, total int64)) error {
	l, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: s.SegmentBytes, MaxMessageBytes: anyBatch})
	if err != nil {
		return err
	}
	random := (&bench{opts: Options{Seed: seed}}).rand(-2)
	bytes := make([]byte, 1<<20+s.KeyBytes+s.ValueBytes)
	for i := range bytes {
		bytes[i] = byte(random.Uint32())
	}
	const first = 1_700_000_000_000
	records := make([]seglog.Record, 0, s.Batch)
	for n := int64(0); n < s.Records && err == nil; {
		records = records[:0]
		for ; len(records) < s.Batch && n < s.Records; n++ {
			at := bytes[random.IntN(1<<20):]
			records = append(records, seglog.Record{Timestamp: first + n/10, Key: at[:s.KeyBytes], Value: at[s.KeyBytes:][:s.ValueBytes]})
		}
		if _, err = l.Append(records, nil); err == nil {
			err = context.Cause(ctx)
		}
		progress(n, s.Records)
	}
	return errors.Join(err, l.Close())
}
