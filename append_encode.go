package seglog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/linger"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/record"
)

// This file has the work that an append does before it takes the lock: encoding, validation, recompression
// and buffering.

// encoder is the pooled scratch state of one Append.
type encoder struct {
	record.Builder
	producer record.Producer
}

var encoders = sync.Pool{New: func() any { return new(encoder) }}

// encode validates records and builds their batch, which points into b.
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
		LeaderEpoch:   l.opts.LeaderEpoch, // admitLocked overwrites this with the current epoch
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
	batch, err := record.Parse(bytes)
	if err != nil {
		return record.Batch{}, err
	}
	return batch, settings.batchFits(batch)
}

// clock returns the current time in milliseconds. Reading the clock costs as much as the checksum of
// a small batch, so clock reuses its previous reading when that is safe: no record is newer than that
// reading, no record needs a timestamp assigned, and TimestampBeforeMax is unlimited.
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

// recordsFit refuses records that are too large, before any of them is copied.
func (o *Options) recordsFit(records []Record, now int64) error {
	size, limit, option := int64(record.HeaderSize), int64(o.MaxMessageBytes), "MaxMessageBytes"
	if o.Compression != record.None {
		size, limit, option = 0, o.MaxDecompressedBytes, "MaxDecompressedBytes"
	}
	limit = min(limit, record.MaxBatchBytes)
	most := size + linger.Size(records) - record.HeaderSize // an upper bound, which is cheaper to compute than the exact size
	if most <= limit {
		return nil
	}
	for i, r := range records {
		size += int64(uint(record.RecordSize(r, int32(i), cmp.Or(r.Timestamp, now)-cmp.Or(records[0].Timestamp, now))))
	}
	if size > limit {
		return tooLarge(size, limit, option)
	}
	return nil
}

// recordFits enforces MaxDecompressedRecordBytes, which applies only to compressed batches.
func (o *Options) recordFits(codec record.Codec, r *Record) error {
	if codec == record.None {
		return nil
	}
	return o.compressedRecordFits(r)
}

func (o *Options) compressedRecordFits(r *Record) error {
	if limit := o.MaxDecompressedRecordBytes; limit > 0 && record.RecordSize(*r, 0, 0) > limit {
		return tooLarge(int64(record.RecordSize(*r, 0, 0)), int64(limit), "MaxDecompressedRecordBytes")
	}
	return nil
}

// parseBatch parses b, which must hold exactly one batch.
func parseBatch(b []byte) (record.Batch, error) {
	batch, err := record.Parse(b)
	if err == nil && len(b) != batch.Size() {
		err = fmt.Errorf("%d bytes follow the batch", len(b)-batch.Size())
	}
	if err != nil {
		return record.Batch{}, invalid(err)
	}
	return batch, nil
}

// validateBatch checks a batch that the caller has encoded, as Kafka's LogValidator.java does, and
// sets its timestamp type and largest timestamp. It returns the smallest timestamp that the records had.
func (l *Log) validateBatch(o *Options, b record.Batch) (oldest int64, _ error) {
	if err := o.batchFits(b); err != nil { // before anything is decompressed
		return 0, err
	}
	err := validateHeader(b)
	if err == nil {
		oldest, err = l.validateContents(o, b)
	}
	if err == nil {
		return oldest, nil
	}
	if errors.Is(err, record.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", ErrMessageTooLarge, err)
	}
	return 0, invalid(err)
}

func validateHeader(b record.Batch) error {
	switch {
	case b.Magic() != record.MagicV2:
		return fmt.Errorf("magic %d, want %d: %w", b.Magic(), record.MagicV2, record.ErrUnsupported)
	case b.Count() <= 0 || int64(b.Count()) != int64(b.LastOffsetDelta())+1:
		return fmt.Errorf("the record count %d does not match the last offset delta %d", b.Count(), b.LastOffsetDelta())
	case b.IsControl():
		return errors.New("a producer cannot append a control batch")
	case b.HasProducerID() && b.BaseSequence() < 0:
		return fmt.Errorf("producer %d has the negative base sequence %d", b.ProducerID(), b.BaseSequence())
	}
	return nil
}

// validateContents checks the checksum and the records, and then sets the timestamps in the header.
func (l *Log) validateContents(o *Options, b record.Batch) (oldest int64, _ error) {
	it := l.reader.Iterator(true)
	defer reading.PutIterator(it)
	if err := b.Check(); err != nil {
		return 0, err
	}
	oldest, newest, err := o.validateRecords(b, it)
	// b.Verify decodes the batch a second time, so it runs only when needed: to get a more precise
	// error, or to check a base offset that could overflow.
	if base := b.BaseOffset(); err != nil || base < 0 || base > math.MaxInt64/2 {
		err = cmp.Or(b.Verify(it), err)
	}
	if err != nil {
		return 0, err
	}
	if o.TimestampType == record.LogAppendTime {
		return oldest, b.SetMaxTimestamp(record.LogAppendTime, time.Now().UnixMilli())
	}
	return oldest, b.SetMaxTimestamp(record.CreateTime, newest)
}

// validateRecords checks each record of b, and returns the smallest and the largest timestamp.
func (o *Options) validateRecords(b record.Batch, it *record.Iterator) (oldest, newest int64, _ error) {
	oldest, newest = math.MaxInt64, record.NoTimestamp
	if err := it.Reset(b); err != nil {
		return oldest, newest, err
	}
	var rules rules
	rules.set(o, time.Now().UnixMilli())
	if b.TimestampType() == record.LogAppendTime {
		rules.stamped()
	}
	if b.Codec() == record.None || o.MaxDecompressedRecordBytes <= 0 {
		if all, ok := it.Skim(); ok && rules.allow(all) {
			return all.Oldest, all.Newest, rules.err()
		}
	}
	for i := 0; it.Next(); i++ {
		r := it.Record()
		if r.Offset != b.BaseOffset()+int64(i) {
			return oldest, newest, fmt.Errorf("record %d has offset delta %d", i, r.Offset-b.BaseOffset())
		}
		if err := o.recordFits(b.Codec(), r); err != nil {
			return oldest, newest, err
		}
		rules.check(i, r)
		oldest, newest = min(oldest, r.Timestamp), max(newest, r.Timestamp)
	}
	if err := it.Err(); err != nil {
		return oldest, newest, err
	}
	return oldest, newest, rules.err()
}

// batchFits enforces MaxMessageBytes.
func (o *Options) batchFits(b record.Batch) error {
	if b.Size() > o.MaxMessageBytes {
		return tooLarge(int64(b.Size()), int64(o.MaxMessageBytes), "MaxMessageBytes")
	}
	return nil
}

// tooLarge refuses a batch and names the option that sets the limit.
func tooLarge(size, limit int64, option string) error {
	return fmt.Errorf("%w (Options.%s)", &SizeError{ErrMessageTooLarge, int(min(size, math.MaxInt)), int(limit)}, option)
}

// recompresses reports whether compression.type requires a codec other than the batch's.
func (o *Options) recompresses(b record.Batch) bool {
	return (o.Compression != record.None || o.Uncompressed) && b.Codec() != o.Compression
}

// largeRebuildBytes is a threshold for the decompressed size of a batch. The process rebuilds only
// one larger batch at a time. This bounds memory, because a small request can decompress to
// Options.MaxDecompressedBytes.
const largeRebuildBytes = 8 << 20

var (
	largeRebuild    sync.Mutex
	errLargeRebuild = errors.New("the batch is too large to recompress concurrently")
)

// recompress re-encodes the valid batch b with the codec o.Compression. The result may point into e.
func (l *Log) recompress(e *encoder, o *Options, b record.Batch) (record.Batch, error) {
	encoded, err := l.rebuild(&e.Builder, o, b, largeRebuildBytes)
	if errors.Is(err, errLargeRebuild) {
		largeRebuild.Lock()
		defer largeRebuild.Unlock()
		encoded, err = l.rebuild(new(record.Builder), o, b, math.MaxInt64)
		if len(encoded) <= o.MaxMessageBytes {
			encoded = bytes.Clone(encoded) // frees the builder's memory before the append waits
		}
	}
	switch {
	case err != nil:
		return b, err
	case len(encoded) > o.MaxMessageBytes:
		return b, tooLarge(int64(len(encoded)), int64(o.MaxMessageBytes), "MaxMessageBytes")
	}
	return record.Parse(encoded)
}

// rebuild encodes the records of b into a new batch. It preserves the producer, the sequence and the
// timestamps, as Kafka's LogValidator.java does.
func (l *Log) rebuild(to *record.Builder, o *Options, b record.Batch, mostBytes int64) ([]byte, error) {
	opts := record.BuilderOptions{
		Codec: o.Compression, Level: o.CompressionLevel, Transactional: b.IsTransactional(),
		TimestampType: b.TimestampType(), LogAppendTime: b.MaxTimestamp(),
	}
	if b.HasProducerID() {
		opts.Producer = &record.Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence()}
	}
	to.Reset(opts)
	it := l.reader.Iterator(true)
	defer reading.PutIterator(it)
	for r, err := range b.Records(it) {
		if err != nil {
			return nil, invalid(err)
		}
		size := int64(to.RecordsSize()) + int64(record.RecordSize(*r, 0, 0)) // a lower bound
		switch {
		case o.Compression == record.None && record.HeaderSize+size > int64(o.MaxMessageBytes):
			return nil, tooLarge(record.HeaderSize+size, int64(o.MaxMessageBytes), "MaxMessageBytes")
		case size > mostBytes:
			return nil, errLargeRebuild
		}
		if err := o.recordFits(o.Compression, r); err != nil {
			return nil, err
		}
		if err := to.Append(*r); err != nil {
			return nil, invalid(err)
		}
	}
	if size := int64(to.RecordsSize()); o.Compression != record.None && size > o.MaxDecompressedBytes {
		// Readers would refuse the batch.
		return nil, tooLarge(size, o.MaxDecompressedBytes, "MaxDecompressedBytes")
	}
	encoded, err := to.Build()
	if err != nil {
		return nil, invalid(err)
	}
	return encoded, nil
}

// AppendLater validates records and copies them into a buffer. Within Options.Linger the log appends
// them in one batch together with the records of other AppendLater calls. This makes small appends
// nearly as cheap as large appends. Buffered records are invisible to readers, and a crash of the
// process loses them. The other append methods, Flush, Sync and Close write the buffered records
// first.
//
// If the batch cannot be written, Pending.Wait returns the error. AppendLater, Sync and Close return
// the error too, until a call of Flush has reported it.
func (l *Log) AppendLater(records []Record) (Pending, error) {
	o := l.settings()
	now, size := l.clock(o, records), linger.Size(records)
	p := Pending{log: l, count: len(records), generation: l.generation()}
	var err error
	if !o.plainlyValid(records, size, now) {
		err = o.checkRecords(records, now)
	}
	if err == nil {
		p.batch, p.index, err = l.append.later.Add(records, size, now)
	}
	if err != nil {
		return Pending{}, fmt.Errorf("append later: %w", err)
	}
	return p, nil
}

// Flush immediately writes the records that AppendLater has buffered, and syncs them if Options.Sync
// requires it. It returns an error if any buffered records were lost since the last Flush.
//
// Flush is unrelated to flush.ms (Options.FlushInterval). To fsync the log, call Sync.
func (l *Log) Flush() error {
	if err := l.append.later.Flush(); err != nil {
		return fmt.Errorf("flush: %w", err)
	}
	return nil
}

// Pending represents the records of one AppendLater call. Calling Wait is optional.
type Pending struct {
	log          *Log
	batch        *linger.Batch
	index, count int
	generation   int64 // see Ticket
}

// Wait returns the offsets of the records once they are as durable as Options.Sync requires. If ctx
// ends first, the records are still appended, and the error matches ErrUnconfirmed.
func (p Pending) Wait(ctx context.Context) (AppendResult, error) {
	if p.batch == nil {
		return AppendResult{}, errors.New("append later: nothing is pending")
	}
	t, err := p.written(ctx)
	if err != nil {
		return AppendResult{}, fmt.Errorf("append later: %w", err)
	}
	if p.log.settings().Sync == SyncAlways && p.log.durableOffset() <= t.LastOffset {
		err = t.Durable(ctx)
	}
	return t.AppendResult, err
}

// written waits until the records are in the log.
func (p Pending) written(ctx context.Context) (Ticket, error) {
	done, err := p.batch.Wait(ctx)
	if !done {
		err = &UnconfirmedError{BaseOffset: NoOffset, LastOffset: NoOffset, Err: err, Wait: p.confirm}
	}
	if err != nil {
		return Ticket{}, err
	}
	base := p.batch.BaseOffset + int64(p.index)
	at := AppendResult{BaseOffset: base, LastOffset: base + int64(p.count) - 1, Timestamp: p.batch.Timestamp}
	return Ticket{at, p.log, p.generation}, nil
}

func (p Pending) confirm(ctx context.Context) error {
	t, err := p.written(ctx)
	if err != nil {
		return err
	}
	return t.confirm(ctx)
}

// lingering implements linger.Log.
type lingering struct{ *Log }

func (l lingering) Settings() (linger.Settings, error) {
	o := l.settings()
	// Use only half of the size limit, because compression can make records larger.
	most := min(int64(o.joinedBytes()/2), cmp.Or(o.MaxBytes, math.MaxInt64)/8)
	l.append.Lock()
	defer l.append.Unlock()
	return linger.Settings{
		Linger: cmp.Or(o.Linger, 5*time.Millisecond), Bytes: min(cmp.Or(o.LingerBytes, 16<<10), int(most)),
		Batch: record.BuilderOptions{Codec: o.Compression, Level: o.CompressionLevel, TimestampType: o.TimestampType},
	}, l.writableLocked()
}

func (l lingering) Write(b record.Batch, oldest int64) (written bool, err error) {
	err = l.settings().batchFits(b)
	if err == nil && b.TimestampType() == record.LogAppendTime {
		err = b.SetMaxTimestamp(record.LogAppendTime, time.Now().UnixMilli())
	}
	if err != nil {
		return false, err
	}
	l.append.Lock()
	defer l.append.Unlock()
	_, err = l.admitAndWriteLocked(b, oldest, nil, nil)
	return err == nil || errors.Is(err, ErrUnconfirmed), err
}

func (l lingering) Retry(write func() (size int, err error)) error {
	return l.retryWrite(context.Background(), false, write)
}

func (l lingering) Finish(lastOffset int64, sync bool) error {
	l.notifyReplicaChanged()
	policy := SyncNever
	if sync {
		policy = l.settings().Sync
	}
	t := l.newTicket()
	t.LastOffset = min(lastOffset, l.writes.End()-1)
	t.BaseOffset = min(l.durableOffset(), t.LastOffset)
	return l.finishAppend(&t, &AppendOptions{Sync: &policy})
}

// plainlyValid is a fast check that lets most records skip checkRecords, which costs as much as
// encoding them.
func (o *Options) plainlyValid(records []Record, size, now int64) bool {
	for i := range records {
		if r := &records[i]; r.Timestamp < 0 || r.Timestamp > now || r.Key == nil && o.CleanupPolicy.Compacts() {
			return false
		}
	}
	return len(records) > 0 && o.TimestampBeforeMax == noTimeLimit && size <= int64(o.joinedBytes())
}

// checkRecords rejects everything that encode would, so that one caller cannot fail a shared batch.
func (o *Options) checkRecords(records []Record, now int64) error {
	if len(records) == 0 {
		return invalid(record.ErrEmpty)
	}
	if err := o.recordsFit(records, now); err != nil {
		return err
	}
	var rules rules
	rules.set(o, now)
	for i := range records {
		r := &records[i]
		if err := o.recordFits(o.Compression, r); err != nil {
			return err
		}
		rules.check(i, &Record{Key: r.Key, Timestamp: cmp.Or(r.Timestamp, now)})
	}
	return rules.err()
}
