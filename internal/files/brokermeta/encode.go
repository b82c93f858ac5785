package brokermeta

import "encoding/binary"

// encoder writes Kafka's flexible encoding.
type encoder []byte

// newRecord begins the value of a metadata record.
func newRecord(kind, version uint64) encoder {
	const frameVersion = 1
	return encoder{}.uvarint(frameVersion).uvarint(kind).uvarint(version)
}

func (e encoder) uvarint(n uint64) encoder { return binary.AppendUvarint(e, n) }
func (e encoder) int8(n int8) encoder      { return append(e, byte(n)) }
func (e encoder) int16(n int16) encoder    { return binary.BigEndian.AppendUint16(e, uint16(n)) }
func (e encoder) int32(n int32) encoder    { return binary.BigEndian.AppendUint32(e, uint32(n)) }
func (e encoder) int64(n int64) encoder    { return binary.BigEndian.AppendUint64(e, uint64(n)) }
func (e encoder) uuid(id [16]byte) encoder { return append(e, id[:]...) }

// count begins a list, a string or bytes of that length.
func (e encoder) count(n int) encoder    { return e.uvarint(uint64(n) + 1) }
func (e encoder) null() encoder          { return e.uvarint(0) }
func (e encoder) text(s string) encoder  { return append(e.count(len(s)), s...) }
func (e encoder) bytes(b []byte) encoder { return append(e.count(len(b)), b...) }

// end ends a structure that has no tagged fields.
func (e encoder) end() encoder { return e.uvarint(0) }
