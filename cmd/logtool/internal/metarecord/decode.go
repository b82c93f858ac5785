// Package metarecord decodes the records of __cluster_metadata, of its snapshots, and of __remote_log_metadata.
// The JSON is that of kafka-dump-log.sh --cluster-metadata-decoder. layouts.go has the table of all records.
package metarecord

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/seglog/seglog/internal/base/wire"
)

// Record is a decoded record.
type Record struct {
	// JSON is nil if the type or the version is unknown.
	JSON []byte
	// UnknownTags are the tagged fields of a newer Kafka, which the JSON lacks.
	UnknownTags []uint32
}

// frameVersion precedes the type and the version of each record.
const frameVersion = 1

// Knows reports whether Decode has layouts for a topic.
func Knows(topic string) bool { return layouts[topic] != nil }

// Decode decodes the value of a record. It returns an error if the value does not fit the layout that it names.
func Decode(topic string, value []byte) (Record, error) {
	var header [3]uint64
	for i := range header {
		n, size := binary.Uvarint(value)
		if size <= 0 {
			return Record{}, nil
		}
		header[i] = n
		value = value[size:]
	}
	d := decoder{version: header[2]}
	l, known := layouts[topic][header[1]]
	if header[0] != frameVersion || !known || d.version > l.newest {
		return Record{}, nil
	}
	d.JSON = fmt.Appendf(nil, `{"type":%q,"version":%d,"data":`, l.name, d.version)
	r := newReader(l.name, value)
	d.object(r, l.fields)
	if err := r.End(); err != nil {
		return Record{}, err
	}
	d.JSON = append(d.JSON, '}')
	return d.Record, nil
}

func newReader(what string, b []byte) *wire.Reader {
	r := wire.NewReader(what, b, func(what, field string, _ int, detail string) error {
		return fmt.Errorf("%s: %s: %s", what, field, detail)
	})
	r.Flexible = true
	return &r
}

type decoder struct {
	Record
	version uint64
}

// object decodes a structure. Its tagged fields are stored last, but shown in the order of the layout.
func (d *decoder) object(r *wire.Reader, fields []field) {
	d.JSON = append(d.JSON, '{')
	start := len(d.JSON)
	places := make([]int, len(fields))
	for i, f := range fields {
		places[i] = len(d.JSON)
		if !f.tagged && f.since <= d.version {
			d.member(r, f)
		}
	}
	tagged := map[uint32][]byte{}
	r.Tags(func(tag uint32, b []byte) { tagged[tag] = b })
	for i, f := range slices.Backward(fields) {
		b, present := tagged[f.tag]
		if !f.tagged || f.since > d.version || !present {
			continue
		}
		delete(tagged, f.tag)
		after := bytes.Clone(d.JSON[places[i]:])
		d.JSON = d.JSON[:places[i]]
		inner := newReader("tagged field", b)
		d.member(inner, f)
		d.JSON = append(d.JSON, after...)
		if err := inner.End(); err != nil {
			r.Fail(f.name, err.Error())
		}
	}
	d.UnknownTags = append(d.UnknownTags, slices.Sorted(maps.Keys(tagged))...)
	d.closeList(start, '}')
}

// closeList ends an object or an array, each of whose items is followed by a comma.
func (d *decoder) closeList(start int, bracket byte) {
	d.JSON = append(d.JSON[:max(start, len(d.JSON)-1)], bracket)
}

func (d *decoder) member(r *wire.Reader, f field) {
	d.JSON = append(strconv.AppendQuote(d.JSON, f.name), ':')
	if f.array {
		d.array(r, f)
	} else {
		d.value(r, f)
	}
	d.JSON = append(d.JSON, ',')
}

func (d *decoder) array(r *wire.Reader, f field) {
	n := r.Length(f.name, 4)
	if n < 0 {
		d.null(r, f)
		return
	}
	d.JSON = append(d.JSON, '[')
	start := len(d.JSON)
	for ; n > 0 && r.Err == nil; n-- { // each element takes at least one byte
		d.value(r, f)
		d.JSON = append(d.JSON, ',')
	}
	d.closeList(start, ']')
}

func (d *decoder) value(r *wire.Reader, f field) {
	switch f.kind {
	case structKind:
		d.object(r, f.fields)
	case boolKind:
		d.JSON = strconv.AppendBool(d.JSON, readByte(r, f) != 0)
	case int8Kind:
		d.integer(int64(int8(readByte(r, f))))
	case int16Kind:
		d.integer(int64(r.Int16(f.name)))
	case uint16Kind:
		d.integer(int64(uint16(r.Int16(f.name))))
	case int32Kind:
		d.integer(int64(r.Int32(f.name)))
	case int64Kind:
		d.integer(r.Int64(f.name))
	case float64Kind:
		d.float(math.Float64frombits(uint64(r.Int64(f.name))))
	case uuidKind:
		d.text(base64.RawURLEncoding.EncodeToString(r.Take(f.name, 16)))
	case stringKind, bytesKind:
		switch b := r.Bytes(f.name, 4); {
		case b == nil:
			d.null(r, f)
		case f.kind == bytesKind:
			d.text(base64.StdEncoding.EncodeToString(b))
		default:
			d.text(string(b))
		}
	}
}

func readByte(r *wire.Reader, f field) byte {
	if b := r.Take(f.name, 1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) null(r *wire.Reader, f field) {
	if !f.nullable {
		r.Fail(f.name, "null")
	}
	d.JSON = append(d.JSON, "null"...)
}

func (d *decoder) integer(n int64) { d.JSON = strconv.AppendInt(d.JSON, n, 10) }

// float writes a number with a fraction, and a value that JSON lacks as a string, as Kafka does.
func (d *decoder) float(v float64) {
	switch {
	case math.IsNaN(v):
		d.text("NaN")
	case math.IsInf(v, 1):
		d.text("Infinity")
	case math.IsInf(v, -1):
		d.text("-Infinity")
	case v == math.Trunc(v):
		d.JSON = strconv.AppendFloat(d.JSON, v, 'f', 1, 64)
	default:
		d.JSON = strconv.AppendFloat(d.JSON, v, 'g', -1, 64)
	}
}

func (d *decoder) text(s string) {
	out := bytes.NewBuffer(d.JSON)
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	_ = e.Encode(s) // a string and a buffer cannot fail
	d.JSON = bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
