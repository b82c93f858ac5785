package browse

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// Field is a key, a value or a header in the form for sending.
type Field struct {
	Name string // of a header
	Text string
	// Encoding is "text", "hex", "base64" or "null". A key or a value may also have "schema": Text is then JSON,
	// for the schema of Subject.
	Encoding string
	Subject  string
	// Stored is the value that is being edited as JSON, with its registry's header, in Base64.
	Stored string
}

// FieldOf returns the field that gives exactly the bytes b. A browser would change a carriage return, a
// zero byte and invalid UTF-8, and it removes newlines from an input of one line.
func FieldOf(b []byte, oneLine bool) Field {
	switch {
	case b == nil:
		return Field{Encoding: "null"}
	case !utf8.Valid(b), bytes.ContainsAny(b, "\r\x00"), oneLine && bytes.Contains(b, []byte("\n")):
		return Field{Text: base64.StdEncoding.EncodeToString(b), Encoding: "base64"}
	}
	return Field{Text: string(b), Encoding: "text"}
}

// Bytes returns nil only for null. A field with the encoding null must be blank, so that no text is dropped.
func (f Field) Bytes(what string) (b []byte, err error) {
	compact := strings.Join(strings.Fields(f.Text), "")
	switch f.Encoding {
	case "null":
		if f.Text != "" {
			return nil, app.UsageErrorf("the %s is null, but has text: choose another encoding, or remove the text", what)
		}
		return nil, nil
	case "hex":
		b, err = hex.DecodeString(strings.TrimPrefix(compact, "0x"))
	case "base64":
		b, err = base64.StdEncoding.DecodeString(compact)
	case "text", "":
		b = []byte(strings.ReplaceAll(f.Text, "\r\n", "\n")) // a browser sends each newline as CRLF
		if f.Encoding == "" && f.Text == "" {
			return nil, nil
		}
	default:
		return nil, app.UsageErrorf("the %s has the unknown encoding %.40q", what, f.Encoding)
	}
	if err != nil {
		return nil, app.UsageErrorf("the %s is not %s: %v", what, f.Encoding, err)
	}
	return append([]byte{}, b...), nil
}
