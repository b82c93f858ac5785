package condition

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// notTheServer matches the paths whose code does not log for a running directory.
var notTheServer = regexp.MustCompile(`^(\.|(bench|examples|interop|packages|raftstore|tests|tools|internal/testkit|internal/engine/condition)/)|_test\.go$`)

// inspectSources calls visit for each node in the code of the library and of logtool serve.
func inspectSources(t *testing.T, visit func(path string, n ast.Node)) {
	root := filepath.Join("..", "..", "..")
	require.NoError(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		name := filepath.ToSlash(strings.TrimPrefix(path, root+string(filepath.Separator)))
		command := strings.HasPrefix(name, "cmd/") && !strings.Contains(name, "/serve/") && !strings.Contains(name, "/control/") && !strings.Contains(name, "/front/")
		if err != nil || !strings.HasSuffix(name, ".go") || command || notTheServer.MatchString(name) {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		if err == nil {
			ast.Inspect(file, func(n ast.Node) bool { visit(name, n); return true })
		}
		return err
	}))
}

// constant returns the value of a string literal or of a sum of them, and otherwise "".
func constant(n ast.Node) string {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value)
		return text
	case *ast.BinaryExpr:
		return constant(n.X) + constant(n.Y)
	}
	return ""
}

// messageOf returns the literal message of a call that logs a warning or an error, and otherwise "".
func messageOf(call *ast.CallExpr) string {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	isLevel := func(arg ast.Expr) bool {
		name, ok := arg.(*ast.SelectorExpr)
		return ok && (name.Sel.Name == "LevelWarn" || name.Sel.Name == "LevelError")
	}
	args := call.Args
	if level := slices.IndexFunc(args, isLevel); level >= 0 {
		args = args[level:]
	} else if !slices.Contains([]string{"Warn", "Error", "WarnContext", "ErrorContext", "warn", "tell"}, method.Sel.Name) {
		return ""
	}
	for _, arg := range args[:min(len(args), 2)] {
		if name, ok := arg.(*ast.Ident); ok && name.Name != "ctx" && name.Name != "lines" {
			return ""
		}
		if text := constant(arg); text != "" {
			return text
		}
	}
	return ""
}

func TestEveryWarningIsClassified(t *testing.T) {
	texts, calls := map[string]bool{}, 0
	inspectSources(t, func(path string, n ast.Node) {
		texts[constant(n)] = true
		if call, ok := n.(*ast.CallExpr); ok && messageOf(call) != "" {
			calls++
			_, listed := messages[messageOf(call)]
			assert.True(t, listed, "%s logs %q: use Condition.Raise, or classify it in messages.go", path, messageOf(call))
		}
	})
	require.Greater(t, calls, 40)
	for message := range messages {
		assert.True(t, texts[message], "nothing logs %q any more", message)
	}
}
