package schema

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/sr"
)

const order = `{"id":4711,"user":"user-40687","amount":187.5,"status":"PAID","coupon":"spring","tags":["gift","express"],` +
	`"address":{"city":"Leipzig","zip":4109},"note":"leave it at the door"}`

var orderSchemas = map[string]sr.SubjectSchema{
	"avro": entry("s", 1, 1, `{"type":"record","name":"Order","fields":[
		{"name":"id","type":"long"}, {"name":"user","type":"string"}, {"name":"amount","type":"double"},
		{"name":"status","type":{"type":"enum","name":"Status","symbols":["OPEN","PAID"]}},
		{"name":"coupon","type":["null","string"]}, {"name":"tags","type":{"type":"array","items":"string"}},
		{"name":"address","type":{"type":"record","name":"Address","fields":[{"name":"city","type":"string"},{"name":"zip","type":"int"}]}},
		{"name":"note","type":"string"}]}`),
	"protobuf": protoEntry(`message Order {
		enum Status { OPEN = 0; PAID = 1; }
		message Address { string city = 1; int32 zip = 2; }
		int64 id = 1; string user = 2; double amount = 3; Status status = 4; optional string coupon = 5;
		repeated string tags = 6; Address address = 7; string note = 8; }`),
}

func BenchmarkOrder(b *testing.B) {
	for _, format := range []string{"avro", "protobuf"} {
		e, err := registryOf(b, orderSchemas[format]).Encoder(b.Context(), "s")
		require.NoError(b, err)
		in := Input{JSON: []byte(order)}
		stored, _, err := e.Encode(b.Context(), in)
		require.NoError(b, err)
		_, payload, _ := CutHeader(stored)
		b.Run(format+"/encode", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, _, err = e.Encode(b.Context(), in)
			}
			require.NoError(b, err)
		})
		b.Run(format+"/decode", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, err = e.schema.Decode(payload)
			}
			require.NoError(b, err)
		})
	}
}
