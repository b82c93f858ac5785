package repo_test

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	codeBlock    = regexp.MustCompile("(?ms)^```.*?^```")
	heading      = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchors = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
	markdownLink = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	webAddress   = regexp.MustCompile(`https?://\S+`)
	// pageInText is how comments, help texts and error messages name a page.
	pageInText = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
)

// anchors returns the URL fragments that GitHub generates for the headings of a page.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		found[strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")] = true
	}
	return found
}

// linksOf returns the links of a page that stay in the repository, as paths from the top folder.
func linksOf(page, text string) (links []string) {
	for _, m := range markdownLink.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		switch link := m[1]; {
		case strings.HasPrefix(link, "#"):
			links = append(links, page+link)
		case !strings.Contains(link, "://"):
			links = append(links, path.Join(path.Dir(page), link))
		}
	}
	return links
}

func checkLink(link string) error {
	file, anchor, _ := strings.Cut(link, "#")
	if _, err := os.Stat(file); err != nil || anchor == "" {
		return err
	}
	text, err := os.ReadFile(file)
	if err == nil && !anchors(string(text))[anchor] {
		return fmt.Errorf("%s has no heading for #%s", file, anchor)
	}
	return err
}

func TestManualHasNoBrokenLinks(t *testing.T) {
	t.Chdir(top)
	require.NoError(t, checkLink("README.md#limits"))
	require.Error(t, checkLink("README.md#limit"))
	require.Error(t, checkLink("README.txt"))

	links := 0
	for page, text := range manualPages(t) {
		for _, link := range linksOf(page, text) {
			assert.NoError(t, checkLink(link), page)
			links++
		}
	}
	require.Greater(t, links, 500)
}

// This covers help texts, error messages, comments, scripts and the files in deploy/.
func TestPagesReferencedByOtherFilesExist(t *testing.T) {
	t.Chdir(top)
	links := 0
	walkFiles(t, func(file string) {
		for _, link := range pageInText.FindAllString(webAddress.ReplaceAllString(read(t, file), ""), -1) {
			assert.NoError(t, checkLink(link), file)
			links++
		}
	})
	require.Greater(t, links, 80)
}

// The formats and the benchmarks have an index of their own.
func TestEveryPageIsInAnIndex(t *testing.T) {
	t.Chdir(top)
	pages := manualPages(t)
	for page := range pages {
		if !strings.HasPrefix(page, "docs/") || page == "docs/README.md" {
			continue
		}
		index := path.Join(path.Dir(page), "README.md")
		if index == page || pages[index] == "" {
			index = "docs/README.md"
		}
		listed := false
		for _, link := range linksOf(index, pages[index]) {
			listed = listed || link == page || strings.HasPrefix(link, page+"#")
		}
		assert.True(t, listed, "%s does not list %s", index, page)
	}
}
