package app

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
	"github.com/seglog/seglog/record"
)

// Object builds one JSON object. Keys keep their insertion order, and integers keep all 64 bits. The
// buffer is reused, because a command may print millions of records. Large values are written out in
// chunks.
type Object struct {
	b []byte
	w io.Writer // if nil, the whole object stays in b
}

// AppendLine appends what Output.Emit writes for an object. fields adds its fields.
func AppendLine(dst []byte, kind string, fields func(*Object)) []byte {
	o := Object{b: escaping.AppendJSON(append(dst, `{"type":`...), kind)}
	fields(&o)
	return append(o.end(), '\n')
}

// BareObject returns an object without a type. fields adds its fields.
func BareObject(fields func(*Object)) []byte {
	o := Object{b: append(make([]byte, 0, 128), '{')}
	fields(&o)
	return o.end()
}

func (o *Object) begin(kind string) *Object {
	o.b = append(o.b[:0], `{"type":`...)
	o.b = escaping.AppendJSON(o.b, kind)
	return o
}

func (o *Object) end() []byte {
	o.b = append(o.b, '}')
	return o.b
}

func (o *Object) key(name string) {
	b := o.b
	if last := b[len(b)-1]; last != '{' && last != '[' {
		b = append(b, ',')
	}
	o.b = append(escaping.AppendJSONText(append(b, '"'), name), '"', ':')
}

// Int adds a number.
func (o *Object) Int(name string, v int64) *Object {
	o.key(name)
	o.b = strconv.AppendInt(o.b, v, 10)
	return o
}

// Bool adds true or false.
func (o *Object) Bool(name string, v bool) *Object {
	o.key(name)
	o.b = strconv.AppendBool(o.b, v)
	return o
}

// Flag adds a key only if it is true.
func (o *Object) Flag(name string, v bool) *Object {
	if v {
		o.Bool(name, v)
	}
	return o
}

// Value adds what encoding/json makes of v, or null if it cannot encode it.
func (o *Object) Value(name string, v any) *Object {
	encoded, err := json.Marshal(v)
	if err != nil {
		return o.Null(name)
	}
	o.key(name)
	o.b = append(o.b, encoded...)
	return o
}

// Null adds a key whose value is null.
func (o *Object) Null(name string) *Object {
	o.key(name)
	o.b = append(o.b, "null"...)
	return o
}

// String adds a string that the tool itself produced, which is valid UTF-8. For data from a log or the
// file system, use Bytes or Text.
func (o *Object) String(name, v string) *Object {
	o.key(name)
	o.b = escaping.AppendJSON(o.b, v)
	return o
}

// Text adds external text, such as a name or an error message. Invalid UTF-8 becomes U+FFFD.
func (o *Object) Text(name, v string) *Object { return o.String(name, v) }

// Time adds a Unix time in milliseconds as RFC 3339, or null for -1. A time outside the years 1 to 9999
// stays a number.
func (o *Object) Time(name string, ms int64) *Object {
	o.key(name)
	switch {
	case ms == record.NoTimestamp:
		o.b = append(o.b, "null"...)
	case !plainTime(ms):
		o.b = strconv.AppendInt(o.b, ms, 10)
	default:
		o.b = append(AppendTime(append(o.b, '"'), ms), '"')
	}
	return o
}

// Bytes adds stored bytes: null if nil, a string if they are UTF-8, and otherwise base64 under the key
// name+"_base64".
func (o *Object) Bytes(name string, v []byte) *Object {
	switch {
	case v == nil:
		return o.Null(name)
	case !utf8.Valid(v):
		return o.Base64(name, v)
	}
	o.key(name)
	o.b = append(o.b, '"')
	for len(v) > jsonPiece {
		n := jsonPiece
		for !utf8.RuneStart(v[n]) {
			n--
		}
		o.b = escaping.AppendJSONText(o.b, v[:n])
		o.flush()
		v = v[n:]
	}
	o.b = append(escaping.AppendJSONText(o.b, v), '"')
	return o
}

// Base64 adds binary data under the key name+"_base64", even if it is valid UTF-8.
func (o *Object) Base64(name string, v []byte) *Object {
	if v == nil {
		return o.Null(name)
	}
	o.key(name + "_base64")
	o.b = append(o.b, '"')
	for ; len(v) > jsonPiece; v = v[jsonPiece:] {
		o.b = base64.StdEncoding.AppendEncode(o.b, v[:jsonPiece])
		o.flush()
	}
	o.b = append(base64.StdEncoding.AppendEncode(o.b, v), '"')
	return o
}

// jsonPiece is the chunk size for large values. It is a multiple of 3, so base64 adds no padding
// between chunks.
const jsonPiece = 48 << 10

// flush writes the buffered part of the object. Emit reports a write error.
func (o *Object) flush() {
	if o.w != nil {
		o.w.Write(o.b)
		o.b = o.b[:0]
	}
}

// Array adds an array. each must call Element once per element.
func (o *Object) Array(name string, each func()) *Object {
	o.key(name)
	o.b = append(o.b, '[')
	each()
	o.b = append(o.b, ']')
	return o
}

// Element adds an object to the current array. fields adds its fields.
func (o *Object) Element(fields func()) {
	if o.b[len(o.b)-1] != '[' {
		o.b = append(o.b, ',')
	}
	o.b = append(o.b, '{')
	fields()
	o.b = append(o.b, '}')
}

// Record adds the fields of a record in the form that all commands share:
//
//	"offset":3,"time":"2026-09-01T17:05:31.402Z","key":"k","value":null,
//	"headers":[{"key":"trace","value":"7f3a"}]
func (o *Object) Record(r *record.Record) *Object {
	o.Int("offset", r.Offset).Time("time", r.Timestamp).Bytes("key", r.Key).Bytes("value", r.Value)
	return o.Array("headers", func() {
		for i := range r.Headers {
			o.Element(func() {
				// A key is never null, and []byte("") is not nil.
				o.Bytes("key", []byte(r.Headers[i].Key)).Bytes("value", r.Headers[i].Value)
			})
		}
	})
}

// OptionalInt adds n, or null if n is negative.
func OptionalInt(obj *Object, name string, n int64) {
	if n < 0 {
		obj.Null(name)
	} else {
		obj.Int(name, n)
	}
}
