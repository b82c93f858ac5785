package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/linger"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// appending is the state of the write path. Its lock also guards producers, epochs, admission and
// removal.
type appending struct {
	sync.Mutex
	failed     error // first cause; once set, writing is refused
	pending    pending
	unsynced   []*segment.Segment  // may hold bytes that are not on disk
	syncing    []*segment.Segment  // taken by the running fsync; reused for the next one
	sealed     []*segment.Segment  // their indexes may not be trimmed and on disk
	tail       unwritten           // recovered; durable only after writeTail and an fsync
	unwritten  []unwritten         // rewrites that failed on a full disk; see writeAgainLocked
	replicated segment.OffsetRange // spans what AppendReplicated has written since the open
	jitter     int64               // ms taken off segment.ms for the active segment
	lastStamp  int64               // last append time given out
	lastClock  atomic.Int64        // see clock
	bytes      atomic.Int64        // appended since the open
	later      linger.Queue        // has its own lock, which is taken before this one
}

// AppendOptions are choices for one append. nil means none.
type AppendOptions struct {
	// Sync overrides Options.Sync if not nil.
	Sync *SyncPolicy
	// Producer makes Append idempotent or transactional. AppendBatch reads it from the batch.
	Producer *Producer
	// LeaderEpoch, if not nil, must be the log's current epoch, or the error is an
	// *EpochError. AppendReplicated also accepts a newer one.
	LeaderEpoch *int32
	// CoordinatorEpoch is for transaction markers. The log refuses an epoch older than the
	// last one that it saw for the producer.
	CoordinatorEpoch int32
	// If makes the append conditional; see EndsAt and KeyAt. If the condition does not
	// hold, the error is a *ConflictError. AppendReplicated and transaction markers take none.
	If Condition
	// MaxProducers, if above 0, refuses a new idempotent producer with ErrTooManyProducers
	// when the log knows so many. The log first forgets those idle for 15 minutes.
	MaxProducers int
	// FirstSequence, if not nil, is the sequence at which a producer that the log does not know
	// must begin. By default that is 0 in a log that never had a record, and any in others.
	FirstSequence *int32
	// Recompress makes AppendBatch store the batch as a broker does: in the codec of
	// Options.Compression, or in none with Options.Uncompressed. MaxMessageBytes then applies to
	// the batch both before and after. If the log sets neither option, the batch stays as it is.
	Recompress bool
}

// unconditional rejects If, for the kinds of append that do not check conditions.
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

// encoder is the pooled scratch state of one Append.
type encoder struct {
	record.Builder
	producer record.Producer
}

var encoders = sync.Pool{New: func() any { return new(encoder) }}

// Append writes records as one batch, all of them or none, and gives them consecutive offsets. It
// returns when they are as durable as the sync policy requires. If it fails, nothing was appended
// and you may retry, unless the error matches ErrFailed: then the records may or may not be present
// after the log is reopened.
//
// A batch larger than MaxMessageBytes is refused with a *SizeError. With Compression, so is one
// whose uncompressed records exceed MaxDecompressedBytes. A log that has reached MaxBytes returns
// ErrFull; AppendContext waits instead.
//
// A Timestamp of 0 is replaced by the present time; record.NoTimestamp stays.
// Offset is ignored. The slices are not kept.
//
// With AppendOptions.Producer the batch is stored once, however often it is sent, and only in
// sequence order: otherwise the error is a *ProducerError. Records that the log's options do not
// allow give a *RecordsError.
func (l *Log) Append(records []Record, opts *AppendOptions) (AppendResult, error) {
	return l.appendRecords(context.Background(), false, records, opts)
}

// AppendContext is like Append, but waits for free space in a log that has reached
// Options.MaxBytes. ctx ends that wait and the look-up of a KeyAt condition; nothing is appended
// then. It does not interrupt a write or a sync.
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
		at, err = l.appendAdmitted(ctx, wait, batch, opts)
	}
	encoders.Put(b)
	if err != nil {
		return at, fmt.Errorf("append: %w", err)
	}
	return at, nil
}

// AppendAsync is Append without the wait for the disk, under any sync policy. The ticket's
// Durable method waits, and many tickets share a sync. Only an append that reaches
// Options.FlushMessages or FlushBytes waits itself.
func (l *Log) AppendAsync(records []Record) (Ticket, error) { return l.AppendAsyncWith(records, nil) }

// AppendAsyncWith is AppendAsync with options. It ignores AppendOptions.Sync.
func (l *Log) AppendAsyncWith(records []Record, opts *AppendOptions) (Ticket, error) {
	var o AppendOptions
	if opts != nil {
		o = *opts
	}
	o.Sync = &syncNever
	at, err := l.Append(records, &o)
	return Ticket{at, l}, err
}

var syncNever = SyncNever // a local one would be allocated

// clock returns the current time in milliseconds. Reading the clock costs as much as the checksum
// of a small batch, so clock reuses the last reading if no record is newer than it, no record needs
// a timestamp assigned, and TimestampBeforeMax is unlimited.
func (l *Log) clock(o *Options, records []Record) int64 {
	last := l.append.lastClock.Load()
	known := o.TimestampType == record.CreateTime && o.TimestampBeforeMax == noTimeLimit
	for i := 0; known && i < len(records); i++ {
		at := records[i].Timestamp
		known = at != 0 && at <= last
	}
	if known {
		return last
	}
	now := time.Now().UnixMilli()
	l.append.lastClock.Store(now)
	return now
}

func (l *Log) encode(b *encoder, records []Record, p *Producer) (record.Batch, error) {
	settings := l.settings()
	var rules rules
	rules.set(settings, l.clock(settings, records))
	if err := settings.recordsFit(records, rules.now); err != nil {
		return record.Batch{}, err
	}
	o := record.BuilderOptions{
		Codec:         settings.Compression,
		Level:         settings.CompressionLevel,
		TimestampType: settings.TimestampType,
		LogAppendTime: rules.now,
		LeaderEpoch:   l.opts.LeaderEpoch, // the present one is stamped later
	}
	if p != nil {
		b.producer = record.Producer{ID: p.ID, Epoch: p.Epoch, BaseSequence: p.Sequence}
		o.Producer = &b.producer
		o.Transactional = p.Transactional
	}
	b.Reset(o)
	for i := range records {
		r := &records[i]
		if r.Timestamp == 0 {
			r = &Record{Timestamp: rules.now, Key: r.Key, Value: r.Value, Headers: r.Headers}
		}
		if err := settings.recordFits(o.Codec, r); err != nil {
			return record.Batch{}, err
		}
		rules.check(i, r)
		if err := b.Append(*r); err != nil {
			return record.Batch{}, invalid(err)
		}
	}
	if err := rules.err(); err != nil {
		return record.Batch{}, err
	}
	bytes, err := b.Build()
	if err != nil {
		return record.Batch{}, invalid(err)
	}
	return record.Parse(bytes)
}

// AppendBatch writes one encoded batch (magic 2), compressed or not, and assigns its offsets.
// It first checks the checksum, the record count, and that the records decode within
// Options.MaxDecompressedBytes and have the offset deltas 0, 1, 2 and so on.
//
// Like a broker, it sets the base offset, leader epoch, timestamp type and largest timestamp.
// It changes b in place, and does not keep it.
func (l *Log) AppendBatch(b []byte, opts *AppendOptions) (AppendResult, error) {
	batch, err := record.Parse(b)
	if err == nil && len(b) != batch.Size() {
		err = fmt.Errorf("%d bytes follow the batch", len(b)-batch.Size())
	}
	if err == nil {
		if err := l.fits(batch); err != nil { // before anything is decompressed
			return AppendResult{}, fmt.Errorf("append batch: %w", err)
		}
		err = l.validate(batch)
	}
	if errors.Is(err, record.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrMessageTooLarge, err)
	}
	if err != nil {
		return AppendResult{}, fmt.Errorf("append batch: %w", invalid(err))
	}
	if o := l.settings(); opts != nil && opts.Recompress && o.recompresses(batch) {
		e := encoders.Get().(*encoder)
		defer encoders.Put(e)
		if batch, err = l.recompress(e, o, batch); err != nil {
			return AppendResult{}, fmt.Errorf("append batch: %w", err)
		}
	}
	l.append.later.Push()
	at, err := l.appendAdmitted(context.Background(), false, batch, opts)
	if err != nil {
		return at, fmt.Errorf("append batch: %w", err)
	}
	return at, nil
}

// validate checks a pre-built batch as Kafka's LogValidator.java does, and sets its timestamp type
// and largest timestamp.
func (l *Log) validate(b record.Batch) error {
	switch {
	case b.Magic() != record.MagicV2:
		return fmt.Errorf("magic %d, want %d: %w", b.Magic(), record.MagicV2, record.ErrUnsupported)
	case b.Count() <= 0 || int64(b.Count()) != int64(b.LastOffsetDelta())+1:
		return fmt.Errorf("%d records, last offset delta %d", b.Count(), b.LastOffsetDelta())
	case b.IsControl():
		return errors.New("control batches are not appended this way")
	case b.HasProducerID() && b.BaseSequence() < 0:
		return fmt.Errorf("producer %d with base sequence %d", b.ProducerID(), b.BaseSequence())
	}
	it := l.iterator(true)
	defer putIterator(it)
	if err := b.Check(); err != nil {
		return err
	}
	settings := l.settings()
	newest, err := settings.validateRecords(b, it)
	// Verify decodes the batch a second time. It runs only to name what is wrong, or
	// for a base offset that could overflow.
	if base := b.BaseOffset(); err != nil || base < 0 || base > math.MaxInt64/2 {
		err = cmp.Or(b.Verify(it), err)
	}
	if err != nil {
		return err
	}
	if settings.TimestampType == record.LogAppendTime {
		return b.SetMaxTimestamp(record.LogAppendTime, time.Now().UnixMilli())
	}
	return b.SetMaxTimestamp(record.CreateTime, newest)
}

// validateRecords returns the newest timestamp.
func (o *Options) validateRecords(b record.Batch, it *record.Iterator) (int64, error) {
	newest := record.NoTimestamp
	if err := it.Reset(b); err != nil {
		return newest, err
	}
	var rules rules
	rules.set(o, time.Now().UnixMilli())
	if b.TimestampType() == record.LogAppendTime {
		rules.stamped()
	}
	if b.Codec() == record.None || o.MaxDecompressedRecordBytes <= 0 {
		if all, ok := it.Skim(); ok && rules.allow(all) {
			return all.Newest, rules.err()
		}
	}
	for i := 0; it.Next(); i++ {
		r := it.Record()
		if r.Offset != b.BaseOffset()+int64(i) {
			return newest, fmt.Errorf("record %d has offset delta %d", i, r.Offset-b.BaseOffset())
		}
		if err := o.recordFits(b.Codec(), r); err != nil {
			return newest, err
		}
		rules.check(i, r)
		newest = max(newest, r.Timestamp)
	}
	if err := it.Err(); err != nil {
		return newest, err
	}
	return newest, rules.err()
}

// fits returns an error if the batch exceeds MaxMessageBytes.
func (l *Log) fits(b record.Batch) error {
	if limit := l.settings().MaxMessageBytes; b.Size() > limit {
		return tooLarge(int64(b.Size()), int64(limit), "MaxMessageBytes")
	}
	return nil
}

func (l *Log) appendAssignedLocked(b record.Batch, opts *AppendOptions) (AppendResult, error) {
	if err := opts.check(); err != nil {
		return AppendResult{}, err
	}
	if err := l.writableLocked(); err != nil {
		return AppendResult{}, err
	}
	if err := l.fenceLocked(opts.leaderEpoch(), false); err != nil {
		return AppendResult{}, err
	}
	base := l.end.Load()
	b.SetBaseOffset(base)
	b.SetLeaderEpoch(l.epochs.Current())
	if b.TimestampType() == record.LogAppendTime { // the setting may have changed since
		if err := l.stampLocked(b); err != nil {
			return AppendResult{}, err
		}
	}
	var w write // filled in place: copying a literal measurably slows small appends
	w.first, w.waits, w.Bytes = base, l.waits(opts), b.Bytes()
	w.LastOffset, w.MaxTimestamp = b.LastOffset(), b.MaxTimestamp()
	w.OffsetOfMaxTimestamp = w.LastOffset
	if b.HasProducerID() {
		origin := producerstate.Client
		if b.IsControl() {
			origin = producerstate.Coordinator
		}
		d, verdict, err := l.checkProducerLocked(b, origin, opts.firstSequence())
		if err == nil && opts != nil {
			err = l.producers.MakeRoom(d, opts.MaxProducers)
		}
		if err != nil {
			return AppendResult{}, err
		}
		if verdict.Duplicate {
			return AppendResult{verdict.BaseOffset, verdict.LastOffset, verdict.Timestamp, true}, nil
		}
		l.producers.one[0] = d
		w.producers = l.producers.one[:]
	}
	if opts != nil || l.settings().MaxBytes != 0 {
		if err := l.admitLocked(b, opts); err != nil {
			return AppendResult{}, err
		}
	}
	if err := l.epochs.Begin(l.epochs.Current(), base); err != nil {
		return AppendResult{}, err
	}
	if err := l.writeLocked(&w); err != nil {
		return AppendResult{}, l.noteFull(err)
	}
	return AppendResult{BaseOffset: base, LastOffset: w.LastOffset, Timestamp: w.MaxTimestamp}, nil
}

// stampLocked keeps append times monotonic. Two appends may read the clock in one order, outside
// the lock, and then take the lock in the other order.
func (l *Log) stampLocked(b record.Batch) error {
	if ts := b.MaxTimestamp(); ts > l.append.lastStamp {
		l.append.lastStamp = ts
		return nil
	}
	return b.SetMaxTimestamp(record.LogAppendTime, l.append.lastStamp)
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
	if opts.sync(l.settings().Sync) == SyncNever && !l.syncDue(lastOffset) {
		return nil
	}
	return l.commit(lastOffset + 1)
}

// AppendReplicated writes batches with the offsets and leader epochs that they have, for
// followers and restores. Their offsets must rise, from the log end or above. It writes all of
// them or none.
//
// It refuses a partial batch at the end of b, unlike a Kafka follower, and a batch that
// decompresses to more than MaxDecompressedBytes (record.ErrTooLarge). It checks nothing else
// about records, sequences or transactions.
func (l *Log) AppendReplicated(b []byte, opts *AppendOptions) (AppendResult, error) {
	at, err := l.appendReplicated(b, opts)
	if err != nil {
		return AppendResult{}, fmt.Errorf("append replicated: %w", err)
	}
	return at, nil
}

func (l *Log) appendReplicated(b []byte, opts *AppendOptions) (AppendResult, error) {
	if err := errors.Join(opts.check(), opts.unconditional()); err != nil {
		return AppendResult{}, err
	}
	w, err := l.analyze(b)
	if err != nil {
		return AppendResult{}, err
	}
	w.waits = l.waits(opts)
	l.append.later.Push()
	l.append.Lock()
	if err = l.fenceLocked(opts.leaderEpoch(), true); err == nil {
		err = l.writeReplicatedLocked(w)
	}
	l.append.Unlock()
	if err != nil && l.freedSpaceFor(err) {
		return l.appendReplicated(b, opts)
	}
	if err != nil {
		return AppendResult{}, err
	}
	at := AppendResult{BaseOffset: w.first, LastOffset: w.LastOffset, Timestamp: w.MaxTimestamp}
	return at, l.finishAppend(w.LastOffset, opts)
}

func (l *Log) writeReplicatedLocked(w write) error {
	if end := l.end.Load(); w.first < end {
		return &AppendOffsetError{FirstOffset: w.first, LastOffset: w.LastOffset, Want: end}
	}
	if err := l.writableLocked(); err != nil {
		return err
	}
	err := l.epochs.Replicate(w.epochs, l.end.Load(), func() error { return l.noteFull(l.writeLocked(&w)) })
	if r := &l.append.replicated; err == nil {
		if r.Next <= r.First {
			r.First = w.first
		}
		r.Next = w.LastOffset + 1
	}
	return err
}

// write is a set of batches to append, with the metadata extracted from them.
type write struct {
	segment.Set
	first     int64                 // offset
	waits     bool                  // the caller may wait for durability
	producers []producerstate.Batch // those of its batches that have a producer id
	epochs    leaderepoch.Starts    // of a replicated set
}

// analyze checks a set of batches as Kafka does for a follower
// (UnifiedLog.analyzeAndValidateRecords): checksums hold and offsets increase.
func (l *Log) analyze(b []byte) (write, error) {
	w := write{Set: segment.Set{Bytes: b, MaxTimestamp: record.NoTimestamp, LastOffset: -1}}
	if len(b) == 0 {
		return w, invalid(record.ErrEmpty)
	}
	it := l.iterator(true)
	defer putIterator(it)
	for pos := 0; pos < len(b); {
		batch, err := record.Parse(b[pos:])
		if err == nil {
			err = batch.Check()
		}
		if err == nil && batch.Magic() != record.MagicV2 {
			err = fmt.Errorf("magic %d, want %d: %w", batch.Magic(), record.MagicV2, record.ErrUnsupported)
		}
		if err == nil {
			err = readable(batch, it)
		}
		if err != nil {
			return w, fmt.Errorf("batch at byte %d: %w", pos, invalid(err))
		}
		if batch.BaseOffset() <= w.LastOffset || batch.LastOffset() < batch.BaseOffset() || batch.BaseOffset() < 0 {
			return w, fmt.Errorf("batch at byte %d: %w", pos,
				&AppendOffsetError{batch.BaseOffset(), batch.LastOffset(), w.LastOffset + 1})
		}
		if pos == 0 {
			w.first = batch.BaseOffset()
		}
		w.addBatch(batch, it)
		pos += batch.Size()
	}
	return w, nil
}

func (w *write) addBatch(b record.Batch, it *record.Iterator) {
	w.LastOffset = b.LastOffset()
	if ts := b.MaxTimestamp(); ts > w.MaxTimestamp {
		w.MaxTimestamp, w.OffsetOfMaxTimestamp = ts, b.LastOffset()
	}
	if b.HasProducerID() {
		w.producers = append(w.producers, replay.Describe(b, it))
	}
	w.epochs = w.epochs.With(b.LeaderEpoch(), b.BaseOffset())
}

// noteFull returns err unchanged. On ENOSPC it sets diskFull, so that the next DeleteBefore removes
// files immediately instead of in the background.
func (l *Log) noteFull(err error) error {
	if err != nil && vfs.IsNoSpace(err) {
		l.removal.diskFull.Store(true)
	}
	return err
}

// writeLocked rolls if need be and writes the set. The log must be writable.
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
		if err := l.listActiveLocked(); err != nil {
			return err
		}
	}
	active := l.set().Active
	if err := active.Append(w.Set); err != nil {
		return l.writeFailedLocked(active, err)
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
	case w.LastOffset < w.first || w.LastOffset == math.MaxInt64: // the log end must be an offset too
		return fmt.Errorf("%w: no offsets are left behind %d", ErrUnexpectedOffset, w.first)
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
	if err := l.writePendingStateLocked(); err != nil {
		return err
	}
	if err := l.wakeLocked(); err != nil {
		return err
	}
	return l.maybeRollLocked(&w.Set, w.first)
}

// writeFailedLocked cleans up after a failed write. It fails the log if the write could not be
// rolled back.
func (l *Log) writeFailedLocked(active *segment.Segment, err error) error {
	if active.Base() > l.end.Load() { // made for this set, after a gap
		err = errors.Join(err, l.withdrawLocked())
	}
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failLocked(err)
	}
	l.append.pending.set(pendingUndo, true)
	l.sync.journal.Interrupt()
	return err
}

// writtenLocked updates the log's state for a written set, and makes the set visible to readers.
func (l *Log) writtenLocked(active *segment.Segment, w *write) {
	if active.Base() > l.end.Load() && l.captureProducersLocked(active.Base()) { // the roll over a gap is final now
		l.startFlush()
	}
	l.markUnsyncedLocked(active)
	l.applyLocked(w.producers, w.LastOffset+1)
	before := l.end.Swap(w.LastOffset + 1)
	l.append.bytes.Add(int64(len(w.Bytes))) // after l.end is updated; see commit
	if stream := l.sync.journal; stream != nil {
		stream.Add(journal.Write{Segment: active.Base(), Position: active.End() - int64(len(w.Bytes)), Bytes: w.Bytes, From: before, To: w.LastOffset + 1})
	}
	if watches := &l.admission.watches; watches.Any() {
		watches.Note(w.Bytes, &l.producers.control)
	}
	l.advanced()
}
