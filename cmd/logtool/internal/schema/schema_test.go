package schema

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// fastavro, protoc and Google's Python library wrote the binary files in testdata.
func TestValuesOfOtherEncodersAreDecoded(t *testing.T) {
	const (
		avro     = `{"at":1798020000000,"id":9007199254740993,"items":["tea"],"note":{"string":"<é>"},"price":"12.50","state":"PAID"}`
		protobuf = `{"id":150,"items":[{"name":"tea"}],"paid_at":"2026-12-23T10:00:00Z"}`
		registry = "\x00\x00\x00\x00\x07"
	)
	for _, c := range []struct{ schema, message, frame, value, want string }{
		{"order.avsc", "", "", "order.avro.bin", avro},
		{"order.avsc", "", registry, "order.avro.bin", avro},
		{"order.proto", "Order", "", "order.proto.bin", protobuf},
		{"order.proto", "", registry + "\x02\x02", "order.proto.bin", protobuf},
		{"order.desc", "shop.Order", registry + "\x00", "order.proto.bin", protobuf},
	} {
		decode, err := Load(filepath.Join("testdata", c.schema), c.message)
		require.NoError(t, err)
		value, err := os.ReadFile(filepath.Join("testdata", c.value))
		require.NoError(t, err)
		value = append([]byte(c.frame), value...)
		got, err := decode(value)
		require.NoError(t, err, "%+v", c)
		require.Equal(t, c.want, string(got.JSON))
		_, err = decode(value[:len(value)-1])
		require.Error(t, err)
	}
	_, err := Load("testdata/order.proto", "Nothing")
	require.ErrorContains(t, err, "shop.Item, shop.Order")
}

func FuzzDecode(f *testing.F) {
	var decoders []Decoder
	for _, name := range []string{"testdata/order.avsc", "testdata/order.proto"} {
		decode, err := Load(name, "")
		require.NoError(f, err)
		decoders = append(decoders, decode)
	}
	f.Add([]byte("\x00\x00\x00\xfe\xff\xff\xff\x0f")) // an array of two billion
	f.Add([]byte("\x00\x00\x00\x00\x07\x02\x02\x08\x01"))
	f.Fuzz(func(t *testing.T, value []byte) {
		for _, decode := range decoders {
			if text, err := decode(value); err == nil {
				require.True(t, json.Valid(text.JSON))
			}
		}
	})
}
