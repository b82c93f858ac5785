package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/rewrite"
	"github.com/seglog/seglog/record"
)

// PackOptions are choices for Pack. nil means none.
type PackOptions struct {
	// DryRun computes the result and changes nothing. A read-only log allows only a dry run.
	DryRun bool
	// Active seals the active segment first, so that it is packed too.
	Active bool
	// Compression is the codec of the new batches. Default: Options.PackCompression.
	Compression record.Codec
	// BatchBytes is the size of a new batch before compression. Larger batches compress better, but
	// make Get slower. Default: 16 KiB. The size is capped by Options.MaxMessageBytes.
	BatchBytes int
	// BytesPerSecond limits the combined rate of reads and writes. Default: no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called periodically with the number of bytes done. It must not
	// truncate, compact or close the log.
	Progress func(done, total int64)
}

// Pack merges the small batches of sealed segments into large batches, which use less disk space and
// are faster to read. Every record keeps its offset, timestamp, key, value, headers and leader epoch.
// Pack does not change batches that a producer may still retry, and it stops at the segment in which
// the first open transaction begins. Each call reads the whole log, whereas background packing
// (Options.Pack) reads each segment only once.
//
// Pack and Compact never run at the same time. Like Compact, Pack runs concurrently with appends and
// reads, and can fail with the same errors. Pack skips a damaged segment, packs the other segments,
// and returns the damage as its error. It refuses a log with Options.Replicated, because followers
// must have the same batches as their leader.
func (l *Log) Pack(ctx context.Context, opts *PackOptions) (PackResult, error) {
	if err := packFits(true, l.opts.Replicated); err != nil {
		return PackResult{}, fmt.Errorf("pack: %w", err)
	}
	opts = cmp.Or(opts, &PackOptions{})
	res, err := l.rewriter.Pack(ctx, rewrite.PackOptions(*opts))
	return l.notifyPacked(res, opts.DryRun, err)
}

func (l *Log) notifyPacked(done rewrite.PackResult, dryRun bool, err error) (PackResult, error) {
	r := PackResult{Before: done.Before, After: done.After, WaitingBytes: done.WaitingBytes, NextOffset: done.NextOffset, Elapsed: done.Elapsed}
	for _, s := range done.Segments {
		r.Segments = append(r.Segments, PackedSegment(s))
	}
	if !dryRun && len(r.Segments) > 0 {
		l.notifyReplicaChanged()
		l.logger().Info("packed", "segments", len(r.Segments), "bytes", r.Before.Bytes, "left", r.After.Bytes, "elapsed", r.Elapsed)
		if f := l.opts.Events.Packed; f != nil {
			f(r)
		}
	}
	if err != nil {
		return r, fmt.Errorf("pack %s: %w", l.files.Path, l.notifyDamaged(err))
	}
	return r, nil
}

func (l *Log) packDue(ctx context.Context, bytesPerSecond int64) error {
	res, err := l.rewriter.PackDue(ctx, bytesPerSecond, l.opts.ProducerIDExpiration/4)
	if errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) { // a failed log has already reported its error
		err = nil
	}
	_, err = l.notifyPacked(res, false, err)
	return err
}

// keepPacked runs background packing for a log without a Dir. It polls, so that appends need not wake
// it.
func (l *Log) keepPacked() {
	for {
		if err := l.packDue(context.Background(), 0); err != nil {
			l.logger().Error("packing failed", "cause", err)
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-l.life.stop:
			return
		}
	}
}
