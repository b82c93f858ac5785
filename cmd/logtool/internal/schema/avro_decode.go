package schema

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
)

// This file turns binary Avro into Avro's JSON encoding, with the keys of each object sorted. A decimal
// becomes a string of digits.

var (
	errShort   = errors.New("the value ends too early")
	errDeep    = fmt.Errorf("it is nested more than %d levels deep", maxAvroDepth)
	errExpands = errors.New("its JSON would be too large")
)

// avroDecoder does nothing once err is set.
type avroDecoder struct {
	in, out      []byte
	err          error
	limit, moved int   // of len(out); and the bytes that sorting has moved
	starts       []int // of the members of the open objects, in out
	loss         string
}

func (t *avroType) decode(value []byte) (Value, error) {
	n := int64(len(value))
	d := avroDecoder{in: value, out: make([]byte, 0, 128+2*n), starts: make([]int, 0, 16)}
	d.limit = int(min(64<<10+256*n, 64<<20+8*n, 1<<30)) // a null takes no byte, so an array can claim any number of them
	d.value(t, 0)
	switch {
	case d.err != nil:
		return Value{}, d.err
	case len(d.in) > 0:
		return Value{}, fmt.Errorf("%d bytes follow the last field", len(d.in))
	}
	return Value{JSON: d.out, Name: t.recordName(), Loss: d.loss}, nil
}

func (d *avroDecoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.in = nil
}

func (d *avroDecoder) long() int64 {
	n, size := binary.Varint(d.in)
	switch {
	case size == 0:
		d.fail(errShort)
	case size < 0:
		d.fail(errors.New("a number has more than 64 bits"))
	default:
		d.in = d.in[size:]
	}
	return n
}

// take returns nil after a failure.
func (d *avroDecoder) take(n int64) []byte {
	if n < 0 || n > int64(len(d.in)) {
		d.fail(errShort)
		return nil
	}
	b := d.in[:n]
	d.in = d.in[n:]
	return b
}

func (d *avroDecoder) text() []byte {
	b := d.take(d.long())
	if !utf8.Valid(b) {
		d.loss = "the JSON replaces the bytes of a string that are not UTF-8"
	}
	return b
}

// index reads the position of a symbol or a branch.
func (d *avroDecoder) index(t *avroType, count int) (i int, ok bool) {
	n := d.long()
	if n < 0 || n >= int64(count) {
		d.fail(fmt.Errorf("%.100s has no index %d", t.name, n))
	}
	return int(n), d.err == nil
}

func (d *avroDecoder) value(t *avroType, depth int) {
	switch {
	case depth > maxAvroDepth:
		d.fail(errDeep)
	case len(d.out) > d.limit || d.moved/16 > d.limit:
		d.fail(errExpands)
	}
	if d.err != nil {
		return
	}
	switch t.kind {
	case avroRecord:
		d.record(t, depth)
	case avroArray:
		d.out = append(d.out, '[')
		for range d.items {
			d.value(t.items, depth+1)
			d.out = append(d.out, ',')
		}
		d.end(']')
	case avroMap:
		d.entries(t, depth)
	case avroUnion:
		if i, ok := d.index(t, len(t.branches)); ok && t.branches[i].kind == avroNull {
			d.out = append(d.out, "null"...)
		} else if ok {
			d.out = append(escaping.AppendJSON(append(d.out, '{'), t.branches[i].name), ':')
			d.value(t.branches[i], depth+1)
			d.out = append(d.out, '}')
		}
	default:
		d.scalar(t)
	}
}

func (d *avroDecoder) scalar(t *avroType) {
	switch t.kind {
	case avroNull:
		d.out = append(d.out, "null"...)
	case avroBoolean:
		if b := d.take(1); b != nil && b[0] <= 1 {
			d.out = strconv.AppendBool(d.out, b[0] == 1)
		} else {
			d.fail(errors.New("a boolean is neither 0 nor 1"))
		}
	case avroInt, avroLong:
		n := d.long()
		if t.kind == avroInt && n != int64(int32(n)) {
			d.fail(errors.New("an int has more than 32 bits"))
		}
		d.out = strconv.AppendInt(d.out, n, 10)
	case avroFloat:
		if b := d.take(4); b != nil {
			d.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case avroDouble:
		if b := d.take(8); b != nil {
			d.float(math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case avroEnum:
		if i, ok := d.index(t, len(t.symbols)); ok {
			d.out = escaping.AppendJSON(d.out, t.symbols[i])
		}
	case avroString:
		d.out = escaping.AppendJSON(d.out, d.text())
	case avroBytes:
		d.bytes(t, d.take(d.long()))
	case avroFixed:
		d.bytes(t, d.take(int64(t.size)))
	}
}

// infinity is a JSON number that every parser rounds to it.
const infinity = "1e999"

func (d *avroDecoder) float(x float64, bits int) {
	switch {
	case math.IsNaN(x):
		d.out = append(d.out, "null"...)
	case math.IsInf(x, 1):
		d.out = append(d.out, infinity...)
	case math.IsInf(x, -1):
		d.out = append(d.out, "-"+infinity...)
	default:
		d.out = strconv.AppendFloat(d.out, x, 'g', -1, bits)
	}
}

// bytes writes a decimal, or else each byte as the character with that number.
func (d *avroDecoder) bytes(t *avroType, b []byte) {
	d.out = append(d.out, '"')
	switch {
	case t.precision == 0:
		for _, c := range b {
			d.out = escaping.AppendJSONRune(d.out, rune(c))
		}
	case len(b) > maxAvroDigits:
		d.fail(fmt.Errorf("a decimal has %d bytes", len(b)))
	default:
		n := new(big.Int).SetBytes(b)
		if len(b) > 0 && b[0] >= 0x80 {
			n.Sub(new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))), n)
			d.out = append(d.out, '-')
		}
		digits := n.Append(nil, 10)
		d.out = append(append(d.out, bytes.Repeat([]byte("0"), max(0, t.scale+1-len(digits)))...), digits...)
		if t.scale > 0 {
			d.out = slices.Insert(d.out, len(d.out)-t.scale, '.')
		}
	}
	d.out = append(d.out, '"')
}

// items yields once for each item of an array or a map.
func (d *avroDecoder) items(yield func() bool) {
	for count := d.long(); count != 0 && d.err == nil; count = d.long() {
		if count < 0 {
			count = max(-count, 1) // the smallest number has no negation
			d.long()               // the size of the block
		}
		for ; count > 0 && d.err == nil; count-- {
			if !yield() {
				return
			}
		}
	}
}

// end replaces the comma after the last member.
func (d *avroDecoder) end(bracket byte) {
	d.out = append(bytes.TrimSuffix(d.out, []byte(",")), bracket)
}

func (d *avroDecoder) record(t *avroType, depth int) {
	d.out = append(d.out, '{')
	first := len(d.starts)
	for i := range t.fields {
		f := &t.fields[i]
		d.starts, d.out = append(d.starts, len(d.out)), append(d.out, f.prefix...)
		d.value(f.typ, depth+1)
		if d.err != nil {
			d.err = inField(f.name, d.err)
			return
		}
		d.out = append(d.out, ',')
	}
	d.endObject(first, t.byName)
}

func (d *avroDecoder) entries(t *avroType, depth int) {
	d.out = append(d.out, '{')
	first := len(d.starts)
	var keys [][]byte
	var order []int
	for range d.items {
		key := d.text()
		keys, order, d.starts = append(keys, key), append(order, len(order)), append(d.starts, len(d.out))
		d.out = append(escaping.AppendJSON(d.out, key), ':')
		d.value(t.items, depth+1)
		d.out = append(d.out, ',')
	}
	if d.err == nil {
		slices.SortStableFunc(order, func(a, b int) int { return bytes.Compare(keys[a], keys[b]) })
		d.endObject(first, order)
	}
}

// endObject puts the members that begin at d.starts[first:] in the given order.
func (d *avroDecoder) endObject(first int, order []int) {
	if end := len(d.out); !slices.IsSorted(order) {
		starts := append(d.starts[first:], end)
		for _, i := range order {
			d.out = append(d.out, d.out[starts[i]:starts[i+1]]...)
		}
		d.moved += copy(d.out[starts[0]:], d.out[end:])
		d.out = d.out[:end]
	}
	d.starts = d.starts[:first]
	d.end('}')
}
