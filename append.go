package seglog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/epochs"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/linger"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the appends of records and of the markers that end a transaction, and their options.

// An append goes through the following steps. This file calls them in order, and no step calls an
// earlier step.
//
//  1. Parse and validate, without a lock: append_encode.go.
//  2. Admit, under the append lock: admit.go.
//  3. Write, under the same lock: the second half of this file.
//  4. Wait for the fsync, without the lock: finishAppend.

// appending is the state of the write path. Its lock also guards writes, producers, epochs, admission
// and removal.
type appending struct {
	appendLock
	replicated segment.OffsetRange // covers all offsets that AppendReplicated has written since Open
	begun      bool                // the manifest names this open as a writer
	jitter     int64               // milliseconds subtracted from segment.ms for the active segment
	lastStamp  int64               // the last LogAppendTime that was assigned
	lastClock  atomic.Int64        // see clock
	later      linger.Queue        // has its own lock, which is taken before the append lock

	// fileError is the error with which the log's files refused an append, until a later append is written. Such
	// an append leaves nothing to ship and does not fail the log, so only this tells a writer to ask for a standby.
	fileError atomic.Pointer[error]
}

// Append writes records as one batch, all of them or none, and gives them consecutive offsets. It
// returns when they are as durable as the sync policy requires. If it fails, nothing was appended
// and you may retry, unless the error matches ErrUnconfirmed. Then the records were written, and a retry
// can store them twice: call UnconfirmedError.Wait instead. This holds for all methods that append.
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
		at, err = l.admitAndWrite(ctx, wait, batch, b.MinTimestamp(), opts)
	}
	encoders.Put(b)
	if err != nil {
		return at, fmt.Errorf("append: %w", err)
	}
	return at, nil
}

// AppendAsync is like Append, but does not wait for the disk, regardless of the sync policy. To wait,
// call the ticket's Durable method; many tickets share one sync. AppendAsync itself waits for a sync
// only when it reaches Options.FlushMessages or FlushBytes, when it is the first write after Open, and when
// it writes the first record to an empty log with Options.Replicated.
func (l *Log) AppendAsync(records []Record) (Ticket, error) { return l.AppendAsyncWith(records, nil) }

// AppendAsyncWith is like AppendAsync, but takes options. It ignores AppendOptions.Sync.
func (l *Log) AppendAsyncWith(records []Record, opts *AppendOptions) (Ticket, error) {
	var o AppendOptions
	if opts != nil {
		o = *opts
	}
	o.Sync = &syncNever
	generation := l.generation()
	at, err := l.Append(records, &o)
	return Ticket{at, l, generation}, err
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
	var oldest int64
	if err == nil {
		oldest, err = l.validateBatch(o, batch)
	}
	if err == nil && opts != nil && opts.Recompress && o.recompresses(batch) {
		e := encoders.Get().(*encoder)
		defer encoders.Put(e)
		batch, err = l.recompress(e, o, batch)
	}
	var at AppendResult
	if err == nil {
		l.append.later.Push()
		at, err = l.admitAndWrite(context.Background(), false, batch, oldest, opts)
	}
	if err != nil {
		return at, fmt.Errorf("append batch: %w", err)
	}
	return at, nil
}

// admitAndWrite performs steps 2 to 4 for a valid batch, whose records had no timestamp below `oldest`. For the
// argument `wait`, see retryWrite.
func (l *Log) admitAndWrite(ctx context.Context, wait bool, b record.Batch, oldest int64, opts *AppendOptions) (AppendResult, error) {
	t := l.newTicket()
	err := l.retryWrite(ctx, wait, func() (size int, err error) {
		var key keyLookup
		switch {
		case opts == nil:
		case opts.If.onKey:
			key, err = l.lookUpKey(ctx, opts.If.key)
		case opts.If.since != nil:
			key, err = l.lookUpSince(ctx, &opts.If)
		}
		if err != nil {
			return 0, err
		}
		l.append.Lock()
		l.unwatchLocked(&key) // no other append can happen before the check
		t.AppendResult, err = l.admitAndWriteLocked(b, oldest, opts, &key)
		l.append.Unlock()
		return b.Size(), err
	})
	if err != nil {
		return AppendResult{}, err
	}
	l.notifyReplicaChanged()
	return t.AppendResult, l.finishAppend(&t, opts)
}

// retryWrite is the retry loop of all appends. It calls write, which returns the size of its batch, until that
// succeeds or the cause of its error cannot be removed. It waits for room below MaxBytes only if `wait` is true.
// The caller holds no lock.
func (l *Log) retryWrite(ctx context.Context, wait bool, write func() (size int, err error)) error {
	var closedFiles, usedReserve bool
	for {
		size, err := write()
		switch {
		case err == nil, errors.Is(err, ErrFailed):
			return err
		case errors.Is(err, errStale), errors.Is(err, ErrTruncated): // the key of a condition is looked up again
		case errors.Is(err, epochs.ErrRelabel):
			if err := l.relabel(); err != nil {
				return err
			}
		case vfs.IsShortage(err) && !closedFiles:
			vfs.Relieve()
			closedFiles = true
		case l.freedSpaceFor(err):
		case vfs.IsNoSpace(err) && !usedReserve && l.owner != nil && l.owner.DrawOnReserve(err):
			usedReserve = true
		case errors.Is(err, ErrFull):
			makeRoom := l.reclaimSpace
			if wait {
				makeRoom = l.Hooks().WaitForRoom
			}
			if err := makeRoom(ctx, size); err != nil {
				return err
			}
		default:
			l.noteFileError(err)
			return err
		}
	}
}

// noteFileError records the error of an append if the log's files caused it. A lack of space or of file
// descriptors does not count.
func (l *Log) noteFileError(err error) {
	if vfs.IsNoSpace(err) || vfs.IsShortage(err) || errors.Is(err, ErrRemoteUnavailable) {
		return
	}
	if vfs.IsFileError(err) || errors.Is(err, ErrMoved) {
		l.append.fileError.Store(&err)
	}
}

// admitAndWriteLocked is the part of an append that holds the lock. key is needed only for a KeyAt
// condition.
func (l *Log) admitAndWriteLocked(b record.Batch, oldest int64, opts *AppendOptions, key *keyLookup) (AppendResult, error) {
	var w write // filled in place: copying a literal measurably slows small appends
	if first, err := l.admitLocked(&w, b, opts, key); err != nil || first.Duplicate {
		return first, err
	}
	if err := l.epochs.BeforeAppend(w.first); err != nil {
		return AppendResult{}, err
	}
	w.times.Oldest, w.times.Newest = oldest, w.MaxTimestamp
	if b.TimestampType() == record.LogAppendTime {
		w.times.Oldest = w.MaxTimestamp
	}
	if err := l.writeLocked(&w); err != nil {
		return AppendResult{}, l.noteFull(err)
	}
	return w.result(), nil
}

// waits reports whether an append may wait for durability.
func (l *Log) waits(opts *AppendOptions) bool {
	o := l.settings()
	return opts.sync(o.Sync) != SyncNever || o.FlushMessages > 0 || o.FlushBytes > 0
}

// finishAppend runs after an append has released the lock. It enforces the open-file limit, starts
// retention after a roll, and waits for durability if the sync policy or a flush limit requires it.
// Each of its errors matches ErrUnconfirmed.
func (l *Log) finishAppend(t *Ticket, opts *AppendOptions) error {
	l.closeExcessFiles() // the append may have opened the active segment, or a new one
	if l.maintain.rolled.Load() {
		l.retainAfterRoll()
	}
	if opts.sync(l.settings().Sync) != SyncNever {
		return t.unconfirmed(l.commitDurably(t.LastOffset + 1))
	}
	if l.syncDue(t.LastOffset) { // the flush limits are about the local disk
		return t.unconfirmed(l.commitLocally(t.LastOffset + 1))
	}
	return nil
}

// write is a set of batches to append, with the metadata extracted from them.
type write struct {
	segment.Set
	first     int64                 // offset of the first record
	waits     bool                  // the caller may wait for durability
	plain     int64                 // the number of data records outside transactions
	hasData   bool                  // not all batches are control batches; only for replicated batches
	times     manifest.Times        // of the records; its offsets are set when the set is written
	mistimed  bool                  // a batch lacks its largest timestamp; only for replicated batches
	untimed   bool                  // the timestamps of some records were not decoded
	hasGaps   bool                  // offsets are skipped between its batches; only for replicated batches
	producers []producerstate.Batch // the batches that have a producer id
	epochs    leaderepoch.Starts    // where leader epochs start; only for replicated batches
}

func (w *write) result() AppendResult {
	return AppendResult{BaseOffset: w.first, LastOffset: w.LastOffset, Timestamp: w.MaxTimestamp}
}

// writeLocked rolls the segment if needed, writes the set and publishes it. The log must be writable.
func (l *Log) writeLocked(w *write) error {
	if err := w.fits(l.settings().SegmentBytes); err != nil {
		return err
	}
	if err := l.readyLocked(w); err != nil {
		return err
	}
	if len(w.producers) > 0 {
		w.Aborted = replay.AbortedIn(l.producers.Manager, w.producers)
	}
	if len(w.Aborted) > 0 {
		if err := l.txnIndexes.ListActive(); err != nil {
			return err
		}
	}
	active := l.set().Active
	w.Journaled = l.sync.journal.Follows(active.Base())
	if err := active.AppendValidated(&w.Set); err != nil {
		return l.writeFailedLocked(active, w, err)
	}
	l.writtenLocked(active, w)
	if l.files.Points.Due(len(w.Bytes)) {
		l.savePointLocked()
	}
	return nil
}

// fits refuses a set that no segment can hold.
func (w *write) fits(segmentBytes int64) error {
	switch {
	case w.LastOffset < w.first || w.LastOffset == math.MaxInt64:
		// The new log end, LastOffset+1, must fit in an int64 too.
		return fmt.Errorf("%w: the offsets after %d would overflow", ErrUnexpectedOffset, w.first)
	case int64(len(w.Bytes)) > segmentBytes:
		return fmt.Errorf("%w (Options.SegmentBytes)", &SizeError{ErrSetTooLarge, len(w.Bytes), int(segmentBytes)})
	case w.LastOffset-w.first > math.MaxInt32:
		return fmt.Errorf("%w: %w: offsets %d to %d", ErrUnexpectedOffset, segment.ErrOffsetOverflow, w.first, w.LastOffset)
	}
	return nil
}

// readyLocked prepares for a write: it finishes deferred writes, reopens an idle active segment and
// rolls if needed.
func (l *Log) readyLocked(w *write) error {
	if w.waits { // detect a full disk before the records are in the log
		if err := l.writeTailLocked(); err != nil {
			return err
		}
	}
	if !l.append.begun { // first, so that a reader which finds the log open also finds its writer
		l.append.begun = true
		l.files.Note(manifest.BeginWriter(l.writes.End()))
	}
	if err := l.writePendingStateLocked(); err != nil {
		return err
	}
	if err := l.files.End.BeforeAppend(w.hasGaps || w.first > l.writes.End()); err != nil {
		return err
	}
	if err := l.wakeLocked(); err != nil {
		return err
	}
	return l.maybeRollLocked(&w.Set, w.first)
}

// writeFailedLocked cleans up after a failed write. It fsyncs the rollback, because a power loss could otherwise
// restore records that the caller was told are not stored. If the rollback fails, so does the log.
func (l *Log) writeFailedLocked(active *segment.Segment, w *write, err error) error {
	if !errors.Is(err, segment.ErrAppendNotUndone) {
		if failed := active.Sync(); failed != nil {
			err = fmt.Errorf("%w: %w: %w", err, segment.ErrAppendNotUndone, failed)
		}
	}
	if errors.Is(err, segment.ErrAppendNotUndone) {
		t := l.newTicket()
		t.AppendResult = w.result()
		return t.unconfirmed(l.failLocked(err))
	}
	l.sync.journal.Interrupt()
	return err
}

// writtenLocked updates the log's state for a written set, and makes the set visible to readers.
func (l *Log) writtenLocked(active *segment.Segment, w *write) {
	before := l.writes.End()
	l.queueSyncLocked(before)
	l.applyLocked(w.producers, w.LastOffset+1)
	if l.append.beforeUnlock != nil { // a backup must have the records before it has anything that a reader did with them
		l.settleLocked(w.LastOffset + 1)
	}
	if w.plain == w.LastOffset+1-w.first {
		l.reader.Appended(w.first, w.LastOffset+1)
	}
	if !w.untimed {
		w.times.First, w.times.Next = before, w.LastOffset+1
		l.reader.AppendedTimes(w.times, len(w.Bytes))
	}
	l.writes.Wrote(active, w.LastOffset+1, len(w.Bytes))
	if l.shipping.sync {
		l.shipping.to.NoteAppend()
	}
	if stream := l.sync.journal; stream != nil {
		stream.Add(journal.Write{Segment: active.Base(), Position: active.End() - int64(len(w.Bytes)), Bytes: w.Bytes, From: before, To: w.LastOffset + 1})
	}
	if watches := &l.admission.watches; watches.Any() {
		watches.Note(w.Bytes, &l.producers.control)
		l.admission.aborts += int64(len(w.Aborted))
	}
	if l.append.fileError.Load() != nil { // a load costs less than a store
		l.append.fileError.Store(nil)
	}
	l.advanced()
}

// noteFull returns err unchanged. On ENOSPC it sets diskFull, so that the next DeleteBefore removes
// files immediately instead of in the background.
func (l *Log) noteFull(err error) error {
	if err != nil && vfs.IsNoSpace(err) {
		l.removal.diskFull.Store(true)
	}
	return err
}

// AppendOptions are choices for one append. nil means none.
type AppendOptions struct {
	// Sync overrides Options.Sync if not nil.
	Sync *SyncPolicy
	// Producer makes Append idempotent or transactional. AppendBatch reads it from the batch.
	Producer *Producer
	// LeaderEpoch, if not nil, must equal the log's current epoch; otherwise the error is an
	// *EpochError. AppendReplicated also accepts a newer epoch.
	LeaderEpoch *int32
	// CoordinatorEpoch applies to transaction markers. The log refuses a marker if this epoch is
	// older than the last coordinator epoch recorded for the producer.
	CoordinatorEpoch int32
	// If makes the append conditional; see EndsAt, KeyAt and UnchangedSince. When the condition does not hold, the
	// error matches ErrConflict. AppendReplicated and transaction markers do not accept a condition.
	If Condition
	// MaxProducers, if above 0, limits the number of producers that the log tracks. At the limit the
	// log first forgets producers that have been idle for 15 minutes. If it is still at the limit, it
	// refuses a new idempotent producer with ErrTooManyProducers.
	MaxProducers int
	// FirstSequence, if not nil, is the sequence number that the first batch of an unknown producer
	// must have. By default, a log that never had a record requires sequence 0, and any other log
	// accepts any sequence.
	FirstSequence *int32
	// Recompress makes AppendBatch re-encode the batch as a broker does: with the codec
	// Options.Compression, or without compression if Options.Uncompressed is set. MaxMessageBytes
	// then applies to both the original and the re-encoded batch. If the log sets neither option, the
	// batch is stored unchanged.
	Recompress bool
	// ShipAfterSync makes a shipment to the remote store wait until the batch is on the local disk. Without it,
	// the store can get a batch that a power loss then removes from the log. Use it for a decision that must be
	// the same in both, such as the commit of a transaction.
	ShipAfterSync bool
}

// unconditional returns an error if o.If is set. Appends that do not support conditions call it.
func (o *AppendOptions) unconditional() error {
	if o == nil || o.If == (Condition{}) {
		return nil
	}
	return &OptionError{Field: "If", Value: "set", Want: "none for replicated batches and transaction markers"}
}

func (o *AppendOptions) firstSequence() *int32 {
	if o == nil {
		return nil
	}
	return o.FirstSequence
}

func (o *AppendOptions) producer() *Producer {
	if o == nil {
		return nil
	}
	return o.Producer
}

func (o *AppendOptions) coordinatorEpoch() int32 {
	if o == nil {
		return 0
	}
	return o.CoordinatorEpoch
}

func (o *AppendOptions) leaderEpoch() *int32 {
	if o == nil {
		return nil
	}
	return o.LeaderEpoch
}

// check rejects option values that are out of range.
func (o *AppendOptions) check() error {
	if o == nil || o.Sync == nil {
		return nil
	}
	return inRange("Sync", *o.Sync, SyncAlways, SyncNever)
}

func (o *AppendOptions) sync(log SyncPolicy) SyncPolicy {
	if o != nil && o.Sync != nil {
		return *o.Sync
	}
	return log
}

// TransactionResult is how a transaction ends.
type TransactionResult int8

const (
	// Abort hides the records of the transaction from readers of committed records.
	Abort TransactionResult = iota
	// Commit makes the records of the transaction visible to readers of committed records.
	Commit
)

func (r TransactionResult) String() string {
	switch r {
	case Abort:
		return "abort"
	case Commit:
		return "commit"
	}
	return fmt.Sprintf("TransactionResult(%d)", int8(r))
}

// EndTransaction writes the marker that ends the open transaction of producer p, and returns the
// marker's offset. Only p.ID and p.Epoch are used. As on a broker, the marker is written even if no
// transaction is open. The call is refused if the producer was fenced by a newer epoch, or if a
// coordinator with a newer epoch has already written a marker for the producer.
func (l *Log) EndTransaction(p Producer, result TransactionResult, opts *AppendOptions) (AppendResult, error) {
	marker, err := l.endMarker(p.ID, p.Epoch, result, opts.coordinatorEpoch())
	if err == nil {
		err = l.settings().batchFits(marker)
	}
	var at AppendResult
	if err == nil {
		at, err = l.admitAndWrite(context.Background(), false, marker, marker.MaxTimestamp(), opts)
	}
	if err != nil {
		return at, fmt.Errorf("%s transaction of producer %d: %w", result, p.ID, err)
	}
	return at, nil
}

// endMarker builds the batch that ends a transaction. It gets the append time like any other batch
// (LogValidator.assignOffsetsNonCompressed).
func (l *Log) endMarker(id int64, epoch int16, result TransactionResult, coordinatorEpoch int32) (record.Batch, error) {
	m := record.EndTxnMarker{CoordinatorEpoch: coordinatorEpoch}
	switch result {
	case Abort:
		m.Type = record.Abort
	case Commit:
		m.Type = record.Commit
	default:
		return record.Batch{}, invalid(fmt.Errorf("a transaction ends with %d or %d", Abort, Commit))
	}
	if id < 0 || epoch < 0 || coordinatorEpoch < 0 {
		return record.Batch{}, invalid(fmt.Errorf("producer %d, epoch %d, coordinator epoch %d: want 0 or above", id, epoch, coordinatorEpoch))
	}
	bytes, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{
		Timestamp: time.Now().UnixMilli(), ProducerID: id, ProducerEpoch: epoch, Marker: m,
	})
	if err != nil {
		return record.Batch{}, invalid(err)
	}
	b, err := record.Parse(bytes)
	if err == nil && l.settings().TimestampType == record.LogAppendTime {
		err = b.SetMaxTimestamp(record.LogAppendTime, b.MaxTimestamp())
	}
	return b, err
}

// AbortTransaction aborts a hanging transaction, which would otherwise block ReadCommitted readers
// for ever. First make sure that no producer or coordinator is going to end the transaction.
// AbortTransaction returns ErrNoTransaction if the producer has no open transaction.
func (l *Log) AbortTransaction(producerID int64, opts *AppendOptions) (AppendResult, error) {
	t := l.newTicket()
	err := l.retryWrite(context.Background(), false, func() (size int, err error) {
		l.append.Lock()
		defer l.append.Unlock()
		t.AppendResult, err = l.abortTransactionLocked(producerID, opts)
		return 0, err // MaxBytes does not apply to a marker
	})
	if err == nil {
		l.notifyReplicaChanged()
		err = l.finishAppend(&t, opts)
	}
	if err != nil {
		return t.AppendResult, fmt.Errorf("abort transaction of producer %d: %w", producerID, err)
	}
	return t.AppendResult, nil
}

// abortTransactionLocked writes the ABORT marker. It uses the producer's last coordinator epoch,
// unless opts has a newer coordinator epoch.
func (l *Log) abortTransactionLocked(producerID int64, opts *AppendOptions) (AppendResult, error) {
	if err := l.writableLocked(); err != nil {
		return AppendResult{}, err
	}
	known, found := l.producers.Producer(producerID)
	if !found || !known.HasOpenTxn() {
		return AppendResult{}, ErrNoTransaction
	}
	marker, err := l.endMarker(producerID, known.ProducerEpoch, Abort, max(opts.coordinatorEpoch(), known.CoordinatorEpoch))
	if err != nil {
		return AppendResult{}, err
	}
	return l.admitAndWriteLocked(marker, marker.MaxTimestamp(), opts, nil)
}
