package schema

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// builtinProtos are files that Confluent's serializers import without a reference, besides google/protobuf/.
var builtinProtos = map[string]string{
	"confluent/meta.proto": `package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; repeated Rule rules = 4; }
		message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto":  `package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
	"confluent/types/decimal.proto": `import public "confluent/type/decimal.proto";`,
	"google/type/date.proto":        `package google.type; message Date { int32 year = 1; int32 month = 2; int32 day = 3; }`,
	"google/type/decimal.proto":     `package google.type; message Decimal { string value = 1; }`,
	"google/type/latlng.proto":      `package google.type; message LatLng { double latitude = 1; double longitude = 2; }`,
	"google/type/money.proto":       `package google.type; message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }`,
	"google/type/timeofday.proto":   `package google.type; message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }`,
}

func builtinProto(path string) (found protocompile.SearchResult, err error) {
	text, ok := builtinProtos[path]
	if !ok {
		return found, fs.ErrNotExist
	}
	return protoSource(path, `syntax = "proto3"; `+text)
}

// maxProtoNesting limits brackets, because the compiler recurses into them.
const maxProtoNesting = 1000

// compileProtobuf reads no file: a registry's schema is not the user's.
func compileProtobuf(ctx context.Context, text string, refs []reference) (c codec, err error) {
	const root = "(schema).proto"
	texts := map[string]string{root: text}
	for _, ref := range refs {
		texts[ref.name] = ref.text
	}
	resolve := protocompile.ResolverFunc(func(path string) (found protocompile.SearchResult, err error) {
		if text, ok := texts[path]; ok {
			return protoSource(path, text)
		}
		if found, err = builtinProto(path); err != nil {
			err = errors.New("the schema has no reference for the import " + path)
		}
		return found, err
	})
	files, err := (&protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolve)}).Compile(ctx, root)
	if err != nil {
		return c, err
	}
	file, known := files[0], files.AsResolver()
	c.decode = func(rest []byte) ([]byte, error) {
		message, value := messageByIndexes(file, rest)
		if message == nil {
			return nil, errors.New("the header names no message of the schema")
		}
		return decodeProtobuf(message, value, known)
	}
	c.encoder = func(name string) (appender, error) {
		message, err := findMessage(file, name, "SUBJECT#MESSAGE")
		return func(dst, text []byte) ([]byte, error) {
			m := dynamicpb.NewMessage(message)
			if err := (protojson.UnmarshalOptions{Resolver: known}).Unmarshal(text, m); err != nil {
				return nil, err
			}
			return proto.MarshalOptions{Deterministic: true}.MarshalAppend(appendIndexes(dst, message), m)
		}, err
	}
	return c, nil
}

// protoSource takes the text of a .proto file, or its descriptor in Base64.
func protoSource(path, text string) (found protocompile.SearchResult, err error) {
	var file descriptorpb.FileDescriptorProto
	if b, err := base64.StdEncoding.DecodeString(text); err == nil && proto.Unmarshal(b, &file) == nil {
		file.Name = &path
		return protocompile.SearchResult{Proto: &file}, nil
	}
	depth := 0
	for _, c := range []byte(text) {
		if c == '{' || c == '<' {
			depth++
		} else if c == '}' || c == '>' {
			depth = max(0, depth-1)
		}
		if depth > maxProtoNesting {
			return found, errors.New("the schema is nested too deeply")
		}
	}
	return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
}

// appendIndexes is the inverse of messageByIndexes.
func appendIndexes(dst []byte, message protoreflect.Descriptor) []byte {
	var path []int
	for d := message; d.Parent() != nil; d = d.Parent() {
		path = append(path, d.Index())
	}
	if slices.Equal(path, []int{0}) {
		path = nil
	}
	dst = binary.AppendVarint(dst, int64(len(path)))
	for _, index := range slices.Backward(path) {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}
