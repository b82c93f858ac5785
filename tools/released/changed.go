package main

import (
	"bytes"
	"errors"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file finds the tests of a release that the working tree has too, with the same helpers and data. Today's tests
// cover those. It follows names and not types, so it may call a test changed that is not.

// declaration is a top-level declaration in a test or a helper.
type declaration struct {
	dir    string
	names  []string
	shared bool // other packages can import it
	source string
	uses   map[string]bool // identifiers, and dataDir if a string names that directory
}

// dataDir is the name of the directories with test data. It stands for their files, as if it were a declaration.
const dataDir = "testdata"

// unchangedTests returns the unchanged tests of each package. tree has the files of the release, and root today's.
// A package in which all tests are unchanged is also in `whole`.
func unchangedTests(root, tree string) (tests map[string][]string, whole []string, _ error) {
	old, oldData, err := declarationsIn(tree)
	if err != nil {
		return nil, nil, err
	}
	current, _, err := declarationsIn(root)
	if err != nil {
		return nil, nil, err
	}
	kept := map[[2]string]bool{}
	for _, d := range current {
		kept[[2]string{d.dir, d.source}] = true
	}

	changed := changes{}
	for _, name := range oldData {
		if !sameFile(filepath.Join(root, name), filepath.Join(tree, name)) {
			owner, _, _ := strings.Cut("./"+name, "/"+dataDir+"/")
			changed.add(declaration{dir: path.Clean(owner), names: []string{dataDir}, shared: owner == "."})
		}
	}
	for before := -1; before != len(old); {
		before = len(old)
		old = slices.DeleteFunc(old, func(d declaration) bool {
			if kept[[2]string{d.dir, d.source}] && !changed.affect(d) {
				return false
			}
			changed.add(d)
			return true
		})
	}

	tests = map[string][]string{}
	for _, d := range old {
		if !d.shared && testName.MatchString(d.names[0]) && !changed.inSetup(d.dir) {
			tests[d.dir] = append(tests[d.dir], d.names[0])
		}
	}
	for dir := range tests {
		if !changed.inTests(dir) {
			whole = append(whole, dir)
		}
	}
	return tests, whole, nil
}

// changes has the changed names of each directory. Those that other packages can import are also under "".
type changes map[string][]string

func (c changes) add(d declaration) {
	c[d.dir] = append(c[d.dir], d.names...)
	if d.shared {
		c[""] = append(c[""], slices.DeleteFunc(slices.Clone(d.names), isPrivate)...)
	}
}

func isPrivate(name string) bool { return name != dataDir && !token.IsExported(name) }

// affect reports whether d uses a changed name.
func (c changes) affect(d declaration) bool {
	used := func(name string) bool { return d.uses[name] }
	return slices.ContainsFunc(c[d.dir], used) || slices.ContainsFunc(c[""], used)
}

func (c changes) inTests(dir string) bool { return slices.ContainsFunc(c[dir], testName.MatchString) }

// inSetup reports whether something has changed that affects each test of a package without being named there: its
// TestMain, an init function of it or of a helper package, or a program below it.
func (c changes) inSetup(dir string) bool {
	for other, names := range c {
		program := strings.HasPrefix(other, dir+"/") && slices.Contains(names, "main")
		initialized := (other == dir || strings.HasPrefix(other, helpers)) && slices.Contains(names, "init")
		if program || initialized {
			return true
		}
	}
	return slices.Contains(c[dir], "TestMain")
}

func sameFile(a, b string) bool {
	first, firstErr := os.ReadFile(a)
	second, secondErr := os.ReadFile(b)
	return errors.Join(firstErr, secondErr) == nil && bytes.Equal(first, second)
}

// declarationsIn returns the declarations of the tests and helpers below top, and the names of their data files.
func declarationsIn(top string) (all []declaration, dataFiles []string, _ error) {
	err := fs.WalkDir(os.DirFS(top), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || entry.IsDir() || !ofTheRelease.MatchString(name):
			return err
		case strings.Contains("/"+name, "/"+dataDir+"/"):
			dataFiles = append(dataFiles, name)
		case strings.HasSuffix(name, ".go"):
			some, err := parseDeclarations(top, name)
			all = append(all, some...)
			return err
		}
		return nil
	})
	return all, dataFiles, err
}

func parseDeclarations(top, name string) (all []declaration, _ error) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, filepath.Join(top, name), nil, parser.SkipObjectResolution|parser.ParseComments)
	if err != nil {
		return nil, err
	}
	for _, node := range file.Decls {
		d := declaration{dir: path.Dir(name), names: namesOf(node), shared: !strings.HasSuffix(name, "_test.go"), uses: usesOf(node)}
		if len(d.names) == 0 {
			continue
		}
		var source strings.Builder
		// The comments in a function count, because an example has its expected output there.
		commented := &printer.CommentedNode{Node: withoutDoc(node), Comments: file.Comments}
		if err := printer.Fprint(&source, files, commented); err != nil {
			return nil, err
		}
		d.source = source.String()
		all = append(all, d)
	}
	return all, nil
}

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
		case *ast.BasicLit:
			uses[dataDir] = uses[dataDir] || strings.Contains(n.Value, dataDir)
		}
		return true
	})
	return uses
}
