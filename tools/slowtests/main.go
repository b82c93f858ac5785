// Command slowtests prints the tests that may do more at the level slow than at the level quick, one on a line with its
// directory. All other tests would only repeat what "go test ./..." has run.
//
//	slowtests [-C REPOSITORY] DIRECTORY...
//
// It prints a test if that test, or a helper that it uses, names level.Slow or the variable SEGLOG_TESTS.
// If TestMain or an init function does, it prints all tests of the package.
package main

import (
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/seglog/seglog/tools/internal/decls"
)

// helpers has the packages that tests share.
const helpers = "internal/testkit"

func main() {
	log.SetFlags(0)
	root := flag.String("C", ".", "the root of the repository, from which the directories are named")
	flag.Parse()
	if flag.NArg() == 0 {
		log.Fatal("usage: slowtests [-C REPOSITORY] DIRECTORY...")
	}
	tests, err := slowTests(*root, flag.Args())
	if err != nil {
		log.Fatal(err)
	}
	if len(tests) == 0 {
		log.Fatal("no test depends on the level slow")
	}
	for _, test := range tests {
		fmt.Println(test)
	}
}

func slowTests(root string, dirs []string) (tests []string, _ error) {
	all, err := read(root, dirs)
	if err != nil {
		return nil, err
	}
	slow := slowNames(all)
	for _, d := range all {
		name := d.Names[0]
		if !d.IsTest() || name == "TestMain" {
			continue
		}
		if slices.ContainsFunc([]string{name, "TestMain", "init"}, func(name string) bool { return slices.Contains(slow[d.Dir], name) }) {
			tests = append(tests, "./"+d.Dir+" "+name)
		}
	}
	return tests, nil
}

// read returns the declarations of the shared helpers, and of the tests in dirs.
func read(root string, dirs []string) (all []decls.Decl, _ error) {
	top := os.DirFS(root)
	var files []string
	err := fs.WalkDir(top, helpers, func(name string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") {
			files = append(files, name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, dir := range dirs {
		some, err := fs.Glob(top, path.Join(dir, "*_test.go"))
		if err != nil {
			return nil, err
		}
		if len(some) == 0 {
			return nil, fmt.Errorf("%s has no tests", dir)
		}
		files = append(files, some...)
	}
	for _, name := range files {
		some, err := decls.Parse(root, name)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// slowNames returns, for each directory, the names whose declarations depend on the level slow.
func slowNames(all []decls.Decl) map[string][]string {
	local := map[string][]string{}
	imported := []string{"level.Slow"}
	left := slices.Clone(all)
	for before := -1; before != len(left); {
		before = len(left)
		left = slices.DeleteFunc(left, func(d decls.Decl) bool {
			used := func(name string) bool { return d.Uses[name] }
			// Package level reads the variable for every level, and its callers name the one that they ask for.
			readsVariable := d.Dir != helpers+"/level" && strings.Contains(d.Source, `"SEGLOG_TESTS"`)
			if !readsVariable && !slices.ContainsFunc(local[d.Dir], used) && !slices.ContainsFunc(imported, used) {
				return false
			}
			local[d.Dir] = append(local[d.Dir], d.Names...)
			for _, name := range d.Names {
				if d.Shared {
					imported = append(imported, path.Base(d.Dir)+"."+name)
				}
			}
			return true
		})
	}
	return local
}
