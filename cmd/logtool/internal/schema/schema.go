// Package schema converts between JSON and the formats Avro, Protobuf and JSON Schema. A schema comes from
// a file, from a schema registry, or from the topic in which a registry stores it.
package schema

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

// A Decoder returns a value as JSON on one line.
type Decoder func(value []byte) ([]byte, error)

const maxSchemaBytes = 16 << 20

// Load reads an Avro schema, a .proto file, or a descriptor set made by protoc -o.
// message names the Protobuf message; see findMessage for its default.
func Load(ctx context.Context, path, message string) (Decoder, error) {
	data, err := vfs.ReadFile(vfs.OS, path, maxSchemaBytes)
	if err != nil {
		return nil, err
	}
	var decode Decoder
	switch strings.ToLower(filepath.Ext(path)) {
	case ".avsc", ".json", ".avro":
		decode, err = loadAvro(bytes.TrimPrefix(data, []byte("\ufeff")))
	case ".proto":
		decode, err = loadProto(ctx, path, message)
	case ".desc", ".pb", ".binpb", ".protoset":
		decode, err = loadDescriptors(data, message)
	default:
		err = errors.New("want an Avro schema (.avsc), a .proto file or a descriptor set (.desc)")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return decode, nil
}

// unframed strips the schema registry header: a zero byte and the schema id.
func unframed(value []byte) ([]byte, bool) {
	if len(value) < 5 || value[0] != 0 {
		return value, false
	}
	return value[5:], true
}
