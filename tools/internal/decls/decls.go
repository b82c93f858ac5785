// Package decls reads the top-level declarations of tests and their helpers, with the names that each one uses. It
// follows names and not types, so it is fast, but may see a use where there is none.
package decls

import (
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"maps"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// DataDir is the name of the directories with test data. It stands for their files, as if it were a declaration.
const DataDir = "testdata"

// TestName matches the names of the functions that "go test" calls.
var TestName = regexp.MustCompile(`^(Test|Example|Fuzz)`)

// Decl is a top-level declaration.
type Decl struct {
	Dir    string
	Names  []string
	Shared bool            // other packages can import it
	Source string          // without its doc comment, and without the name of an example
	Uses   map[string]bool // identifiers, qualified ones such as "level.Slow", and DataDir if a string names that directory
}

// IsTest reports whether d is a test, an example, a fuzz test or TestMain.
func (d Decl) IsTest() bool { return !d.Shared && TestName.MatchString(d.Names[0]) }

// Parse returns the declarations of the file `name`, which is a path with slashes below the directory top.
func Parse(top, name string) (all []Decl, _ error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, filepath.Join(top, name), nil, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}
	for _, node := range file.Decls {
		d := Decl{Dir: path.Dir(name), Names: namesOf(node), Shared: !strings.HasSuffix(name, "_test.go"), Uses: usesOf(node)}
		if len(d.Names) == 0 {
			continue
		}
		for _, spec := range file.Imports {
			addRenamedUses(d.Uses, spec)
		}
		var source strings.Builder
		// The comments in a function count, because an example has its expected output there.
		commented := &printer.CommentedNode{Node: withoutDoc(node), Comments: file.Comments}
		if err := printer.Fprint(&source, files, commented); err != nil {
			return nil, err
		}
		// The name of an example only says where "go doc" shows it.
		d.Source = exampleName.ReplaceAllString(source.String(), "func Example(")
		all = append(all, d)
	}
	return all, nil
}

// addRenamedUses adds the names that are used through an import with a name of its own, qualified as usual.
func addRenamedUses(uses map[string]bool, spec *ast.ImportSpec) {
	if spec.Name == nil {
		return
	}
	prefix := spec.Name.Name + "."
	if spec.Name.Name == "." {
		prefix = ""
	}
	for _, use := range slices.Collect(maps.Keys(uses)) {
		if name, ok := strings.CutPrefix(use, prefix); ok {
			uses[path.Base(strings.Trim(spec.Path.Value, `"`))+"."+name] = true
		}
	}
}

var exampleName = regexp.MustCompile(`^func Example\w*\(`)

func withoutDoc(node ast.Decl) ast.Decl {
	switch d := node.(type) {
	case *ast.FuncDecl:
		d.Doc = nil
	case *ast.GenDecl:
		d.Doc = nil
	}
	return node
}

// namesOf returns the names that a declaration declares. A method counts as a part of its type, since an interface
// can call it without its name.
func namesOf(node ast.Decl) (names []string) {
	if f, ok := node.(*ast.FuncDecl); ok {
		if f.Recv == nil {
			return []string{f.Name.Name}
		}
		for name := range usesOf(f.Recv.List[0].Type) {
			names = append(names, name)
		}
		return names
	}
	for _, spec := range node.(*ast.GenDecl).Specs {
		switch s := spec.(type) {
		case *ast.TypeSpec:
			names = append(names, s.Name.Name)
		case *ast.ValueSpec:
			for _, name := range s.Names {
				names = append(names, name.Name)
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "_" })
}

func usesOf(node ast.Node) map[string]bool {
	uses := map[string]bool{}
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			uses[n.Name] = true
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				uses[x.Name+"."+n.Sel.Name] = true
			}
		case *ast.BasicLit:
			uses[DataDir] = uses[DataDir] || strings.Contains(n.Value, DataDir)
		}
		return true
	})
	return uses
}
