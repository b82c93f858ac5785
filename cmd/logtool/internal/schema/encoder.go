package schema

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/sr"
)

// Input is a key or a value to be encoded.
type Input struct {
	JSON []byte

	// Decoded means that JSON comes from a stored record. The other fields are what is known about that.
	Decoded    bool
	Stored     []byte
	Name, Loss string // as in Value
}

// format converts the payloads of one type: an Avro schema, a JSON schema or a Protobuf message.
type format struct {
	name    string
	indexes []byte // of a Protobuf message
	decode  Decoder
	encode  func(Input) (payload []byte, warning string, err error)
}

// Encoder turns JSON into keys or values with a registry's header. Only one goroutine uses it.
type Encoder struct {
	registry *Registry
	schema   *Schema
	pinned   bool   // the user has chosen the version
	message  string // that the user has chosen

	targets map[string]target // by Input.Name
}

// target is what the records of one type are encoded with.
type target struct {
	*Schema
	format
	warning string
}

// Encoder returns the encoder for SUBJECT[@VERSION][#MESSAGE]. The default is the newest version.
func (r *Registry) Encoder(ctx context.Context, name string) (*Encoder, error) {
	subject, message, _ := strings.Cut(canonical(name), "#")
	e := &Encoder{registry: r, message: message, targets: map[string]target{}}
	var err error
	e.schema, err = r.version(ctx, subject, newest)
	if at := strings.LastIndexByte(subject, '@'); at > 0 && errors.Is(err, ErrUnknown) { // a subject may contain @
		if version, _ := strconv.Atoi(subject[at+1:]); version > 0 {
			e.pinned = true
			e.schema, err = r.version(ctx, subject[:at], version)
		}
	}
	switch {
	case err != nil:
	case message != "" && e.schema.kind != sr.TypeProtobuf:
		err = errors.New("only a Protobuf schema has messages")
	case message != "" || e.schema.kind != sr.TypeProtobuf:
		_, err = e.schema.format(message)
	}
	if err != nil {
		return nil, fmt.Errorf("subject %.200q: %w", subject, err)
	}
	return e, nil
}

func (r *Registry) version(ctx context.Context, subject string, version int) (*Schema, error) {
	found, err := r.source.byVersion(ctx, subject, version)
	if err != nil {
		return nil, err
	}
	if found.ID < 1 || found.ID > math.MaxInt32 {
		return nil, fmt.Errorf("its schema has the id %d", found.ID)
	}
	return r.compile(ctx, found)
}

// CheckMessage fails if an Input without a Name cannot be encoded, because the schema has several messages.
func (e *Encoder) CheckMessage() error {
	if _, err := e.schema.format(e.message); err != nil {
		return fmt.Errorf("subject %.200q: %w", e.schema.Subject, err)
	}
	return nil
}

// Encode returns a warning if the bytes may not mean what the input did. The warning and the error complete a
// sentence that begins with "the key" or "the value".
func (e *Encoder) Encode(ctx context.Context, in Input) (b []byte, warning string, err error) {
	t, known := e.targets[in.Name]
	if !known {
		t, err = e.choose(ctx, in.Name)
		if err == nil {
			err = e.checkDistinct(in.Name, t)
		}
		if err != nil {
			return nil, "", e.schema.misfit(err)
		}
		e.targets[in.Name] = t
	}
	payload, warning, err := t.payload(t.format, in)
	if err != nil {
		return nil, "", t.misfit(err)
	}
	if warning == "" {
		warning = t.warning
	}
	return slices.Concat(binary.BigEndian.AppendUint32([]byte{0}, uint32(t.ID)), t.indexes, payload), warning, nil
}

// choose keeps the type of a record if the subject has it. Two types often have the same fields.
func (e *Encoder) choose(ctx context.Context, name string) (target, error) {
	f, err := e.schema.format(e.message)
	if name == "" || err == nil && (f.name == "" || f.name == name) {
		return target{Schema: e.schema, format: f}, err
	}
	own, lookupErr := e.findType(ctx, name)
	switch {
	case lookupErr != nil:
		return target{}, lookupErr
	case own.Schema != nil && e.message != "":
		return target{}, fmt.Errorf("it is a %.200s, not a %s; without #%s, each record keeps its type", name, f.name, e.message)
	case own.Schema == nil && err != nil:
		return target{}, err
	case own.Schema != nil:
		return own, nil
	}
	return target{e.schema, f, fmt.Sprintf("is a %.200s, and is encoded as a %s", name, f.name)}, nil
}

// checkDistinct refuses to give two types of the input the same type.
func (e *Encoder) checkDistinct(name string, t target) error {
	for earlier, other := range e.targets {
		if name != "" && earlier != "" && t.name != "" && other.name == t.name {
			return fmt.Errorf("it is a %.200s and an earlier one is a %.200s, but both would become a %s", name, earlier, t.name)
		}
	}
	return nil
}

// maxVersions is how many versions of a subject are searched for a type.
const maxVersions = 100

// findType returns the newest version that has a type, or the zero target.
func (e *Encoder) findType(ctx context.Context, name string) (target, error) {
	if f, err := e.schema.format(name); err == nil && f.name == name {
		return target{Schema: e.schema, format: f}, nil
	}
	if e.pinned || e.message != "" {
		return target{}, nil
	}
	for version := e.schema.Version - 1; version > max(0, e.schema.Version-maxVersions); version-- {
		s, err := e.registry.version(ctx, e.schema.Subject, version)
		if errors.Is(err, ErrUnknown) {
			continue
		} else if err != nil {
			return target{}, fmt.Errorf("it is a %.200s, and version %d cannot be read: %w", name, version, err)
		}
		if f, err := s.format(name); err == nil && f.name == name {
			return target{s, f, fmt.Sprintf("is encoded with version %d, the newest that has the type %s", version, name)}, nil
		}
	}
	return target{}, nil
}

// Edit is like Encode, but keeps the header and the type of a value that was stored with this schema.
func (s *Schema) Edit(stored, text []byte) (b []byte, warning string, err error) {
	_, rest, _ := CutHeader(stored)
	old, err := s.decode(rest)
	if err != nil {
		return nil, "", s.misfit(err)
	}
	f, err := s.format(old.Name)
	if err != nil {
		return nil, "", s.misfit(err)
	}
	payload, warning, err := s.payload(f, Input{JSON: text, Decoded: true, Stored: stored, Name: old.Name, Loss: old.Loss})
	if err != nil {
		return nil, "", s.misfit(err)
	}
	return slices.Concat(stored[:len(stored)-len(s.cutPayload(stored))], payload), warning, nil
}

func (s *Schema) misfit(err error) error {
	if s.Subject == "" {
		return fmt.Errorf("does not fit %v: %w", s, err)
	}
	return fmt.Errorf("does not fit version %d of subject %.200q: %w", s.Version, s.Subject, err)
}

// payload keeps the stored bytes if they have the same JSON in this format. They may hold more than the JSON does.
func (s *Schema) payload(f format, in Input) (payload []byte, warning string, err error) {
	if !utf8.Valid(in.JSON) {
		return nil, "", errors.New("not UTF-8")
	}
	if in.Decoded && in.Stored != nil {
		stored := s.cutPayload(in.Stored)
		v, err := f.decode(stored)
		// A field that the user has removed from the JSON must not return as an unknown field.
		hidesMore := v.Loss != "" && v.Loss != in.Loss && in.Name != ""
		if err == nil && !hidesMore && SameJSON(v.JSON, in.JSON) {
			return stored, "", nil
		}
	}
	if in.Loss != "" {
		return nil, "", fmt.Errorf("%.300s, and the stored bytes cannot be kept, because the JSON or the schema has changed", in.Loss)
	}
	return f.encode(in)
}

// cutPayload returns what follows the header and the message indexes, if there is a header.
func (s *Schema) cutPayload(stored []byte) []byte {
	_, rest, framed := CutHeader(stored)
	if !framed {
		return stored
	}
	if s.kind == sr.TypeProtobuf {
		_, rest = cutIndexes(rest)
	}
	return rest
}

// SameJSON reports whether two texts differ at most in white space, escapes and the order of keys.
func SameJSON(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	first, errA := parseJSON(a)
	second, errB := parseJSON(b)
	return errA == nil && errB == nil && reflect.DeepEqual(first, second)
}
