package appending

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog/record"
)

func TestEachFaultOfAJSONLineHasItsMessage(t *testing.T) {
	parser := lineParser{now: time.Now, warn: t.Errorf}
	for line, want := range map[string]string{
		`7`:                                 "want {",
		`]`:                                 "invalid character ']' looking for beginning of value",
		`{"value":"a"`:                      "unexpected end of the line",
		`{"value":"a\x"}`:                   "invalid character 'x' in string escape code",
		`{"value":"a",}`:                    "invalid character '}' looking for beginning of object key string",
		`{"value":"a"} {}`:                  `want one object on each line, but "{}" follows it`,
		`{"valu":"a"} {}`:                   `unknown field "valu"`,
		`{"value":1,"VALUE":2}`:             "a key or a value is given twice",
		`{"v\u0061lue":1,"value":2}`:        "a key or a value is given twice",
		`{"x":1,"key":1,"key":2}`:           "a key or a value is given twice",
		`{"value":"\ud83d"}`:                errSurrogate.Error(),
		`{"value":"\ude00\ud83d"}`:          errSurrogate.Error(),
		`{"value":"\ud83d\n"}`:              errSurrogate.Error(),
		`{"value":"\"a\"","x":"payload"}`:   `unknown field "x"`,
		`{"type":1}`:                        "type: a number is not allowed here",
		`{"key_base64":"!"}`:                "illegal base64 data at input byte 0",
		`{"headers":{}}`:                    "headers: want a list",
		`{"headers":[1]}`:                   "headers: a number is not allowed here",
		`{"headers":[null]}`:                "header 0 has no key",
		`{"headers":[{"key_base64":1}]}`:    "headers.key_base64: a number is not allowed here",
		`{"headers":[{"key":"a"},{"x":1}]}`: `unknown field "x"`,
	} {
		_, err := parser.json([]byte(line))
		assert.EqualError(t, err, "not a valid JSON record: "+want, line)
	}
}

func TestJSONIsReadWithAnyWhiteSpace(t *testing.T) {
	parser := lineParser{now: time.Now, warn: t.Errorf}
	r, err := parser.json([]byte(" { \"time\" : 5 ,\t\"Key\" : [ \"]\\\"\" , { } ] , \"headers\" : [ { \"key\" : \"\" } ] , \"value\" : -1e3 } \r"))
	require.NoError(t, err)
	require.Equal(t, record.Record{Timestamp: 5, Key: []byte(`[ "]\"" , { } ]`), Value: []byte("-1e3"), Headers: []record.Header{{}}}, r)
}

func TestStringsAreUnquotedAsPackageJSONDoes(t *testing.T) {
	piece := rapid.SampledFrom([]string{`a`, `u`, `é`, `\"`, `\\`, `\/`, `\b`, `\f`, `\n`, `\r`, `\t`, `\u0000`, `\u00e9`, `\uFFFD`, `\uD83D\ude00`})
	rapid.Check(t, func(t *rapid.T) {
		quoted := []byte(`"` + strings.Join(rapid.SliceOf(piece).Draw(t, "pieces"), "") + `"`)
		var want string
		require.NoError(t, json.Unmarshal(quoted, &want))
		got, err := unquote(quoted)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	})
}

func TestValidJSONIsWhatPackageJSONAccepts(t *testing.T) {
	piece := rapid.SampledFrom([]string{
		`{`, `}`, `[`, `]`, `,`, `:`, `"`, `"a"`, `"a":`, `{"a":1,"a":2}`, `\`, `\u`, `"\ud83d"`, "\"\xff\"", "\t", "\x00", ` `, `0`, `1`, `-`, `.`, `e`, `null`, `tru`,
	})
	rapid.Check(t, func(t *rapid.T) {
		for range 100 {
			text := []byte(strings.Join(rapid.SliceOfN(piece, 0, 5).Draw(t, "pieces"), ""))
			require.Equal(t, json.Valid(text), isValidJSON(text), "%q", text)
		}
	})
	for _, depth := range []int{10_000, 10_001} {
		text := []byte(strings.Repeat("[", depth) + strings.Repeat("]", depth))
		require.Equal(t, json.Valid(text), isValidJSON(text), depth)
	}
}

func BenchmarkJSONLine(b *testing.B) {
	line := []byte(`{"type":"record","offset":7,"time":"2026-09-01T00:00:00.000Z","key":"user-62769",` +
		`"value":"{\"id\":7,\"user\":\"user-40687\",\"amount\":187.5,\"status\":\"paid\",\"note\":\"leave it at the door\"}","headers":[]}`)
	parser := lineParser{now: time.Now, warn: b.Errorf}
	b.SetBytes(int64(len(line)))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := parser.json(line); err != nil {
			b.Fatal(err)
		}
	}
}

// json parses a block of one line.
func (p *lineParser) json(line []byte) (r record.Record, err error) {
	for parsed, failure := range p.jsonLines(bytes.Clone(bytes.TrimSuffix(line, []byte("\n")))) {
		r, err = *parsed, failure
	}
	return r, err
}

func TestTheLinesOfALargeBlockKeepTheirOrder(t *testing.T) {
	var block []string
	for i := range 1000 {
		block = append(block, fmt.Sprintf(`{"value":"v%d","time":%d}`, i, i))
	}
	block[700] = `{"value":`
	parser, i := lineParser{now: time.Now, warn: t.Errorf}, 0
	for r, err := range parser.jsonLines([]byte(strings.Join(block, "\n"))) {
		if require.Equal(t, i == 700, err != nil); err == nil {
			require.Equal(t, record.Record{Timestamp: int64(i), Value: fmt.Appendf(nil, "v%d", i)}, *r)
		}
		i++
	}
	require.Equal(t, 1000, i)
}
