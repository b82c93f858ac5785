package record

import (
	"errors"
	"fmt"
	"io"
	"math"
	"unsafe"
)

// DefaultMaxDecompressed is the default of DecodeOptions.MaxDecompressed. Producers limit a batch
// before they compress it (Kafka's to 1 MiB by default), so a batch that reaches this limit was most
// likely crafted.
const DefaultMaxDecompressed = 256 << 20

// DecodeOptions are the limits of an Iterator. The zero value is fine.
type DecodeOptions struct {
	// MaxDecompressed is how many bytes the records of one compressed batch may
	// take when decompressed; a batch with more is ErrTooLarge. 0 means
	// DefaultMaxDecompressed.
	//
	// An Iterator takes the memory a batch needs, and never what a batch merely
	// claims to need. To find that a batch is too large it takes no more than
	// the limit and a few MiB, or, with a zstd frame made for the purpose, about
	// twice as much for a moment.
	MaxDecompressed int64
	// KeepBudget keeps an Iterator's part of DecompressionBudget until Release, Close or the
	// next Reset, instead of only while it decompresses. Until then the caller must not wait
	// for another reader.
	KeepBudget bool
}

func (o DecodeOptions) limit() int {
	limit := o.MaxDecompressed
	if limit <= 0 {
		limit = DefaultMaxDecompressed
	}
	return int(min(limit, math.MaxInt-1<<26))
}

// Iterator decodes the records of a batch, one by one and in order. It serves
// any number of batches, one after the other, and keeps its buffers for the
// next. After the first few it allocates nothing. A batch that decompresses to more
// than 4 MiB is the exception: it is decompressed piece by piece into new memory.
//
//	for it.Next() {
//		use(it.Record())
//	}
//	err := it.Err()
//
// Decoding is as strict as Kafka's (DefaultRecord.java, DefaultRecordBatch.java): it detects every
// malformed record, but does not verify the checksum and accepts offsets outside the header's range.
// See Batch.Check and Batch.Verify. The one difference is a batch that has records but a count of 0:
// it is an error here, and Kafka ignores it.
//
// The zero Iterator has no records and the default limits.
type Iterator struct {
	opts    DecodeOptions
	decoder decompressor
	buf     []byte // the records of the last compressed batch

	batch Batch
	data  []byte // the records: of batch itself, or buf
	pos   int    // in data, where the record after rec starts
	index int    // of the record after rec
	count int    // of all records

	baseOffset    int64 // what the offset of each record is relative to
	baseTimestamp int64
	hasAppendTime bool // all records have appendTime, whatever theirs is
	appendTime    int64

	slots [2]slot // of the records with even and odd indexes
	entry []byte  // the whole of the legacy message that was decoded last
	err   error

	large    bool      // the batch decompresses to more than wholeBytes
	borrowed int       // of the shared budget
	stream   io.Reader // not nil if data is a window of the records
	size     int       // of all records in stream
	unread   int       // of them, after data
}

// slot holds one decoded record. There are two, so that the next record can be decoded before the
// previous one is used: copying a struct just after its fields were stored stalls the processor until
// those stores complete.
type slot struct {
	rec     Record
	headers []Header // backing array of rec.Headers
}

// NewIterator returns an Iterator with the given limits and no records.
func NewIterator(opts DecodeOptions) *Iterator {
	return &Iterator{opts: opts}
}

// Reset starts on the records of b, of any magic, after decompressing them if
// they are compressed. The bytes of b must not change until the next Reset, or
// for as long as records decoded from them are in use.
//
// An error, which Err repeats, concerns the batch as a whole; there are no
// records then. It is ErrUnsupported for an unknown codec, ErrTooLarge for too
// many bytes, ErrCorrupt for a message inside a legacy wrapper whose size none
// can have, and ErrInvalid otherwise, also when the codec finds its data
// damaged.
func (it *Iterator) Reset(b Batch) error {
	it.Release()
	it.batch, it.err = b, nil
	it.data, it.pos, it.index, it.count = nil, 0, 0, 0
	it.entry = nil
	if b.legacy() {
		it.err = it.resetLegacy()
	} else {
		it.err = it.resetV2()
	}
	if it.err != nil {
		it.data, it.count = nil, 0
	}
	return it.err
}

func (it *Iterator) resetV2() error {
	b := it.batch
	h := (*[HeaderSize]byte)(b.b)
	attributes := Attributes(be.Uint16(h[attributesPos:]))
	it.baseOffset, it.baseTimestamp = int64(be.Uint64(h[baseOffsetPos:])), int64(be.Uint64(h[baseTimestampPos:]))
	it.hasAppendTime, it.appendTime = attributes.TimestampType() == LogAppendTime, int64(be.Uint64(h[maxTimestampPos:]))
	count := int32(be.Uint32(h[countPos:]))
	if count < 0 {
		return b.fault(ErrInvalid, "record count", fmt.Sprintf("%d is negative", count), nil)
	}
	data := b.b[HeaderSize:]
	// Batches that compaction has emptied have no codec. One without records
	// that has one is still empty: there is nothing to decompress.
	if codec := attributes.Codec(); codec != None && (count > 0 || len(data) > 0) {
		var err error
		if data, err = it.decompress(codec, data); err != nil {
			return err
		}
	}
	if count == 0 && len(data)+it.unread > 0 {
		return b.fault(ErrInvalid, "record count", fmt.Sprintf("0 leaves %d bytes", len(data)+it.unread), nil)
	}
	it.data, it.count = data, int(count)
	return nil
}

// decompress returns src as the codec of the batch decompresses it, in buf.
func (it *Iterator) decompress(codec Codec, src []byte) ([]byte, error) {
	if !codec.Valid() {
		return nil, it.batch.fault(ErrUnsupported, "codec", fmt.Sprint(int(codec)), nil)
	}
	limit := it.opts.limit()
	buf := it.buf
	it.buf = nil // let it be collected before a larger one is allocated
	out, err := it.decoder.decode(buf, src, codec, it.batch.Magic(), min(limit, wholeBytes))
	if err == nil {
		it.buf = out
	} else if limit > wholeBytes && errors.Is(err, errTooLarge) {
		out, err = it.decodeLarge(codec, src, limit)
	}
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, errTooLarge):
		return nil, it.batch.fault(ErrTooLarge, "records", fmt.Sprintf("decompress from %s to more than %d bytes (MaxDecompressedBytes)", codec, limit), nil)
	}
	return nil, it.batch.fault(ErrInvalid, "records", fmt.Sprintf("do not decompress from %s", codec), err)
}

// CheckSize returns ErrTooLarge if the records of b decompress to more than the limit. Use it before
// storing b, to be sure that readers can decode it. It does not report other decompression errors.
// Most batches are too small, or have too few blocks, to exceed the limit. Only the others are
// decompressed, which has the effect of a Reset.
func (it *Iterator) CheckSize(b Batch) error {
	if b.Codec() == None || mostDecompressed(b) <= int64(it.opts.limit()) {
		return nil
	}
	if err := it.Reset(b); errors.Is(err, ErrTooLarge) {
		return err
	}
	return nil
}

// mostDecompressed returns how many bytes the records of b can decompress to at most.
func mostDecompressed(b Batch) int64 {
	n := int64(b.Size())
	switch b.Codec() {
	case Gzip:
		return n * maxDeflate
	case Snappy:
		return n * 32 // a copy makes 64 bytes of 3
	case LZ4:
		return n * 256 // a byte makes a match longer by 255
	case Zstd:
		if b.legacy() {
			return 0 // it is not allowed there
		}
		if _, most, err := zstdSize(b.b[HeaderSize:], math.MaxInt32); err == nil {
			return int64(most)
		}
	}
	return math.MaxInt64 // let the decoder say
}

// Origin holds the header fields that are needed to decode a record of a batch.
type Origin struct {
	BaseOffset int64
	Timestamp  int64 // what the timestamps of records are relative to or, with AppendTime, all of them
	AppendTime bool
}

// Origin returns the Origin of a batch of magic 2.
func (b Batch) Origin() Origin {
	if b.TimestampType() == LogAppendTime {
		return Origin{b.BaseOffset(), b.MaxTimestamp(), true}
	}
	return Origin{b.BaseOffset(), b.BaseTimestamp(), false}
}

// ResetWithin is Reset for a single record of an uncompressed batch of magic 2. data must start at a
// record boundary, as reported by Position, and o is the batch's Origin. Next then decodes that
// record, and Position returns HeaderSize plus its size. The rest of the batch is not read and need
// not be present.
func (it *Iterator) ResetWithin(data []byte, o Origin) {
	it.Release()
	it.batch, it.err = nowhere, nil
	it.data, it.pos, it.index, it.count = data, 0, 0, math.MaxInt32
	it.entry = nil
	it.baseOffset, it.baseTimestamp = o.BaseOffset, o.Timestamp
	it.hasAppendTime, it.appendTime = o.AppendTime, o.Timestamp
}

// nowhere is the placeholder batch for ResetWithin.
var nowhere = func() Batch {
	b := Batch{make([]byte, HeaderSize)}
	b.b[magicPos] = byte(MagicV2)
	return b
}()

// Position returns the byte position in the batch of the record that Next would decode. It is
// meaningless for compressed and legacy batches.
func (it *Iterator) Position() int { return HeaderSize + it.pos }

// Next decodes the next record, for Record to return. It returns false when there are no more records
// or the next one is damaged; Err distinguishes the two. Decoding stops at the first damaged record.
func (it *Iterator) Next() bool {
	if it.index == it.count {
		return false
	}
	if it.batch.legacy() {
		return it.nextLegacy()
	}
	if it.short() {
		return it.complete()
	}
	return it.nextV2()
}

// Record returns the record that Next or SkipTo decoded. The Iterator owns it: the second following
// call of either overwrites it and its headers. Key and values share the bytes of the batch or, if the
// batch is compressed, are valid until the next Reset or Close. Record.Clone makes a record to keep.
func (it *Iterator) Record() *Record { return &it.slots[(it.index-1)&1].rec }

// slot is where the record at index is to be decoded.
func (it *Iterator) slot() *slot { return &it.slots[it.index&1] }

// Err returns what ended the iteration before the last record, or nil.
func (it *Iterator) Err() error { return it.err }

// Rewind starts again on the records of the batch of the last Reset, which must have
// succeeded, and so must the iteration so far. Only a batch above 4 MiB is decompressed again.
func (it *Iterator) Rewind() {
	it.pos, it.index, it.entry = 0, 0, nil
	if it.stream != nil {
		it.rewindStream()
	}
}

// SkipTo is Next until a record has an offset of at least the given one, without
// decoding the ones before. They are skipped by their length, and a damaged one
// among them may go unnoticed. It never goes back, which is why it is not
// called Seek.
func (it *Iterator) SkipTo(offset int64) bool {
	if it.index < it.count && offset <= it.baseOffset && !it.batch.legacy() {
		for it.Next() { // there is nothing to skip, as a rule
			if it.Record().Offset >= offset {
				return true
			}
		}
		return false
	}
	if it.stream != nil {
		return it.skipStream(offset)
	}
	for it.index < it.count {
		at, end := it.peek()
		// Let Next report the error of a record that cannot be skipped.
		if end < 0 || at >= offset {
			return it.Next()
		}
		it.pos = end
		it.index++
		if !it.complete() {
			return false
		}
	}
	return false
}

// Peek returns the offset of the record that Next would decode. ok is false if there is no such record
// or its offset cannot be read.
func (it *Iterator) Peek() (offset int64, ok bool) {
	if it.index == it.count {
		return 0, false
	}
	it.want(maxRecordHead, nil)
	offset, end := it.peek()
	return offset, end >= 0
}

// peek returns the offset of the record at pos and where the one after it
// starts, or -1 for that.
func (it *Iterator) peek() (offset int64, end int) {
	if it.batch.legacy() {
		size := int(be.Uint32(it.data[it.pos+8:]))
		return it.baseOffset + int64(be.Uint64(it.data[it.pos:])), it.pos + LogOverhead + size
	}
	length, p := varint(it.data, it.pos)
	if p < 0 || length < 1 || int(length) > len(it.data)-p+it.unread {
		return 0, -1
	}
	end = p + int(length)
	b := it.data[:min(end, len(it.data))]
	if _, p = varlong(b, p+1); p < 0 {
		return 0, -1
	}
	delta, p := varint(b, p)
	if p < 0 {
		return 0, -1
	}
	return it.baseOffset + int64(delta), end
}

// complete fails the iteration, and returns false, if bytes remain after the last record.
func (it *Iterator) complete() bool {
	return it.index < it.count || it.pos == len(it.data)+it.unread || it.failLeft()
}

// failLeft is a separate function so that complete can be inlined.
func (it *Iterator) failLeft() bool {
	it.index-- // attribute the error to the last record
	return it.fail("record count", fmt.Sprintf("%d leaves %d bytes", it.count, len(it.data)+it.unread-it.pos))
}

// fail ends the iteration with a fault of the record at index.
func (it *Iterator) fail(field, detail string) bool {
	return it.failWith(ErrInvalid, field, detail, nil)
}

//go:noinline
func (it *Iterator) failWith(kind error, field, detail string, cause error) bool {
	it.err = &Error{
		Kind: kind, BaseOffset: it.batch.BaseOffset(), Record: it.index,
		Field: field, Detail: detail, Err: cause,
	}
	it.count = it.index
	return false
}

// failVarint is fail for the varint at b[p:], which is either unreadable or a length that exceeds the
// remaining bytes.
func (it *Iterator) failVarint(field string, b []byte, p int) bool {
	length, end := varint(b, p)
	if end < 0 {
		return it.fail(field, varintFault(b, p, maxVarint))
	}
	return it.fail(field, notWithin(length, len(b)-end))
}

func notWithin(length int32, left int) string {
	return fmt.Sprintf("%d does not fit in the %d bytes left", length, left)
}

func (it *Iterator) nextV2() bool {
	if it.stream != nil {
		it.wantRecord()
	}
	data := it.data
	length, p := varint(data, it.pos)
	if p < 0 || length < 0 || int(length) > len(data)-p {
		return it.failVarint("length", data, it.pos)
	}
	end := p + int(length)
	if !it.decode(data[p:end:end]) {
		return false
	}
	it.pos = end
	it.index++
	return it.complete()
}

// decode decodes one record without its length.
func (it *Iterator) decode(b []byte) bool {
	if len(b) == 0 {
		return it.fail("attributes", "are missing")
	}
	timestamp, p := varlong(b, 1)
	if p < 0 {
		return it.fail("timestamp delta", varintFault(b, 1, maxVarlong))
	}
	at := p
	offset, p := varint(b, p)
	if p < 0 {
		return it.failVarint("offset delta", b, at)
	}
	rec := &it.slot().rec
	rec.Offset = it.baseOffset + int64(offset)
	rec.Timestamp = it.baseTimestamp + timestamp
	if it.hasAppendTime {
		rec.Timestamp = it.appendTime
	}
	at = p
	if rec.Key, p = field(b, p); p < 0 {
		return it.failVarint("key length", b, at)
	}
	at = p
	if rec.Value, p = field(b, p); p < 0 {
		return it.failVarint("value length", b, at)
	}
	at = p
	headers, p := varint(b, p)
	if p < 0 {
		return it.failVarint("header count", b, at)
	}
	rec.Headers = nil
	if headers != 0 {
		if p = it.decodeHeaders(b, p, headers); p < 0 {
			return false
		}
	}
	if p != len(b) {
		return it.fail("length", fmt.Sprintf("%d does not match the %d bytes of its fields", len(b), p))
	}
	return true
}

// field reads a length and that many bytes at b[p:]. It returns the bytes and the position after them,
// or position -1 if b is too short. Any negative length means null.
func field(b []byte, p int) ([]byte, int) {
	length, p := varint(b, p)
	if p < 0 {
		return nil, -1
	}
	if length < 0 {
		return nil, p
	}
	if int(length) > len(b)-p {
		return nil, -1
	}
	end := p + int(length)
	return b[p:end:end], end
}

const sizeOfHeader = int64(unsafe.Sizeof(Header{}))

// decodeHeaders reads count headers at b[p:] and returns the position after them. On an error it fails
// the iteration and returns -1.
func (it *Iterator) decodeHeaders(b []byte, p int, count int32) int {
	if count < 0 || int(count) > len(b)-p {
		it.fail("header count", notWithin(count, len(b)-p))
		return -1
	}
	if int64(count)*sizeOfHeader > int64(it.opts.limit()) { // two encoded bytes become a Header twenty times as large
		it.failWith(ErrTooLarge, "header count", fmt.Sprintf("%d", count), nil)
		return -1
	}
	slot := it.slot()
	for i := range int(count) {
		at := p
		key, q := field(b, p)
		if q < 0 || key == nil {
			it.failVarint("header key length", b, at)
			return -1
		}
		// The slice grows with what is there, not to a count that may be a lie.
		if i == len(slot.headers) {
			slot.headers = append(slot.headers, Header{})
		}
		h := &slot.headers[i]
		// Most records repeat the header keys of earlier ones. Reusing the string avoids an
		// allocation.
		if h.Key != string(key) {
			h.Key = string(key)
		}
		if h.Value, p = field(b, q); p < 0 {
			it.failVarint("header value length", b, q)
			return -1
		}
	}
	slot.rec.Headers = slot.headers[:count:count]
	return p
}

// Close releases the memory of the Iterator and of its codecs. What it decoded
// from compressed batches is no longer valid. It can be used again after
// Reset, which starts from nothing.
func (it *Iterator) Close() {
	it.repay()
	it.decoder.close()
	*it = Iterator{opts: it.opts}
}
