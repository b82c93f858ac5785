package decoding

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// Side is the key or the value of a record.
type Side string

// The sides, as the subjects of a topic name them.
const (
	Key   Side = "key"
	Value Side = "value"
)

// Header is the name of the record header into which newer clients can put a registry's header.
func (s Side) Header() string {
	if s == Key {
		return "__key_schema_id"
	}
	return "__value_schema_id"
}

// Of returns that field of a record.
func (s Side) Of(r *record.Record) *[]byte {
	if s == Key {
		return &r.Key
	}
	return &r.Value
}

// HeaderOf returns the value of the last Header, as Confluent's DualSchemaIdDeserializer does, or nil.
func (s Side) HeaderOf(r *record.Record) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == s.Header() {
			return h.Value
		}
	}
	return nil
}

// Framed returns the key or the value. If its registry's header is in a record header, that comes first.
func (s Side) Framed(r *record.Record) []byte {
	if header := s.HeaderOf(r); header != nil {
		return slices.Concat(header, *s.Of(r))
	}
	return *s.Of(r)
}

// maxUnknown is how many ids in schema.RetryAfter may fail. Binary data such as a big-endian number can
// look like a header, and must not cause a request for each record.
const maxUnknown = 50

// framed decodes the keys or the values that have a registry's header.
type framed struct {
	source  *Source
	side    Side
	subject string // TOPIC-key or TOPIC-value
	evidence

	found   map[schema.ID]lookup // since `began`
	unknown int
	began   time.Time
}

// lookup is empty if there is no registry.
type lookup struct {
	schema *schema.Schema
	err    error
}

func (f *framed) decode(r *record.Record) *Part {
	header := f.side.HeaderOf(r)
	if _, _, valid := schema.CutHeader(*f.side.Of(r)); header == nil && !valid {
		return Stored
	}
	b := f.side.Framed(r)
	if _, _, valid := schema.CutHeader(header); header != nil && !valid {
		if !f.source.hasRegistry() {
			return Stored
		}
		return &Part{Err: fmt.Errorf("the header %s holds no schema id", f.side.Header())}
	}
	p := f.read(b)
	switch {
	case p.JSON == nil && p.Err == nil:
		return Stored
	case header == nil && !f.likely(b, p):
		if f.refutes(b) {
			return Stored
		}
		return &Part{guess: p.JSON}
	case errors.Is(p.Err, errDenied): // the cluster may have no registry
		return &Part{denied: p.Err}
	}
	return &p
}

// read decodes whatever looks like a header.
func (f *framed) read(b []byte) Part {
	id, rest, ok := schema.CutHeader(b)
	if !ok {
		return Part{}
	}
	l := f.lookUp(id)
	if l.schema == nil {
		return Part{Err: l.err}
	}
	v, err := l.schema.Decode(rest)
	if err != nil {
		err = fmt.Errorf("does not match schema %v: %w", id, err)
	}
	return Part{Value: v, Schema: l.schema, Err: err}
}

func (f *framed) lookUp(id schema.ID) lookup {
	if time.Since(f.began) > schema.RetryAfter {
		f.found = map[schema.ID]lookup{}
		f.unknown = 0
		f.began = time.Now()
	}
	l, known := f.found[id]
	switch {
	case known:
		return l
	case f.unknown < maxUnknown:
		l.schema, l.err = f.source.schema(id, f.subject)
		if l.schema == nil {
			f.unknown++
		}
	case f.source.registry != nil:
		l.schema, l.err = f.source.registry.Known(f.source.ctx, id, f.subject)
	default:
		l.err = f.source.err
	}
	if l.err != nil {
		l.err = fmt.Errorf("schema %v: %w", id, l.err)
	}
	if l.schema != nil || f.unknown < maxUnknown {
		f.found[id] = l
	}
	return l
}
