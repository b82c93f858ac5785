package browse

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
)

// Encoded returns the form with bytes in place of JSON for a schema. The default subjects are those of
// Confluent's serializers, TOPIC-key and TOPIC-value.
func (f Form) Encoded(topic string, schemas *decoding.Source) (_ Form, err error) {
	f.Key, err = f.Key.encoded("key", topic, schemas)
	if err == nil {
		f.Value, err = f.Value.encoded("value", topic, schemas)
	}
	return f, err
}

func (f Field) encoded(what, topic string, schemas *decoding.Source) (Field, error) {
	subject := strings.TrimSpace(f.Subject)
	if f.Encoding != "schema" {
		if subject != "" {
			return f, app.UsageErrorf(`the %s has a subject, so its encoding must be "JSON for a schema"`, what)
		}
		return f, nil
	}
	if subject == "" || subject[0] == '#' {
		subject = topic + "-" + what + subject
	}
	encode, err := schemas.Encoder(subject)
	if err != nil {
		return f, err
	}
	b, err := encode([]byte(strings.ReplaceAll(f.Text, "\r\n", "\n")))
	if err != nil {
		return f, app.UsageErrorf("the %s %w", what, err)
	}
	return Field{Text: base64.StdEncoding.EncodeToString(b), Encoding: "base64"}, nil
}

// WithJSON returns the form of a record with its value as JSON, if that has a registry's header.
func (f Form) WithJSON(s *Stored, d *decoding.Decoder) Form {
	if value := d.Value(&s.Record); value.Registered {
		text := value.JSON
		var indented bytes.Buffer
		if isShallowJSON(text) && json.Indent(&indented, text, "", "  ") == nil {
			text = indented.Bytes()
		}
		f.Value = Field{Text: string(text), Encoding: "schema"}
		f.Headers = slices.DeleteFunc(f.Headers, func(h Field) bool { return h.Name == decoding.ValueHeader }) // it names the old schema
	}
	return f
}
