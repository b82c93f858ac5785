package decoding

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/metarecord"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// Part is a decoded key or value. The zero Part stands for bytes that need no decoding.
type Part struct {
	schema.Value
	// Schema is set if a registry has the schema, even if the bytes do not match it.
	Schema *schema.Schema
	// Err is why bytes that should have a schema are shown as they are stored.
	Err error

	// These are set for bytes that may have a header, and are shown without a mark.
	denied error  // why the schemas cannot be read
	guess  []byte // the JSON that they would have
}

// Stored is the zero Part. A Decoder returns it for all bytes that need no decoding, so nobody may change its results.
var Stored = &Part{}

// Unsearched returns why a part that a search has not found might match all the same, or nil.
func (p *Part) Unsearched(matches func(text []byte) bool) error {
	if p.guess != nil && matches(p.guess) {
		return errors.New("it matches if it has a registry's header, but it may also be a plain number")
	}
	return cmp.Or(p.Err, p.denied)
}

// Caveat returns why the JSON may be wrong or incomplete, or "".
func (p *Part) Caveat() string {
	if p.Doubt != "" && p.Loss != "" {
		return p.Doubt + "; " + p.Loss
	}
	return p.Doubt + p.Loss
}

// Or returns the JSON, or else the stored bytes.
func (p Part) Or(stored []byte) []byte {
	if p.JSON == nil {
		return stored
	}
	return p.JSON
}

// AddParts adds the decoded key and value to the object of a record.
func AddParts(obj *app.Object, key, value *Part) *app.Object {
	key.add(obj, "decoded_key", "key_")
	value.add(obj, "decoded", "")
	return obj
}

// Equals compares a text with the stored bytes of a part and with its JSON. A decoded string needs no quotes.
func (p *Part) Equals(stored []byte, text string) bool {
	equals := func(decoded []byte) bool {
		var unquoted string
		return string(decoded) == text || decoded[0] == '"' && json.Unmarshal(decoded, &unquoted) == nil && unquoted == text
	}
	return stored != nil && string(stored) == text || p.JSON != nil && equals(p.JSON) || slices.ContainsFunc(p.Others, equals)
}

func (p *Part) add(obj *app.Object, name, prefix string) {
	if p == Stored {
		return
	}
	text := func(name, text string) {
		if text != "" {
			obj.Text(prefix+name, text)
		}
	}
	number := func(name string, n int) {
		if n > 0 {
			obj.Int(prefix+name, int64(n))
		}
	}
	if p.JSON != nil {
		obj.Value(name, json.RawMessage(p.JSON))
	} else if p.Err != nil {
		text("decode_error", p.Err.Error())
	}
	text("decode_doubt", p.Doubt)
	text("decode_loss", p.Loss)
	if p.Schema != nil {
		number("schema_id", p.Schema.ID)
		text("schema_guid", p.Schema.GUID)
		text("schema_subject", p.Schema.Subject)
		number("schema_version", p.Schema.Version)
	}
	text("schema_name", p.Name)
}

// Decoder decodes the records of one topic, but not its transaction markers. Only one goroutine uses it. A nil Decoder
// decodes nothing.
type Decoder struct {
	file         schema.Decoder // may be nil
	internal     internalFormat // may be nil
	metadata     string         // the topic whose layouts in package metarecord apply, or ""
	keys, values framed
}

// Decoder returns the decoder for a topic. It reads nothing until a record has a registry's header.
func (s *Source) Decoder(topic string) *Decoder {
	d := &Decoder{
		file:     s.schemas.files[topic],
		internal: internalFormats[topic],
		keys:     framed{source: s, side: Key, subject: schema.InContext(s.schemas.context, topic+"-key")},
		values:   framed{source: s, side: Value, subject: schema.InContext(s.schemas.context, topic+"-value")},
	}
	if d.file == nil {
		d.file = s.schemas.files[""]
	}
	if s.schemas.none {
		d.internal = nil
	} else if metarecord.Knows(topic) {
		d.metadata = topic
	}
	return d
}

// SetLog names the log of the next records. It is read if a record alone does not show whether it has a header,
// or if its name does not show its topic.
func (d *Decoder) SetLog(log logreader.Reader) {
	if d == nil {
		return
	}
	d.keys.unsampled = log
	d.values.unsampled = log
	if s := d.values.source; !s.schemas.none {
		d.metadata = cmp.Or(d.metadata, metadataTopicOf(s.ctx, log))
	}
}

// Framed decodes the result of Side.Framed for a record that is known to have a registry's header.
func (d *Decoder) Framed(side Side, b []byte) Part {
	if side == Key {
		return d.keys.read(b)
	}
	return d.values.read(b)
}

// Key decodes the key of a record.
func (d *Decoder) Key(r *record.Record) *Part {
	switch {
	case d == nil || r.Key == nil:
		return Stored
	case d.internal != nil:
		return d.internal.decode(r.Key, nil)
	}
	return d.keys.decode(r)
}

// ErrMisfit means that a value does not match the schema in a file.
var ErrMisfit = errors.New("does not match the schema")

// Value decodes the value of a record.
func (d *Decoder) Value(r *record.Record) *Part {
	switch {
	case d == nil || r.Value == nil:
		return Stored
	case d.internal != nil:
		return d.internal.decode(r.Key, r.Value)
	case d.file == nil && d.metadata != "":
		return decodeMetadata(d.metadata, r.Value)
	case d.file == nil:
		return d.values.decode(r)
	}
	v, err := d.file(Value.Framed(r))
	if err != nil {
		return &Part{Err: fmt.Errorf("%w: %w", ErrMisfit, err)}
	}
	return &Part{Value: v}
}
