package browse

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
)

// Encoded returns the form with bytes in place of JSON for a schema. The record goes to the topic `to`, and an edited
// one comes from `from`. The default subjects are those of Confluent's serializers, TOPIC-key and TOPIC-value.
func (f Form) Encoded(from, to string, schemas *decoding.Source) (Form, error) {
	for _, side := range []decoding.Side{decoding.Key, decoding.Value} {
		field := &f.Key
		if side == decoding.Value {
			field = &f.Value
		}
		field.Subject = strings.TrimSpace(field.Subject)
		if field.Encoding != "schema" {
			if field.Subject != "" && field.Encoding != "null" {
				return f, app.UsageErrorf(`the %s has a subject, so its encoding must be "JSON for a schema"`, side)
			}
			continue
		}
		encode, err := field.encoder(side, from, to, schemas)
		if err != nil {
			return f, err
		}
		b, warning, err := encode(schema.Input{JSON: []byte(strings.ReplaceAll(field.Text, "\r\n", "\n"))})
		if err != nil {
			return f, app.UsageErrorf("the %s %w", side, err)
		}
		if warning != "" {
			return f, app.UsageErrorf("the %s %s; write that if you mean it", side, warning)
		}
		b = f.placeHeader(side, b)
		*field = Field{Text: base64.StdEncoding.EncodeToString(b), Encoding: "base64"}
	}
	return f, nil
}

// encoder takes the schema of an edited record, unless the user has named another subject.
func (f Field) encoder(side decoding.Side, from, to string, schemas *decoding.Source) (decoding.Encoder, error) {
	stored, err := base64.StdEncoding.DecodeString(f.Stored)
	if err != nil {
		return nil, app.UsageErrorf("the stored %s is not base64: %v", side, err)
	}
	old := schemas.Decoder(from).Framed(side, stored)
	if old.Err != nil {
		return nil, fmt.Errorf("the stored %s: %w", side, old.Err)
	}
	if old.Schema != nil && f.Subject == old.Schema.Spec(old.Value) {
		return func(in schema.Input) ([]byte, string, error) { return old.Schema.Edit(stored, in.JSON) }, nil
	}
	if old.Loss != "" {
		return nil, app.UsageErrorf("the %s cannot get another schema: %s", side, old.Loss)
	}
	if f.Subject == "" || f.Subject[0] == '#' || f.Subject[0] == '@' {
		f.Subject = to + "-" + string(side) + f.Subject
	}
	return schemas.Encoder(f.Subject, false)
}

// placeHeader cuts the registry's header off b if the form has it in a record header. Otherwise it removes such
// record headers, which name another schema.
func (f *Form) placeHeader(side decoding.Side, b []byte) []byte {
	namesSchema := func(h Field) bool { return strings.TrimSpace(h.Name) == side.Header() }
	var last []byte
	for _, h := range f.Headers {
		if namesSchema(h) {
			last, _ = h.Bytes("header") // an invalid one is removed
		}
	}
	if _, _, valid := schema.CutHeader(last); valid && bytes.HasPrefix(b, last) {
		return b[len(last):]
	}
	f.Headers = slices.DeleteFunc(slices.Clone(f.Headers), namesSchema)
	return b
}

// WithJSON returns the form of a record with its value as JSON, if that has a registry's header.
func (f Form) WithJSON(s *Stored, d *decoding.Decoder) Form {
	d.SetLog(s.P.Reader)
	value := d.Value(&s.Record)
	f.Note = app.Visible(value.Caveat())
	if value.Err != nil {
		f.Note = app.Visible(fmt.Sprintf("it is shown as it is stored: %.400s", value.Err))
	}
	if value.JSON == nil || value.Schema == nil {
		return f
	}
	text := value.JSON
	var indented bytes.Buffer
	if isShallowJSON(text) && json.Indent(&indented, text, "", "  ") == nil {
		text = indented.Bytes()
	}
	f.Value = Field{
		Text:     string(text),
		Encoding: "schema",
		Subject:  value.Schema.Spec(value.Value),
		Stored:   base64.StdEncoding.EncodeToString(decoding.Value.Framed(&s.Record)),
	}
	return f
}
