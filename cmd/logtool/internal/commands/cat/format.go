package cat

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// recordFormat is a parsed --format string. The help of cat describes the syntax.
type recordFormat struct {
	parts    []formatPart
	position bool // some part needs the position
	aborted  bool // some part shows that a record is not committed
}

// recordPlace holds the facts about a record that are not stored in the record.
type recordPlace struct {
	layout.Dir
	position      int64
	aborted, open bool // of its transaction
	key, value    *decoding.Part
}

type formatPart struct {
	literal []byte // if verb is 0
	verb    byte
	form    string
}

// forms lists, for each verb, the options that are allowed in braces.
var forms = map[byte][]string{
	'o': nil, 'K': nil, 'V': nil, 'h': nil, 'p': nil, 't': nil, 'P': nil, 'a': nil,
	'T': {"unixms"},
	'k': {"auto", "text", "hex", "base64"},
	'v': {"auto", "text", "hex", "base64"},
}

// parseFormat parses a format string. key and value are the default encodings of %k and %v.
func parseFormat(s, key, value string) (recordFormat, error) {
	var f recordFormat
	for s != "" {
		var err error
		switch s[0] {
		case '%':
			s, err = f.verb(s[1:], key, value)
		case '\\':
			s, err = f.escape(s[1:])
		default:
			end := strings.IndexAny(s, `%\`)
			if end < 0 {
				end = len(s)
			}
			f.literal(s[:end])
			s = s[end:]
		}
		if err != nil {
			return f, err
		}
	}
	return f, nil
}

func (f *recordFormat) literal(s string) {
	if n := len(f.parts); n > 0 && f.parts[n-1].verb == 0 {
		f.parts[n-1].literal = append(f.parts[n-1].literal, s...)
		return
	}
	f.parts = append(f.parts, formatPart{literal: []byte(s)})
}

func (f *recordFormat) verb(s, key, value string) (rest string, err error) {
	if s == "" {
		return "", fmt.Errorf("trailing %%; write %%%% for a percent sign")
	}
	if s[0] == '%' {
		f.literal("%")
		return s[1:], nil
	}
	part := formatPart{verb: s[0]}
	allowed, known := forms[part.verb]
	if !known {
		return "", fmt.Errorf("unknown verb %%%c; the verbs are %%o %%T %%k %%v %%K %%V %%h %%p %%t %%P %%a %%%%", s[0])
	}
	rest = s[1:]
	if strings.HasPrefix(rest, "{") {
		form, after, closed := strings.Cut(rest[1:], "}")
		if !closed || !slices.Contains(allowed, form) {
			return "", fmt.Errorf("%%%c takes %s", part.verb, orNothing(allowed))
		}
		part.form, rest = form, after
	}
	switch {
	case part.form != "":
	case part.verb == 'k':
		part.form = key
	case part.verb == 'v':
		part.form = value
	}
	f.aborted = f.aborted || part.verb == 'a'
	f.position = f.position || part.verb == 'p'
	f.parts = append(f.parts, part)
	return rest, nil
}

func orNothing(forms []string) string {
	if len(forms) == 0 {
		return "no braces"
	}
	return "{" + strings.Join(forms, "}, {") + "}"
}

// append appends the formatted record to dst.
func (f *recordFormat) append(dst []byte, r *record.Record, at *recordPlace) []byte {
	for i := range f.parts {
		switch p := &f.parts[i]; p.verb {
		case 0:
			dst = append(dst, p.literal...)
		case 'o':
			dst = strconv.AppendInt(dst, r.Offset, 10)
		case 'p':
			dst = strconv.AppendInt(dst, at.position, 10)
		case 't':
			dst = append(dst, at.Topic...)
		case 'P':
			dst = strconv.AppendInt(dst, int64(at.Partition), 10)
		case 'a':
			if at.aborted {
				dst = append(dst, app.AbortedMark...)
			} else if at.open {
				dst = append(dst, app.OpenMark...)
			}
		case 'T':
			if p.form == "unixms" {
				dst = strconv.AppendInt(dst, r.Timestamp, 10)
			} else {
				dst = app.AppendTime(dst, r.Timestamp)
			}
		case 'k':
			dst = appendPart(dst, r.Key, at.key, p.form)
		case 'v':
			dst = appendPart(dst, r.Value, at.value, p.form)
		case 'K':
			dst = appendLength(dst, r.Key)
		case 'V':
			dst = appendLength(dst, r.Value)
		case 'h':
			dst = appendHeaders(dst, r.Headers)
		}
	}
	return dst
}

func appendLength(dst, b []byte) []byte {
	if b == nil {
		return append(dst, "-1"...)
	}
	return strconv.AppendInt(dst, int64(len(b)), 10)
}

func appendHeaders(dst []byte, headers []record.Header) []byte {
	for i := range headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendText(dst, []byte(headers[i].Key))
		dst = append(dst, '=')
		dst = appendBytes(dst, headers[i].Value, "auto")
	}
	return dst
}

// appendBytes appends b in the given encoding. "auto" means text for valid UTF-8, and otherwise hex.
func appendBytes(dst, b []byte, form string) []byte {
	switch {
	case b == nil:
		return append(dst, app.NullText...)
	case form == "hex", form == "auto" && !utf8.Valid(b):
		return hex.AppendEncode(dst, b)
	case form == "base64":
		return base64.StdEncoding.AppendEncode(dst, b)
	}
	return appendText(dst, b)
}

// appendText appends b with control characters and invalid UTF-8 escaped, so that it stays on one line
// and is safe on a terminal. -o raw bypasses this.
func appendText(dst, b []byte) []byte {
	dst = slices.Grow(dst, len(b)) // most bytes need no escaping
	for {
		n := safeLen(b)
		dst, b = append(dst, b[:n]...), b[n:]
		if len(b) == 0 {
			return dst
		}
		r, size := utf8.DecodeRune(b)
		if r == utf8.RuneError {
			dst = hex.AppendEncode(append(dst, '\\', 'x'), b[:1])
		} else {
			var buf [16]byte
			quoted := strconv.AppendQuoteRune(buf[:0], r)
			dst = append(dst, quoted[1:len(quoted)-1]...)
		}
		b = b[size:]
	}
}

// safeLen returns the number of bytes before the first control character or invalid UTF-8.
func safeLen(b []byte) int {
	n := escaping.PlainLen(b)
	for n < len(b) {
		r, size := utf8.DecodeRune(b[n:])
		if r == utf8.RuneError && size == 1 || unicode.IsControl(r) {
			break
		}
		n += size
		if size == 1 {
			n += escaping.PlainLen(b[n:])
		}
	}
	return n
}

func (f *recordFormat) escape(s string) (rest string, err error) {
	decoded, rest, err := app.CutEscape(s)
	if err == nil {
		f.literal(decoded)
	}
	return rest, err
}
