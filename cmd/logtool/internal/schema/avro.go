package schema

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/linkedin/goavro/v2"
)

// goavro allocates as many elements as an array claims, by default up to two billion.
func init() { goavro.MaxBlockCount = 1 << 20 }

func loadAvro(text []byte) (Decoder, error) {
	var registry struct{ Schema string } // the response of a schema registry
	if json.Unmarshal(text, &registry) == nil && registry.Schema != "" {
		text = []byte(registry.Schema)
	}
	codec, err := goavro.NewCodecWithOptions(string(text), &goavro.CodecOption{EnableDecimalBinarySpecCompliantEncoding: true})
	if err != nil {
		return nil, err
	}
	return func(value []byte) ([]byte, error) {
		body, framed := unframed(value)
		if _, single, err := goavro.FingerprintFromSOE(value); err == nil {
			body, framed = single, true
		}
		decoded, err := decodeAvro(codec, body)
		if err != nil && framed { // a bare value may begin like a frame
			return decodeAvro(codec, value)
		}
		return decoded, err
	}, nil
}

func decodeAvro(codec *goavro.Codec, value []byte) ([]byte, error) {
	native, rest, err := codec.NativeFromBinary(value)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("%d bytes follow the last field", len(rest))
	}
	text, err := codec.TextualFromNative(nil, native)
	if err != nil {
		return nil, err
	}
	// goavro writes fields in random order. encoding/json sorts them.
	var tree any
	in := json.NewDecoder(bytes.NewReader(text))
	in.UseNumber()
	if err := in.Decode(&tree); err != nil {
		return nil, err
	}
	var sorted bytes.Buffer
	out := json.NewEncoder(&sorted)
	out.SetEscapeHTML(false)
	err = out.Encode(tree)
	return bytes.TrimSpace(sorted.Bytes()), err
}
