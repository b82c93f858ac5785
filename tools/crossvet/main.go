// Crossvet checks packages and their tests for the GOOS and GOARCH of its environment: types,
// and those checks of go vet whose result depends on the system. It compiles nothing, so with
// an empty build cache it takes seconds where go vet takes a minute.
package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"runtime/debug"
	"strings"

	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/checker"
	"golang.org/x/tools/go/analysis/passes/asmdecl"
	"golang.org/x/tools/go/analysis/passes/atomicalign"
	"golang.org/x/tools/go/analysis/passes/copylock"
	"golang.org/x/tools/go/analysis/passes/shift"
	"golang.org/x/tools/go/analysis/passes/unsafeptr"
	"golang.org/x/tools/go/packages"
)

var checks = []*analysis.Analyzer{asmdecl.Analyzer, atomicalign.Analyzer, copylock.Analyzer, shift.Analyzer, unsafeptr.Analyzer}

func main() {
	log.SetFlags(0)
	debug.SetGCPercent(400) // nearly all that is loaded stays in use
	loaded, err := packages.Load(&packages.Config{Mode: packages.LoadAllSyntax | packages.NeedModule, Tests: true, ParseFile: parse}, os.Args[1:]...)
	if err != nil {
		log.Fatal(err)
	}
	if len(loaded) == 0 || packages.PrintErrors(loaded) > 0 {
		log.Fatalf("%s does not compile", strings.Join(os.Args[1:], " "))
	}
	graph, err := checker.Analyze(checks, loaded, nil)
	if err != nil {
		log.Fatal(err)
	}
	var findings strings.Builder
	if err := graph.PrintText(&findings, -1); err != nil {
		log.Fatal(err)
	}
	if findings.Len() > 0 {
		log.Fatal(findings.String())
	}
}

// parse leaves out the resolution of names, which the type checker does again.
func parse(files *token.FileSet, name string, source []byte) (*ast.File, error) {
	return parser.ParseFile(files, name, source, parser.ParseComments|parser.SkipObjectResolution)
}
