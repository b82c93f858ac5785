// Package wire decodes and encodes the fields of Kafka's messages, such as the records of its internal topics
// and of its metadata log.
package wire

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Reader decodes the classic and the flexible encoding of Kafka's messages. After the first error,
// every read returns a zero value. A length is checked against the remaining input before anything is
// allocated for it.
type Reader struct {
	// Flexible selects the encoding with varint lengths and tagged fields (KIP-482).
	Flexible bool
	// Err is the first error.
	Err error

	what  string
	b     []byte
	at    int
	fault Fault
}

// Fault builds the error for a field that cannot be decoded.
type Fault func(what, field string, position int, detail string) error

// NewReader returns a Reader for b. The argument `what` is the name of the message in errors.
func NewReader(what string, b []byte, fault Fault) Reader {
	return Reader{what: what, b: b, fault: fault}
}

// Fail records an error for the given field, unless the Reader already has an error.
func (r *Reader) Fail(field, detail string) {
	if r.Err == nil {
		r.Err = r.fault(r.what, field, r.at, detail)
	}
}

// Left returns the number of unread bytes.
func (r *Reader) Left() int { return len(r.b) - r.at }

// Take returns the next n bytes. The result aliases the input.
func (r *Reader) Take(field string, n int) []byte {
	if r.Err == nil && (n < 0 || n > len(r.b)-r.at) {
		r.Fail(field, fmt.Sprintf("need %d bytes, %d are left", n, len(r.b)-r.at))
	}
	if r.Err != nil {
		return nil
	}
	b := r.b[r.at : r.at+n : r.at+n]
	r.at += n
	return b
}

// Int8 reads one byte.
func (r *Reader) Int8(field string) int8 {
	if b := r.Take(field, 1); b != nil {
		return int8(b[0])
	}
	return 0
}

// Int16 reads two bytes.
func (r *Reader) Int16(field string) int16 {
	if b := r.Take(field, 2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

// Int32 reads four bytes.
func (r *Reader) Int32(field string) int32 {
	if b := r.Take(field, 4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// Int64 reads eight bytes.
func (r *Reader) Int64(field string) int64 {
	if b := r.Take(field, 8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

// UUID reads 16 bytes.
func (r *Reader) UUID(field string) (id [16]byte) {
	copy(id[:], r.Take(field, len(id)))
	return id
}

// Uvarint reads an unsigned varint of at most 32 bits.
func (r *Reader) Uvarint(field string) uint32 {
	if r.Err != nil {
		return 0
	}
	v, n := binary.Uvarint(r.b[r.at:min(len(r.b), r.at+5)])
	if n <= 0 || v > math.MaxUint32 {
		r.Fail(field, "not a varint")
		return 0
	}
	r.at += n
	return uint32(v)
}

// Length reads a length prefix. In the classic encoding the prefix has `size` bytes: 2 for a string,
// and 4 for bytes or an array. In the flexible encoding it is always a varint. A result of -1 means
// null.
func (r *Reader) Length(field string, size int) int {
	switch {
	case r.Flexible:
		return int(min(int64(r.Uvarint(field))-1, math.MaxInt))
	case size == 2:
		return int(r.Int16(field))
	default:
		return int(r.Int32(field))
	}
}

// Bytes reads a length prefix, as Length does, and then that many bytes. It returns nil for null, and
// a non-nil slice for an empty value.
func (r *Reader) Bytes(field string, size int) []byte {
	n := r.Length(field, size)
	if n == -1 {
		return nil
	}
	return r.Take(field, n)
}

// View reads a non-nullable string. The result aliases the input.
func (r *Reader) View(field string) []byte {
	b := r.Bytes(field, 2)
	if b == nil {
		r.Fail(field, "null")
	}
	return b
}

// String is like View, but returns a copy.
func (r *Reader) String(field string) string { return string(r.View(field)) }

// Nullable reads a string that may be null.
func (r *Reader) Nullable(field string) *string {
	b := r.Bytes(field, 2)
	if b == nil {
		return nil
	}
	s := string(b)
	return &s
}

// Count reads the length of an array. It fails if the remaining input is too short for that many
// elements of atLeast bytes each.
func (r *Reader) Count(field string, atLeast int) int {
	n := r.Length(field, 4)
	if r.Err == nil && (n < 0 || n > (len(r.b)-r.at)/atLeast) {
		r.Fail(field, fmt.Sprintf("%d elements in %d bytes", n, len(r.b)-r.at))
	}
	if r.Err != nil {
		return 0
	}
	return n
}

// Tags reads the tagged fields at the end of a flexible structure. It passes each field to the
// function `known`, which should ignore tags that it does not recognize. If the function is nil, all
// fields are skipped.
func (r *Reader) Tags(known func(tag uint32, b []byte)) {
	if !r.Flexible {
		return
	}
	for n := r.Uvarint("tagged fields"); n > 0 && r.Err == nil; n-- {
		tag := r.Uvarint("tag")
		size := r.Uvarint("size of tagged field")
		if b := r.Take("tagged field", int(min(int64(size), math.MaxInt32))); b != nil && known != nil {
			known(tag, b)
		}
	}
}

// End returns the first error. If there was none but unread bytes remain, it returns an error for
// them.
func (r *Reader) End() error {
	if r.Err == nil && r.at != len(r.b) {
		r.Fail("end", fmt.Sprintf("%d bytes are left over", len(r.b)-r.at))
	}
	return r.Err
}
