package seglog

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/seglog/seglog/internal/properties"
	"github.com/stretchr/testify/require"
)

var updateConfig = flag.Bool("update.config", false, "write the tables of docs/configuration.md anew")

// The page names every field and every setting. Its last two tables come from the code:
// go test . -run ThePageOfSettings -update.config
func TestThePageOfSettingsIsComplete(t *testing.T) {
	const path = "docs/configuration.md"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	topics, brokers := properties.OfTopics(), dirProperties()
	inert, defaults := map[string][]string{}, map[string][]string{}
	for _, key := range slices.Sorted(maps.Keys(topics)) {
		if why := topics[key].Inert; why != "" {
			inert[why] = append(inert[why], key)
		}
	}
	byRank := func(a, b string) int { return cmp.Or(brokers[a].Rank-brokers[b].Rank, cmp.Compare(a, b)) }
	for _, key := range slices.SortedFunc(maps.Keys(brokers), byRank) {
		p := brokers[key]
		switch why := cmp.Or(p.Inert, topics[p.Topic].Inert); {
		case why != "" && key != p.Topic:
			inert[why] = append(inert[why], key)
		case why == "" && p.Topic != "":
			defaults["`"+p.Topic+"`"] = append(defaults["`"+p.Topic+"`"], key)
		}
	}
	want := between(t, string(page), "defaults", table("topic setting | broker settings", defaults))
	want = between(t, want, "inert", table("reason | settings", inert))
	if *updateConfig {
		page = []byte(want)
		require.NoError(t, os.WriteFile(path, page, 0o644))
	}
	require.Equal(t, want, string(page))

	names := slices.AppendSeq(slices.Collect(maps.Keys(topics)), maps.Keys(brokers))
	for _, options := range []any{Options{}, DirOptions{}} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(options)) {
			if field.IsExported() {
				names = append(names, field.Name)
			}
		}
	}
	for _, name := range names {
		require.True(t, strings.Contains(want, "`"+name+"`") || strings.Contains(want, "`"+name+"."), "%s has no row for %s", path, name)
	}
}

func table(heading string, rows map[string][]string) string {
	text := "| " + heading + " |\n| --- | --- |\n"
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		text += fmt.Sprintf("| %s | `%s` |\n", key, strings.Join(rows[key], "`, `"))
	}
	return text
}

func between(t *testing.T, page, name, table string) string {
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->"
	before, rest, ok := strings.Cut(page, begin)
	require.True(t, ok, name)
	_, after, ok := strings.Cut(rest, end)
	require.True(t, ok, name)
	return before + begin + table + end + after
}

// FuzzOptionsFromProperties: never panics; what is refused leaves the options as they
// were and says why; what is accepted is accepted by Open too.
func FuzzOptionsFromProperties(f *testing.F) {
	for _, seed := range [][2]string{{"segment.bytes", "14"}, {"segment.jitter.ms", "9223372036854775807"},
		{"compression.zstd.level", "-131072"}, {"compression.lz4.level", "17"}, {"compression.gzip.level", "9"},
		{"retention.ms", "-1"}, {"cleanup.policy", "compact,delete"}, {"message.timestamp.after.max.ms", "0"}, {"x", ""}} {
		f.Add(seed[0], seed[1], "zstd")
		f.Add(seed[0], seed[1], "lz4")
		f.Add(seed[0], seed[1], "gzip")
	}
	f.Fuzz(func(t *testing.T, key, value, codec string) {
		base := Options{SegmentBytes: 1000}
		o, err := OptionsFromProperties(base, map[string]string{key: value, "compression.type": codec})
		if err != nil {
			require.ErrorIs(t, err, ErrOption)
			require.Equal(t, base, o)
			return
		}
		_, err = o.resolve()
		require.NoError(t, err)
	})
}
