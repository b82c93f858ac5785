package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/seglog/seglog/tools/internal/decls"
)

var compilerError = regexp.MustCompile(`(?m)^(\S+\.go):(\d+):\d+: .*$`)

// compile builds the test program of a package. It removes the release's declarations that do not compile, so that
// the other tests still run, and records each removed test as failed.
func compile(tree, dir, program string, found results) error {
	var errorsSoFar []byte // the first errors explain the later ones
	for {
		cmd := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-o", program)
		cmd.Dir = filepath.Join(tree, dir)
		output, err := cmd.CombinedOutput()
		if err == nil {
			return nil
		}
		errorsSoFar = append(errorsSoFar, output...)
		progress := false
		for _, match := range compilerError.FindAllSubmatch(output, -1) {
			file := path.Join(dir, filepath.ToSlash(string(match[1])))
			if !ofTheRelease.MatchString(file) {
				continue
			}
			line, _ := strconv.Atoi(string(match[2])) // it has only digits
			removed, err := removeDeclaration(filepath.Join(tree, file), line)
			if err != nil {
				return err
			}
			progress = progress || removed != nil
			if f, ok := removed.(*ast.FuncDecl); ok && f.Recv == nil && decls.TestName.MatchString(f.Name.Name) {
				found[test{dir, f.Name.Name}] = &result{failed, fmt.Appendf(nil, "does not compile: %s\n%.1000s", match[0], errorsSoFar)}
			}
		}
		if !progress {
			return fmt.Errorf("%s does not compile: %w\n%s", dir, err, errorsSoFar)
		}
	}
}

// removeDeclaration replaces the declaration or import at a line with empty lines, and returns it, or nil.
func removeDeclaration(name string, line int) (ast.Node, error) {
	source, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var nodes []ast.Node
	for _, d := range file.Decls {
		group, ok := d.(*ast.GenDecl)
		if !ok || group.Tok != token.IMPORT || !group.Lparen.IsValid() {
			nodes = append(nodes, d)
			continue
		}
		for _, spec := range group.Specs {
			nodes = append(nodes, spec)
		}
	}
	for _, n := range nodes {
		from, to := files.Position(n.Pos()), files.Position(n.End())
		if from.Line <= line && line <= to.Line {
			empty := bytes.Repeat([]byte("\n"), to.Line-from.Line)
			return n, os.WriteFile(name, bytes.Join([][]byte{source[:from.Offset], source[to.Offset:]}, empty), 0o644)
		}
	}
	return nil, nil
}
