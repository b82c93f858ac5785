package cat

import (
	"encoding/hex"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/match"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// recordFilter holds the flags that select records by content.
type recordFilter struct {
	keys, hexKeys, headers   []string
	keyPattern, valuePattern string
	schemaFile, message      string
	registry                 decoding.Flags

	key, value  *match.Pattern
	headerTests []headerTest
	schemas     *decoding.Schemas
	// searchesKeyJSON is false for --key-hex alone, which needs only the stored bytes.
	searchesKeyJSON bool
}

type headerTest struct {
	name  string
	value *match.Pattern
}

func (f *recordFilter) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.keys, "key", nil, "only records with exactly this `KEY`; may be repeated")
	flags.StringArrayVar(&f.hexKeys, "key-hex", nil, "like --key, with the key in `HEX`")
	flags.StringVar(&f.keyPattern, "key-match", "", "only records whose key matches this `REGEXP`")
	flags.StringVar(&f.valuePattern, "value-match", "", "only records whose value (with a schema, its JSON) matches this `REGEXP`")
	flags.StringArrayVar(&f.headers, "header", nil, "only records with this header: `NAME[=REGEXP]`; may be repeated")
	flags.StringVar(&f.schemaFile, "schema", "", "decode values to JSON with this Avro (.avsc) or Protobuf (.proto, .desc) `FILE`")
	flags.StringVar(&f.message, "message", "", "the `NAME` of the Protobuf message, if the file has several")
	f.registry.Add(flags, "")
}

func (f *recordFilter) prepare(a *app.App) (err error) {
	compile := func(flag, pattern string) *match.Pattern {
		if pattern == "" {
			return nil
		}
		re, bad := regexp.Compile(pattern)
		if bad != nil {
			err = app.UsageErrorf("--%s: %v", flag, bad)
		}
		return match.New(re)
	}
	f.key, f.value = compile("key-match", f.keyPattern), compile("value-match", f.valuePattern)
	for _, h := range f.headers {
		name, pattern, _ := strings.Cut(h, "=")
		f.headerTests = append(f.headerTests, headerTest{name, compile("header", pattern)})
	}
	f.searchesKeyJSON = len(f.keys) > 0 || f.key != nil
	for _, text := range f.hexKeys {
		key, err := hex.DecodeString(strings.TrimPrefix(text, "0x"))
		if err != nil {
			return app.UsageErrorf("--key-hex %s: want pairs of hex digits", text)
		}
		f.keys = append(f.keys, string(key))
	}
	if err == nil {
		f.schemas, err = f.registry.Open(a)
	}
	switch {
	case err != nil:
	case f.schemaFile != "":
		var decode schema.Decoder
		decode, err = schema.Load(f.schemaFile, f.message)
		f.schemas.UseFile(decode)
	case f.message != "":
		err = app.UsageErrorf("--message needs --schema")
	}
	return err
}

// searches reports whether any content filter is set.
func (f *recordFilter) searches() bool {
	return len(f.keys)+len(f.headerTests) > 0 || f.key != nil || f.value != nil
}

func (f *recordFilter) wantsHeaders(r *record.Record) bool {
	for _, want := range f.headerTests {
		if !slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == want.name && want.value.Matches(h.Value) }) {
			return false
		}
	}
	return true
}

func (f *recordFilter) wantsKey(h *hit) bool {
	if len(f.keys) > 0 && !slices.ContainsFunc(f.keys, h.hasKey) {
		return false
	}
	return f.key.Matches(h.Key) || anyJSON(h.key, f.key.Matches)
}

// unsearchedKey returns why a key might match although wantsKey refuses it, or nil.
func (f *recordFilter) unsearchedKey(h *hit) error {
	if !f.searchesKeyJSON {
		return nil
	}
	return h.key.Unsearched(func(text []byte) bool {
		decoded := *h
		key := *h.key
		key.JSON, decoded.key = text, &key
		return f.wantsKey(&decoded)
	})
}

// wantsValue also matches the stored bytes, unless they fit a schema that the user has given.
func (f *recordFilter) wantsValue(h *hit) bool {
	return anyJSON(h.value, f.value.Matches) || (h.value.JSON == nil || f.schemaFile == "") && f.value.Matches(h.Value)
}

// anyJSON tests the JSON of a part, and its other meanings if it is in doubt.
func anyJSON(p *decoding.Part, test func([]byte) bool) bool {
	return p.JSON != nil && test(p.JSON) || slices.ContainsFunc(p.Others, test)
}

func (h *hit) hasKey(key string) bool { return h.key.Equals(h.Key, key) }
