package record

import (
	"errors"
	"fmt"
	"io"
	"math"
	"unsafe"
)

// DefaultMaxDecompressed is the default of DecodeOptions.MaxDecompressed. Producers limit the size of
// a batch before they compress it (Kafka's producer to 1 MiB by default), so a batch that reaches this
// limit was most likely crafted.
const DefaultMaxDecompressed = 256 << 20

// DecodeOptions are the limits of an Iterator. The zero value is fine.
type DecodeOptions struct {
	// MaxDecompressed limits the decompressed size of the records of one batch, in bytes. A larger
	// batch fails with ErrTooLarge. 0 means DefaultMaxDecompressed.
	//
	// An Iterator allocates for the actual contents of a batch, never for a size that the batch merely
	// claims. Detecting that a batch is too large takes at most the limit plus a few MiB of memory. A
	// crafted zstd frame can briefly take about twice as much.
	MaxDecompressed int64
	// KeepBudget makes an Iterator hold its share of DecompressionBudget until Release, Close or the
	// next Reset, instead of only while it decompresses. While the share is held, the caller must not
	// wait for another reader, because that could deadlock.
	KeepBudget bool
}

func (o DecodeOptions) limit() int {
	limit := o.MaxDecompressed
	if limit <= 0 {
		limit = DefaultMaxDecompressed
	}
	return int(min(limit, math.MaxInt-1<<26))
}

// Iterator decodes the records of a batch, one by one and in order. It can be reused for any number of
// batches and keeps its buffers, so after the first few batches it allocates nothing. The exception is
// a batch that decompresses to more than 4 MiB, which is decompressed piece by piece into new memory.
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
	data  []byte // the encoded records; points into batch or into buf
	pos   int    // position in data of the next record
	index int    // index of the next record
	count int    // number of records in the batch

	baseOffset    int64 // what the offset of each record is relative to
	baseTimestamp int64
	hasAppendTime bool // appendTime overrides the timestamp of every record
	appendTime    int64

	slots [2]slot // indexed by record index % 2
	entry []byte  // the whole of the legacy message that was decoded last
	err   error

	keys map[string]string // see headerKey

	large    bool      // the batch decompresses to more than wholeBytes
	borrowed int       // bytes held of the shared budget
	stream   io.Reader // the decompressed records, if data holds only a window of them
	size     int       // total bytes in stream
	unread   int       // bytes of stream that have not been read into data yet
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

// Reset positions the Iterator before the first record of b, which may have any magic. It decompresses
// the records if necessary. The bytes of b must not change until the next Reset, nor while records
// decoded from b are in use.
//
// An error from Reset concerns the whole batch: the Iterator then yields no records, and Err returns
// the same error. The error is ErrUnsupported for an unknown codec, ErrTooLarge if the records exceed
// the limit, and ErrCorrupt if a message inside a legacy wrapper has an impossible size. All other
// errors, including damaged compressed data, are ErrInvalid.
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
	// A batch that compaction has emptied has no codec. If an empty batch does name a codec, there is
	// still nothing to decompress.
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

// decompress decompresses src with the given codec, reusing it.buf for the output.
func (it *Iterator) decompress(codec Codec, src []byte) ([]byte, error) {
	if !codec.Valid() {
		return nil, it.batch.fault(ErrUnsupported, "codec", fmt.Sprint(int(codec)), nil)
	}
	if it.decompressedAhead() {
		return it.buf, nil
	}
	limit := it.opts.limit()
	buf := it.buf
	it.buf = nil // let the old buffer be collected before a larger buffer is allocated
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

// CheckSize returns ErrTooLarge if the records of b decompress to more than the limit. Call it before
// storing b, to be sure that readers can decode b. It does not report other decompression errors. Most
// batches are too small, or have too few blocks, to exceed the limit, and are not decompressed. For
// any other batch CheckSize calls Reset.
func (it *Iterator) CheckSize(b Batch) error {
	if b.Codec() == None || mostDecompressed(b) <= int64(it.opts.limit()) {
		return nil
	}
	if err := it.Reset(b); errors.Is(err, ErrTooLarge) {
		return err
	}
	return nil
}

// mostDecompressed returns an upper bound on the decompressed size of the records of b.
func mostDecompressed(b Batch) int64 {
	n := int64(b.Size())
	switch b.Codec() {
	case Gzip:
		return n * maxDeflate
	case Snappy:
		return n * 32 // a 3-byte copy element produces at most 64 bytes
	case LZ4:
		return n * 256 // each length byte extends a match by at most 255 bytes
	case Zstd:
		if b.legacy() {
			return 0 // zstd is not allowed in legacy batches
		}
		if _, most, err := zstdSize(b.b[HeaderSize:], math.MaxInt32); err == nil {
			return int64(most)
		}
	}
	return math.MaxInt64 // no bound is known, so the caller must decompress
}

// Origin holds the header fields that are needed to decode a record of a batch.
type Origin struct {
	BaseOffset int64
	Timestamp  int64 // the base timestamp; if AppendTime is set, the timestamp of every record
	AppendTime bool
}

// Origin returns the Origin of a batch of magic 2.
func (b Batch) Origin() Origin {
	if b.TimestampType() == LogAppendTime {
		return Origin{b.BaseOffset(), b.MaxTimestamp(), true}
	}
	return Origin{b.BaseOffset(), b.BaseTimestamp(), false}
}

// ResetWithin is like Reset, but for a single record of an uncompressed batch of magic 2. data must
// start at a record boundary, as reported by Position, and o is the batch's Origin. Next then decodes
// that record, after which Position returns HeaderSize plus the record's size. The rest of the batch
// is not read and need not be present.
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
	b := Batch{b: make([]byte, HeaderSize)}
	b.b[magicPos] = byte(MagicV2)
	return b
}()

// Encoded returns the encoded records of the current batch of magic 2, after decompression. They are valid
// until the next Reset. The result `whole` is false for a batch that decompresses to more than 4 MiB.
func (it *Iterator) Encoded() (records []byte, whole bool) { return it.data, !it.large }

// Position returns the byte position in the batch of the record that Next would decode. In a compressed
// batch it is HeaderSize plus the position in the result of Encoded. It is meaningless for legacy batches.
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
	if it.short(&it.slot().rec) {
		return it.complete()
	}
	return it.nextV2()
}

// Record returns the record that Next or SkipTo decoded. The Iterator owns the record and its headers:
// they survive one more call of Next or SkipTo, and the call after that overwrites them. The key and
// the values point into the bytes of the batch. If the batch is compressed, they point into a buffer
// that is valid until the next Reset or Close. Use Record.Clone to keep a record.
func (it *Iterator) Record() *Record { return &it.slots[(it.index-1)&1].rec }

// slot returns the slot into which the next record is decoded.
func (it *Iterator) slot() *slot { return &it.slots[it.index&1] }

// Err returns the error that ended the iteration early, or nil.
func (it *Iterator) Err() error { return it.err }

// Rewind restarts the iteration at the first record of the current batch. It may be called only if Err
// returns nil. The batch is not decompressed again, unless it decompresses to more than 4 MiB.
func (it *Iterator) Rewind() {
	it.pos, it.index, it.entry = 0, 0, nil
	if it.stream != nil {
		it.rewindStream()
	}
}

// SkipTo advances to the next record whose offset is >= offset, and returns true or false like Next.
// Earlier records are skipped by their length without being decoded, so damage in them may go
// unnoticed. SkipTo never moves backward.
func (it *Iterator) SkipTo(offset int64) bool {
	if it.index < it.count && offset <= it.baseOffset && !it.batch.legacy() {
		for it.Next() { // usually the first record matches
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

// peek returns the offset of the record at it.pos and the position at which that record ends. end is
// -1 if the record is unreadable.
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

// fail ends the iteration with an ErrInvalid error for the record at it.index.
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

// failVarint calls fail for the varint at b[p:], which is either unreadable or a length that exceeds
// the remaining bytes.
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
	rec.Key, p = field(b, p)
	if p < 0 {
		return it.failVarint("key length", b, at)
	}
	at = p
	rec.Value, p = field(b, p)
	if p < 0 {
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
		// Grow the slice one header at a time, because count is untrusted.
		if i == len(slot.headers) {
			slot.headers = append(slot.headers, Header{})
		}
		h := &slot.headers[i]
		// Most records repeat the header keys of earlier ones. Reusing the string avoids an
		// allocation.
		if h.Key != string(key) {
			h.Key = it.headerKey(key, h.Key != "")
		}
		h.Value, p = field(b, q)
		if p < 0 {
			it.failVarint("header value length", b, q)
			return -1
		}
	}
	slot.rec.Headers = slot.headers[:count:count]
	return p
}

// An Iterator remembers up to mostKeys header keys of up to longestKey bytes.
const mostKeys, longestKey = 256, 128

// headerKey returns key as a string. If the keys vary from record to record, it reuses the strings of earlier ones.
func (it *Iterator) headerKey(key []byte, varies bool) string {
	if s, ok := it.keys[string(key)]; ok {
		return s
	}
	s := string(key)
	if varies && len(s) <= longestKey {
		if it.keys == nil {
			it.keys = map[string]string{}
		} else if len(it.keys) == mostKeys {
			clear(it.keys)
		}
		it.keys[s] = s
	}
	return s
}

// Close releases the memory of the Iterator and of its codecs. Records decoded from compressed batches
// become invalid. The Iterator can be used again after Reset, which allocates new buffers.
func (it *Iterator) Close() {
	it.repay()
	it.decoder.close()
	*it = Iterator{opts: it.opts}
}
