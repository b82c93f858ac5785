package revisions

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/fault"
)

// This file has the text of a Revision, which the package comment describes.

// textVersion begins a text. It is stored by programs, and never changes.
const textVersion = "r1"

var textEncoding = base64.RawURLEncoding.Strict()

// numbers returns the numbers of the text, in their order. Most are stored relative to an earlier one, which makes
// them short.
func (r *Revision) numbers() []number {
	all := []number{
		{&r.log.Origin, nil}, {&r.log.Manifest, &r.log.Origin}, {&r.log.Topic, nil}, {&r.log.Open, nil},
		{&r.truncations, nil}, {&r.erasures, nil}, {&r.harmless, nil}, {&r.clean, &r.harmless}, {&r.cut, nil},
	}
	all = append(all, r.read.numbers(new(mark))...)
	all = append(all, number{&r.next, &r.read.next}, number{&r.outcomes, nil}, number{&r.began, nil})
	return append(all, r.end.numbers(&r.read)...)
}

func (k *mark) numbers(base *mark) []number {
	s := &k.last
	return []number{
		{&k.next, &base.next}, {&k.epoch, &base.epoch}, {&k.writer.ID, &base.writer.ID}, {&k.writer.Offset, &base.writer.Offset},
		{&s.offset, &base.last.offset}, {&s.record, &base.last.record}, {&s.first, &s.offset}, {&s.count, nil}, {&s.batch, &s.record},
	}
}

// number is a field of a Revision. The text has its difference from `base`, unless that is nil.
type number struct{ value, base *int64 }

func (n number) bias() int64 {
	if n.base == nil {
		return 0
	}
	return *n.base
}

func (r Revision) String() string {
	numbers := r.numbers()
	if r.end == r.read {
		numbers = numbers[:len(numbers)-markNumbers]
	}
	var data []byte
	for _, n := range numbers {
		data = binary.AppendVarint(data, *n.value-n.bias())
	}
	return textVersion + textEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32c.Sum(data)))
}

const markNumbers, sumBytes = 9, 4

// Parse accepts the texts of all releases, also with white space around them. Its error matches fault.ErrInvalidRevision.
func Parse(text string) (r Revision, _ error) {
	word, versioned := strings.CutPrefix(strings.TrimSpace(text), textVersion)
	if versioned && r.decode(word) || !versioned && r.scan(strings.Fields(text)) {
		return r, nil
	}
	return Revision{}, fmt.Errorf("%w: %.200q is cut off, changed, or from a later release", fault.ErrInvalidRevision, text)
}

func (r *Revision) decode(word string) bool {
	data, err := textEncoding.DecodeString(word)
	at := len(data) - sumBytes
	if err != nil || at <= 0 || crc32c.Sum(data[:at]) != binary.BigEndian.Uint32(data[at:]) {
		return false
	}
	data = data[:at]
	numbers := r.numbers()
	for i, n := range numbers {
		if len(data) == 0 && i == len(numbers)-markNumbers {
			r.end = r.read
			break
		}
		value, size := binary.Varint(data)
		if size <= 0 {
			return false
		}
		*n.value, data = value+n.bias(), data[size:]
	}
	return len(data) == 0
}

// scan reads the numbers of a release before 0.11.0.
func (r *Revision) scan(fields []string) bool {
	if n := len(fields); n != 5 && n != 8 && n != 13 {
		return false
	}
	k, s := &r.read, &r.read.last
	k.next, k.writer.ID, k.writer.Offset, r.outcomes = unknown, unknown, unknown, unknown
	values := []*int64{
		&r.log.Origin, &r.truncations, &s.offset, &s.batch, &k.epoch, &s.record, &s.first, &s.count,
		&k.next, &r.next, &r.harmless, &r.erasures, &k.writer.ID,
	}
	for i, field := range fields {
		value, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return false
		}
		*values[i] = value
	}
	if s.offset == 0 && s.count == 0 {
		s.record, s.count = s.batch, 1
	}
	r.log.Manifest, r.clean = r.log.Origin, r.harmless
	return true
}
