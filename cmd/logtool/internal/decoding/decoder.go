package decoding

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// KeyHeader and ValueHeader are the headers of a record into which newer clients can put a registry's header.
const KeyHeader, ValueHeader = "__key_schema_id", "__value_schema_id"

// Part is a decoded key or value. The zero Part stands for bytes that need no decoding.
type Part struct {
	JSON []byte
	// Registered means that the schema of JSON is a registry's.
	Registered bool
	// Err is why bytes that should have a schema are shown as they are stored.
	Err error
}

// Or returns the JSON, or else the stored bytes.
func (p Part) Or(stored []byte) []byte {
	if p.JSON == nil {
		return stored
	}
	return p.JSON
}

// AddParts adds the decoded key and value to the object of a record.
func AddParts(obj *app.Object, key, value Part) *app.Object {
	add := func(p Part, name, errorName string) {
		if p.JSON != nil {
			obj.Value(name, json.RawMessage(p.JSON))
		} else if p.Err != nil {
			obj.Text(errorName, p.Err.Error())
		}
	}
	add(key, "decoded_key", "key_decode_error")
	add(value, "decoded", "decode_error")
	return obj
}

// Decoder decodes the records of one topic, but not its markers. Only one goroutine uses it. A nil Decoder
// decodes nothing.
type Decoder struct {
	file         schema.Decoder // may be nil
	internal     internalFormat // may be nil
	keys, values framed
}

// Decoder returns the decoder for a topic. It reads nothing until a record has a registry's header.
func (s *Source) Decoder(topic string) *Decoder {
	d := &Decoder{
		file: s.schemas.files[topic], internal: internalFormats[topic],
		keys: framed{source: s, header: KeyHeader}, values: framed{source: s, header: ValueHeader},
	}
	if d.file == nil {
		d.file = s.schemas.files[""]
	}
	if s.schemas.none {
		d.internal = nil
	}
	return d
}

// Key decodes the key of a record.
func (d *Decoder) Key(r *record.Record) Part {
	switch {
	case d == nil || r.Key == nil:
		return Part{}
	case d.internal != nil:
		return d.internal.decode(r.Key, nil)
	}
	return d.keys.decode(r.Key, r.Headers)
}

// ErrMisfit means that a value does not match the schema in a file.
var ErrMisfit = errors.New("does not match the schema")

// Value decodes the value of a record.
func (d *Decoder) Value(r *record.Record) Part {
	switch {
	case d == nil || r.Value == nil:
		return Part{}
	case d.internal != nil:
		return d.internal.decode(r.Key, r.Value)
	case d.file == nil:
		return d.values.decode(r.Value, r.Headers)
	}
	text, err := d.file(r.Value)
	if err != nil {
		return Part{Err: fmt.Errorf("%w: %w", ErrMisfit, err)}
	}
	return Part{JSON: text}
}

// maxUnknown is how many ids in schema.RetryAfter may fail. Binary data such as a big-endian number can
// look like a header, and must not cause a request for each record.
const maxUnknown = 50

// framed decodes the keys or the values that have a registry's header.
type framed struct {
	source *Source
	header string // KeyHeader or ValueHeader

	found   map[schema.ID]lookup // since `began`
	unknown int
	began   time.Time
}

// lookup is empty if there is no registry.
type lookup struct {
	decode schema.Decoder
	err    error
}

func (f *framed) decode(b []byte, headers []record.Header) Part {
	certain := len(b) > 0 && b[0] == 0 // many other formats begin with the byte 1
	for i := range headers {
		if headers[i].Key == f.header {
			b, certain = slices.Concat(headers[i].Value, b), true
			break
		}
	}
	id, rest, ok := schema.CutHeader(b)
	if !ok {
		return Part{}
	}
	l := f.lookUp(id)
	if l.decode == nil {
		if !certain {
			return Part{}
		}
		return Part{Err: l.err}
	}
	text, err := l.decode(rest)
	if err != nil {
		return Part{Err: fmt.Errorf("does not match schema %v: %w", id, err)}
	}
	return Part{JSON: text, Registered: true}
}

func (f *framed) lookUp(id schema.ID) lookup {
	if time.Since(f.began) > schema.RetryAfter {
		f.found, f.unknown, f.began = map[schema.ID]lookup{}, 0, time.Now()
	}
	l, known := f.found[id]
	switch {
	case known:
		return l
	case f.unknown < maxUnknown:
		l.decode, l.err = f.source.decoder(id)
		if l.decode == nil {
			f.unknown++
		}
	case f.source.registry != nil:
		l.decode, l.err = f.source.registry.Known(f.source.ctx, id)
	default:
		l.err = f.source.err
	}
	if l.err != nil {
		l.err = fmt.Errorf("schema %v: %w", id, l.err)
	}
	if l.decode != nil || f.unknown < maxUnknown {
		f.found[id] = l
	}
	return l
}
