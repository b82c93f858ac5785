package appending

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/textfile"
	"github.com/seglog/seglog/record"
)

const defaultMaxLine = 128 << 20

var (
	errBlankLine   = errors.New("the line has no record")
	errJSONList    = errors.New("want {")
	errNoRecord    = errors.New("not a valid JSON record")
	errPrinted     = errors.New("this is how cat shows a record, and not its stored bytes")
	errUncommitted = errors.New("the record is from an aborted or open transaction, and its copy would count as committed")
)

// rejectedLine returns the error for a line of the input that cannot be appended.
func rejectedLine(number int, cause error) error {
	err := app.UsageErrorf("line %d: %v", number, cause)
	switch {
	case errors.Is(cause, errJSONList):
		return app.Hint(err, "jq -c '.[]', which prints one object on each line")
	case errors.Is(cause, errPrinted):
		return app.Hint(err, "cat -o json with append --input json, which copies records; or --input verbatim, which stores the line as it is")
	case errors.Is(cause, errUncommitted):
		return app.Hint(err, "cat without --uncommitted, which leaves such records out")
	case errors.Is(cause, errNoRecord):
		return app.Hint(err, "--input lines, which stores each line as a value")
	}
	return err
}

// afterStoredLines completes the error for a bad line that follows `lines` accepted ones. Without it, a user who
// corrects the input or a flag, and runs the command again, stores those lines twice.
func afterStoredLines(a *app.App, err error, lines int) error {
	resume := fmt.Sprintf("the lines before line %d are appended, so pipe the input through tail -n +%[1]d, or they are stored twice", lines+1)
	if try := a.Advice(err); try != a.UsageHint {
		return app.Hint(err, try+"; "+resume)
	}
	return app.Hint(err, "correct the input; "+resume)
}

// textReader is a reader of package textfile that returns all the text that has arrived, and not 4 KiB at a time.
type textReader struct {
	raw  *bufio.Reader
	text io.Reader
}

func newTextReader(r io.Reader) textReader {
	raw := bufio.NewReaderSize(r, app.LineBuffer)
	return textReader{raw, textfile.NewReader(raw, textfile.Keep)}
}

func (r textReader) Read(p []byte) (n int, err error) {
	const wholeCharacter = 16 // so many bytes have one, so that a read does not wait for more
	for {
		more, err := r.text.Read(p[n:])
		if n += more; err != nil || n == len(p) || r.raw.Buffered() < wholeCharacter {
			return n, err
		}
	}
}

// lineParser converts input lines to records.
type lineParser struct {
	delim    string // between key and value; "" for values only
	verbatim bool   // also takes what cat prints in place of stored bytes
	now      func() time.Time
	warn     func(format string, args ...any)
	// warned limits the warning about Windows text to the first such line.
	warned bool
	encoders
}

// checkBytes warns of a byte order mark or carriage return, which is stored but is rarely intended.
func (p *lineParser) checkBytes(text []byte) {
	switch {
	case p.warned:
	case textfile.HasMark(text):
		p.warned = true
		p.warn("a line begins with a byte order mark, which is stored with it; dos2unix converts such text")
	case bytes.HasSuffix(text, []byte("\r")):
		p.warned = true
		p.warn("a line ends with a carriage return, which is stored with it; dos2unix converts such text")
	}
}

// hasJSON reports whether a line's value, or the key before it, is encoded with a schema.
func (p *lineParser) hasJSON() bool { return p.value != nil || p.key != nil && p.delim != "" }

// line parses a value, or a key and a value.
func (p *lineParser) line(text []byte) (record.Record, error) {
	if p.value == nil {
		p.checkBytes(text)
	} else {
		text = bytes.TrimSuffix(text, []byte("\r"))
	}
	r := record.Record{Timestamp: p.now().UnixMilli(), Value: text}
	if p.delim != "" {
		if key, value, found := bytes.Cut(text, []byte(p.delim)); found {
			r.Key, r.Value = key, value
		}
	}
	if r.Value == nil {
		r.Value = []byte{}
	}
	if p.key != nil && string(r.Key) == app.NullText {
		r.Key = nil
	}
	if p.value != nil && string(r.Value) == app.NullText {
		r.Value = nil
	}
	if !p.verbatim && (isPrintedRecord(text) || isMarked(r.Key) || isMarked(r.Value)) {
		return r, fmt.Errorf("%.40q: %w", text, errPrinted)
	}
	return p.encode(r)
}

// labelled matches the start of a line of cat that names its partition, offset and time.
var labelled = regexp.MustCompile(`^[\w.-]+-\d+ \d+ \d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z `)

// isPrintedRecord reports whether a line has a whole record as cat prints it. An Avro schema has the type "record" too.
func isPrintedRecord(text []byte) bool {
	if rest, ok := bytes.CutPrefix(text, []byte(`{"type":"record",`)); ok {
		return bytes.HasPrefix(rest, []byte(`"offset":`)) || bytes.HasPrefix(rest, []byte(`"topic":`))
	}
	return bytes.Contains(text, []byte("Z ")) && labelled.Match(text) // the first test is much faster
}

// isMarked reports whether cat prints such a text in place of a stored key or value.
func isMarked(part []byte) bool {
	for _, mark := range [...]string{app.AbortedMark, app.OpenMark, app.HexMark, app.EscapedMark, app.UndecodedMark} {
		if len(part) >= len(mark) && string(part[:len(mark)]) == mark {
			return true
		}
	}
	return string(part) == app.NullText
}

// jsonRecord is a line of cat -o json.
type jsonRecord struct {
	Type             *string         `json:"type"`
	Offset           json.RawMessage `json:"offset"` // ignored: the log assigns a new one
	Time             json.RawMessage `json:"time"`
	Headers          jsonHeaders     `json:"headers"`
	Open             bool            `json:"open_transaction"`
	Aborted, Control bool

	keyAndValue
	decodedKey
	decodedValue

	// Ignored fields that cat adds to a record.
	Topic, Partition json.RawMessage

	Error *string // in the console's export, in place of records that could not be read

	usualType string // saves an allocation for Type
}

func (in *jsonRecord) setMember(name, value []byte) (known bool, err error) {
	switch string(name) {
	case `"type"`:
		if string(value) != `"record"` {
			return false, nil
		}
		in.Type, in.usualType = &in.usualType, "record"
	case `"offset"`:
		in.Offset = value
	case `"time"`:
		in.Time = value
	case `"topic"`, `"partition"`:
	case `"decoded"`:
		in.decodedValue.JSON = value
	case `"decoded_key"`:
		in.decodedKey.JSON = value
	case `"headers"`:
		return true, in.Headers.UnmarshalJSON(value)
	default:
		return in.keyAndValue.setMember(name, value)
	}
	return true, nil
}

// decode parses an object as Object.Record writes it. It rejects unknown keys, because a misspelled
// one would silently drop a part of the record. The last arguments say which parts a schema will encode.
func (l *jsonLine) decode(text []byte, in *jsonRecord, encodesKey, encodesValue bool) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return errBlankLine
	}
	if isKcat(text) {
		return l.decodeKcat(text)
	}
	if !utf8.Valid(text) {
		return errors.New("not UTF-8: convert the text with iconv, or put bytes in key_base64 and value_base64")
	}
	*in = jsonRecord{}
	if err := unmarshalObject(text, in); err != nil {
		return fmt.Errorf("%w: %w", errNoRecord, err)
	}
	if in.Error != nil {
		return fmt.Errorf("it reports an error in place of records: %.300s", *in.Error)
	}
	if in.Type != nil && *in.Type != "record" {
		return fmt.Errorf("type %.60q, want record", *in.Type)
	}
	key, value, err := in.bytes()
	switch {
	case err != nil:
		return err
	case in.Aborted, in.Open:
		return errUncommitted
	case in.Control:
		return errors.New("it is a control record, such as a transaction marker, which cat prints only with --control")
	case value == nil && !in.Value.given && (!encodesValue || in.decodedValue.JSON == nil):
		return errors.New(`it has no "value"; a tombstone has "value":null`)
	case key == nil && !in.Key.given && !encodesKey && in.decodedKey.JSON != nil:
		return errors.New(`it has "decoded_key" but no "key", which needs --key-subject`)
	}
	if in.Type == nil || in.Offset == nil { // a record that cat has printed keeps whatever timestamp it has
		err = checkUnit(in.Time)
	}
	timestamp, invalid := jsonTime(in.Time)
	if err = cmp.Or(err, invalid); err != nil {
		return err
	}
	l.record, l.timed = record.Record{Timestamp: timestamp, Key: key, Value: value, Headers: in.Headers}, in.Time != nil
	if encodesKey || encodesValue || in.decodedKey.JSON != nil || in.decodedValue.JSON != nil {
		l.decoded = &decodedParts{in.decodedKey, in.decodedValue}
	}
	return nil
}

// keyAndValue has the bytes of a record or a header.
type keyAndValue struct {
	Key         jsonField `json:"key"`
	KeyBase64   []byte    `json:"key_base64"`
	Value       jsonField `json:"value"`
	ValueBase64 []byte    `json:"value_base64"`
}

func (in *keyAndValue) setMember(name, value []byte) (known bool, err error) {
	switch string(name) {
	case `"key"`:
		return true, in.Key.UnmarshalJSON(value)
	case `"value"`:
		return true, in.Value.UnmarshalJSON(value)
	}
	return false, nil
}

func (in *keyAndValue) bytes() (key, value []byte, err error) {
	switch {
	case in.Key.text != nil && in.KeyBase64 != nil:
		return nil, nil, errors.New("it has both key and key_base64")
	case in.Value.text != nil && in.ValueBase64 != nil:
		return nil, nil, errors.New("it has both value and value_base64")
	}
	return jsonBytes(in.Key.text, in.KeyBase64), jsonBytes(in.Value.text, in.ValueBase64), nil
}

// jsonField tells a null from a missing field.
type jsonField struct {
	text  jsonText
	given bool
}

func (f *jsonField) UnmarshalJSON(raw []byte) error {
	if f.given {
		return errors.New("a key or a value is given twice")
	}
	f.given = true
	return f.text.UnmarshalJSON(raw)
}

// checkUnit refuses a number that is a time in another unit than milliseconds.
func checkUnit(raw json.RawMessage) error {
	n, err := strconv.ParseInt(string(raw), 10, 64)
	if seconds := n >= 1e8 && n < 1e10; err == nil && (seconds || n >= 1e13) { // from 1973 to 2286, or after that
		return fmt.Errorf("time %d: as milliseconds this is in the year %d; want milliseconds since 1970, or RFC 3339", n, time.UnixMilli(n).UTC().Year())
	}
	return nil
}

// maxHeaders bounds memory use: a decoded header is several times larger than its JSON.
const maxHeaders = 1 << 20

type jsonHeaders []record.Header

func (all *jsonHeaders) UnmarshalJSON(text []byte) error {
	if text[0] != '[' && string(text) != "null" {
		return errors.New("headers: want a list")
	}
	for list := itemsOf(text); list.more(); {
		var h keyAndValue
		if err := decodeMembers(list.next(), &h); err != nil {
			return err
		}
		key, value, err := h.bytes()
		switch {
		case err != nil:
			return fmt.Errorf("header %d: %w", len(*all), err)
		case key == nil:
			return fmt.Errorf("header %d has no key", len(*all))
		case len(*all) == maxHeaders:
			return fmt.Errorf("more than %d headers", maxHeaders)
		}
		*all = append(*all, record.Header{Key: string(key), Value: value})
	}
	return nil
}

// jsonBytes is the inverse of Object.Bytes.
func jsonBytes(text jsonText, encoded []byte) []byte {
	if text != nil {
		return text
	}
	return encoded
}

// jsonTime is the inverse of Object.Time. A null time means no timestamp.
func jsonTime(raw json.RawMessage) (int64, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return record.NoTimestamp, nil
	}
	if raw[0] != '"' {
		if ms, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
			return ms, nil
		}
	} else if text, err := unquoteCopy(raw); err == nil {
		for _, layout := range [...]string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07"} {
			if t, err := time.Parse(layout, strings.Replace(string(text), " ", "T", 1)); err == nil {
				return t.UnixMilli(), nil
			}
		}
	}
	return 0, fmt.Errorf("time %.60s: want RFC 3339 with a zone, milliseconds since 1970, or null", raw)
}
