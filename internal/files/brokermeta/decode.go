package brokermeta

import (
	"encoding/binary"
	"errors"

	"github.com/seglog/seglog/internal/files/checkpoint"
)

var errShort = errors.New("the record ends before its last field")

// decoder reads Kafka's flexible encoding. After an error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.rest, d.err = nil, errShort
		return nil
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

func (d *decoder) bigEndian(size uint64) (n uint64) {
	for _, b := range d.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (d *decoder) uint8() uint8 { return uint8(d.bigEndian(1)) }
func (d *decoder) int32() int32 { return int32(d.bigEndian(4)) }
func (d *decoder) int64() int64 { return int64(d.bigEndian(8)) }

func (d *decoder) uuid() (id checkpoint.UUID) {
	copy(id[:], d.take(uint64(len(id))))
	return id
}

func (d *decoder) uvarint() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.rest, d.err = nil, errShort
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// text decodes a nullable compact string. It returns false for null.
func (d *decoder) text() (string, bool) {
	n := d.uvarint()
	if n == 0 {
		return "", false
	}
	return string(d.take(n - 1)), true
}

func (d *decoder) tagged(visit func(tag uint64, field *decoder)) {
	for n := d.uvarint(); n > 0 && d.err == nil; n-- {
		tag := d.uvarint()
		field := decoder{rest: d.take(d.uvarint())}
		if visit(tag, &field); field.err != nil {
			d.err = field.err
		}
	}
}

func array[T any](d *decoder, element func() T) (all []T) {
	for n := d.uvarint(); n > 1 && d.err == nil; n-- {
		all = append(all, element())
	}
	return all
}
