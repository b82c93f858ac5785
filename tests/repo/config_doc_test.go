package repo_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
)

var updateConfig = flag.Bool("update.config", false, "rewrite the tables of docs/reference/settings.md")

// The tables of the page come from the table of settings:
// go test ./tests/repo -run ThePageOfSettings -update.config
func TestThePageOfSettingsIsComplete(t *testing.T) {
	t.Chdir(top)
	const path = "docs/reference/settings.md"
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	const heading = "| setting | type and values | default | meaning |\n| --- | --- | --- | --- |\n"
	tables := map[string]string{"topic": heading, "dir": heading, "server": heading,
		"defaults": "| broker setting | default of | note |\n| --- | --- | --- |\n", "inert": "| reason | settings |\n| --- | --- |\n"}
	var reasons []string
	inert := map[string][]string{}
	for i, s := range slices.Concat(properties.OfTopics().Rows, properties.OfBrokers().Rows) {
		row := fmt.Sprintf("| `%s` | %s | %s | %s |\n", s.Name, valuesOf(s), defaultOf(s), s.Doc)
		switch {
		case s.Inert != "":
			if inert[s.Inert] == nil {
				reasons = append(reasons, s.Inert)
			}
			if !slices.Contains(inert[s.Inert], s.Name) {
				inert[s.Inert] = append(inert[s.Inert], s.Name)
			}
		case i < len(properties.OfTopics().Rows):
			tables["topic"] += row
		case s.Topic != "":
			tables["defaults"] += fmt.Sprintf("| `%s` | `%s` | %s |\n", s.Name, s.Topic, s.Doc)
		case s.OfServer:
			tables["server"] += row
		default:
			tables["dir"] += row
		}
	}
	for _, why := range reasons {
		tables["inert"] += fmt.Sprintf("| %s | `%s` |\n", why, strings.Join(inert[why], "`, `"))
	}
	want := string(page)
	for name, table := range tables {
		want = between(t, want, name, table)
	}
	if *updateConfig {
		page = []byte(want)
		require.NoError(t, os.WriteFile(path, page, 0o644))
	}
	require.Equal(t, want, string(page))
}

func between(t *testing.T, page, name, table string) string {
	begin, end := "<!-- begin "+name+" -->\n", "<!-- end "+name+" -->"
	before, rest, ok := strings.Cut(page, begin)
	require.True(t, ok, name)
	_, after, ok := strings.Cut(rest, end)
	require.True(t, ok, name)
	return before + begin + table + end + after
}

func valuesOf(s *properties.Setting) string {
	want, acceptsAll := s.Check("?")
	switch in := s.In; {
	case acceptsAll || s.Type == properties.Boolean || s.Type == properties.Class || len(want) > 80:
		return s.Type.String()
	case in == properties.Range{} && (s.Type == properties.Double || strings.HasSuffix(want, fmt.Sprint(s.Bounds().High))):
		return s.Type.String()
	case in.High >= 1<<31-1:
		return fmt.Sprintf("%v, from %d", s.Type, in.Low)
	}
	return fmt.Sprintf("%v: %s", s.Type, strings.TrimPrefix(want, "a list of "))
}

// defaultOf writes a default as the manual does.
func defaultOf(s *properties.Setting) string {
	n, err := strconv.ParseInt(s.Default, 10, 64)
	switch {
	case s.Default == properties.Null || s.Default == "":
		return "none"
	case n >= 1<<31-9 && err == nil, strings.HasSuffix(s.Default, "E308"), n == -1 && strings.HasSuffix(s.Name, ".bytes"):
		return "no limit"
	case s.Type == properties.Class:
		return "Kafka's"
	case s.Type == properties.Double || err == nil && n < 1000 && s.Unit == 0:
		return s.Default
	case err != nil:
		return "`" + s.Default + "`"
	case strings.HasSuffix(s.Name, ".ms") || s.Unit != 0:
		return inUnits(n*cmp.Or(s.Unit, 1), "s", unit{86_400_000, "day"}, unit{3_600_000, "hour"}, unit{60_000, "minute"}, unit{1000, "second"})
	case strings.HasSuffix(s.Name, ".bytes") || strings.HasSuffix(s.Name, ".buffer.size"):
		return inUnits(n, "", unit{1 << 30, "GiB"}, unit{1 << 20, "MiB"}, unit{1 << 10, "KiB"})
	}
	return inUnits(n, "")
}

type unit struct {
	size int64
	name string
}

func inUnits(n int64, plural string, units ...unit) string {
	for _, u := range units {
		if n == u.size {
			return "1 " + u.name
		} else if n%u.size == 0 {
			return fmt.Sprint(n/u.size, " ", u.name, plural)
		}
	}
	text := fmt.Sprint(n)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Other pages have tables about their own subject. Each setting in them exists, and has the
// default and the field that the table of settings has.
func TestOtherPagesAgreeWithTheTableOfSettings(t *testing.T) {
	t.Chdir(top)
	quoted := regexp.MustCompile("`([a-z0-9]+(?:\\.[a-z0-9]+)+)`")
	checked, pairs := 0, map[string]bool{}
	for _, path := range []string{"docs/reference/options.md", "docs/reference/limits.md", "docs/reference/transactions.md", "docs/reference/groups.md"} {
		page, err := os.ReadFile(path)
		require.NoError(t, err)
		var heading []string
		for line := range strings.Lines(string(page)) {
			cells := strings.Split(strings.Trim(line, "| \n"), " |")
			if !strings.HasPrefix(line, "|") {
				heading = nil
				continue
			} else if heading == nil {
				heading = cells
				continue
			}
			column := func(name string) int {
				return slices.IndexFunc(heading, func(h string) bool { return regexp.MustCompile("(?i)" + name).MatchString(h) })
			}
			keys, defaults := column("setting|key"), column("default")
			if keys < 0 || defaults < 0 || max(keys, defaults) >= len(cells) {
				continue
			}
			for _, m := range quoted.FindAllStringSubmatch(cells[keys], -1) {
				s := cmp.Or(properties.OfTopics().Get(m[1]), properties.OfBrokers().Get(m[1]))
				if s == nil && properties.OfGroups().Get(m[1]) != nil {
					continue // its default is a setting of the broker
				}
				require.NotNil(t, s, "%s: %s", path, line)
				field := strings.TrimPrefix(strings.TrimPrefix(cmp.Or(s.Log, s.Dir), "!"), "Log.")
				if pairs[s.Name] = pairs[s.Name] || strings.Contains(cells[0], "`"+field+"`"); cmp.Or(s.Log, s.Dir, s.Server) == "" || s.Type == properties.Boolean {
					continue
				}
				want := regexp.QuoteMeta(strings.Trim(defaultOf(s), "`"))
				if want == "0" || want == "no limit" {
					want += "|none"
				}
				assert.Regexp(t, `(^|[^\d,])(`+want+`)($|[^\d])`, cells[defaults], "%s: the default of %s", path, s.Name)
				checked++
			}
		}
	}
	require.Greater(t, checked, 50)
	for _, s := range slices.Concat(properties.OfTopics().Rows, properties.OfDirs().Rows) {
		if cmp.Or(s.Log, s.Dir) != "" && s.Name != "internal.segment.bytes" {
			assert.True(t, pairs[s.Name], "docs/reference/options.md has no row with %s and its field", s.Name)
		}
	}
}

func TestTheManualNamesEveryOption(t *testing.T) {
	t.Chdir(top)
	page, err := os.ReadFile("docs/reference/options.md")
	require.NoError(t, err)
	for _, options := range []any{seglog.Options{}, seglog.DirOptions{}} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(options)) {
			if field.IsExported() {
				assert.True(t, regexp.MustCompile("`"+field.Name+"[`.]").Match(page), "no row for %s", field.Name)
			}
		}
	}
}
