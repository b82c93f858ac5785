package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// decodeJSON does not validate: a reader wants to see what was written.
func decodeJSON(rest []byte) (Value, error) {
	if !utf8.Valid(rest) {
		return Value{}, errors.New("not UTF-8")
	}
	compact := bytes.NewBuffer(make([]byte, 0, len(rest)))
	if err := json.Compact(compact, rest); err != nil {
		return Value{}, fmt.Errorf("not JSON: %w", err)
	}
	return Value{JSON: compact.Bytes()}, nil
}

// referenceLoader replaces the library's loader, which reads local files.
type referenceLoader []reference

// Load finds the reference with the longest name that fits. A name may be relative to the $id of a schema.
func (refs referenceLoader) Load(location string) (any, error) {
	if unescaped, err := url.PathUnescape(location); err == nil {
		location = unescaped
	}
	var best reference
	for _, ref := range refs {
		if (location == ref.name || strings.HasSuffix(location, "/"+strings.TrimLeft(ref.name, "./"))) && len(ref.name) > len(best.name) {
			best = ref
		}
	}
	if best.name == "" {
		return nil, errors.New("the schema has no such reference")
	}
	return parseJSON([]byte(best.text))
}

func jsonCodec(text string, refs []reference) codec {
	return codec{decode: decodeJSON, format: func(string) (format, error) { return jsonFormat(text, refs) }}
}

// jsonFormat validates. Like a registry, it assumes draft 7 unless the schema names another.
func jsonFormat(text string, refs []reference) (f format, err error) {
	const root = "registry:///schema"
	tree, err := parseJSON([]byte(text))
	if err != nil {
		return f, err
	}
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft7)
	compiler.UseLoader(referenceLoader(refs))
	if err := compiler.AddResource(root, tree); err != nil {
		return f, err
	}
	compiled, err := compiler.Compile(root)
	if err != nil {
		return f, oneLine(err)
	}
	f.decode = func(text []byte) (Value, error) {
		tree, err := parseJSON(text)
		if err != nil {
			return Value{}, err
		}
		if err := compiled.Validate(tree); err != nil {
			return Value{}, oneLine(err)
		}
		return decodeJSON(text)
	}
	f.encode = func(in Input) ([]byte, string, error) {
		v, err := f.decode(in.JSON)
		return v.JSON, "", err
	}
	return f, nil
}

// oneLine joins the causes that the library lists under a heading.
func oneLine(err error) error {
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		lines[i] = strings.TrimLeft(line, " -")
	}
	return fmt.Errorf("%.500s", strings.Join(lines[min(1, len(lines)-1):], "; "))
}
