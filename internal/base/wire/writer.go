package wire

import "encoding/binary"

// Writer appends fields in the flexible encoding. Like append, each method returns the longer slice, so a
// structure is one chain of calls. Integers and UUIDs are the same in the classic encoding.
type Writer []byte

// Int8 writes one byte.
func (w Writer) Int8(n int8) Writer { return append(w, byte(n)) }

// Int16 writes two bytes.
func (w Writer) Int16(n int16) Writer { return binary.BigEndian.AppendUint16(w, uint16(n)) }

// Int32 writes four bytes.
func (w Writer) Int32(n int32) Writer { return binary.BigEndian.AppendUint32(w, uint32(n)) }

// Int64 writes eight bytes.
func (w Writer) Int64(n int64) Writer { return binary.BigEndian.AppendUint64(w, uint64(n)) }

// UUID writes 16 bytes.
func (w Writer) UUID(id [16]byte) Writer { return append(w, id[:]...) }

// Uvarint writes an unsigned varint.
func (w Writer) Uvarint(n uint32) Writer { return binary.AppendUvarint(w, uint64(n)) }

// Length writes the length prefix of an array, a string or bytes. A length of -1 means null.
func (w Writer) Length(n int) Writer { return w.Uvarint(uint32(n + 1)) }

// Null writes a null in place of an array, a string or bytes.
func (w Writer) Null() Writer { return w.Length(-1) }

// String writes s with its length.
func (w Writer) String(s string) Writer { return append(w.Length(len(s)), s...) }

// Bytes writes b with its length. A nil slice is written as empty, and not as null.
func (w Writer) Bytes(b []byte) Writer { return append(w.Length(len(b)), b...) }

// NoTags ends a structure that has no tagged fields.
func (w Writer) NoTags() Writer { return w.Tags(0) }

// Tags begins the n tagged fields that end a structure. They must follow in the order of their tags.
func (w Writer) Tags(n int) Writer { return w.Uvarint(uint32(n)) }

// Tag begins a tagged field. The caller then writes its value, which must have `size` bytes.
func (w Writer) Tag(tag uint32, size int) Writer { return w.Uvarint(tag).Uvarint(uint32(size)) }
