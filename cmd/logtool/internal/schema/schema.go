package schema

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/files/textfile"
	"github.com/seglog/seglog/internal/vfs"
)

// Value is a decoded key or value.
type Value struct {
	JSON []byte // on one line
	// Name is the full name of the Avro record or the Protobuf message. It is empty for other types.
	Name string
	// Loss says what the bytes hold and the JSON does not.
	Loss string
	// Doubt says why the bytes may mean something else, and Others has the JSON of those meanings.
	Doubt  string
	Others [][]byte
}

// addDoubt notes another meaning of the same bytes, if it differs.
func (v *Value) addDoubt(other Value, why string) {
	if other.Name != v.Name || !bytes.Equal(other.JSON, v.JSON) {
		v.Doubt = cmp.Or(v.Doubt, why)
		v.Others = append(v.Others, other.JSON)
	}
}

// A Decoder decodes with one schema.
type Decoder func(value []byte) (Value, error)

const maxSchemaBytes = 16 << 20

// Load reads an Avro schema, a .proto file, or a descriptor set made by protoc -o.
// message names the Protobuf message; see findMessage for its default.
func Load(path, message string) (Decoder, error) {
	data, err := vfs.ReadFile(vfs.OS, path, maxSchemaBytes)
	if err != nil {
		return nil, err
	}
	var decode Decoder
	switch strings.ToLower(filepath.Ext(path)) {
	case ".avsc", ".json", ".avro":
		if data, err = textfile.Decode(data, textfile.Refuse); err == nil {
			decode, err = loadAvro(data)
		}
	case ".proto":
		decode, err = loadProto(path, message)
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

// unframed strips a registry's header, whatever its id.
func unframed(value []byte) ([]byte, bool) {
	if _, rest, _ := CutHeader(value); rest != nil {
		return rest, true
	}
	return value, false
}
