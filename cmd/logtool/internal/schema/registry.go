package schema

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"
	"unicode/utf8"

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
)

// newest stands for the highest version of a subject that is not deleted.
const newest = -1

// source is a registry's HTTP API, or its topic.
type source interface {
	byID(ctx context.Context, id ID) (sr.Schema, error)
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

// Registry finds schemas, and remembers them. It is safe for concurrent use.
type Registry struct {
	source source

	mu     sync.Mutex
	cached map[ID]cachedSchema
}

type cachedSchema struct {
	decode  Decoder
	err     error
	expires time.Time
}

// Decoder returns the decoder for what follows a header with this id.
func (r *Registry) Decoder(ctx context.Context, id ID) (Decoder, error) {
	r.mu.Lock()
	c := r.cached[id]
	r.mu.Unlock()
	if time.Now().Before(c.expires) {
		return c.decode, c.err
	}
	found, err := r.source.byID(ctx, id)
	var compiled codec
	if err == nil {
		compiled, err = r.compile(ctx, found)
	}
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil:
		c = cachedSchema{compiled.decode, nil, time.Now().Add(schemaAge)}
	case c.decode != nil && errors.Is(err, ErrUnavailable): // an outage takes no schema away
		c.expires = time.Now().Add(RetryAfter)
	default:
		c = cachedSchema{nil, err, time.Now().Add(RetryAfter)}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.cached) >= maxCached {
		maps.DeleteFunc(r.cached, func(_ ID, c cachedSchema) bool { return c.err != nil })
	}
	if r.cached == nil || len(r.cached) >= maxCached {
		r.cached = map[ID]cachedSchema{}
	}
	r.cached[id] = c
	return c.decode, c.err
}

// Known is like Decoder, but fails where that would ask for an id that it has not found before.
func (r *Registry) Known(ctx context.Context, id ID) (Decoder, error) {
	if table, ok := r.source.(*Table); ok {
		if _, err := table.byID(ctx, id); err != nil {
			return nil, err
		}
		return r.Decoder(ctx, id)
	}
	r.mu.Lock()
	c := r.cached[id]
	r.mu.Unlock()
	if c.decode == nil {
		return nil, cmp.Or(c.err, errNotAsked)
	}
	return r.Decoder(ctx, id)
}

var errNotAsked = errors.New("not looked up, because too many other ids have just failed")

// An Encoder turns JSON into a key or a value with a registry's header.
type Encoder func(text []byte) ([]byte, error)

// Encoder encodes with the newest schema of a subject. message names the Protobuf message; see findMessage
// for its default.
func (r *Registry) Encoder(ctx context.Context, subject, message string) (Encoder, error) {
	found, err := r.source.byVersion(ctx, subject, newest)
	if err == nil && (found.ID < 1 || found.ID > math.MaxInt32) {
		err = fmt.Errorf("its schema has the id %d", found.ID)
	}
	var s codec
	if err == nil {
		s, err = r.compile(ctx, found.Schema)
	}
	if err == nil && message != "" && found.Type != sr.TypeProtobuf {
		err = errors.New("only a Protobuf schema has messages")
	}
	var encode appender
	if err == nil {
		encode, err = s.encoder(message)
	}
	if err != nil {
		return nil, fmt.Errorf("subject %.200q: %w", subject, err)
	}
	return func(text []byte) (b []byte, err error) {
		if !utf8.Valid(text) {
			err = errors.New("not UTF-8")
		} else {
			b, err = encode(binary.BigEndian.AppendUint32([]byte{0}, uint32(found.ID)), text)
		}
		if err != nil {
			return nil, fmt.Errorf("does not fit version %d of subject %.200q: %w", found.Version, subject, err)
		}
		return b, nil
	}, nil
}

// reference is a schema under the name by which another one refers to it.
type reference struct{ name, text string }

// references returns all schemas that s needs, each after those that it needs itself.
func (r *Registry) references(ctx context.Context, s sr.Schema, seen map[sr.SchemaReference]bool) (all []reference, err error) {
	for _, ref := range s.References {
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
		needed, err := r.references(ctx, found.Schema, seen)
		if err != nil {
			return nil, err
		}
		all = append(append(all, needed...), reference{ref.Name, found.Schema.Schema})
	}
	return all, nil
}

// codec is a schema that is ready for use. Both functions work on what follows the header.
type codec struct {
	decode  Decoder
	encoder func(message string) (appender, error)
}

type appender func(dst, text []byte) ([]byte, error)

func (r *Registry) compile(ctx context.Context, s sr.Schema) (c codec, err error) {
	refs, err := r.references(ctx, s, map[sr.SchemaReference]bool{})
	switch {
	case err != nil:
		return c, err
	case s.Type == sr.TypeProtobuf:
		return compileProtobuf(ctx, s.Schema, refs)
	case s.Type == sr.TypeJSON:
		return codec{decodeJSON, func(string) (appender, error) { return jsonEncoder(s.Schema, refs) }}, nil
	}
	names := avroNames{}
	var t *avroType
	for _, ref := range append(refs, reference{text: s.Schema}) {
		if t, err = names.parse([]byte(ref.text)); err != nil {
			return c, err
		}
	}
	return codec{t.decode, func(string) (appender, error) { return t.encode, nil }}, nil
}
