package schema

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/escaping"
)

// This file parses Avro schemas. A schema may come from a topic, and is then used inside a server. goavro
// overflows the stack on a record that contains itself, and allocates what an array claims, so the package
// converts between Avro and JSON itself. Its tests compare it with goavro.

type avroKind uint8

// A union that is given a bare JSON value tries its branches in this order, so the exact types come first.
const (
	avroNull avroKind = iota
	avroBoolean
	avroInt
	avroLong
	avroDouble
	avroFloat
	avroEnum
	avroString
	avroFixed
	avroBytes
	avroArray
	avroRecord
	avroMap
	avroUnion
)

var avroPrimitives = map[string]avroKind{
	"null": avroNull, "boolean": avroBoolean, "int": avroInt, "long": avroLong,
	"double": avroDouble, "float": avroFloat, "string": avroString, "bytes": avroBytes,
}

// labelledTypes are the logical types that a union's JSON names.
var labelledTypes = []string{"int.date", "int.time-millis", "long.time-micros", "long.timestamp-millis", "long.timestamp-micros"}

const (
	maxAvroDepth  = 1000
	maxAvroDigits = 2000 // of a decimal
)

type avroType struct {
	kind avroKind
	name string // as the branch of a union

	fields   []avroField
	byName   []int // indexes into fields
	symbols  []string
	items    *avroType // of an array or a map
	branches []*avroType
	size     int // of a fixed

	precision, scale int // precision is 0 unless it is a decimal
}

type avroField struct {
	name       string
	prefix     []byte // its name in JSON, and a colon
	typ        *avroType
	byDefault  any
	hasDefault bool
}

// avroNames has the named types by their full names.
type avroNames map[string]*avroType

func loadAvro(text []byte) (Decoder, error) {
	var registry struct{ Schema string } // the response of a schema registry
	if json.Unmarshal(text, &registry) == nil && registry.Schema != "" {
		text = []byte(registry.Schema)
	}
	t, err := avroNames{}.parse(text)
	if err != nil {
		return nil, err
	}
	return func(value []byte) (Value, error) {
		if len(value) >= 10 && value[0] == 0xc3 && value[1] == 1 { // Avro's single-object encoding
			if v, err := t.decode(value[10:]); err == nil {
				return v, nil
			}
		}
		bare, bareErr := t.decode(value) // a bare value may begin like a header
		payload, framed := unframed(value)
		if !framed || bareErr == nil && value[0] != 0 {
			return bare, bareErr
		}
		v, err := t.decodePayload(payload)
		if err != nil {
			return bare, bareErr
		}
		if bareErr == nil {
			v.addDoubt(bare, "it also fits the schema if its first five bytes are not a registry's header")
		}
		return v, nil
	}, nil
}

func avroCodec(text string, refs []reference) (c codec, err error) {
	names := avroNames{}
	var t *avroType
	for _, ref := range append(refs, reference{text: text}) {
		if t, err = names.parse([]byte(ref.text)); err != nil {
			return c, err
		}
	}
	f := format{name: t.recordName(), decode: t.decodePayload, encode: t.encodePayload}
	return codec{
		decode:   t.decodePayload,
		format:   func(string) (format, error) { return f, nil },
		anyBytes: t.kind == avroBytes || t.kind == avroFixed,
	}, nil
}

func (t *avroType) recordName() string {
	if t.kind != avroRecord {
		return ""
	}
	return t.name
}

// decodePayload decodes what follows a registry's header. Confluent's serializers write "bytes" without its length.
func (t *avroType) decodePayload(payload []byte) (Value, error) {
	if t.kind != avroBytes {
		return t.decode(payload)
	}
	v, err := t.decode(appendSized(nil, payload))
	if sized, sizedErr := t.decode(payload); err == nil && sizedErr == nil && len(payload) > 1 {
		v.addDoubt(sized, "its first bytes may be a length, which some libraries write")
	}
	return v, err
}

// encodePayload is the inverse of decodePayload.
func (t *avroType) encodePayload(in Input) (payload []byte, warning string, err error) {
	payload, warning, err = t.encode(in)
	if err == nil && t.kind == avroBytes {
		_, size := binary.Varint(payload)
		payload = payload[size:]
	}
	return payload, warning, err
}

// parseJSON keeps the digits of numbers.
func parseJSON(text []byte) (tree any, err error) {
	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	if err := in.Decode(&tree); err != nil {
		return nil, fmt.Errorf("not JSON: %w", err)
	}
	if _, err := in.Token(); err != io.EOF {
		return nil, errors.New("not JSON: text follows the value")
	}
	return tree, nil
}

// parse adds the types that a schema defines.
func (names avroNames) parse(text []byte) (*avroType, error) {
	tree, err := parseJSON(text)
	if err != nil {
		return nil, err
	}
	return names.typeOf(tree, "")
}

func (names avroNames) typeOf(tree any, namespace string) (*avroType, error) {
	switch tree := tree.(type) {
	case string:
		if kind, ok := avroPrimitives[tree]; ok {
			return &avroType{kind: kind, name: tree}, nil
		}
		if t := cmp.Or(names[namespace+"."+tree], names[strings.TrimPrefix(tree, ".")]); t != nil {
			return t, nil
		}
		return nil, fmt.Errorf("unknown type %.100q", tree)
	case []any:
		t := &avroType{kind: avroUnion, name: "union"}
		for _, element := range tree {
			branch, err := names.typeOf(element, namespace)
			if err != nil {
				return nil, err
			}
			t.branches = append(t.branches, branch)
		}
		return t, nil
	case map[string]any:
		return names.typeOfObject(tree, namespace)
	}
	return nil, errors.New("a type is missing, or is neither a name, a list nor an object")
}

func (names avroNames) typeOfObject(object map[string]any, namespace string) (t *avroType, err error) {
	kind, _ := object["type"].(string)
	switch kind {
	case "array":
		t = &avroType{kind: avroArray, name: kind}
		t.items, err = names.typeOf(object["items"], namespace)
		return t, err
	case "map":
		t = &avroType{kind: avroMap, name: kind}
		t.items, err = names.typeOf(object["values"], namespace)
		return t, err
	case "record", "error", "enum", "fixed":
		t, err = names.define(kind, object, namespace)
	default:
		t, err = names.typeOf(object["type"], namespace)
		if _, primitive := avroPrimitives[kind]; !primitive {
			return t, err
		}
	}
	if err == nil {
		t.setLogicalType(object)
	}
	return t, err
}

// setLogicalType ignores one that is unknown or invalid, as the specification demands.
func (t *avroType) setLogicalType(object map[string]any) {
	logical, _ := object["logicalType"].(string)
	precision := integerOf(object["precision"])
	scale := 0
	if given := object["scale"]; given != nil {
		scale = integerOf(given)
	}
	switch label := t.name + "." + logical; {
	case slices.Contains(labelledTypes, label):
		t.name = label
	case logical != "decimal" || scale < 0 || precision < max(1, scale) || scale > maxAvroDigits:
	case t.kind == avroBytes:
		t.name, t.precision, t.scale = label, precision, scale
	case t.kind == avroFixed && float64(precision) <= math.Log10(2)*(8*float64(t.size)-1):
		t.precision, t.scale = precision, scale
	}
}

// integerOf returns -1 unless an attribute is a natural number.
func integerOf(attribute any) int {
	number, _ := attribute.(json.Number)
	n, err := strconv.ParseInt(string(number), 10, 32)
	if err != nil || n < 0 {
		return -1
	}
	return int(n)
}

func (names avroNames) define(kind string, object map[string]any, namespace string) (*avroType, error) {
	name, _ := object["name"].(string)
	if name == "" && object["logicalType"] == "decimal" {
		name = "fixed.decimal"
	} else if name == "" {
		return nil, fmt.Errorf("a type %s has no name", kind)
	}
	if own, ok := object["namespace"].(string); ok {
		namespace = own
	}
	if dot := strings.LastIndexByte(name, '.'); dot >= 0 {
		namespace, name = name[:dot], name[dot+1:]
	}
	t := &avroType{name: strings.TrimPrefix(namespace+"."+name, ".")}
	names[t.name] = t
	switch kind {
	case "fixed":
		t.kind = avroFixed
		t.size = integerOf(json.Number(fmt.Sprint(object["size"]))) // it may be in quotes
		if t.size < 0 {
			return nil, fmt.Errorf("fixed %.100q has no size", t.name)
		}
		return t, nil
	case "enum":
		t.kind = avroEnum
		symbols, _ := object["symbols"].([]any)
		for _, symbol := range symbols {
			t.symbols = append(t.symbols, fmt.Sprint(symbol))
		}
		if symbols == nil {
			return nil, fmt.Errorf("enum %.100q has no symbols", t.name)
		}
		return t, nil
	}
	t.kind = avroRecord
	return t, names.addFields(t, object["fields"], namespace)
}

func (names avroNames) addFields(t *avroType, tree any, namespace string) (err error) {
	fields, ok := tree.([]any)
	if !ok {
		return fmt.Errorf("record %.100q has no fields", t.name)
	}
	for i, element := range fields {
		object, _ := element.(map[string]any)
		var f avroField
		f.name, _ = object["name"].(string)
		if f.name == "" {
			return fmt.Errorf("field %d of %.100q has no name", i+1, t.name)
		}
		f.typ, err = names.typeOf(object["type"], namespace)
		if err != nil {
			return inField(f.name, err)
		}
		f.prefix = append(escaping.AppendJSON(nil, f.name), ':')
		f.byDefault, f.hasDefault = object["default"]
		t.fields, t.byName = append(t.fields, f), append(t.byName, i)
	}
	slices.SortFunc(t.byName, func(a, b int) int { return strings.Compare(t.fields[a].name, t.fields[b].name) })
	return nil
}

// fieldError names the field in which an error was found.
type fieldError struct {
	path string
	err  error
}

func (e *fieldError) Error() string { return fmt.Sprintf("field %s: %v", e.path, e.err) }

func inField(name string, err error) error {
	if inner := (*fieldError)(nil); errors.As(err, &inner) {
		return &fieldError{fmt.Sprintf("%.200s", name+"."+inner.path), inner.err}
	}
	return &fieldError{fmt.Sprintf("%.200s", name), err}
}
