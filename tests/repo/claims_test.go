package repo_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The manual names tests and their files, mostly in tests/kafka/README.md.
func TestEveryTestThatADocumentNamesExists(t *testing.T) {
	t.Chdir(top)
	defined := map[string]bool{}
	require.NoError(t, filepath.WalkDir(".", func(path string, d os.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		for _, m := range regexp.MustCompile(`(?m)^func (Test\w+)\(`).FindAllSubmatch(text, -1) {
			defined[string(m[1])] = true
		}
		defined[filepath.Base(path)] = true
		return err
	}))
	named := 0
	for document, text := range manualPages(t) {
		for _, m := range regexp.MustCompile("`(?:[a-z]+/)*(Test\\w+|\\w+_test.go)`").FindAllStringSubmatch(text, -1) {
			require.True(t, defined[m[1]], "%s names %s", document, m[1])
			named++
		}
	}
	require.Greater(t, named, 30)
}
