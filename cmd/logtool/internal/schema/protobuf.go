package schema

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// loadProto compiles a .proto file. It looks for imports in the file's directory and its ancestors.
func loadProto(ctx context.Context, path, message string) (Decoder, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	var sources protocompile.SourceResolver
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		sources.ImportPaths = append(sources.ImportPaths, filepath.Dir(dir))
	}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.CompositeResolver{&sources, protocompile.ResolverFunc(builtinProto)})}
	files, err := compiler.Compile(ctx, filepath.Base(path))
	if err != nil {
		return nil, err
	}
	return protobufDecoder(files[0], message, files.AsResolver())
}

func loadDescriptors(data []byte, message string) (Decoder, error) {
	var set descriptorpb.FileDescriptorSet
	if proto.Unmarshal(data, &set) != nil || len(set.File) == 0 {
		return nil, errors.New("not a descriptor set")
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, fmt.Errorf("%w: generate it with protoc --include_imports", err)
	}
	file, err := files.FindFileByPath(set.File[len(set.File)-1].GetName()) // imports come first
	if err != nil {
		return nil, err
	}
	if named, err := files.FindDescriptorByName(protoreflect.FullName(message)); err == nil {
		file = named.ParentFile()
	}
	return protobufDecoder(file, message, dynamicpb.NewTypes(files))
}

// types resolves the contents of Any fields.
type types interface {
	protoregistry.MessageTypeResolver
	protoregistry.ExtensionTypeResolver
}

func protobufDecoder(file protoreflect.FileDescriptor, name string, known types) (Decoder, error) {
	chosen, unchosen := findMessage(file, name, "--message")
	if name != "" && unchosen != nil {
		return nil, unchosen
	}
	return func(value []byte) ([]byte, error) {
		message := chosen
		value, framed := unframed(value) // no bare message begins with a zero
		if framed {
			var indexed protoreflect.MessageDescriptor
			if indexed, value = messageByIndexes(file, value); message == nil {
				message = indexed
			}
		}
		if message == nil {
			return nil, unchosen
		}
		return decodeProtobuf(message, value, known)
	}, nil
}

func decodeProtobuf(message protoreflect.MessageDescriptor, value []byte, known types) ([]byte, error) {
	m := dynamicpb.NewMessage(message)
	if err := proto.Unmarshal(value, m); err != nil {
		return nil, err
	}
	if len(value) > 0 && len(m.GetUnknown()) == len(value) {
		return nil, fmt.Errorf("it has no field of %s", message.FullName())
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true, Resolver: known}.Marshal(m)
	if err != nil {
		return nil, err
	}
	var compact bytes.Buffer // protojson varies its spaces on purpose
	err = json.Compact(&compact, text)
	return compact.Bytes(), err
}

// findMessage finds a message by its full or short name. Without a name the file must
// have only one at its top level. how says in the error where the name belongs.
func findMessage(file protoreflect.FileDescriptor, name, how string) (protoreflect.MessageDescriptor, error) {
	if name == "" && file.Messages().Len() == 1 {
		return file.Messages().Get(0), nil
	}
	var names []string
	for queue := []protoreflect.MessageDescriptors{file.Messages()}; len(queue) > 0; queue = queue[1:] {
		for i := range queue[0].Len() {
			m := queue[0].Get(i)
			if strings.HasSuffix("."+string(m.FullName()), "."+name) {
				return m, nil
			}
			if !m.IsMapEntry() {
				names, queue = append(names, string(m.FullName())), append(queue, m.Messages())
			}
		}
	}
	return nil, fmt.Errorf("pass one of these as %s: %s", how, strings.Join(names, ", "))
}

// messageByIndexes reads the path to a message that follows a registry's frame. An empty
// path means the first message. It returns nil if the file has no such message.
func messageByIndexes(file protoreflect.FileDescriptor, value []byte) (m protoreflect.MessageDescriptor, rest []byte) {
	in := bytes.NewBuffer(value)
	count, err := binary.ReadVarint(in)
	messages, found := file.Messages(), err == nil
	for step := int64(0); step < max(count, 1) && err == nil; step++ {
		index := int64(0)
		if count > 0 {
			index, err = binary.ReadVarint(in)
		}
		if found = found && err == nil && index >= 0 && index < int64(messages.Len()); found {
			m = messages.Get(int(index))
			messages = m.Messages()
		}
	}
	if !found {
		m = nil
	}
	return m, in.Bytes()
}
