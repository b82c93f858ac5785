package escaping

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each pair of bytes is tried at each place of a word, because a carry can pass from one byte to the next.
func TestTextIsTheSameByWordsAndByBytes(t *testing.T) {
	single := func(c byte) []byte { return AppendJSONText(nil, []byte{c}) }
	for at := range 18 {
		for first := range 256 {
			for _, second := range []byte("\x00\x1f !\"#[\\]~\x7f\xff") {
				text := []byte(`ab"\\"""c!#[]~ defg`)
				text[at], text[at+1] = byte(first), second
				plain := bytes.IndexFunc(text, func(r rune) bool { return r < ' ' || r > '~' })
				if plain < 0 {
					plain = len(text)
				}
				var want []byte
				for _, c := range text {
					want = append(want, single(c)...)
				}
				if got := AppendJSONText(nil, text); !bytes.Equal(got, want) || PlainLen(text) != plain || PlainLen(string(text)) != plain {
					t.Fatalf("%q: got %s and %d plain bytes, want %s and %d", text, got, PlainLen(text), want, plain)
				}
			}
		}
	}
	require.Equal(t, strings.Repeat(`\"\\`, 20), string(AppendJSONText(nil, strings.Repeat(`"\`, 20))))
}

func TestACharacterAloneIsWrittenAsInAText(t *testing.T) {
	for r := range rune(0x2100) {
		require.Equal(t, string(AppendJSONText(nil, string(r))), string(AppendJSONRune(nil, r)), "%U", r)
	}
}

// Properties: the output is a JSON string without control characters, and decodes to the input if that
// is UTF-8.
func FuzzJSONString(f *testing.F) {
	for _, s := range []string{"", "plain", "a\"b\\c", "\x00\x1f\x7f", "é☃😀", "\xff\xed\xa0\x80", "\u2028", strings.Repeat("x", 100)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b := AppendJSON(nil, s)
		var back string
		require.NoError(t, json.Unmarshal(b, &back))
		require.Equal(t, string([]rune(s)), back, "%q", b)
		require.False(t, bytes.ContainsFunc(b, func(r rune) bool { return r < ' ' || r == 0x7f }))
	})
}
