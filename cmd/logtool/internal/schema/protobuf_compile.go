package schema

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// A registry accepts and stores schemas that protoc refuses. So this file runs the compiler's stages itself, and
// checks only what decoding depends on.

// maxProtoNesting limits brackets, because the compiler recurses into them.
const maxProtoNesting = 1000

// standardProtos resolves google/protobuf/*.
var standardProtos = protocompile.WithStandardImports(protocompile.CompositeResolver{})

type protoCompiler struct {
	read   func(path string) (text string, err error)
	files  protoregistry.Files
	linked map[string]linker.File // nil while a file's imports are compiled
	hidden map[protoreflect.FullName]bool
}

// compileProto compiles a file and its imports. read returns the text of a file, or its descriptor in Base64.
func compileProto(root string, read func(path string) (string, error)) (_ *protoSchema, err error) {
	defer recoverProto(&err)
	c := protoCompiler{read: read, linked: map[string]linker.File{}, hidden: map[protoreflect.FullName]bool{}}
	if _, err := c.compile(root); err != nil {
		return nil, err
	}
	file, err := c.files.FindFileByPath(root)
	if err != nil {
		return nil, err
	}
	return newProtoSchema(file, &c.files, c.hidden), nil
}

// recoverProto turns a panic into an error. The libraries panic on some invalid schemas, such as one that gives a
// well-known type other fields.
func recoverProto(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("the schema is invalid: %v", cause)
	}
}

func (c *protoCompiler) compile(path string) (linker.File, error) {
	if file, begun := c.linked[path]; file != nil {
		return file, nil
	} else if begun {
		return nil, fmt.Errorf("%s imports itself", path)
	}
	c.linked[path] = nil
	parsed, err := c.parse(path)
	if err != nil {
		return nil, err
	}
	var imports linker.Files
	for _, name := range parsed.FileDescriptorProto().Dependency {
		file, err := c.compile(name)
		if err != nil {
			return nil, err
		}
		imports = append(imports, file)
	}
	linked, err := linker.Link(parsed, imports, nil, reporter.NewHandler(nil))
	if err != nil {
		return nil, err
	}
	if _, err := options.InterpretOptionsLenient(linked); err != nil {
		return nil, err
	}
	preferFieldNames(linked.FileDescriptorProto().MessageType)
	file, err := protodesc.NewFile(linked.FileDescriptorProto(), &c.files)
	if err != nil {
		return nil, err
	}
	c.linked[path] = linked
	return linked, c.files.RegisterFile(file)
}

func (c *protoCompiler) parse(path string) (parser.Result, error) {
	if standard, err := standardProtos.FindFileByPath(path); err == nil {
		return parser.ResultWithoutAST(protodesc.ToFileDescriptorProto(standard.Desc)), nil
	}
	text, err := c.read(path)
	if builtin, ok := builtinProtos[path]; ok && err != nil {
		text = `syntax = "proto3"; ` + builtin
	} else if err != nil {
		return nil, err
	}
	parsed, err := parseProto(path, text)
	if err != nil {
		return nil, err
	}
	file := parsed.FileDescriptorProto()
	if parsed.AST() != nil {
		c.noteHiddenEntries(protoreflect.FullName(file.GetPackage()), file.MessageType)
	}
	dropCustomOptions(file.ProtoReflect())
	if adoptMapEntries(file.MessageType) { // the linker refuses them in source text
		return parser.ResultWithoutAST(file), nil
	}
	return parsed, nil
}

func parseProto(path, text string) (parser.Result, error) {
	var file descriptorpb.FileDescriptorProto
	b, err := base64.RawStdEncoding.DecodeString(strings.Trim(text, "= \t\r\n"))
	if err == nil && proto.Unmarshal(b, &file) == nil {
		file.Name = &path
		file.SourceCodeInfo = nil
		return parser.ResultWithoutAST(&file), nil
	}
	depth := 0
	for _, c := range []byte(text) {
		if c == '{' || c == '<' {
			depth++
		} else if c == '}' || c == '>' {
			depth = max(0, depth-1)
		}
		if depth > maxProtoNesting {
			return nil, errors.New("the schema is nested too deeply")
		}
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	return parser.ResultFromAST(tree, false, handler)
}

// noteHiddenEntries notes the messages that the parser has generated for map<K, V>.
func (c *protoCompiler) noteHiddenEntries(scope protoreflect.FullName, messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		name := scope.Append(protoreflect.Name(m.GetName()))
		if m.Options.GetMapEntry() {
			c.hidden[name] = true
		}
		c.noteHiddenEntries(name, m.NestedType)
	}
}

// dropCustomOptions removes options such as (confluent.field_meta) from a descriptor. They do not affect the
// encoding, and a registry does not require their import.
func dropCustomOptions(descriptor protoreflect.Message) {
	descriptor.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if field.Name() != "uninterpreted_option" {
			for child := range messagesIn(field, v) {
				dropCustomOptions(child)
			}
			return true
		}
		kept := 0
		for i := range v.List().Len() {
			option := v.List().Get(i)
			name := option.Message().Interface().(*descriptorpb.UninterpretedOption).Name
			if !slices.ContainsFunc(name, (*descriptorpb.UninterpretedOption_NamePart).GetIsExtension) {
				v.List().Set(kept, option)
				kept++
			}
		}
		v.List().Truncate(kept)
		return true
	})
}

// preferFieldNames replaces a JSON name that is another field's name, as with user_id and userId. The decoder writes
// the names of fields, but protojson looks for JSON names first.
func preferFieldNames(messages []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		names := map[string]bool{}
		for _, field := range m.Field {
			names[field.GetName()] = true
		}
		for _, field := range m.Field {
			if names[cmp.Or(field.GetJsonName(), camelCase(field.GetName()))] {
				field.JsonName = field.Name
			}
		}
		preferFieldNames(m.NestedType)
	}
}

// camelCase removes each underscore, and capitalizes the letter after it.
func camelCase(name string) string {
	words := strings.Split(name, "_")
	for i, word := range words {
		if i > 0 && word != "" {
			words[i] = strings.ToUpper(word[:1]) + word[1:]
		}
	}
	return strings.Join(words, "")
}

// adoptMapEntries turns each message with "option map_entry = true" into what protoc generates for a map.
// It reports whether it has found the option in source text.
func adoptMapEntries(messages []*descriptorpb.DescriptorProto) (written bool) {
	for _, parent := range messages {
		for _, entry := range parent.NestedType {
			if i := slices.IndexFunc(entry.Options.GetUninterpretedOption(), isMapEntryOption); i >= 0 {
				entry.Options.UninterpretedOption = slices.Delete(entry.Options.UninterpretedOption, i, i+1)
				entry.Options.MapEntry = proto.Bool(true)
				written = true
			}
			if entry.Options.GetMapEntry() {
				adoptMapEntry(parent, entry)
			}
		}
		written = adoptMapEntries(parent.NestedType) || written
	}
	return written
}

func isMapEntryOption(o *descriptorpb.UninterpretedOption) bool {
	return len(o.Name) == 1 && o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
}

// adoptMapEntry gives an entry the name that protoc would. Confluent's is tagsEntry where protoc's is TagsEntry.
func adoptMapEntry(parent, entry *descriptorpb.DescriptorProto) {
	var users []*descriptorpb.FieldDescriptorProto
	for _, field := range parent.Field {
		name := field.GetTypeName()
		if name == entry.GetName() || strings.HasSuffix("."+name, "."+parent.GetName()+"."+entry.GetName()) {
			users = append(users, field)
		}
	}
	if len(users) != 1 { // a list of ordinary messages has the same encoding
		entry.Options.MapEntry = nil
		return
	}
	name := camelCase("_"+users[0].GetName()) + "Entry"
	entry.Name = proto.String(name)
	users[0].TypeName = proto.String(name)
	entry.OneofDecl = nil // of "optional" in proto3
	for _, field := range entry.Field {
		field.OneofIndex = nil
		field.Proto3Optional = nil
	}
}
