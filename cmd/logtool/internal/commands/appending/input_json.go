package appending

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// This file takes apart JSON that was found valid. Decoding a whole line with package json would scan each string
// four times, and would replace the bytes that are not UTF-8.

var asPackageJSON = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// isValidJSON is json.Valid, but several times faster.
func isValidJSON(text []byte) bool { return jsontext.Value(text).IsValid(asPackageJSON...) }

// object is a pointer to a struct for package json, which can set its frequent fields without reflection.
type object interface {
	// setMember gets the name with its quotes. The fields may point into value, and it may overwrite value.
	setMember(name, value []byte) (known bool, err error)
}

// unmarshalObject is like json.Unmarshal, but requires a single object without unknown keys.
func unmarshalObject(text []byte, into object) error {
	text = bytes.TrimLeft(text, " \t\r\n")
	if !bytes.HasPrefix(text, []byte("{")) {
		first, err := json.NewDecoder(bytes.NewReader(text)).Token()
		if first == json.Delim('[') {
			return errJSONList
		} else if err == nil || errors.Is(err, io.EOF) {
			return errors.New("want {")
		}
		return err
	}
	var rest []byte
	var err error
	if !isValidJSON(text) { // a decoder names the fault, or finds where the object ends
		in := json.NewDecoder(bytes.NewReader(text))
		err = in.Decode(new(json.RawMessage))
		rest = bytes.TrimSpace(text[in.InputOffset():])
	}
	if err == nil {
		err = decodeMembers(text, into)
	}
	if err == nil && len(rest) > 0 {
		return fmt.Errorf("want one object on each line, but %q follows it", rest[:min(len(rest), 20)])
	} else if err == nil {
		return nil
	}
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &kind):
		return fmt.Errorf("%s: a %s is not allowed here", kind.Field, kind.Value)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("unexpected end of the line")
	}
	return errors.New(strings.TrimPrefix(err.Error(), "json: "))
}

// decodeMembers sets the fields of a struct from valid JSON, in the order of the text. Package json gets the members
// that the struct does not set itself.
func decodeMembers(text []byte, into object) (err error) {
	if text[0] != '{' {
		return decodeStrictly(text, into)
	}
	for members := itemsOf(text); members.more(); {
		name, value := members.next(), members.next()
		known, invalid := into.setMember(name, value)
		if kind, ok := invalid.(*json.UnmarshalTypeError); ok {
			kind.Field = strings.TrimSuffix(string(name[1:len(name)-1])+"."+kind.Field, ".")
		}
		if invalid != nil {
			return invalid
		} else if !known && err == nil {
			err = decodeStrictly(slices.Concat([]byte("{"), name, []byte(":"), value, []byte("}")), into)
		}
	}
	return err
}

func decodeStrictly(text []byte, into any) error {
	in := json.NewDecoder(bytes.NewReader(text))
	in.DisallowUnknownFields()
	return in.Decode(into)
}

// items is what remains of a valid JSON list or object. In an object, names and values alternate.
type items []byte

// itemsOf returns no items for a value of another type.
func itemsOf(text []byte) items {
	if text[0] != '[' && text[0] != '{' {
		return items("]")
	}
	return text[1:]
}

// more skips to the next item, and reports whether there is one.
func (s *items) more() bool {
	for isSeparator((*s)[0]) {
		*s = (*s)[1:]
	}
	return (*s)[0] != ']' && (*s)[0] != '}'
}

func isSeparator(c byte) bool { return c == ',' || c == ':' || c <= ' ' }

// next returns the text of the next item, which must exist.
func (s *items) next() []byte {
	s.more()
	text, end := *s, 0
	for depth := 0; depth > 0 || !isSeparator(text[end]) && text[end] != ']' && text[end] != '}'; end++ {
		switch text[end] {
		case '"':
			for end++; text[end] != '"'; end++ {
				if text[end] == '\\' {
					end++
				}
			}
		case '[', '{':
			depth++
		case ']', '}':
			depth--
		}
	}
	*s = text[end:]
	return text[:end:end]
}

// jsonText is the text of a JSON string, or any other JSON value as it was written. It is nil for null. It points into
// the line, where the text takes the place of the string.
type jsonText []byte

func (t *jsonText) UnmarshalJSON(raw []byte) (err error) {
	switch {
	case string(raw) == "null":
		*t = nil
	case raw[0] != '"':
		*t = raw
	default:
		*t, err = unquote(raw)
	}
	return err
}

var errSurrogate = errors.New("a string has half of a surrogate pair, which is no character; put bytes in key_base64 and value_base64")

// unescaped has the bytes that a backslash and one letter stand for.
var unescaped = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// unquote decodes a valid JSON string, and keeps the bytes that are not UTF-8. It overwrites a string that has escapes.
func unquote(quoted []byte) ([]byte, error) {
	text := slices.Clip(quoted[1 : len(quoted)-1])
	n := bytes.IndexByte(text, '\\')
	if n < 0 {
		return text, nil
	}
	for i := n; i < len(text); i++ {
		c := text[i]
		if c == '\\' {
			i++
			c = unescaped[text[i]]
		}
		if c != 0 {
			text[n] = c
			n++
			continue
		}
		r := escapedRune(text[i-1:])
		if utf16.IsSurrogate(r) {
			i += len(`\u0000`)
			if r = utf16.DecodeRune(r, escapedRune(text[i-1:])); r == utf8.RuneError {
				return nil, errSurrogate
			}
		}
		i += len(`0000`)
		n += utf8.EncodeRune(text[n:], r)
	}
	return text[:n:n], nil
}

// unquoteCopy is unquote for a string that is needed again.
func unquoteCopy(quoted []byte) ([]byte, error) {
	if bytes.IndexByte(quoted, '\\') >= 0 {
		quoted = bytes.Clone(quoted)
	}
	return unquote(quoted)
}

// escapedRune returns the number in the \u at the start of a text, or 0 if there is none.
func escapedRune(text []byte) rune {
	if !bytes.HasPrefix(text, []byte(`\u`)) {
		return 0
	}
	n, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // the JSON is valid
	return rune(n)
}
