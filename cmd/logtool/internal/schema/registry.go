package schema

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

// ID names a schema in a registry. Newer clients use a GUID in place of the number.
type ID struct {
	Number int
	GUID   [16]byte
}

func (id ID) String() string {
	if id.Number > 0 {
		return fmt.Sprint(id.Number)
	}
	g := id.GUID
	return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
}

// CutHeader splits off a registry's header: the byte 0 and a positive number, or the byte 1 and a GUID.
func CutHeader(b []byte) (id ID, rest []byte, ok bool) {
	switch {
	case len(b) >= 5 && b[0] == 0:
		id.Number = int(int32(binary.BigEndian.Uint32(b[1:])))
		return id, b[5:], id.Number > 0
	case len(b) >= 17 && b[0] == 1:
		return ID{GUID: [16]byte(b[1:])}, b[17:], true
	}
	return id, nil, false
}

var (
	// ErrUnknown means that a registry does not have a schema or a subject.
	ErrUnknown = errors.New("not found")
	// ErrUnavailable means that a registry has not answered, or has refused to.
	ErrUnavailable = errors.New("the registry is unavailable")
	// ErrTemporary is the ErrUnavailable for which another attempt may succeed.
	ErrTemporary = fmt.Errorf("%w", ErrUnavailable)
	// ErrNotAsked means that Known has not asked for a schema.
	ErrNotAsked = errors.New("not looked up, because too many other ids have just failed")
)

// newest stands for the highest version of a subject that is not deleted.
const newest = -1

// source is a registry's HTTP API, or its topic.
type source interface {
	// byID returns the schema that an id means under a subject, and then those that it may mean instead.
	byID(ctx context.Context, id ID, subject string) ([]sr.SubjectSchema, error)
	hasSubject(ctx context.Context, subject string) (bool, error)
	byVersion(ctx context.Context, subject string, version int) (sr.SubjectSchema, error)
}

const (
	// RetryAfter is how long a failure is remembered.
	RetryAfter = 5 * time.Second
	// schemaAge is how long a schema is remembered. A registry that is set up again gives its ids out again.
	schemaAge = time.Minute
	maxCached = 1000
	// maxReferences limits the schemas that one schema refers to, directly or not.
	maxReferences = 1000
)

// Schema is a registry's schema, ready for use.
type Schema struct {
	// These are zero if the registry does not tell them. GUID is set if the schema was found by it.
	ID      int
	GUID    string
	Subject string
	Version int

	codec
	kind   sr.SchemaType
	rivals []*Schema // other schemas that the id may mean
}

// codec works on what follows the header.
type codec struct {
	decode Decoder
	// format returns a Protobuf message; see findMessage for the name. Other schemas have only one format.
	format   func(message string) (format, error)
	anyBytes bool
}

func (s *Schema) String() string {
	text := "schema " + s.GUID
	if s.ID > 0 {
		text = fmt.Sprint("schema ", s.ID)
	}
	if s.Subject != "" {
		text += fmt.Sprintf(", subject %.200s, version %d", s.Subject, s.Version)
	}
	return text
}

// Spec names the schema and the type of a value as Registry.Encoder takes them. It is only a description if the
// subject is unknown.
func (s *Schema) Spec(v Value) string {
	switch {
	case s.Subject == "":
		return s.String()
	case s.kind == sr.TypeProtobuf:
		return fmt.Sprintf("%s@%d#%s", s.Subject, s.Version, v.Name)
	}
	return fmt.Sprintf("%s@%d", s.Subject, s.Version)
}

// Under reports whether the schema is registered under a subject, in any context.
func (s *Schema) Under(subject string) bool { return relationOf(s.Subject, subject) == sameSubject }

// FitsAnyBytes reports whether arbitrary data decodes with the schema.
func (s *Schema) FitsAnyBytes() bool { return s.anyBytes }

// Decode decodes what follows the header.
func (s *Schema) Decode(rest []byte) (Value, error) {
	v, err := s.decode(rest)
	if err != nil {
		return Value{}, err
	}
	for _, rival := range s.rivals {
		if other, err := rival.decode(rest); err == nil {
			v.addDoubt(other, fmt.Sprintf("it is shown with %v, but its id can also mean version %d of %.200s",
				s, rival.Version, rival.Subject))
		}
	}
	return v, nil
}

// Registry finds schemas, and remembers them. It is safe for concurrent use.
type Registry struct {
	source source

	mu     sync.Mutex
	cached map[cacheKey]cachedSchema
}

type cacheKey struct {
	id      ID
	subject string
}

type cachedSchema struct {
	schema  *Schema
	err     error
	expires time.Time
}

// Schema returns the schema that an id means in the keys or values of a topic. subject is TOPIC-key or TOPIC-value.
func (r *Registry) Schema(ctx context.Context, id ID, subject string) (*Schema, error) {
	key := cacheKey{id, subject}
	r.mu.Lock()
	c := r.cached[key]
	r.mu.Unlock()
	if time.Now().Before(c.expires) {
		return c.schema, c.err
	}
	s, err := r.load(ctx, id, subject)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil:
		c = cachedSchema{s, nil, time.Now().Add(schemaAge)}
	case c.schema != nil && errors.Is(err, ErrUnavailable): // an outage takes no schema away
		c.expires = time.Now().Add(RetryAfter)
	case errors.Is(err, ErrTemporary): // the caller decides when to try again
		return nil, err
	default:
		c = cachedSchema{nil, err, time.Now().Add(RetryAfter)}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.cached) >= maxCached {
		maps.DeleteFunc(r.cached, func(_ cacheKey, c cachedSchema) bool { return c.err != nil })
	}
	if r.cached == nil || len(r.cached) >= maxCached {
		r.cached = map[cacheKey]cachedSchema{}
	}
	r.cached[key] = c
	return c.schema, c.err
}

func (r *Registry) load(ctx context.Context, id ID, subject string) (*Schema, error) {
	found, err := r.source.byID(ctx, id, subject)
	if err != nil {
		return nil, err
	}
	s, err := r.compile(ctx, found[0])
	if err != nil {
		return nil, err
	}
	if id.Number == 0 {
		s.GUID = id.String()
	}
	for _, other := range found[1:] {
		if rival, err := r.compile(ctx, other); err == nil {
			s.rivals = append(s.rivals, rival)
		}
	}
	return s, nil
}

// Known is like Schema, but fails where that would ask for an id that it has not found before.
func (r *Registry) Known(ctx context.Context, id ID, subject string) (*Schema, error) {
	if table, ok := r.source.(*Table); ok {
		if len(table.ids[id]) == 0 {
			return nil, table.unknown()
		}
		return r.Schema(ctx, id, subject)
	}
	r.mu.Lock()
	c := r.cached[cacheKey{id, subject}]
	r.mu.Unlock()
	if c.schema == nil {
		return nil, cmp.Or(c.err, ErrNotAsked)
	}
	return r.Schema(ctx, id, subject)
}

// HasSubject reports whether a subject exists. A registry's topic also knows deleted ones, and all contexts.
func (r *Registry) HasSubject(ctx context.Context, subject string) (bool, error) {
	return r.source.hasSubject(ctx, subject)
}

// Reconnect lets the next request go to a registry that could not be reached, unless that was a timeout.
func (r *Registry) Reconnect() {
	if c, ok := r.source.(*client); ok {
		c.reconnect()
	}
}

// reference is a schema under the name by which another one refers to it.
type reference struct{ name, text string }

// references returns all schemas that s needs, each after those that it needs itself.
func (r *Registry) references(ctx context.Context, s sr.SubjectSchema, seen map[sr.SchemaReference]bool) (all []reference, err error) {
	for _, ref := range s.References {
		ref.Subject = canonical(InContext(contextOf(s.Subject), ref.Subject))
		if seen[ref] {
			continue
		}
		seen[ref] = true
		if len(seen) > maxReferences {
			return nil, fmt.Errorf("it has more than %d references", maxReferences)
		}
		found, err := r.source.byVersion(ctx, ref.Subject, ref.Version)
		if errors.Is(err, ErrUnknown) { // the schema itself is known
			return nil, fmt.Errorf("it refers to version %d of subject %.200q: %v", ref.Version, ref.Subject, err)
		} else if err != nil {
			return nil, err
		}
		needed, err := r.references(ctx, found, seen)
		if err != nil {
			return nil, err
		}
		all = append(append(all, needed...), reference{ref.Name, found.Schema.Schema})
	}
	return all, nil
}

func (r *Registry) compile(ctx context.Context, found sr.SubjectSchema) (*Schema, error) {
	refs, err := r.references(ctx, found, map[sr.SchemaReference]bool{})
	if err != nil {
		return nil, err
	}
	s := &Schema{ID: found.ID, kind: found.Type}
	if found.Version > 0 { // otherwise the subject only gives the context
		s.Subject = found.Subject
		s.Version = found.Version
	}
	switch found.Type {
	case sr.TypeProtobuf:
		s.codec, err = protobufCodec(found.Schema.Schema, refs)
	case sr.TypeJSON:
		s.codec = jsonCodec(found.Schema.Schema, refs)
	default:
		s.codec, err = avroCodec(found.Schema.Schema, refs)
	}
	return s, err
}
