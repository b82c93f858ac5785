package repo_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// layers orders the source files of the root package, from the lowest up. A function may use the
// functions, types, constants and variables of its own layer and of those below. A name also stands
// for the files that have it as a prefix: "dir" for dir.go and dir_topic.go.
var layers = []struct{ name, files string }{
	{"state", "log offsets events options config errors"},
	{"producers", "producers"},
	{"syncing and rolling", "sync roll"},
	{"removing", "retention removal truncate"},
	{"recovering", "recover"},
	{"reading", "read iterate lookup stats"},
	{"appending", "append admit"},
	{"compacting", "compact"},
	{"shipping", "capture tiering"},
	{"erasing", "erase"},
	{"opening and closing", "open"},
	{"many logs", "dir"},
	{"tools", "inspect backup doc"},
}

func layerOf(t *testing.T, file string) int {
	for i, layer := range layers {
		for name := range strings.FieldsSeq(layer.files) {
			if file == name+".go" || strings.HasPrefix(file, name+"_") {
				return i
			}
		}
	}
	t.Fatalf("%s has no layer: add it to layers, and to docs/internals/architecture.md", file)
	return 0
}

func TestCallsPointDown(t *testing.T) {
	t.Chdir(top)
	fset := token.NewFileSet()
	pkg, uses := typeCheck(t, fset)
	calls := 0
	for id, used := range uses {
		_, isFunc := used.(*types.Func)
		_, isType := used.(*types.TypeName)
		isPart := isType && !used.Exported() && fset.Position(id.Pos()).Filename == "log.go" // of Log
		if used.Pkg() != pkg || isPart || !isFunc && used.Parent() != pkg.Scope() {
			continue
		}
		calls++
		caller, callee := fset.Position(id.Pos()), fset.Position(used.Pos()).Filename
		if from, to := layerOf(t, caller.Filename), layerOf(t, callee); from < to {
			t.Errorf("%s (%s) uses %s in %s (%s)", caller, layers[from].name, id.Name, callee, layers[to].name)
		}
	}
	require.Greater(t, calls, 500)
}

// typeCheck reads the sources of the root package, and what it imports from the compiler's output.
func typeCheck(t *testing.T, fset *token.FileSet) (*types.Package, map[*ast.Ident]types.Object) {
	out, err := exec.Command("go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}", ".").Output()
	require.NoError(t, err)
	compiled := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		compiled[path] = file
	}
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	var files []*ast.File
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			file, err := parser.ParseFile(fset, name, nil, 0)
			require.NoError(t, err)
			files = append(files, file)
		}
	}
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})}
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, err := config.Check(module, fset, files, &info)
	require.NoError(t, err)
	return pkg, info.Uses
}

func TestTheManualListsTheLayers(t *testing.T) {
	t.Chdir(top)
	rows := ""
	for _, layer := range layers {
		rows = "| " + layer.name + " | `" + strings.ReplaceAll(layer.files, " ", "`, `") + "` |\n" + rows
	}
	require.True(t, strings.Contains(manualPages(t)["docs/internals/architecture.md"], rows), "docs/internals/architecture.md lacks:\n%s", rows)
}
