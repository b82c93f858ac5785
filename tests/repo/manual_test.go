package repo_test

import (
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// manualPages returns the pages for people, generated ones too, by their paths.
func manualPages(t *testing.T) map[string]string {
	pages := map[string]string{}
	add := func(path string) {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		pages[filepath.ToSlash(path)] = string(text)
	}
	tops, err := filepath.Glob("*.md")
	require.NoError(t, err)
	for _, path := range append(tops, ".github/CONTRIBUTING.md", ".github/SECURITY.md") {
		add(path)
	}
	require.NoError(t, filepath.WalkDir("docs", func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasSuffix(path, ".md") {
			add(path)
		}
		return err
	}))
	return pages
}

// Go, Python or JavaScript code on a page is a piece of a program that tests run: the line before it says of which.
func TestCodeOfTheManualIsCodeThatRuns(t *testing.T) {
	flat := func(s string) string { return strings.Join(strings.Fields(s), " ") }
	blocks := 0
	for page, text := range manualPages(t) {
		for _, m := range regexp.MustCompile("(?s)([^\n]*)\n```(?:go|python|js)\n(.*?)```").FindAllStringSubmatch(text, -1) {
			from := regexp.MustCompile(`^<!-- example: (\S+) -->$`).FindStringSubmatch(m[1])
			require.NotNil(t, from, "%s does not say where this is from:\n%s", page, m[2])
			source, err := os.ReadFile(from[1])
			require.NoError(t, err, page)
			require.Contains(t, flat(string(source)), flat(m[2]), "%s shows what is not in %s", page, from[1])
			blocks++
		}
	}
	require.GreaterOrEqual(t, blocks, 3)
}

var notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)

// anchors are the ends of links that lead to the headings of a page, as GitHub makes them.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		found[strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
	}
	return found
}

func TestLinksOfTheManualLeadSomewhere(t *testing.T) {
	pages := manualPages(t)
	links := 0
	for page, text := range pages {
		for _, m := range regexp.MustCompile(`\]\(([^)\s]+)\)`).FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			to, anchor, _ := strings.Cut(m[1], "#")
			target := page
			if to != "" {
				target = filepath.ToSlash(filepath.Join(filepath.Dir(page), to))
				_, err := os.Stat(target)
				require.NoError(t, err, "%s links to %s", page, m[1])
			}
			if anchor != "" {
				require.Contains(t, anchors(pages[target]), anchor, "%s links to %s", page, m[1])
			}
			links++
		}
	}
	require.Greater(t, links, 50)
}

// "go doc" shows no fields for an alias, so its comment has to name them.
func TestTheCommentOfAnAliasNamesItsFields(t *testing.T) {
	pkg, _ := typeCheck(t, token.NewFileSet())
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	alias := regexp.MustCompile(`(?m)((?:^//.*\n)*)^type ([A-Z]\w*) = `)
	checked := 0
	for _, name := range names {
		source, err := os.ReadFile(name)
		require.NoError(t, err)
		for _, m := range alias.FindAllStringSubmatch(string(source), -1) {
			if s, ok := pkg.Scope().Lookup(m[2]).Type().Underlying().(*types.Struct); ok {
				for field := range s.Fields() {
					if checked++; field.Exported() {
						assert.Regexp(t, `\b`+field.Name()+`\b`, m[1], m[2])
					}
				}
			}
		}
	}
	require.Greater(t, checked, 50)
}
