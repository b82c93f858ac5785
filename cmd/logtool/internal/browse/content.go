package browse

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
)

// This file turns stored bytes into text. JSON is only indented and never parsed, so numbers keep all
// their digits, and keys their order.

// ShownBytes is how much of a key, a value or a header the page of a record shows.
const ShownBytes = 128 << 10

// Content is a key, a value or a header, ready to be shown.
type Content struct {
	// Kind is "null", "empty", "text", "JSON" or "binary". As in cat, binary means that it is not UTF-8.
	Kind string
	// The shown text is Before, Match and After. Only a search sets the last two.
	Before, Match, After string
	Size                 int
	Shortened, Decoded   bool
	// Undecoded is why bytes that should have a schema are shown as they are stored.
	Undecoded string
	// Caveat is why the JSON may be wrong or incomplete.
	Caveat string
	// Schema describes the registry's schema. Only the page of a record sets it.
	Schema string
	// Editable means that the JSON has a registry's schema, and holds the whole value.
	Editable bool
}

// Header is the header of a record.
type Header struct{ Name, Value Content }

func kindOf(b []byte) string {
	switch {
	case b == nil:
		return "null"
	case len(b) == 0:
		return "empty"
	case !utf8.Valid(b):
		return "binary"
	}
	return "text"
}

// Preview returns one line. If match is not nil, the line has that range.
func Preview(b []byte, match []int) Content {
	c := Content{Kind: kindOf(b), Size: len(b)}
	if match == nil {
		match = []int{0, 0}
	}
	limit, text := previewBytes, func(b []byte) string { return app.Visible(string(b)) }
	if c.Kind == "binary" {
		limit, text = previewBytes/4, hex.EncodeToString
	}
	from := 0
	if match[1] > limit/3 {
		from = runeStart(b, max(0, match[0]-limit/8))
	}
	to := runeStart(b, min(len(b), from+limit))
	first, last := min(match[0], to), min(match[1], to)
	c.Before, c.Match, c.After, c.Shortened = text(b[from:first]), text(b[first:last]), text(b[last:to]), to < len(b)
	if from > 0 {
		c.Before = "…" + c.Before
	}
	return c
}

// runeStart moves a position back to the start of its character.
func runeStart(b []byte, at int) int {
	for i := at; i > at-utf8.UTFMax && i > 0 && i < len(b); i-- {
		if utf8.RuneStart(b[i]) {
			return i
		}
	}
	return at
}

// Whole returns up to `limit` bytes, on as many lines as they need.
func Whole(b []byte, limit int) Content {
	c := Content{Kind: kindOf(b), Size: len(b), Shortened: len(b) > limit}
	var indented bytes.Buffer
	switch {
	case c.Kind == "binary":
		c.Before = hex.Dump(b[:min(len(b), limit)])
	case !c.Shortened && isShallowJSON(b) && json.Indent(&indented, b, "", "  ") == nil:
		c.Kind, c.Before = "JSON", app.VisibleLines(indented.String())
	default:
		c.Before = app.VisibleLines(string(b[:runeStart(b, min(len(b), limit))]))
	}
	return c
}

// isShallowJSON reports whether b may be an object or an array that indenting does not blow up.
func isShallowJSON(b []byte) bool {
	if b = bytes.TrimSpace(b); len(b) == 0 || b[0] != '{' && b[0] != '[' {
		return false
	}
	depth, inString := 0, false
	for i := 0; i < len(b) && depth <= 24; i++ {
		switch c := b[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case !inString && (c == '{' || c == '['):
			depth++
		case !inString && (c == '}' || c == ']'):
			depth--
		}
	}
	return depth <= 24
}

// Of returns c as the content of a key or a value, of which it shows part.Or(stored).
func (c Content) Of(stored []byte, part *decoding.Part) Content {
	c.Size = len(stored)
	c.Decoded = part.JSON != nil
	c.Caveat = app.Visible(part.Caveat())
	if part.Err != nil {
		c.Undecoded = app.Visible(fmt.Sprintf("%.400s", part.Err))
	}
	return c
}

// Decoded returns the key and the value of a record as its page shows them.
func (s *Stored) Decoded(d *decoding.Decoder) (key, value Content) {
	if s.Batch.Marker != "" {
		d = nil
	}
	d.SetLog(s.P.Reader)
	return wholePart(s.Key, d.Key(&s.Record)), wholePart(s.Value, d.Value(&s.Record))
}

func wholePart(stored []byte, part *decoding.Part) Content {
	c := Whole(part.Or(stored), ShownBytes).Of(stored, part)
	if part.Schema == nil {
		return c
	}
	c.Editable = c.Decoded && part.Loss == ""
	c.Schema = app.Visible(part.Schema.String())
	if part.Name != "" {
		c.Schema += app.Visible(fmt.Sprintf(", type %.200s", part.Name))
	}
	return c
}
