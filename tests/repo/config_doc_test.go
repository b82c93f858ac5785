package repo_test

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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
	tables := map[string]string{
		"topic":  "| setting | broker setting | Go field | type and values | default | meaning |\n| --- | --- | --- | --- | --- | --- |\n",
		"dir":    "| setting | Go field | type and values | default | meaning |\n| --- | --- | --- | --- | --- |\n",
		"server": "| setting | type and values | default | meaning |\n| --- | --- | --- | --- |\n",
		"inert":  "| reason | settings |\n| --- | --- |\n",
	}
	brokerNames := map[string][]string{}
	for _, s := range properties.OfBrokers().Rows {
		brokerNames[s.Topic] = append(brokerNames[s.Topic], "`"+s.Name+"`")
	}
	var reasons []string
	inert := map[string][]string{}
	for i, s := range slices.Concat(properties.OfTopics().Rows, properties.OfBrokers().Rows) {
		rest := fmt.Sprintf("| %s | %s | %s |\n", valuesOf(s), defaultOf(s), s.Doc)
		switch {
		case s.Inert != "":
			if inert[s.Inert] == nil {
				reasons = append(reasons, s.Inert)
			}
			if !slices.Contains(inert[s.Inert], s.Name) {
				inert[s.Inert] = append(inert[s.Inert], s.Name)
			}
		case i < len(properties.OfTopics().Rows):
			tables["topic"] += fmt.Sprintf("| `%s` | %s | %s %s", s.Name, strings.Join(brokerNames[s.Name], ", "), goFieldOf(s), rest)
		case s.Topic != "": // it is in the row of its topic setting
		case s.OfServer:
			tables["server"] += fmt.Sprintf("| `%s` %s", s.Name, rest)
		default:
			tables["dir"] += fmt.Sprintf("| `%s` | %s %s", s.Name, goFieldOf(s), rest)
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

// goFieldOf names the field of Options or DirOptions that a setting fills, if there is one.
func goFieldOf(s *properties.Setting) string {
	field, negated := strings.CutPrefix(cmp.Or(s.Log, s.Dir), "!")
	switch {
	case field == "":
		return ""
	case negated:
		return "`" + field + "`, negated"
	}
	return "`" + field + "`"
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
// default that the table of settings has.
func TestOtherPagesAgreeWithTheTableOfSettings(t *testing.T) {
	t.Chdir(top)
	quoted := regexp.MustCompile("`([a-z0-9]+(?:\\.[a-z0-9]+)+)`")
	checked := 0
	pages := manualPages(t)
	delete(pages, "docs/reference/settings.md")
	for path, page := range pages {
		var heading []string
		for line := range strings.Lines(page) {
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
				if cmp.Or(s.Log, s.Dir, s.Server) == "" || s.Type == properties.Boolean {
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
	require.Greater(t, checked, 10)
}

// The manual leaves the fields of options to "go doc".
func TestTheCommentOfEveryOptionNamesIt(t *testing.T) {
	t.Chdir(top)
	checked := 0
	for path, name := range map[string]string{"options.go": "Options", "dir_options.go": "DirOptions"} {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		require.NoError(t, err)
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok || spec.Name.Name != name {
				continue
			}
			comment := ""
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				comment = cmp.Or(field.Doc.Text(), comment) // one comment may describe several fields
				for _, id := range field.Names {
					if id.IsExported() {
						assert.Regexp(t, `\b`+id.Name+`\b`, comment, "%s.%s", name, id.Name)
						checked++
					}
				}
			}
		}
	}
	require.Greater(t, checked, 60)
}
