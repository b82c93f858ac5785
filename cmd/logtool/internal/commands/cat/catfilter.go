package cat

import (
	"context"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// recordFilter holds the flags that select records by content.
type recordFilter struct {
	keys, hexKeys, headers   []string
	keyPattern, valuePattern string
	schemaFile, message      string

	key, value  *regexp.Regexp
	headerTests []headerTest
	decode      schema.Decoder // nil without a schema
}

type headerTest struct {
	name  string
	value *regexp.Regexp
}

func (f *recordFilter) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.keys, "key", nil, "only records with exactly this `KEY`; may be repeated")
	flags.StringArrayVar(&f.hexKeys, "key-hex", nil, "like --key, with the key in `HEX`")
	flags.StringVar(&f.keyPattern, "key-match", "", "only records whose key matches this `REGEXP`")
	flags.StringVar(&f.valuePattern, "value-match", "", "only records whose value (with --schema, its JSON) matches this `REGEXP`")
	flags.StringArrayVar(&f.headers, "header", nil, "only records with this header: `NAME[=REGEXP]`; may be repeated")
	flags.StringVar(&f.schemaFile, "schema", "", "decode values to JSON with this Avro (.avsc) or Protobuf (.proto, .desc) `FILE`")
	flags.StringVar(&f.message, "message", "", "the `NAME` of the Protobuf message, if the file has several")
}

func (f *recordFilter) prepare(ctx context.Context) (err error) {
	compile := func(flag, pattern string) *regexp.Regexp {
		if pattern == "" {
			return nil
		}
		re, bad := regexp.Compile(pattern)
		if bad != nil {
			err = app.UsageErrorf("--%s: %v", flag, bad)
		}
		return re
	}
	f.key, f.value = compile("key-match", f.keyPattern), compile("value-match", f.valuePattern)
	for _, h := range f.headers {
		name, pattern, _ := strings.Cut(h, "=")
		f.headerTests = append(f.headerTests, headerTest{name, compile("header", pattern)})
	}
	for _, text := range f.hexKeys {
		key, err := hex.DecodeString(strings.TrimPrefix(text, "0x"))
		if err != nil {
			return app.UsageErrorf("--key-hex %s: want pairs of hex digits", text)
		}
		f.keys = append(f.keys, string(key))
	}
	switch {
	case err != nil:
	case f.schemaFile != "":
		f.decode, err = schema.Load(ctx, f.schemaFile, f.message)
	case f.message != "":
		err = app.UsageErrorf("--message needs --schema")
	}
	return err
}

// searches reports whether any content filter is set.
func (f *recordFilter) searches() bool {
	return len(f.keys)+len(f.headerTests) > 0 || f.key != nil || f.value != nil
}

func contains(re *regexp.Regexp, b []byte) bool { return re == nil || b != nil && re.Match(b) }

// wantsKeyAndHeaders applies the key and header filters. The value is matched later, because it may
// need decoding.
func (f *recordFilter) wantsKeyAndHeaders(r *record.Record) bool {
	if len(f.keys) > 0 && !slices.ContainsFunc(f.keys, func(key string) bool { return r.Key != nil && string(r.Key) == key }) {
		return false
	}
	for _, want := range f.headerTests {
		if !slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == want.name && contains(want.value, h.Value) }) {
			return false
		}
	}
	return contains(f.key, r.Key)
}
