package schema

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strings"
	"testing"

	"github.com/linkedin/goavro/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// drawn is a schema, its name in a union, and a generator of its values for goavro.
type drawn struct {
	schema any
	label  string
	value  func() any
}

type object = map[string]any

func drawScalar(t *rapid.T, name string) drawn {
	within := func(n int64) func() any { return func() any { return rapid.Int64Range(-n, n).Draw(t, "n") } }
	logical := func(base, kind string, n int64) drawn {
		return drawn{object{"type": base, "logicalType": kind}, base + "." + kind, within(n)}
	}
	decimal := func() any { return big.NewRat(within(999_999_999)().(int64), 100) }
	nonZero := func() any { return big.NewRat(within(999_999_999)().(int64)|1, 100) } // goavro cannot encode a fixed zero
	return rapid.SampledFrom([]drawn{
		{"null", "null", func() any { return nil }},
		{"boolean", "boolean", func() any { return rapid.Bool().Draw(t, "b") }},
		{"int", "int", within(math.MaxInt32)},
		{object{"type": "long"}, "long", within(math.MaxInt64)},
		{"float", "float", func() any { return rapid.Float32().Draw(t, "f") }},
		{"double", "double", func() any {
			return rapid.OneOf(rapid.Float64(), rapid.SampledFrom([]float64{math.Inf(1), math.Inf(-1)})).Draw(t, "d")
		}},
		{"string", "string", func() any { return rapid.String().Draw(t, "s") }},
		{"bytes", "bytes", func() any { return rapid.SliceOf(rapid.Byte()).Draw(t, "bytes") }},
		{object{"type": "enum", "name": name, "symbols": []string{"A", "B"}}, name, func() any { return rapid.SampledFrom([]string{"A", "B"}).Draw(t, "e") }},
		{object{"type": "fixed", "name": name, "size": 3}, name, func() any { return rapid.SliceOfN(rapid.Byte(), 3, 3).Draw(t, "fixed") }},
		{object{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}, "bytes.decimal", decimal},
		{object{"type": "fixed", "name": name, "size": 5, "logicalType": "decimal", "precision": 9, "scale": 2}, name, nonZero},
		{object{"type": "string", "logicalType": "uuid"}, "string", func() any { return "a" }},
		logical("int", "date", 100_000), logical("int", "time-millis", 86e6), logical("long", "time-micros", 86e9),
		logical("long", "timestamp-millis", 2e12), logical("long", "timestamp-micros", 2e15),
	}).Draw(t, "scalar")
}

func drawType(t *rapid.T, name string, depth int, inUnion bool) drawn {
	kind := 0
	if depth > 0 {
		kind = rapid.IntRange(0, 4).Draw(t, "kind")
	}
	switch {
	case kind == 1:
		item := drawType(t, name, depth-1, false)
		return drawn{object{"type": "array", "items": item.schema}, "array", func() any {
			list := []any{}
			for range rapid.IntRange(0, 3).Draw(t, "length") {
				list = append(list, item.value())
			}
			return list
		}}
	case kind == 2:
		item := drawType(t, name, depth-1, false)
		return drawn{object{"type": "map", "values": item.schema}, "map", func() any {
			entries := object{}
			for _, key := range rapid.SliceOfN(rapid.String(), 0, 3).Draw(t, "keys") {
				entries[key] = item.value()
			}
			return entries
		}}
	case kind == 3:
		fields, types := []any{}, map[string]drawn{}
		names := rapid.Permutation([]string{"a", "b", "c"}).Draw(t, "names")
		for _, field := range names {
			types[field] = drawType(t, name+field, depth-1, false)
			fields = append(fields, object{"name": field, "type": types[field].schema})
		}
		return drawn{object{"type": "record", "name": name, "fields": fields}, name, func() any {
			values := object{}
			for _, field := range names {
				values[field] = types[field].value()
			}
			return values
		}}
	case kind == 4 && !inUnion:
		branch := drawType(t, name, depth-1, true)
		if branch.label == "null" {
			return branch
		}
		return drawn{[]any{"null", branch.schema}, "union", func() any {
			if rapid.Bool().Draw(t, "null") {
				return nil
			}
			return goavro.Union(branch.label, branch.value())
		}}
	}
	return drawScalar(t, name)
}

// viaGoavro returns what releases up to 0.4.0 printed.
func viaGoavro(t require.TestingT, codec *goavro.Codec, value []byte) string {
	native, rest, err := codec.NativeFromBinary(value)
	require.NoError(t, err)
	require.Empty(t, rest)
	text, err := codec.TextualFromNative(nil, native)
	require.NoError(t, err)
	tree, err := parseJSON(text)
	require.NoError(t, err)
	var sorted bytes.Buffer
	out := json.NewEncoder(&sorted)
	out.SetEscapeHTML(false)
	require.NoError(t, out.Encode(tree))
	return strings.TrimSpace(sorted.String())
}

var jsonString = regexp.MustCompile(`"(\\.|[^"\\])*"`)

// respelled gives the strings in a JSON text the escapes that encoding/json chooses, and keeps all else.
func respelled(t require.TestingT, text []byte) string {
	return jsonString.ReplaceAllStringFunc(string(text), func(quoted string) string {
		var value string
		require.NoError(t, json.Unmarshal([]byte(quoted), &value))
		var b strings.Builder
		out := json.NewEncoder(&b)
		out.SetEscapeHTML(false)
		require.NoError(t, out.Encode(value))
		return strings.TrimSpace(b.String())
	})
}

func TestAvroAgreesWithGoavro(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := drawType(t, "shop.T", 3, false)
		text, err := json.Marshal(d.schema)
		require.NoError(t, err)
		codec, err := goavro.NewCodecWithOptions(string(text), &goavro.CodecOption{EnableDecimalBinarySpecCompliantEncoding: true})
		require.NoError(t, err)
		ours, err := avroNames{}.parse(text)
		require.NoError(t, err)
		value, err := codec.BinaryFromNative(nil, d.value())
		require.NoError(t, err)

		got, err := ours.decode(value)
		require.NoError(t, err)
		require.Equal(t, viaGoavro(t, codec, value), respelled(t, got.JSON), "%s", text)
		encoded, _, err := ours.encode(Input{JSON: got.JSON})
		require.NoError(t, err, "%s", got.JSON)
		require.Equal(t, respelled(t, got.JSON), viaGoavro(t, codec, encoded), "%s", text)
	})
}

func parsed(t testing.TB, text string) *avroType {
	typ, err := avroNames{}.parse([]byte(text))
	require.NoError(t, err)
	return typ
}

func TestAvroIsEncodedExactlyOrRefused(t *testing.T) {
	const (
		price  = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
		record = `{"type":"record","name":"R","fields":[{"name":"id","type":"int"},{"name":"note","type":["null","string"],"default":null},
			{"name":"price","type":` + price + `,"default":"\u0005"}]}`
	)
	for _, c := range []struct{ schema, in, want, refusal string }{
		{record, `{"id":1}`, `{"id":1,"note":null,"price":"0.05"}`, ""},
		{record, `{"id":1,"note":"a","price":-1.280}`, `{"id":1,"note":{"string":"a"},"price":"-1.28"}`, ""},
		{record, `{"id":1,"nota":"a"}`, "", `R has no field "nota"`},
		{record, `{}`, "", "field id: it is missing"},
		{record, `{"id":1.5}`, "", "field id: want int, got 1.5"},
		{record, `{"id":2147483648}`, "", "want int"},
		{record, `{"id":1,"note":2}`, "", "field note: want string, got 2"},
		{record, `{"id":1} x`, "", "not JSON"},
		{`{"type":"fixed","name":"F","size":3,"logicalType":"decimal","precision":4}`, `0`, `"0"`, ""},
		{price, `"1.005"`, "", "2 of them after the point"},
		{price, `"100"`, "", "at most 4 digits"},
		{`["float","long"]`, `9007199254740993`, `{"long":9007199254740993}`, ""},
		{`["bytes","string"]`, `"a"`, `{"string":"a"}`, ""},
		{`["bytes","string"]`, `{"bytes":"a"}`, `{"bytes":"a"}`, ""},
		{`["int","string"]`, `true`, "", "want int or string, got true"},
		{`"bytes"`, `"€"`, "", "want bytes"},
		{`"double"`, `null`, `null`, ""},
		{`"float"`, `"-Infinity"`, `-1e999`, ""},
		{`["null","double"]`, `{"double":null}`, `{"double":null}`, ""},
		{`["double","string"]`, `"NaN"`, `{"string":"NaN"}`, ""},
		{`["double","string"]`, `null`, "", "want double or string, got null"},
		{`["null",{"type":"long","logicalType":"timestamp-millis"}]`, `{"long":5}`, `{"long.timestamp-millis":5}`, ""},
		{`["null",{"type":"int","logicalType":"date"}]`, `{"int":5}`, `{"int.date":5}`, ""},
		{`["null",` + price + `]`, `{"bytes":"\u0004â"}`, `{"bytes.decimal":"12.50"}`, ""},
		{`["null",` + price + `]`, `{"bytes":"12.50"}`, "", "at most 4 digits"},
		{`[{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4}]`, `{"F":"\u0004â"}`, `{"F":"1250"}`, ""},
		{`{"type":"bytes","logicalType":"decimal","precision":4,"scale":-1}`, `"a"`, `"a"`, ""},
		{`{"type":"bytes","logicalType":"decimal","precision":4,"scale":1.5}`, `"a"`, `"a"`, ""},
		{`{"type":"bytes","logicalType":"decimal","precision":"4"}`, `"a"`, `"a"`, ""},
		{`{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":3}`, `"a"`, `"a"`, ""},
		{`"float"`, `1e39`, "", "want float"},
		{`"string"`, `42`, `"42"`, ""},
		{`{"type":"record","name":"R","fields":[{"name":"r","type":"R","default":{}}]}`, `{}`, "", "nested too deeply"},
	} {
		typ := parsed(t, c.schema)
		value, _, err := typ.encode(Input{JSON: []byte(c.in)})
		if c.refusal != "" {
			assert.ErrorContains(t, err, c.refusal, c.in)
			continue
		}
		require.NoError(t, err, c.in)
		got, err := typ.decode(value)
		require.NoError(t, err)
		assert.Equal(t, c.want, string(got.JSON))
	}
}

func TestAvroInBlocksWithSizesIsDecoded(t *testing.T) {
	got, err := parsed(t, `{"type":"array","items":"int"}`).decode([]byte{3, 4, 2, 4, 2, 6, 0})
	require.NoError(t, err)
	require.Equal(t, "[1,2,3]", string(got.JSON))
}

func TestNoSchemaMakesDecodingEndless(t *testing.T) {
	doubling := `"null"`
	for i := range 60 {
		doubling = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s},{"name":"b","type":%q}]}`, i, doubling, strings.Replace(fmt.Sprint("R", i-1), "R-1", "null", 1))
	}
	for schema, value := range map[string][]byte{
		`{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}`: nil,
		`{"type":"array","items":"null"}`:                                 binary.AppendVarint(nil, math.MaxInt64),
		doubling:                                                          nil,
	} {
		_, err := parsed(t, schema).decode(value)
		require.Regexp(t, "levels deep|too large", err)
	}
}

func FuzzAvro(f *testing.F) {
	f.Add(`{"type":"record","name":"a.R","fields":[{"name":"z","type":["null","R"]},{"name":"m","type":{"type":"map","values":"bytes"}}]}`, []byte("\x00\x02\x02k\x02\xff\x00"))
	f.Add(`{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4,"scale":3}`, []byte("\xff\x00"))
	f.Fuzz(func(t *testing.T, schema string, value []byte) {
		typ, err := avroNames{}.parse([]byte(schema))
		if err != nil {
			return
		}
		if text, err := typ.decode(value); err == nil {
			require.True(t, json.Valid(text.JSON), "%s", text.JSON)
			value = text.JSON
		}
		if encoded, _, err := typ.encode(Input{JSON: value}); err == nil {
			_, err = typ.decode(encoded)
			require.True(t, err == nil || strings.Contains(err.Error(), errExpands.Error()), "%v", err)
		}
	})
}
