package match

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWhatIsSeenIsFound(t *testing.T) {
	const none = ""
	for _, c := range []struct{ pattern, stored, want string }{
		{`Müller`, `{"name":"M\u00fcller"}`, "Müller"},
		{`(?i)"NAME": "M.ller"`, `{"name":"M\u00FCller"}`, `"name":"Müller"`},
		{`M\\u00fcller`, `{"name":"M\u00fcller"}`, `M\u00fcller`},
		{`😀 a/b`, `["\ud83d\ude00 a\/b"]`, "😀 a/b"},
		{`Müller`, `{"name":"M\\u00fcller"}`, none},
		{`Müller`, `M\u00fcller`, none},
		{`"state": "paid"`, `{"id":1,"state":"paid"}`, `"state":"paid"`},
		{`  "state": "paid", `, `{"state":"paid","id":1}`, `"state":"paid",`},
		{`"state":"paid"`, "{\n\t\"state\" : \"paid\"\n}", `"state" : "paid"`},
		{`\{"a": \[1, 2\]\}`, `{"a":[1,2]}`, `{"a":[1,2]}`},
		{`"id": (7|8)\b`, `{"id":8}`, `"id":8`},
		{`"to": "a, b"`, `{"to":"a, b"}`, `"to":"a, b"`},
		{`"to": "a, b"`, `{"to":"a,b"}`, none},
		{`12:30`, `{"t":"12: 30"}`, none},
		{`a, b`, `a,b`, none},
		{`1, 2`, `["1,2",1,2]`, `1,2`},
		{`fe ff 00 01`, "a\xfe\xff\x00\x01", "\xfe\xff\x00\x01"},
		{`61626364`, "abcd", none},
		{`fe`, "\xfe", none},
		{`a\\nb`, "a\nb", `a\nb`},
	} {
		text, at := New(regexp.MustCompile(c.pattern)).Find([]byte(c.stored))
		got := none
		if at != nil {
			got = string(text[at[0]:at[1]])
		}
		assert.Equal(t, c.want, got, "%s in %s", c.pattern, c.stored)
	}
}

// A browser turns the line breaks of pasted text into spaces.
func TestEveryPieceOfIndentedJSONIsFound(t *testing.T) {
	stored := []byte(`{"a":[1,{"b":null},[]],"to":"x, \"y\": z","c":{"d":true}}`)
	var indented bytes.Buffer
	require.NoError(t, json.Indent(&indented, stored, "", "  "))
	page := strings.ReplaceAll(indented.String(), "\n", " ")
	for from := range page {
		for to := from + 1; to <= len(page); to++ {
			if piece := page[from:to]; strings.ContainsAny(piece, punctuation+`"`) {
				require.True(t, New(regexp.MustCompile(regexp.QuoteMeta(piece))).Matches(stored), "%q", piece)
			}
		}
	}
}

func FuzzFind(f *testing.F) {
	f.Add(`"a": (1|b,)*`, []byte(`{"a":"\ud83d\u00fc\`))
	f.Add("a\ufffd(?i)B", []byte("a\xffb"))
	f.Fuzz(func(t *testing.T, pattern string, stored []byte) {
		re, err := regexp.Compile(pattern)
		if err != nil {
			return
		}
		text, at := New(re).Find(stored)
		if at == nil {
			require.False(t, re.Match(stored))
		} else {
			require.LessOrEqual(t, at[1], len(text))
		}
	})
}
