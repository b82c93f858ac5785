package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// walkFiles calls visit with each file of the repository, in all modules, but not with build output or test data.
func walkFiles(t *testing.T, visit func(path string)) {
	require.NoError(t, filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !d.IsDir():
			visit(filepath.ToSlash(path))
		case slices.Contains([]string{".git", "testdata", "target", "dist", "node_modules"}, d.Name()):
			return filepath.SkipDir
		}
		return nil
	}))
}

func TestIfAndSwitchHeadersHaveNoSideEffects(t *testing.T) {
	t.Chdir(top)
	files := 0
	walkFiles(t, func(path string) {
		if !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return
		}
		files++
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, effect := range effectsInHeaders(file) {
			t.Errorf("%s: the header locks, unlocks or assigns a field: give that its own line", fset.Position(effect.Pos()))
		}
	})
	require.Greater(t, files, 500)
}

func TestSideEffectsInHeadersAreFound(t *testing.T) {
	t.Chdir(top)
	for statement, want := range map[string]int{
		"if p.mu.Unlock(); n == 0 {}":              1,
		"switch p.mu.RUnlock(); {}":                1,
		"if a {} else if x.f, err = g(); ok {}":    1,
		"if x.count++; ok {}":                      1,
		"switch x.m[k] = v; y := v.(type) {}":      1,
		"if err = x.f(); err != nil { x.g = nil }": 0,
		"if v, ok := x.m[k]; ok {}":                0,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; func _() { "+statement+" }", 0)
		require.NoError(t, err)
		require.Len(t, effectsInHeaders(file), want, statement)
	}
}

func effectsInHeaders(file *ast.File) (effects []ast.Stmt) {
	for node := range ast.Preorder(file) {
		var init ast.Stmt
		switch s := node.(type) {
		case *ast.IfStmt:
			init = s.Init
		case *ast.SwitchStmt:
			init = s.Init
		case *ast.TypeSwitchStmt:
			init = s.Init
		}
		if locksOrAssignsField(init) {
			effects = append(effects, init)
		}
	}
	return effects
}

func locksOrAssignsField(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return slices.ContainsFunc(s.Lhs, isField)
	case *ast.IncDecStmt:
		return isField(s.X)
	case *ast.ExprStmt:
		if call, ok := s.X.(*ast.CallExpr); ok {
			method, ok := call.Fun.(*ast.SelectorExpr)
			return ok && strings.HasSuffix(strings.ToLower(method.Sel.Name), "lock")
		}
	}
	return false
}

// isField reports whether e is a field, or an element of a field.
func isField(e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		return true
	case *ast.IndexExpr:
		return isField(e.X)
	case *ast.StarExpr:
		return isField(e.X)
	}
	return false
}
