package seglog

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/seglog/seglog/internal/linger"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// An append goes through the following steps. This file calls them in order, and no step calls an
// earlier step.
//
//  1. Parse and validate, without a lock: append_validate.go for an encoded batch,
//     append_encode.go for records.
//  2. Admit, under the append lock: admit.go.
//  3. Write, under the same lock: append_write.go.
//  4. Wait for the fsync, without the lock: finishAppend.

// appending is the state of the write path. Its lock also guards producers, epochs, admission and
// removal.
type appending struct {
	appendLock
	failed     error // first cause; once set, writing is refused
	pending    pending
	unsynced   []*segment.Segment  // segments that may hold bytes that are not on disk
	syncing    []*segment.Segment  // segments in the running fsync; the slice is reused
	sealed     []*segment.Segment  // sealed segments whose indexes may still need a trim and a sync
	tail       unwritten           // recovered; durable only after writeTail and an fsync
	unwritten  []unwritten         // rewrites that failed on a full disk; see writeAgainLocked
	replicated segment.OffsetRange // covers all offsets that AppendReplicated has written since Open
	jitter     int64               // milliseconds subtracted from segment.ms for the active segment
	lastStamp  int64               // the last LogAppendTime that was assigned
	lastClock  atomic.Int64        // see clock
	bytes      atomic.Int64        // bytes appended since Open
	later      linger.Queue        // has its own lock, which is taken before the append lock
}

// Append writes records as one batch, all of them or none, and gives them consecutive offsets. It
// returns when they are as durable as the sync policy requires. If it fails, nothing was appended
// and you may retry, unless the error matches ErrFailed: then the records may or may not be present
// after the log is reopened.
//
// A batch larger than MaxMessageBytes is refused with a *SizeError. With Compression, a batch is also
// refused if its uncompressed records exceed MaxDecompressedBytes. A log that has reached MaxBytes
// returns ErrFull; AppendContext waits instead.
//
// A record's Timestamp of 0 is replaced by the current time; record.NoTimestamp is stored as it is. A
// record's Offset is ignored. Append does not retain the slices.
//
// With AppendOptions.Producer, a batch that is sent several times is stored only once, and a batch
// that is out of sequence is refused with a *ProducerError. Records that violate the log's options
// are refused with a *RecordsError.
func (l *Log) Append(records []Record, opts *AppendOptions) (AppendResult, error) {
	return l.appendRecords(context.Background(), false, records, opts)
}

// AppendContext is like Append, but waits for free space in a log that has reached Options.MaxBytes.
// Cancelling ctx interrupts that wait and the look-up for a KeyAt condition; in both cases nothing is
// appended. Cancelling ctx does not interrupt a write or a sync.
func (l *Log) AppendContext(ctx context.Context, records []Record, opts *AppendOptions) (AppendResult, error) {
	if ctx.Err() != nil {
		return AppendResult{}, fmt.Errorf("append: %w", waiting.Err(ctx))
	}
	return l.appendRecords(ctx, true, records, opts)
}

func (l *Log) appendRecords(ctx context.Context, wait bool, records []Record, opts *AppendOptions) (AppendResult, error) {
	if l.opts.ReadOnly { // takes precedence over errors in the records
		return AppendResult{}, fmt.Errorf("append: %w", ErrReadOnly)
	}
	l.append.later.Push()
	b := encoders.Get().(*encoder)
	var at AppendResult
	batch, err := l.encode(b, records, opts.producer())
	if err == nil {
		at, err = l.admitAndWrite(ctx, wait, batch, opts)
	}
	encoders.Put(b)
	if err != nil {
		return at, fmt.Errorf("append: %w", err)
	}
	return at, nil
}

// AppendAsync is like Append, but does not wait for the disk, regardless of the sync policy. To wait,
// call the ticket's Durable method; many tickets share one sync. AppendAsync itself waits for a sync
// only when it reaches Options.FlushMessages or FlushBytes.
func (l *Log) AppendAsync(records []Record) (Ticket, error) { return l.AppendAsyncWith(records, nil) }

// AppendAsyncWith is like AppendAsync, but takes options. It ignores AppendOptions.Sync.
func (l *Log) AppendAsyncWith(records []Record, opts *AppendOptions) (Ticket, error) {
	var o AppendOptions
	if opts != nil {
		o = *opts
	}
	o.Sync = &syncNever
	at, err := l.Append(records, &o)
	return Ticket{at, l}, err
}

var syncNever = SyncNever // the address of a local variable would cause an allocation

// AppendBatch writes one encoded batch (magic 2), compressed or not, and assigns its offsets.
// It first checks the checksum, the record count, and that the records decode within
// Options.MaxDecompressedBytes and have the offset deltas 0, 1, 2 and so on.
//
// Like a broker, it sets the base offset, leader epoch, timestamp type and largest timestamp.
// It changes b in place, and does not keep it.
func (l *Log) AppendBatch(b []byte, opts *AppendOptions) (AppendResult, error) {
	o := l.settings()
	batch, err := parseBatch(b)
	if err == nil {
		err = l.validateBatch(o, batch)
	}
	if err == nil && opts != nil && opts.Recompress && o.recompresses(batch) {
		e := encoders.Get().(*encoder)
		defer encoders.Put(e)
		batch, err = l.recompress(e, o, batch)
	}
	var at AppendResult
	if err == nil {
		l.append.later.Push()
		at, err = l.admitAndWrite(context.Background(), false, batch, opts)
	}
	if err != nil {
		return at, fmt.Errorf("append batch: %w", err)
	}
	return at, nil
}

// admitAndWrite performs steps 2 to 4 for a valid batch. After an error it tries to remove the cause,
// and then retries. It waits for free space only if the argument `wait` is true.
func (l *Log) admitAndWrite(ctx context.Context, wait bool, b record.Batch, opts *AppendOptions) (at AppendResult, err error) {
	for relieved, drawn := false, false; ; {
		var key keyLookup
		if opts != nil && opts.If.onKey {
			key, err = l.lookUpKey(ctx, opts.If.key)
		}
		if err == nil {
			l.append.Lock()
			if key.watch != nil {
				l.admission.watches.Remove(key.watch) // no other append can happen before the check
			}
			at, err = l.admitAndWriteLocked(b, opts, &key)
			l.append.Unlock()
		}
		switch {
		case err == nil:
			l.notifyReplicaChanged()
			return at, l.finishAppend(at.LastOffset, opts)
		case errors.Is(err, errStale), errors.Is(err, ErrTruncated): // look the key up again
			err = nil
		case vfs.IsShortage(err) && !relieved && !errors.Is(err, ErrFailed):
			vfs.Relieve()
			err, relieved = nil, true
		case l.freedSpaceFor(err):
			err = nil
		case vfs.IsNoSpace(err) && !drawn && !errors.Is(err, ErrFailed) && l.owner != nil && l.owner.drawOnReserve(err):
			err, drawn = nil, true
		case errors.Is(err, ErrFull) && wait:
			err = l.WaitForRoom(ctx, b.Size())
		case errors.Is(err, ErrFull):
			err = l.reclaimSpace(ctx, b.Size())
		}
		if err != nil {
			return AppendResult{}, err
		}
	}
}

// admitAndWriteLocked is the part of an append that holds the lock. key is needed only for a KeyAt
// condition.
func (l *Log) admitAndWriteLocked(b record.Batch, opts *AppendOptions, key *keyLookup) (AppendResult, error) {
	var w write // filled in place: copying a literal measurably slows small appends
	if first, err := l.admitLocked(&w, b, opts, key); err != nil || first.Duplicate {
		return first, err
	}
	if err := l.epochs.Begin(l.epochs.Current(), w.first); err != nil {
		return AppendResult{}, err
	}
	if err := l.writeLocked(&w); err != nil {
		return AppendResult{}, l.noteFull(err)
	}
	return AppendResult{BaseOffset: w.first, LastOffset: w.LastOffset, Timestamp: w.MaxTimestamp}, nil
}

// waits reports whether an append may wait for durability.
func (l *Log) waits(opts *AppendOptions) bool {
	o := l.settings()
	return opts.sync(o.Sync) != SyncNever || o.FlushMessages > 0 || o.FlushBytes > 0
}

// finishAppend runs after an append has released the lock. It enforces the open-file limit, starts
// retention after a roll, and waits for durability if the sync policy or a flush limit requires it.
func (l *Log) finishAppend(lastOffset int64, opts *AppendOptions) error {
	l.closeExcessFiles() // the append may have opened the active segment, or a new one
	if l.maintain.rolled.Load() {
		l.retainAfterRoll()
	}
	if opts.sync(l.settings().Sync) != SyncNever {
		return l.commitDurably(lastOffset + 1)
	}
	if l.syncDue(lastOffset) { // the flush limits are about the local disk
		return l.commitLocally(lastOffset + 1)
	}
	return nil
}
