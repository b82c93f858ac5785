package main

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/tools/internal/decls"
)

// This file finds the tests of a release that the working tree has too, with the same helpers and data, in the same
// directory or in another one. Today's tests cover those. It follows names and not types, so it may call a test changed
// that is not.

// unchangedTests returns the unchanged tests of each package. tree has the files of the release, and root today's.
// A package in which all tests are unchanged is also in `whole`.
func unchangedTests(root, tree string, equivalents []equivalent) (tests map[string][]string, whole []string, _ error) {
	old, oldData, err := declarationsIn(tree)
	if err != nil {
		return nil, nil, err
	}
	current, _, err := declarationsIn(root)
	if err != nil {
		return nil, nil, err
	}
	current, err = withEquivalents(current, old, equivalents)
	if err != nil {
		return nil, nil, err
	}
	where := places{then: directoriesOf(old), now: directoriesOf(current)}

	changed := changes{}
	for _, name := range oldData {
		if !sameFile(filepath.Join(root, name), filepath.Join(tree, name)) {
			owner, _, _ := strings.Cut("./"+name, "/"+decls.DataDir+"/")
			changed.add(decls.Decl{Dir: path.Clean(owner), Names: []string{decls.DataDir}, Shared: owner == "."})
		}
	}
	shared := slices.DeleteFunc(slices.Clone(old), func(d decls.Decl) bool { return !d.Shared })
	changed.spread(shared, func(d decls.Decl) bool { return where.has(d.Dir, d) })

	packages := map[string][]decls.Decl{}
	for _, d := range old {
		if !d.Shared {
			packages[d.Dir] = append(packages[d.Dir], d)
		}
	}
	tests = map[string][]string{}
	for dir, all := range packages {
		hasData := slices.ContainsFunc(oldData, func(name string) bool { return strings.HasPrefix(name, path.Join(dir, decls.DataDir)+"/") })
		unchanged, of := unchangedInPackage(dir, all, hasData, changed, where)
		if len(unchanged) > 0 {
			tests[dir] = unchanged
		}
		if len(unchanged) > 0 && len(unchanged) == of {
			whole = append(whole, dir)
		}
	}
	return tests, whole, nil
}

// unchangedInPackage returns the unchanged tests among the declarations of the release's directory dir, and the number
// of all its tests. A test that has moved is unchanged if its new directory has all its helpers too.
func unchangedInPackage(dir string, all []decls.Decl, hasData bool, outside changes, where places) (unchanged []string, of int) {
	homes := map[string]bool{dir: true}
	names := map[string]bool{}
	for _, d := range all {
		if !d.IsTest() {
			continue
		}
		of++
		if !where.has(dir, d) {
			for _, home := range where.now[d.Source] {
				homes[home] = true
			}
		}
	}
	for home := range homes {
		changed := maps.Clone(outside)
		changed[dir] = slices.Clone(changed[dir])
		if hasData && home != dir { // the same path names another file there
			changed.add(decls.Decl{Dir: dir, Names: []string{decls.DataDir}})
		}
		left := changed.spread(all, func(d decls.Decl) bool { return where.has(home, d) })
		for _, d := range left {
			if d.IsTest() && !changed.inSetup(dir) {
				names[d.Names[0]] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(names)), of
}

// places has the directories in which each source stands, in the release and today.
type places struct{ then, now map[string][]string }

func directoriesOf(all []decls.Decl) map[string][]string {
	dirs := map[string][]string{}
	for _, d := range all {
		dirs[d.Source] = append(dirs[d.Source], d.Dir)
	}
	return dirs
}

// has reports whether today's directory dir has the release's declaration d. If dir already had a test with the same
// source, then that is a test of another package, and d has not moved there.
func (p places) has(dir string, d decls.Decl) bool {
	twin := dir != d.Dir && d.IsTest() && slices.Contains(p.then[d.Source], dir)
	return !twin && slices.Contains(p.now[d.Source], dir)
}

// changes has the changed names of each directory. Those that other packages can import are also under "", with the
// name of their package, and so is the data of the root.
type changes map[string][]string

func (c changes) add(d decls.Decl) {
	c[d.Dir] = append(c[d.Dir], d.Names...)
	for _, name := range d.Names {
		switch {
		case d.Shared && name == decls.DataDir:
			c[""] = append(c[""], name)
		case d.Shared:
			c[""] = append(c[""], path.Base(d.Dir)+"."+name)
		}
	}
}

// spread adds the declarations that are not kept, and all that use them. It returns the others.
func (c changes) spread(all []decls.Decl, kept func(decls.Decl) bool) []decls.Decl {
	left := slices.Clone(all)
	for before := -1; before != len(left); {
		before = len(left)
		left = slices.DeleteFunc(left, func(d decls.Decl) bool {
			if kept(d) && !c.affect(d) {
				return false
			}
			c.add(d)
			return true
		})
	}
	return left
}

// affect reports whether d uses a changed name.
func (c changes) affect(d decls.Decl) bool {
	used := func(name string) bool { return d.Uses[name] }
	return slices.ContainsFunc(c[d.Dir], used) || slices.ContainsFunc(c[""], used)
}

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
func declarationsIn(top string) (all []decls.Decl, dataFiles []string, _ error) {
	err := fs.WalkDir(os.DirFS(top), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || entry.IsDir() || !ofTheRelease.MatchString(name):
			return err
		case strings.Contains("/"+name, "/"+decls.DataDir+"/"):
			dataFiles = append(dataFiles, name)
		case strings.HasSuffix(name, ".go"):
			some, err := decls.Parse(top, name)
			all = append(all, some...)
			return err
		}
		return nil
	})
	return all, dataFiles, err
}
