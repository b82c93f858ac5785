package browse

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
)

// Form is a record as a user types it. The encoding "" of a key means text, or null if it is blank.
type Form struct {
	Partition  string
	Key, Value Field
	Headers    []Field
	// Original identifies the partition and the key of a record that is sent again. It may be empty.
	Original string
	// Note says why the value may be wrong or incomplete as JSON.
	Note string
}

// headerName is how a form has the name of a header. A name that would not survive there is quoted as in Go.
func headerName(name string) string {
	if name == "" || name[0] == '"' || name != strings.TrimSpace(name) {
		return strconv.Quote(name)
	}
	return app.Escaped(name)
}

// Record returns the record that the form describes.
func (f *Form) Record() (rec record.Record, err error) {
	rec.Key, err = f.Key.Bytes("key")
	if err != nil {
		return rec, err
	}
	rec.Value, err = f.Value.Bytes("value")
	if err != nil {
		return rec, err
	}
	for _, h := range f.Headers {
		name := strings.TrimSpace(h.Name)
		if name == "" {
			return rec, app.UsageErrorf(`a header has a value, but no name; an empty name is written ""`)
		}
		if unquoted, err := strconv.Unquote(name); err == nil && name[0] == '"' {
			name = unquoted
		}
		value, err := h.Bytes(fmt.Sprintf("header %.100q", name))
		if err != nil {
			return rec, err
		}
		rec.Headers = append(rec.Headers, record.Header{Key: name, Value: value})
	}
	return rec, nil
}

func originalPrefix(topic string, key []byte) string {
	return fmt.Sprintf("%s %x ", topic, sha256.Sum256(key))
}

// OriginalPartition returns the partition of a record that is sent again, if it keeps its topic and its key.
// Its producer may have had another partitioner than Java's.
func (f *Form) OriginalPartition(topic string, key []byte) (partition int, same bool) {
	text, same := strings.CutPrefix(f.Original, originalPrefix(topic, key))
	partition, err := strconv.Atoi(text)
	return partition, same && err == nil && partition >= 0
}

// FormOf returns the form that sends a stored record again.
func FormOf(s *Stored) Form {
	form := Form{Original: originalPrefix(s.P.Topic, s.Key) + strconv.Itoa(int(s.P.Partition)), Key: FieldOf(s.Key, true), Value: FieldOf(s.Value, false)}
	for _, h := range s.Headers {
		f := FieldOf(h.Value, true)
		f.Name = headerName(h.Key)
		form.Headers = append(form.Headers, f)
	}
	return form
}
