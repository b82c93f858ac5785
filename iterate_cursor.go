package seglog

import (
	"context"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/engine/reading"
)

// Cursor steps through the records that [Log.Records] would yield, in both directions. One goroutine at a time may
// use it.
//
//	c := log.Cursor(nil)
//	defer c.Close()
//	for ok := c.Seek(ctx, 100); ok; ok = c.Next(ctx) {
//		use(c.Record())
//	}
//	err := c.Err()
//
// Each seek and step reports whether the cursor is at a record. If it is not, and Err is nil, the cursor has passed the
// first or the last record, and a step in the other direction returns that one again.
//
// A cursor is no snapshot. At the end, Next returns false, and continues later with the records that have become
// readable. With IterOptions.Follow, Next, Seek and First wait for a record instead, unless they have reached
// IterOptions.To. Steps backwards wait only for the remote store. If the high watermark is lowered, a cursor may
// still return the records that it has read ahead.
//
// A cursor holds no lock and no file, so it delays neither retention, compaction, a truncation nor [Log.Close]. Its next
// step sees what they have done. A step that fails does not move the cursor, so you can repeat it. After a seek that
// fails, the next step begins at the offset of that seek. Err has the cause:
//
//   - *OffsetError: the offset of a seek is outside the log, or the log start has moved past the cursor. If the start
//     has moved less far, Prev ends there.
//   - ErrTruncated: the log was truncated below an offset that the cursor has reached since its last seek. Each step
//     fails until the next seek.
//   - *CorruptionError: a batch is damaged. With IterOptions.SkipDamaged, the next step continues beyond it.
//   - ErrRemoteUnavailable, ErrClosed, an *OptionError, or the error of ctx.
//
// Once its buffers have grown, a cursor allocates only to open a segment, to wait, to read offloaded records, and
// for a batch that decompresses to more than 4 MiB. It reads ahead up to 256 KiB, or up to 8 MiB if records are large
// or offloaded, and at least one batch.
type Cursor struct {
	c   *reading.Cursor // nil after Close
	err error           // the result of Err after Close
}

// Cursor returns a cursor that has no position yet: its first Next is First, and its first Prev is Last.
func (l *Log) Cursor(opts *IterOptions) *Cursor { return &Cursor{c: l.reader.Cursor(opts.forReader())} }

// Seek moves to the first record at or above offset, which may be FromStart or the log end. If there is none, the next
// step begins at offset.
func (c *Cursor) Seek(ctx context.Context, offset int64) bool {
	return c.usable() && c.c.Seek(ctx, offset)
}

// SeekBefore moves to the last record below offset. Any offset above the readable records means the last of them.
// One below the log start is an *OffsetError.
func (c *Cursor) SeekBefore(ctx context.Context, offset int64) bool {
	return c.usable() && c.c.SeekBefore(ctx, offset)
}

// First moves to the oldest record.
func (c *Cursor) First(ctx context.Context) bool { return c.Seek(ctx, FromStart) }

// Last moves to the newest readable record.
func (c *Cursor) Last(ctx context.Context) bool { return c.SeekBefore(ctx, math.MaxInt64) }

// Next moves to the next newer record.
func (c *Cursor) Next(ctx context.Context) bool { return c.usable() && c.c.Next(ctx) }

// Prev moves to the next older record.
func (c *Cursor) Prev(ctx context.Context) bool { return c.usable() && c.c.Prev(ctx) }

// Record returns the record that the cursor is at, or else the zero Record. Its key, value and headers are valid until
// the next seek, step or Close, and must not be changed. Use Record.Clone to keep them.
func (c *Cursor) Record() Record {
	return *c.c.Record()
}

// Err returns the error of the last seek or step, or nil.
func (c *Cursor) Err() error {
	if c.c == nil {
		return c.err
	}
	if err := c.c.Err(); err != nil {
		return fmt.Errorf("cursor: %w", err)
	}
	return nil
}

// Close lets other cursors reuse the buffers of this one, and returns nil. Later steps fail with ErrClosed. To end a
// step that waits, cancel its context.
func (c *Cursor) Close() error {
	if c.c != nil {
		c.err = c.Err()
		c.c.Release()
		c.c = nil
	}
	return nil
}

func (c *Cursor) usable() bool {
	if c.c == nil {
		c.err = errCursorClosed
	}
	return c.c != nil
}

var errCursorClosed = fmt.Errorf("step after Cursor.Close: %w", ErrClosed)
