package schema

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// This file converts a message with protojson, and handles what that omits or refuses: unknown fields, and an Any of
// an unknown type.

func (p *protoSchema) decode(message protoreflect.MessageDescriptor, payload []byte) (v Value, err error) {
	defer recoverProto(&err)
	m := dynamicpb.NewMessage(message)
	if err := (proto.UnmarshalOptions{Resolver: p.types}).Unmarshal(payload, m); err != nil {
		return v, err
	}
	if len(payload) > 0 && len(m.GetUnknown()) == len(payload) {
		return v, fmt.Errorf("it has no field of %s", message.FullName())
	}
	w := protoWalk{types: p.types, convert: wrapOpaque}
	if err := w.message(m, 0); err != nil {
		return v, err
	}
	// Unmarshal has checked the required fields.
	text, err := protojson.MarshalOptions{AllowPartial: true, UseProtoNames: true, EmitDefaultValues: true, Resolver: p.types}.Marshal(m)
	if err != nil {
		return v, err
	}
	compact := bytes.NewBuffer(make([]byte, 0, len(text))) // protojson varies its spaces on purpose
	if err := json.Compact(compact, text); err != nil {
		return v, err
	}
	v = Value{JSON: compact.Bytes(), Name: string(message.FullName())}
	if len(w.unknown) > 0 {
		v.Loss = fmt.Sprintf("the JSON omits unknown fields (%.200s)", strings.Join(slices.Sorted(maps.Keys(w.unknown)), ", "))
	}
	return v, nil
}

func (p *protoSchema) encode(message protoreflect.MessageDescriptor, text []byte) (_ []byte, err error) {
	defer recoverProto(&err)
	m := dynamicpb.NewMessage(message)
	if err := (protojson.UnmarshalOptions{Resolver: p.types}).Unmarshal(text, m); err != nil {
		return nil, err
	}
	w := protoWalk{types: p.types, convert: unwrapOpaque}
	if err := w.message(m, 0); err != nil {
		return nil, err
	}
	// Unmarshal has checked the required fields.
	return proto.MarshalOptions{AllowPartial: true, Deterministic: true}.MarshalAppend(make([]byte, 0, len(text)), m)
}

// protoTypes resolves extensions and the contents of an Any.
type protoTypes struct{ *dynamicpb.Types }

// FindMessageByURL returns opaqueType for a type that is neither in the schema nor well-known.
func (t protoTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if found, err := t.Types.FindMessageByURL(url); err == nil {
		return found, nil
	}
	found, err := protoregistry.GlobalTypes.FindMessageByURL(url)
	if err == nil && found.Descriptor().ParentFile().Package() == "google.protobuf" {
		return found, nil
	}
	return opaqueType()
}

const opaqueName = "seglog.Opaque"

// opaqueType holds the bytes of an Any whose type is unknown.
var opaqueType = sync.OnceValues(func() (protoreflect.MessageType, error) {
	p, err := compileProto("opaque.proto", func(string) (string, error) {
		return `syntax = "proto3"; package seglog; message Opaque { bytes value_base64 = 1; }`, nil
	})
	if err != nil {
		return nil, err
	}
	return p.types.FindMessageByName(opaqueName)
})

func wrapOpaque(b []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), b)
}

func unwrapOpaque(b []byte) []byte {
	if len(b) > 0 {
		b, _ = protowire.ConsumeBytes(b[1:]) // protojson has encoded it
	}
	return b
}

// maxAnyNesting limits an Any within an Any. Each level copies the bytes of the inner ones.
const maxAnyNesting = 32

// protoWalk visits all messages in a message.
type protoWalk struct {
	types   protoTypes
	convert func([]byte) []byte // for the bytes of each Any of an unknown type
	unknown map[string]bool     // the fields that the schema lacks
}

func (w *protoWalk) message(m protoreflect.Message, nesting int) (err error) {
	for b := m.GetUnknown(); len(b) > 0; {
		number, _, size := protowire.ConsumeField(b)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if w.unknown == nil {
			w.unknown = map[string]bool{}
		}
		w.unknown[fmt.Sprintf("%d in %s", number, m.Descriptor().Name())] = true
		b = b[size:]
	}
	if m.Descriptor().FullName() == "google.protobuf.Any" {
		return w.contents(m, nesting+1)
	}
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if field.Message() != nil {
			err = w.field(field, v, nesting)
		}
		return err == nil
	})
	return err
}

func (w *protoWalk) field(field protoreflect.FieldDescriptor, v protoreflect.Value, nesting int) error {
	for child := range messagesIn(field, v) {
		if err := w.message(child, nesting); err != nil {
			return err
		}
	}
	return nil
}

// contents visits what an Any holds.
func (w *protoWalk) contents(m protoreflect.Message, nesting int) error {
	if nesting > maxAnyNesting {
		return fmt.Errorf("an Any is nested more than %d levels deep", maxAnyNesting)
	}
	url := m.Get(m.Descriptor().Fields().ByName("type_url")).String()
	value := m.Descriptor().Fields().ByName("value")
	typ, err := w.types.FindMessageByURL(url)
	if err != nil || url == "" {
		return err
	}
	if typ.Descriptor().FullName() == opaqueName {
		m.Set(value, protoreflect.ValueOfBytes(w.convert(m.Get(value).Bytes())))
		return nil
	}
	inner := typ.New()
	err = proto.UnmarshalOptions{AllowPartial: true, Resolver: w.types}.Unmarshal(m.Get(value).Bytes(), inner.Interface())
	if err != nil {
		return fmt.Errorf("an Any of the type %.200s: %w", url, err)
	}
	if err := w.message(inner, nesting); err != nil {
		return err
	}
	b, err := proto.MarshalOptions{AllowPartial: true, Deterministic: true}.Marshal(inner.Interface())
	m.Set(value, protoreflect.ValueOfBytes(b))
	return err
}

// messagesIn yields the messages that a field holds.
func messagesIn(field protoreflect.FieldDescriptor, v protoreflect.Value) iter.Seq[protoreflect.Message] {
	return func(yield func(protoreflect.Message) bool) {
		switch {
		case field.Message() == nil, field.IsMap() && field.MapValue().Message() == nil:
		case field.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, v protoreflect.Value) bool { return yield(v.Message()) })
		case field.IsList():
			for i := range v.List().Len() {
				if !yield(v.List().Get(i).Message()) {
					return
				}
			}
		default:
			yield(v.Message())
		}
	}
}
