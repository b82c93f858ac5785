// Package shape checks the counts and lengths of a request before kmsg decodes it.
//
// kmsg trusts them too far for a server. It loops over a claimed number of tags after the
// bytes have run out, and it allocates a whole struct for each byte that an array could
// cover. The layout of a request is learned from kmsg's encoder, so it needs no second
// copy of Kafka's definitions.
package shape

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// MaxEntries is the most array elements and tags that one request may have.
const MaxEntries = 500_000

var (
	errShort   = errors.New("a length or count exceeds the bytes that follow")
	errEntries = fmt.Errorf("more than %d entries", MaxEntries)
	errString  = fmt.Errorf("a string has more than %d bytes", math.MaxInt16)
	errReplica = errors.New("the replica state has tags")
)

// Shape is the layout of one version of a request.
type Shape struct {
	root     field
	flexible bool
	fetch    bool
}

type field struct {
	kind   kind
	size   int     // of a fixed field, or of the length before a blob
	fields []field // the members of a structure, or the element of an array
}

type kind int8

const (
	absent kind = iota // not in this version, or tagged
	fixed
	blob
	array
	structure
	optional // a byte, and then the structure in fields unless the byte is -1
)

// Of learns the layout of a request.
func Of(key, version int16) *Shape {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	return &Shape{learn(req, reflect.ValueOf(req).Elem()), req.IsFlexible(), kmsg.Key(key) == kmsg.Fetch}
}

// learn changes v, which is a part of req, and watches how the encoding changes. A tagged
// field gives itself away by adding its tag and size.
func learn(req kmsg.Request, v reflect.Value) field {
	if v.Kind() == reflect.Struct {
		return learnStruct(req, v)
	}
	original := reflect.ValueOf(v.Interface())
	defer v.Set(original)
	if v.Kind() == reflect.Pointer && v.Type().Elem().Kind() == reflect.Struct {
		v.Set(reflect.New(v.Type().Elem()))
		members := learnStruct(req, v.Elem())
		if members.kind == absent {
			return field{}
		}
		return field{kind: optional, fields: []field{members}}
	}
	before := req.AppendTo(nil)
	f := change(v)
	after := req.AppendTo(nil)
	grown := len(after) - len(before)
	switch {
	case bytes.Equal(before, after), f.kind == fixed && grown != 0, f.kind == blob && grown != 1:
		return field{}
	case f.kind == array:
		f.fields = []field{learn(req, v.Index(0))}
	}
	return f
}

func learnStruct(req kmsg.Request, v reflect.Value) (f field) {
	for i := range v.NumField() {
		if name := v.Type().Field(i).Name; name == "Version" || name == "UnknownTags" {
			continue
		}
		if member := learn(req, v.Field(i)); member.kind != absent {
			f.kind, f.fields = structure, append(f.fields, member)
		}
	}
	return f
}

// change gives v another value, and says what kind of field it is.
func change(v reflect.Value) field {
	text := "x"
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
		return field{kind: blob, size: 2}
	case reflect.Pointer:
		v.Set(reflect.ValueOf(&text))
		return field{kind: blob, size: 2}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return field{kind: blob, size: 4}
		}
		if element, ok := v.Index(0).Addr().Interface().(interface{ Default() }); ok {
			element.Default()
		}
		return field{kind: array, size: 4}
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Float64:
		v.SetFloat(v.Float() + 1)
	case reflect.Array:
		v.Index(0).SetUint(1)
	default:
		v.SetInt(v.Int() ^ 1)
	}
	return field{kind: fixed, size: int(v.Type().Size())}
}

// Check takes what follows the client id in a request. It returns the body, which is safe
// to decode, and the number of its entries.
func (s *Shape) Check(b []byte) (body []byte, entries int, err error) {
	w := walker{Shape: s, rest: b}
	w.tags(false)
	body = w.rest
	for i := range s.root.fields {
		w.walk(&s.root.fields[i])
	}
	w.tags(s.fetch)
	return body[:len(body)-len(w.rest)], w.entries, w.err
}

type walker struct {
	*Shape
	rest    []byte
	entries int
	err     error
}

func (w *walker) walk(f *field) {
	switch f.kind {
	case fixed:
		w.take(int64(f.size))
	case blob:
		// Kafka refuses such a string too, and no response could repeat it.
		if taken := w.take(max(0, w.length(f.size))); f.size == 2 && len(taken) > math.MaxInt16 {
			w.err = errString
		}
	case array:
		for n := w.length(f.size); n > 0 && w.enter(); n-- {
			w.walk(&f.fields[0])
		}
	case optional:
		if present := w.take(1); len(present) == 1 && int8(present[0]) != -1 {
			w.walk(&f.fields[0])
		}
	case structure:
		for i := range f.fields {
			w.walk(&f.fields[i])
		}
		w.tags(false)
	}
}

func (w *walker) tags(ofFetch bool) {
	if !w.flexible {
		return
	}
	for n := w.uvarint(); n > 0 && w.enter(); n-- {
		tag := w.uvarint()
		value := w.take(w.uvarint())
		// The replica state of a fetch is the only tag with a count of tags inside.
		const replicaState, fixedPart = 1, 12
		if ofFetch && tag == replicaState && len(value) > fixedPart && value[fixedPart] != 0 {
			w.err = errReplica
		}
	}
}

func (w *walker) enter() bool {
	w.entries++
	if w.entries > MaxEntries {
		w.err = errEntries
	}
	return w.err == nil
}

func (w *walker) take(n int64) []byte {
	if n > int64(len(w.rest)) {
		w.err = errShort
		return nil
	}
	b := w.rest[:n]
	w.rest = w.rest[n:]
	return b
}

func (w *walker) length(size int) int64 {
	if w.flexible {
		return w.uvarint() - 1
	}
	switch b := w.take(int64(size)); len(b) {
	case 2:
		return int64(int16(binary.BigEndian.Uint16(b)))
	case 4:
		return int64(int32(binary.BigEndian.Uint32(b)))
	}
	return 0
}

func (w *walker) uvarint() int64 {
	v, n := binary.Uvarint(w.rest)
	if n <= 0 || n > binary.MaxVarintLen32 || v > math.MaxInt32 {
		w.err = errShort
		return 0
	}
	w.rest = w.rest[n:]
	return int64(v)
}
