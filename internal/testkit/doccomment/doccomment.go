// Package doccomment reads the examples in a package comment, so that tests can check them against the code. It
// imports nothing of seglog, so the tests inside any package can use it.
package doccomment

import (
	"go/doc/comment"
	"go/parser"
	"go/token"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Blocks returns the indented blocks in the package comment of a Go file, as "go doc" finds them. Each has lost its
// indentation, and ends with a newline.
func Blocks(t testing.TB, path string) (blocks []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly|parser.ParseComments)
	require.NoError(t, err)
	for _, block := range new(comment.Parser).Parse(file.Doc.Text()).Content {
		if code, ok := block.(*comment.Code); ok {
			blocks = append(blocks, code.Text)
		}
	}
	return blocks
}

// Example returns the block that begins with the prefix. It fails the test unless there is exactly one.
func Example(t testing.TB, path, prefix string) string {
	t.Helper()
	var found []string
	for _, block := range Blocks(t, path) {
		if strings.HasPrefix(block, prefix) {
			found = append(found, block)
		}
	}
	require.Len(t, found, 1, "the blocks in %s that begin with %q", path, prefix)
	return found[0]
}
