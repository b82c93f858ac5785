package seglog

import (
	"cmp"
	"sync"
	"time"

	"github.com/seglog/seglog/record"
)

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
	most := size // an upper bound, which is cheaper to compute than the exact size
	for i := range records {
		r := &records[i]
		most += int64(len(r.Key)) + int64(len(r.Value)) + maxRecordOverhead
		for _, h := range r.Headers {
			most += int64(len(h.Key)) + int64(len(h.Value)) + maxRecordOverhead
		}
	}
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

// maxRecordOverhead is the maximum encoded size of a record's lengths, deltas and attributes.
const maxRecordOverhead = 36
