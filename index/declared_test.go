package index_test

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/timeindex"
)

// go doc cannot show a method that is promoted from a type of another package.
func TestBothIndexesDeclareEachExportedMethodWithAComment(t *testing.T) {
	for dir, x := range map[string]any{"../index": &index.Index{}, "../timeindex": &timeindex.Index{}} {
		comments, typ := methodComments(t, dir, "Index"), reflect.TypeOf(x)
		require.NotZero(t, typ.NumMethod())
		for i := range typ.NumMethod() {
			name := typ.Method(i).Name
			assert.NotEmpty(t, comments[name], "%v.%s is only promoted, or has no comment", typ, name)
		}
	}
}

// methodComments returns the comments of the methods that the package in dir declares for a type.
func methodComments(t *testing.T, dir, typeName string) map[string]string {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	require.NoError(t, err)
	var files []*ast.File
	set := token.NewFileSet()
	for _, path := range paths {
		file, err := parser.ParseFile(set, path, nil, parser.ParseComments)
		require.NoError(t, err)
		files = append(files, file)
	}
	pkg, err := doc.NewFromFiles(set, files, dir)
	require.NoError(t, err)
	comments := map[string]string{}
	for _, typ := range pkg.Types {
		for _, method := range typ.Methods {
			if typ.Name == typeName && method.Level == 0 {
				comments[method.Name] = method.Doc
			}
		}
	}
	return comments
}
