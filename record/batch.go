package record

import (
	"fmt"
	"hash/crc32"
	"iter"
	"math"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/fastpath"
)

// Byte positions of the header fields of a magic 2 batch. They are part of the on-disk format and
// never change.
const (
	baseOffsetPos      = 0
	lengthPos          = 8
	leaderEpochPos     = 12
	magicPos           = 16
	crcPos             = 17
	attributesPos      = 21
	lastOffsetDeltaPos = 23
	baseTimestampPos   = 27
	maxTimestampPos    = 35
	producerIDPos      = 43
	producerEpochPos   = 51
	baseSequencePos    = 53
	countPos           = 57

	magicV2 = 2
)

// Batch is a view of the bytes of one batch, of any magic. It holds no state of its own: its methods
// read and write the bytes it was parsed from, which belong to the caller of Parse. The zero Batch is
// not usable.
//
// A legacy batch (magic 0 or 1) is a single message, or a wrapper around a compressed set of messages.
// It has no producer, no leader epoch, no count and no control records, so the methods for those
// fields return placeholder values such as NoProducerID.
type Batch struct {
	b     []byte
	ahead *fastpath.Compressed // may have the decompressed records, if a scan has read ahead
}

// Parse returns the batch at the start of b, and ignores any bytes after the batch. It reads only the
// frame: it does not verify the checksum (see Check), decode records or copy bytes.
//
// Parse returns ErrShort if b does not hold the whole batch. It returns ErrCorrupt if the size is
// impossible for the batch's magic, or if the magic is not 0, 1 or 2. The error for an unknown magic
// also matches ErrUnsupported.
func Parse(b []byte) (Batch, error) {
	f, err := ParseFrame(b)
	if err != nil {
		return Batch{}, err
	}
	if f.Magic != magicV2 || f.Size < HeaderSize { // rare
		if _, err := f.headerSize(); err != nil {
			return Batch{}, err
		}
	}
	if f.Size > len(b) {
		return Batch{}, ErrShort
	}
	return Batch{b: b[:f.Size:f.Size]}, nil
}

// Bytes returns the bytes of the batch, not a copy.
func (b Batch) Bytes() []byte { return b.b }

// Size returns how many bytes the batch takes, header included.
func (b Batch) Size() int { return len(b.b) }

// Magic returns the format: 0, 1 or 2.
func (b Batch) Magic() int8 { return int8(b.b[magicPos]) }

func (b Batch) legacy() bool { return b.b[magicPos] < magicV2 }

// BaseOffset returns the offset the batch starts at. The record there may be
// gone if the batch has been compacted.
//
// The header of a legacy wrapper stores only the last offset, so for a wrapper BaseOffset returns the
// last offset. See FirstOffset.
func (b Batch) BaseOffset() int64 { return int64(be.Uint64(b.b[baseOffsetPos:])) }

// LastOffset returns the offset the batch ends at. The record there may be gone
// if the batch has been compacted.
func (b Batch) LastOffset() int64 { return b.BaseOffset() + int64(b.LastOffsetDelta()) }

// NextOffset returns the offset after the batch. Reading continues there, regardless of which records
// the batch holds.
func (b Batch) NextOffset() int64 { return b.LastOffset() + 1 }

// LastOffsetDelta returns LastOffset - BaseOffset. It is 0 for a legacy batch.
func (b Batch) LastOffsetDelta() int32 {
	if b.legacy() {
		return 0
	}
	return int32(be.Uint32(b.b[lastOffsetDeltaPos:]))
}

// FirstOffset returns the offset of the first record in a legacy batch, which may require
// decompressing the batch. In that case the iterator `it` is reset to b; if `it` is nil, a temporary
// iterator is used. For a batch of magic 2 the result is BaseOffset.
func (b Batch) FirstOffset(it *Iterator) (int64, error) {
	if !b.legacy() || b.Codec() == None {
		return b.BaseOffset(), nil
	}
	if it == nil {
		it = NewIterator(DecodeOptions{})
		defer it.Close()
	}
	if err := it.Reset(b); err != nil {
		return 0, err
	}
	if !it.Next() {
		return 0, it.Err()
	}
	return it.Record().Offset, nil
}

// Count returns the record count in the header. The count is 0 for a batch that compaction has
// emptied, 1 for a legacy message, and -1 for a legacy wrapper, which stores no count. A negative
// count in the header is returned unchanged.
func (b Batch) Count() int32 {
	if !b.legacy() {
		return int32(be.Uint32(b.b[countPos:]))
	}
	if b.Codec() == None {
		return 1
	}
	return -1
}

// Attributes returns the flags. A legacy batch has only the lowest four bits.
func (b Batch) Attributes() Attributes {
	if b.legacy() {
		return Attributes(b.b[legacyAttributesPos] & legacyAttributes)
	}
	return Attributes(be.Uint16(b.b[attributesPos:]))
}

// Codec returns the compression codec of the records. The result may be unknown; see Codec.Valid.
func (b Batch) Codec() Codec { return b.Attributes().Codec() }

// TimestampType returns which event the timestamps of the records refer to.
func (b Batch) TimestampType() TimestampType {
	if b.Magic() == 0 {
		return NoTimestampType
	}
	return b.Attributes().TimestampType()
}

// IsTransactional reports whether the batch belongs to a transaction.
func (b Batch) IsTransactional() bool { return b.Attributes().Transactional() }

// IsControl reports whether the batch holds control records. Consumers skip control records, although
// these records occupy offsets.
func (b Batch) IsControl() bool { return b.Attributes().Control() }

// DeleteHorizon returns the time, in milliseconds since 1970, after which tombstones in the batch may
// be removed, if compaction has set one (KIP-534).
func (b Batch) DeleteHorizon() (int64, bool) {
	if !b.Attributes().DeleteHorizon() {
		return 0, false
	}
	return b.BaseTimestamp(), true
}

// BaseTimestamp returns the timestamp to which each record's timestamp delta is added. For a legacy
// batch it returns MaxTimestamp.
func (b Batch) BaseTimestamp() int64 {
	if b.legacy() {
		return b.MaxTimestamp()
	}
	return int64(be.Uint64(b.b[baseTimestampPos:]))
}

// MaxTimestamp returns the largest timestamp in the batch, or NoTimestamp.
func (b Batch) MaxTimestamp() int64 {
	switch b.Magic() {
	case 0:
		return NoTimestamp
	case 1:
		return int64(be.Uint64(b.b[legacyTimestampPos:]))
	}
	return int64(be.Uint64(b.b[maxTimestampPos:]))
}

// LeaderEpoch returns the epoch of the leader that appended the batch, or
// NoLeaderEpoch.
func (b Batch) LeaderEpoch() int32 {
	if b.legacy() {
		return NoLeaderEpoch
	}
	return int32(be.Uint32(b.b[leaderEpochPos:]))
}

// ProducerID returns the id of the idempotent producer, or NoProducerID.
func (b Batch) ProducerID() int64 {
	if b.legacy() {
		return NoProducerID
	}
	return int64(be.Uint64(b.b[producerIDPos:]))
}

// HasProducerID reports whether an idempotent producer wrote the batch.
func (b Batch) HasProducerID() bool { return b.ProducerID() > NoProducerID }

// ProducerEpoch returns the epoch of the producer, or NoProducerEpoch.
func (b Batch) ProducerEpoch() int16 {
	if b.legacy() {
		return NoProducerEpoch
	}
	return int16(be.Uint16(b.b[producerEpochPos:]))
}

// BaseSequence returns the sequence number of the record at the base offset, or
// NoSequence.
func (b Batch) BaseSequence() int32 {
	if b.legacy() {
		return NoSequence
	}
	return int32(be.Uint32(b.b[baseSequencePos:]))
}

// LastSequence returns the sequence number of the record at the last offset, or
// NoSequence.
func (b Batch) LastSequence() int32 {
	base := b.BaseSequence()
	if base == NoSequence {
		return NoSequence
	}
	return IncrementSequence(base, b.LastOffsetDelta())
}

// IncrementSequence returns the sequence number seq + n. Sequence numbers wrap around to 0 after
// 2147483647.
func IncrementSequence(seq, n int32) int32 {
	if seq > math.MaxInt32-n {
		return n - (math.MaxInt32 - seq) - 1
	}
	return seq + n
}

// DecrementSequence returns the sequence number n before seq.
func DecrementSequence(seq, n int32) int32 {
	if seq < n {
		return math.MaxInt32 - (n - seq) + 1
	}
	return seq - n
}

// CRC returns the checksum stored in the batch.
func (b Batch) CRC() uint32 {
	if b.legacy() {
		return be.Uint32(b.b[legacyCRCPos:])
	}
	return be.Uint32(b.b[crcPos:])
}

// ComputeCRC reads the whole batch and returns the checksum that the batch should have. The checksum
// is the CRC-32C of the bytes from the attributes to the end. For a legacy batch it is the CRC-32 of
// the bytes from the magic to the end.
func (b Batch) ComputeCRC() uint32 {
	if b.legacy() {
		return crc32.ChecksumIEEE(b.b[magicPos:])
	}
	return crc32c.Sum(b.b[attributesPos:])
}

func (b Batch) putCRC() {
	pos := crcPos
	if b.legacy() {
		pos = legacyCRCPos
	}
	be.PutUint32(b.b[pos:], b.ComputeCRC())
}

// IsValid reports whether the checksum matches.
func (b Batch) IsValid() bool { return b.CRC() == b.ComputeCRC() }

// Check is like IsValid, but reports a mismatch as an ErrCorrupt error that includes the stored and
// the computed checksum.
func (b Batch) Check() error {
	stored, computed := b.CRC(), b.ComputeCRC()
	if stored == computed {
		return nil
	}
	return &Error{
		Kind: ErrCorrupt, BaseOffset: b.BaseOffset(), Record: -1, Field: "crc",
		Detail: crcMismatch(stored, computed),
	}
}

func crcMismatch(stored, computed uint32) string {
	return fmt.Sprintf("mismatch (stored %08x, computed %08x)", stored, computed)
}

// Verify checks that the checksum matches, that every record decodes, and that the offsets increase
// and stay within the range in the header. It decodes with the iterator `it`, which is exhausted
// afterwards. If `it` is nil, a temporary iterator is used.
//
// Verify is stricter than Kafka is when reading a log, and about as strict as Kafka's validation of a
// produced batch (LogValidator.java). It may reject a batch that Iterator accepts.
func (b Batch) Verify(it *Iterator) error {
	if err := b.Check(); err != nil {
		return err
	}
	if it == nil {
		it = NewIterator(DecodeOptions{})
		defer it.Close()
	}
	if err := b.verifyHeader(); err != nil {
		return err
	}
	if err := it.Reset(b); err != nil {
		return err
	}
	last := int64(-1)
	for it.Next() {
		switch offset := it.Record().Offset; {
		case !b.covers(offset):
			it.index--
			it.fail("offset", fmt.Sprintf("%d is outside [%d, %d]", offset, b.BaseOffset(), b.LastOffset()))
		case offset <= last:
			it.index--
			it.fail("offset", fmt.Sprintf("%d is not above %d", offset, last))
		case it.checkInner():
			last = offset
		}
	}
	return it.Err()
}

// covers reports whether a record of b may have the given offset. A legacy wrapper covers more than
// the one offset in its header; see legacy.go.
func (b Batch) covers(offset int64) bool {
	return b.legacy() || offset >= b.BaseOffset() && offset <= b.LastOffset()
}

func (b Batch) verifyHeader() error {
	base, delta := b.BaseOffset(), b.LastOffsetDelta()
	switch {
	case base < 0:
		return b.fault(ErrInvalid, "base offset", "is negative", nil)
	case delta < 0:
		return b.fault(ErrInvalid, "last offset delta", fmt.Sprintf("%d is negative", delta), nil)
	case base > math.MaxInt64-1-int64(delta):
		return b.fault(ErrInvalid, "last offset delta", fmt.Sprintf("%d overflows the largest possible offset", delta), nil)
	}
	return nil
}

func (b Batch) fault(kind error, field, detail string, err error) error {
	return &Error{Kind: kind, BaseOffset: b.BaseOffset(), Record: -1, Field: field, Detail: detail, Err: err}
}

// Records returns the records of b, for use in a range statement. It decodes with the iterator `it`,
// or with a temporary iterator if `it` is nil. See Iterator.Record for how long each record stays
// valid. If the batch is damaged, the last pair holds a nil record and the error.
func (b Batch) Records(it *Iterator) iter.Seq2[*Record, error] {
	return func(yield func(*Record, error) bool) {
		it := it
		if it == nil {
			it = NewIterator(DecodeOptions{})
			defer it.Close()
		}
		if err := it.Reset(b); err != nil {
			yield(nil, err)
			return
		}
		for it.Next() {
			if !yield(it.Record(), nil) {
				return
			}
		}
		if err := it.Err(); err != nil {
			yield(nil, err)
		}
	}
}

// SetBaseOffset sets the base offset of the batch, which shifts the offset of every record. The
// checksum does not cover the base offset. For a legacy wrapper it sets the last offset instead.
func (b Batch) SetBaseOffset(offset int64) { be.PutUint64(b.b[baseOffsetPos:], uint64(offset)) }

// SetLastOffset shifts the offsets of the batch and its records so that the batch ends at offset.
func (b Batch) SetLastOffset(offset int64) { b.SetBaseOffset(offset - int64(b.LastOffsetDelta())) }

// SetLeaderEpoch sets the epoch of the leader that appends the batch. The checksum does not cover the
// epoch. For a legacy batch, which has no such field, it returns ErrUnsupported.
func (b Batch) SetLeaderEpoch(epoch int32) error {
	if b.legacy() {
		return b.fault(ErrUnsupported, "leader epoch", fmt.Sprintf("in magic %d", b.Magic()), nil)
	}
	be.PutUint32(b.b[leaderEpochPos:], uint32(epoch))
	return nil
}

// SetMaxTimestamp sets the timestamp type and the maximum timestamp of the batch, and recomputes the
// checksum. If neither value changes, it writes nothing, so a wrong checksum stays wrong. Unused
// attribute bits are cleared, as in Kafka. With LogAppendTime, every record is then read with the
// given timestamp instead of its own.
//
// It returns ErrInvalid if t is NoTimestampType, and ErrUnsupported for a batch of magic 0, which has
// no timestamps.
func (b Batch) SetMaxTimestamp(t TimestampType, timestamp int64) error {
	if b.Magic() == 0 {
		return b.fault(ErrUnsupported, "timestamp", "in magic 0", nil)
	}
	if t != CreateTime && t != LogAppendTime {
		return b.fault(ErrInvalid, "timestamp type", t.String(), nil)
	}
	if b.TimestampType() == t && b.MaxTimestamp() == timestamp {
		return nil
	}
	a := b.Attributes()&knownAttributes&^appendTimeBit | Attributes(t)<<3
	if b.legacy() {
		b.b[legacyAttributesPos] = byte(a)
		be.PutUint64(b.b[legacyTimestampPos:], uint64(timestamp))
	} else {
		be.PutUint16(b.b[attributesPos:], uint16(a))
		be.PutUint64(b.b[maxTimestampPos:], uint64(timestamp))
	}
	b.putCRC()
	return nil
}
