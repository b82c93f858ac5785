package record

import (
	"fmt"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
)

// Producer identifies the idempotent producer of a batch.
type Producer struct {
	ID           int64
	Epoch        int16
	BaseSequence int32 // sequence number at the base offset; NoSequence in a control batch
}

// BuilderOptions holds the header fields of a batch. The zero value is valid: offsets from 0, no
// compression, no producer, and CreateTime timestamps.
type BuilderOptions struct {
	// BaseOffset is the offset of the batch. A caller that assigns offsets later can leave it at 0 and
	// use Batch.SetBaseOffset.
	BaseOffset int64

	// LeaderEpoch is the epoch of the partition's leader, or NoLeaderEpoch.
	LeaderEpoch int32

	// Codec compresses the records at the given Level. Level 0 selects Kafka's default: 6 for gzip, 9
	// for lz4 and 3 for zstd. Valid levels are 1 to 9 for gzip (or -1 for its default), 1 to 17 for
	// lz4, and -131072 to 22 for zstd.
	Codec Codec
	Level int

	// TimestampType says which event the timestamps refer to. If the type is LogAppendTime, readers
	// see the field LogAppendTime (milliseconds since 1970) as the timestamp of every record.
	TimestampType TimestampType
	LogAppendTime int64

	// Producer identifies the idempotent producer, or is nil if there is none. The Builder copies the
	// value and does not retain the pointer.
	Producer *Producer

	// Transactional batches need a Producer. Control batches hold control
	// records.
	Transactional bool
	Control       bool

	// If HasDeleteHorizon is set, DeleteHorizon is the time in milliseconds since 1970 after which
	// tombstones in the batch may be removed (KIP-534).
	HasDeleteHorizon bool
	DeleteHorizon    int64
}

// Builder encodes one batch of magic 2 at a time. It reuses its buffers and compressors from batch to
// batch and never shrinks them, so after the first few batches it allocates nothing. The zero Builder
// is ready to use, with the zero BuilderOptions.
type Builder struct {
	opts     BuilderOptions
	producer Producer
	started  bool
	err      error // set if opts is invalid; returned by Append and Build

	// buf holds space for the header, followed by the uncompressed records.
	buf        []byte
	count      int32
	lastOffset int64 // offset of the last record, unless SetLastOffset has raised it

	baseTimestamp int64 // the delete horizon if set, otherwise the first record's timestamp
	maxTimestamp  int64
	minTimestamp  int64

	packed  []byte // the encoded batch, if a codec is used
	encoder compressor
}

// NewBuilder returns a Builder for a batch with the given options. If they are invalid, Append and
// Build return the error.
func NewBuilder(opts BuilderOptions) *Builder {
	b := new(Builder)
	b.Reset(opts)
	return b
}

// Reset starts a new batch. It invalidates the bytes that Build returned for the previous batch.
func (b *Builder) Reset(opts BuilderOptions) {
	b.opts = opts
	b.opts.Producer = nil
	b.producer = Producer{ID: NoProducerID, Epoch: NoProducerEpoch, BaseSequence: NoSequence}
	if opts.Producer != nil {
		b.producer = *opts.Producer
	}
	b.started = true
	b.buf = slices.Grow(b.buf[:0], HeaderSize)[:HeaderSize]
	b.count = 0
	b.lastOffset = opts.BaseOffset - 1
	b.baseTimestamp, b.maxTimestamp = NoTimestamp, NoTimestamp
	b.err = b.check()
}

// check finds the first contradiction in the options. The rules are those of
// Kafka's MemoryRecordsBuilder.java.
func (b *Builder) check() error {
	o, p := &b.opts, &b.producer
	switch {
	case o.BaseOffset < 0:
		return b.fault(ErrInvalid, "base offset", "is negative")
	case !o.Codec.Valid():
		return b.fault(ErrUnsupported, "codec", fmt.Sprint(int(o.Codec)))
	case !o.Codec.HasLevel(o.Level):
		return b.fault(ErrInvalid, "level", fmt.Sprintf("%d is not one of %s", o.Level, o.Codec))
	case o.TimestampType != CreateTime && o.TimestampType != LogAppendTime:
		return b.fault(ErrInvalid, "timestamp type", o.TimestampType.String())
	case o.Transactional && p.ID == NoProducerID:
		return b.fault(ErrInvalid, "producer id", "is missing from a transactional batch")
	case p.ID < NoProducerID:
		return b.fault(ErrInvalid, "producer id", fmt.Sprintf("%d is negative", p.ID))
	case p.ID >= 0 && p.Epoch < 0:
		return b.fault(ErrInvalid, "producer epoch", fmt.Sprintf("%d is negative", p.Epoch))
	case p.ID >= 0 && p.BaseSequence < 0 && !o.Control:
		return b.fault(ErrInvalid, "base sequence", fmt.Sprintf("%d is negative", p.BaseSequence))
	case o.HasDeleteHorizon && o.DeleteHorizon < 0:
		return b.fault(ErrInvalid, "delete horizon", fmt.Sprintf("%d is negative", o.DeleteHorizon))
	}
	return nil
}

func (b *Builder) fault(kind error, field, detail string) error {
	return &Error{Kind: kind, BaseOffset: b.opts.BaseOffset, Record: -1, Field: field, Detail: detail}
}

func (b *Builder) recordFault(kind error, field, detail string) error {
	return &Error{Kind: kind, BaseOffset: b.opts.BaseOffset, Record: int(b.count), Field: field, Detail: detail}
}

// Append adds r at the offset that follows the previous record. See AppendAt.
func (b *Builder) Append(r Record) error { return b.appendNext(&r) }

func (b *Builder) appendNext(r *Record) error {
	if !b.started {
		b.Reset(BuilderOptions{})
	}
	return b.appendAt(b.lastOffset+1, r)
}

// AppendAt adds r at the given offset, and ignores r.Offset. It copies the contents of r.
//
// Offsets must increase, but may have gaps; otherwise AppendAt returns ErrInvalid. A timestamp may be
// negative (before 1970), but the batch's maximum timestamp is never set below NoTimestamp, as in a
// broker. AppendAt returns ErrTooLarge if the batch size or the offset delta would not fit in 31 bits.
// After either error the batch is unchanged, and other records can still be appended.
func (b *Builder) AppendAt(offset int64, r Record) error { return b.appendAt(offset, &r) }

func (b *Builder) appendAt(offset int64, r *Record) error {
	if !b.started {
		b.Reset(BuilderOptions{})
	}
	if b.err != nil {
		return b.err
	}
	if offset <= b.lastOffset {
		return b.recordFault(ErrInvalid, "offset", fmt.Sprintf("%d is not above %d", offset, b.lastOffset))
	}
	if offset-b.opts.BaseOffset > math.MaxInt32 {
		return b.recordFault(ErrTooLarge, "offset", fmt.Sprintf("%d is too far from the base offset", offset))
	}
	base := b.baseTimestamp
	if b.count == 0 {
		base, b.minTimestamp = r.Timestamp, r.Timestamp
		if b.opts.HasDeleteHorizon {
			base = b.opts.DeleteHorizon
		}
	}
	offsetDelta, timestampDelta := int32(offset-b.opts.BaseOffset), r.Timestamp-base

	body := sizeBody(offsetDelta, timestampDelta, r)
	if int64(len(b.buf))+body > MaxBatchBytes {
		return b.recordFault(ErrTooLarge, "length", fmt.Sprint(body))
	}
	b.buf = appendRecord(b.buf, int32(body), offsetDelta, timestampDelta, r)
	b.count++
	b.lastOffset = offset
	b.baseTimestamp = base
	b.maxTimestamp, b.minTimestamp = max(b.maxTimestamp, r.Timestamp), min(b.minTimestamp, r.Timestamp)
	return nil
}

// MinTimestamp returns the smallest timestamp that was appended since the last Reset, if Len is above 0.
func (b *Builder) MinTimestamp() int64 { return b.minTimestamp }

// MaxBatchBytes is the largest possible batch, minus a margin for the overhead of a codec on
// incompressible data.
const MaxBatchBytes = math.MaxInt32 - LogOverhead - 1<<24

// appendRecord encodes r, whose body takes size bytes, in one pass.
func appendRecord(dst []byte, size, offsetDelta int32, timestampDelta int64, r *Record) []byte {
	dst = slices.Grow(dst, int(size)+maxVarint)
	b := dst[:cap(dst)]
	p := putVarlong(b, len(dst), int64(size))
	b[p] = 0 // attributes
	p = putVarlong(b, p+1, timestampDelta)
	p = putVarlong(b, p, int64(offsetDelta))
	p = putVarlong(b, p, lengthOf(r.Key))
	p += copy(b[p:], r.Key)
	p = putVarlong(b, p, lengthOf(r.Value))
	p += copy(b[p:], r.Value)
	dst = b[:putVarlong(b, p, int64(len(r.Headers)))]
	for i := range r.Headers {
		h := &r.Headers[i]
		dst = append(appendVarint(dst, int32(len(h.Key))), h.Key...)
		dst = append(appendVarlong(dst, lengthOf(h.Value)), h.Value...)
	}
	return dst
}

// lengthOf returns the value of the length field for b: len(b), or -1 if b is nil (null).
func lengthOf(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

// sizeBody returns the size of a record without its length field. The result is exact if the size fits
// in 32 bits. A larger size never wraps around to a small result, even where int has 32 bits.
func sizeBody(offsetDelta int32, timestampDelta int64, r *Record) int64 {
	n := 1 + sizeVarlong(timestampDelta) + sizeVarint(offsetDelta) + sizeVarint(int32(len(r.Headers)))
	total := int64(n) + sizeBytes(r.Key) + sizeBytes(r.Value)
	for i := range r.Headers {
		h := &r.Headers[i]
		total += int64(sizeVarint(int32(len(h.Key)))) + int64(len(h.Key)) + sizeBytes(h.Value)
	}
	return total
}

func sizeBytes(b []byte) int64 {
	if b == nil {
		return 1
	}
	return int64(sizeVarint(int32(len(b)))) + int64(len(b))
}

// RecordSize returns the uncompressed size of r in a batch, given the deltas of its offset and
// timestamp from the batch's base offset and base timestamp.
func RecordSize(r Record, offsetDelta int32, timestampDelta int64) int {
	body := int(sizeBody(offsetDelta, timestampDelta, &r))
	return sizeVarint(int32(body)) + body
}

// SizeUpperBound returns an upper bound on the size of an uncompressed batch of recs. It overestimates
// by at most 20 bytes per record.
func SizeUpperBound(recs []Record) int {
	n := HeaderSize
	for i := range recs {
		n += int(sizeBody(math.MaxInt32, math.MinInt64, &recs[i])) + maxVarint
	}
	return n
}

// SetLastOffset makes the batch end at offset, which may be beyond its last record. Compaction uses it
// to preserve a batch's offset range after dropping the batch's last records. It returns ErrInvalid if
// offset is below the current last offset.
func (b *Builder) SetLastOffset(offset int64) error {
	if !b.started {
		b.Reset(BuilderOptions{})
	}
	if b.err != nil {
		return b.err
	}
	if offset < b.lastOffset {
		return b.fault(ErrInvalid, "last offset", fmt.Sprintf("%d is below %d", offset, b.lastOffset))
	}
	if offset-b.opts.BaseOffset > math.MaxInt32 {
		return b.fault(ErrTooLarge, "last offset", fmt.Sprintf("%d is too far from the base offset", offset))
	}
	b.lastOffset = offset
	return nil
}

// Len returns the number of records in the batch.
func (b *Builder) Len() int { return int(b.count) }

// Size returns the size of the batch in bytes, or 0 without records. For a compressed batch it is an
// upper bound that assumes incompressible data.
func (b *Builder) Size() int {
	if b.count == 0 {
		return 0
	}
	return HeaderSize + maxEncoded(b.opts.Codec, len(b.buf)-HeaderSize)
}

// RecordsSize returns how many bytes the records take before compression, which is
// what readers limit with DecodeOptions.MaxDecompressed.
func (b *Builder) RecordsSize() int { return max(0, len(b.buf)-HeaderSize) }

// Build returns the encoded batch. The Builder owns the bytes, which are valid until the next Append,
// Build or Reset. Until then the caller may modify them, for example with Batch.SetBaseOffset. Build
// may be called again after more records have been appended.
//
// Build returns an error if the options are invalid, and ErrEmpty if there are no records.
func (b *Builder) Build() ([]byte, error) {
	if !b.started || b.err == nil && b.count == 0 {
		return nil, ErrEmpty
	}
	if b.err != nil {
		return nil, b.err
	}
	batch := b.buf
	if b.opts.Codec != None {
		var err error
		batch = slices.Grow(b.packed[:0], b.Size())[:HeaderSize]
		batch, err = b.encoder.appendEncoded(batch, b.buf[HeaderSize:], b.opts.Codec, b.opts.Level)
		if err != nil {
			return nil, &Error{
				Kind: ErrInvalid, BaseOffset: b.opts.BaseOffset, Record: -1,
				Field: "codec", Detail: b.opts.Codec.String(), Err: err,
			}
		}
		b.packed = batch
	}
	b.putHeader(batch)
	return batch, nil
}

func (b *Builder) putHeader(batch []byte) {
	var h BatchHeader // filled in place, since a literal would be copied
	h.BaseOffset, h.LastOffsetDelta = b.opts.BaseOffset, int32(b.lastOffset-b.opts.BaseOffset)
	h.LeaderEpoch, h.Count = b.opts.LeaderEpoch, b.count
	h.Attributes = Attributes(b.opts.Codec) | Attributes(b.opts.TimestampType)<<3
	h.BaseTimestamp, h.MaxTimestamp = b.baseTimestamp, b.maxTimestamp
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = b.producer.ID, b.producer.Epoch, b.producer.BaseSequence
	if b.opts.TimestampType == LogAppendTime {
		h.MaxTimestamp = b.opts.LogAppendTime
	}
	if b.opts.Transactional {
		h.Attributes |= transactionalBit
	}
	if b.opts.Control {
		h.Attributes |= controlBit
	}
	if b.opts.HasDeleteHorizon {
		h.Attributes |= deleteHorizonBit
	}
	putHeader(batch, &h)
}

// BatchHeader is the header of a batch of magic 2, without the fields that encoding fills in: length,
// magic and checksum.
type BatchHeader struct {
	BaseOffset      int64
	LastOffsetDelta int32
	LeaderEpoch     int32
	Attributes      Attributes
	BaseTimestamp   int64
	MaxTimestamp    int64
	ProducerID      int64
	ProducerEpoch   int16
	BaseSequence    int32
	Count           int32
}

// Header returns all header fields of b, with the same values as the individual accessor methods.
func (b Batch) Header() BatchHeader {
	return BatchHeader{
		BaseOffset:      b.BaseOffset(),
		LastOffsetDelta: b.LastOffsetDelta(),
		LeaderEpoch:     b.LeaderEpoch(),
		Attributes:      b.Attributes(),
		BaseTimestamp:   b.BaseTimestamp(),
		MaxTimestamp:    b.MaxTimestamp(),
		ProducerID:      b.ProducerID(),
		ProducerEpoch:   b.ProducerEpoch(),
		BaseSequence:    b.BaseSequence(),
		Count:           b.Count(),
	}
}

// putHeader writes h to the start of batch. The records must already be encoded in batch.
func putHeader(batch []byte, h *BatchHeader) {
	_ = batch[HeaderSize-1]
	be.PutUint64(batch[baseOffsetPos:], uint64(h.BaseOffset))
	be.PutUint32(batch[lengthPos:], uint32(len(batch)-LogOverhead))
	be.PutUint32(batch[leaderEpochPos:], uint32(h.LeaderEpoch))
	batch[magicPos] = magicV2
	be.PutUint16(batch[attributesPos:], uint16(h.Attributes))
	be.PutUint32(batch[lastOffsetDeltaPos:], uint32(h.LastOffsetDelta))
	be.PutUint64(batch[baseTimestampPos:], uint64(h.BaseTimestamp))
	be.PutUint64(batch[maxTimestampPos:], uint64(h.MaxTimestamp))
	be.PutUint64(batch[producerIDPos:], uint64(h.ProducerID))
	be.PutUint16(batch[producerEpochPos:], uint16(h.ProducerEpoch))
	be.PutUint32(batch[baseSequencePos:], uint32(h.BaseSequence))
	be.PutUint32(batch[countPos:], uint32(h.Count))
	be.PutUint32(batch[crcPos:], crc32c.Sum(batch[attributesPos:]))
}

// AppendEmptyBatch appends a batch without records to dst. Compaction writes such a batch when it
// removes all records of a batch but must preserve the offsets or the producer state. Every field of h
// is used except the codec, the delete horizon, the base timestamp and the count.
func AppendEmptyBatch(dst []byte, h BatchHeader) []byte {
	h.Attributes &= appendTimeBit | transactionalBit | controlBit
	h.BaseTimestamp = NoTimestamp
	h.Count = 0
	start := len(dst)
	dst = slices.Grow(dst, HeaderSize)[:start+HeaderSize]
	putHeader(dst[start:], &h)
	return dst
}
