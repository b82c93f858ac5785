package repo_test

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// layer is a layer of the root package. A function may use the functions, types, constants and variables of its own
// layer and of those below, which have a higher depth.
type layer struct {
	name  string
	depth int
}

// layers returns the layer of each source file of the root package, as the architecture's table has it.
func layers(t *testing.T) map[string]layer {
	_, section, _ := strings.Cut(read(t, "docs/internals/architecture.md"), "## Layers of the root package")
	section, _, _ = strings.Cut(section, "\n## ")
	all, current := map[string]layer{}, layer{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([a-z ]*)\\| `(\\w+\\.go)` \\|").FindAllStringSubmatch(section, -1) {
		if name := strings.TrimSpace(row[1]); name != "" {
			current = layer{name, current.depth + 1}
		}
		all[row[2]] = current
	}
	require.ElementsMatch(t, sourceFiles(t), slices.Collect(maps.Keys(all)), "docs/internals/architecture.md must list each file of the root")
	return all
}

func sourceFiles(t *testing.T) []string {
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") })
}

func TestCallsPointDown(t *testing.T) {
	t.Chdir(top)
	fset := token.NewFileSet()
	pkg, uses := typeCheck(t, fset)
	layerOf, calls := layers(t), 0
	for id, used := range uses {
		_, isFunc := used.(*types.Func)
		_, isType := used.(*types.TypeName)
		isPart := isType && !used.Exported() && fset.Position(id.Pos()).Filename == "log.go" // of Log
		if used.Pkg() != pkg || isPart || !isFunc && used.Parent() != pkg.Scope() {
			continue
		}
		calls++
		caller, callee := fset.Position(id.Pos()), fset.Position(used.Pos()).Filename
		if from, to := layerOf[caller.Filename], layerOf[callee]; from.depth > to.depth {
			t.Errorf("%s (%s) uses %s in %s (%s)", caller, from.name, id.Name, callee, to.name)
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
	files := parseRoot(t, fset)
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(compiled[path])
	})}
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, err := config.Check(module, fset, files, &info)
	require.NoError(t, err)
	return pkg, info.Uses
}

func parseRoot(t *testing.T, fset *token.FileSet) (files []*ast.File) {
	for _, name := range sourceFiles(t) {
		file, err := parser.ParseFile(fset, name, nil, 0)
		require.NoError(t, err)
		files = append(files, file)
	}
	return files
}

func TestADirTakesNoLockOfALog(t *testing.T) {
	t.Chdir(top)
	fset := token.NewFileSet()
	pkg, uses := typeCheck(t, fset)
	log := pkg.Scope().Lookup("Log").Type().Underlying().(*types.Struct)
	partsOfLog := map[token.Position]bool{} // the positions of the names that select a field of Log
	for id, used := range uses {
		if field, ok := used.(*types.Var); ok && slices.Contains(slices.Collect(log.Fields()), field) {
			partsOfLog[fset.Position(id.Pos())] = true
		}
	}
	layerOf, locks := layers(t), 0
	for _, file := range parseRoot(t, fset) {
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.SelectorExpr)
			if !ok || !strings.HasSuffix(call.Sel.Name, "Lock") {
				return true
			}
			for part, ok := call.X.(*ast.SelectorExpr); ok; part, ok = part.X.(*ast.SelectorExpr) {
				if at := fset.Position(part.Sel.Pos()); partsOfLog[at] {
					locks++
					assert.NotEqual(t, "many logs", layerOf[at.Filename].name, "%s takes a lock of a Log; give the Log a method", at)
				}
			}
			return true
		})
	}
	require.Greater(t, locks, 50)
	require.Equal(t, "many logs", layerOf["dir.go"].name)
}
