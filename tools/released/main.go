// Command released runs the tests of a release, unchanged, against the code of the working tree.
//
//	released [-run PATTERN] [-changed] VERSION [PACKAGE...]
//
// Run it in the root of the repository. It fails if a test fails or does not compile, unless .ci/differences lists
// that test, and if a listed test passes. Without packages it runs all that test the product as a user does.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// attempts is how often a test of the kind "timing" may run until it passes.
const attempts = 3

type options struct {
	root        string // the repository
	version     string
	packages    []string // directories below root; empty means all
	pattern     string
	changed     bool
	part, parts int
	work        string
}

func main() {
	o := options{root: "."}
	flag.StringVar(&o.pattern, "run", "", "run only the tests that match this pattern")
	flag.BoolVar(&o.changed, "changed", false, "skip the tests that the working tree has too, with the same helpers and data")
	flag.IntVar(&o.part, "part", 1, "run this part of the packages")
	flag.IntVar(&o.parts, "parts", 1, "the number of parts")
	flag.StringVar(&o.work, "work", "", "put the combined tree in the folder seglog of this directory, so that a second run compiles less")
	flag.Parse()
	if flag.NArg() == 0 || o.part < 1 || o.part > o.parts {
		fmt.Fprintln(os.Stderr, "usage: released [flags] VERSION [PACKAGE...]")
		os.Exit(2)
	}
	o.version = flag.Arg(0)
	o.packages = flag.Args()[1:]
	if err := run(o, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(o options, out io.Writer) error {
	commits, err := readReleases(o.root)
	if err != nil {
		return err
	}
	if commits[o.version] == "" {
		return fmt.Errorf(".ci/releases has no version %s", o.version)
	}
	listed, err := readDifferences(o.root, o.version, commits)
	if err != nil {
		return err
	}
	accepted, flaky := listed.accepted, listed.flaky
	if o.work == "" {
		o.work, err = os.MkdirTemp("", "released")
		if err != nil {
			return err
		}
		defer os.RemoveAll(o.work)
	}
	tree := filepath.Join(o.work, "seglog")
	all, err := combine(o.root, o.version, commits[o.version], tree)
	if err != nil {
		return err
	}
	chosen, err := o.choose(all)
	if err != nil {
		return err
	}
	var unchanged map[string][]string
	if o.changed {
		equivalents, err := readEquivalents(o.root, o.version)
		if err != nil {
			return err
		}
		var whole []string
		if unchanged, whole, err = unchangedTests(o.root, tree, equivalents); err != nil {
			return err
		}
		chosen = slices.DeleteFunc(slices.Clone(chosen), func(dir string) bool {
			mustFail := slices.ContainsFunc(accepted, func(t test) bool { return t.dir == dir })
			return slices.Contains(whole, dir) && !mustFail
		})
	}
	skip := map[string][]string{}
	maps.Copy(skip, unchanged)
	for _, t := range listed.hanging {
		skip[t.dir] = append(skip[t.dir], t.name)
	}
	report := func(some results) {
		for _, t := range unlisted(some, accepted) {
			fmt.Fprintf(out, "--- FAIL: %s\n%s\n", t, excerpt(some[t].output))
		}
	}
	found, err := runTests(tree, chosen, o.pattern, slices.Concat(accepted, flaky), skip, out, report)
	if err != nil {
		return err
	}
	for _, t := range flaky {
		for n := 1; n < attempts && found[t] != nil && found[t].outcome == failed; n++ {
			again, err := runTests(tree, []string{t.dir}, "^"+t.name+"$", nil, nil, out, report)
			if err != nil {
				return err
			}
			maps.Copy(found, again)
		}
	}
	accepted = slices.DeleteFunc(accepted, func(t test) bool {
		inOtherPart := slices.Contains(all, t.dir) && !slices.Contains(chosen, t.dir)
		notMatched := o.pattern != "" && found[t] == nil
		wasFast := slices.Contains(listed.either, t) && !slices.Contains(found.with(failed), t)
		return inOtherPart || notMatched || wasFast
	})
	fmt.Fprintf(out, "%s: %d tests passed, %d failed, %d were skipped\n", o.version, found.count(passed), found.count(failed), found.count(skipped))
	if found.count(passed)+found.count(failed) == 0 && len(unchanged) == 0 {
		return errors.New("no test has run")
	}
	return compare(found, accepted)
}

// choose returns the packages of this run.
func (o options) choose(all []string) (chosen []string, _ error) {
	for _, dir := range o.packages {
		dir = filepath.ToSlash(filepath.Clean(dir))
		if !slices.Contains(all, dir) {
			return nil, fmt.Errorf("%s is not one of these packages: %s", dir, strings.Join(all, " "))
		}
		chosen = append(chosen, dir)
	}
	if len(chosen) > 0 {
		return chosen, nil
	}
	for i := o.part - 1; i < len(all); i += o.parts {
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}
