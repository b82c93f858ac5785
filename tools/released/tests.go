package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// test names a test or a subtest.
type test struct{ dir, name string }

func (t test) String() string { return t.dir + " " + t.name }

// includes reports whether other is t or one of its subtests.
func (t test) includes(other test) bool {
	return t.dir == other.dir && strings.HasPrefix(other.name+"/", t.name+"/")
}

func (t test) isSubtest() bool { return strings.Contains(t.name, "/") }

// The outcomes of a test, as test2json names them.
const passed, failed, skipped = "pass", "fail", "skip"

type result struct {
	outcome string // "" until the test ends
	output  []byte
}

type results map[test]*result

func (all results) count(outcome string) (n int) {
	for t, r := range all {
		if r.outcome == outcome && !t.isSubtest() {
			n++
		}
	}
	return n
}

// runTests compiles one package at a time, because that may edit helpers which they share. The tests run concurrently.
// It skips the tests that `skip` lists for a package, and calls done with the results of each package.
func runTests(tree string, packages []string, pattern string, accepted []test, skip map[string][]string, out io.Writer, done func(results)) (results, error) {
	tree, err := filepath.Abs(tree)
	if err != nil {
		return nil, err
	}
	found := make([]results, len(packages))
	errs := make([]error, len(packages))
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	var running sync.WaitGroup
	for i, dir := range packages {
		slots <- struct{}{}
		began := time.Now()
		program := filepath.Join(tree, fmt.Sprintf("%d.test", i))
		found[i] = results{}
		errs[i] = compile(tree, dir, program, found[i])
		running.Go(func() {
			defer func() { <-slots }()
			defer os.Remove(program)
			if errs[i] == nil {
				errs[i] = runPackage(tree, dir, program, pattern, accepted, skip[dir], found[i])
			}
			fmt.Fprintf(out, "%-28s %4d passed %3d failed %5.0f s\n", dir, found[i].count(passed), found[i].count(failed), time.Since(began).Seconds())
			done(found[i])
		})
	}
	running.Wait()
	all := results{}
	for _, some := range found {
		maps.Copy(all, some)
	}
	return all, errors.Join(errs...)
}

// runPackage runs a test program. Without a pattern, each test that is expected to fail gets a process of its own,
// because it can leave goroutines behind that panic during another test.
func runPackage(tree, dir, program, pattern string, accepted []test, skip []string, found results) error {
	var ended []string
	for _, t := range accepted {
		name, _, _ := strings.Cut(t.name, "/")
		if pattern != "" || t.dir != dir || slices.Contains(ended, name) {
			continue
		}
		if err := runRemaining(tree, dir, program, "^"+name+"$", nil, found); err != nil {
			return err
		}
		ended = append(ended, name)
	}
	return runRemaining(tree, dir, program, pattern, append(ended, skip...), found)
}

// runRemaining runs the tests that match the pattern and have not ended. A failure may be a panic, which ends the
// program, so it then starts the program again.
func runRemaining(tree, dir, program, pattern string, ended []string, found results) error {
	for {
		cmd := exec.Command("go", "tool", "test2json", program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=30m",
			"-test.run="+pattern, "-test.skip=^("+strings.Join(ended, "|")+")$")
		cmd.Dir = filepath.Join(tree, dir)
		events, exit := cmd.Output()
		now, output, err := parseEvents(dir, events)
		if err != nil {
			return err
		}
		maps.Copy(found, now)
		if exit == nil {
			return nil
		}
		if now.count(failed) == 0 {
			return fmt.Errorf("--- FAIL: %s, outside a test: %w\n%s", dir, exit, excerpt(output))
		}
		for t, r := range now {
			if r.outcome != "" && !t.isSubtest() {
				ended = append(ended, t.name)
			}
		}
	}
}

// excerpt returns the start of a panic's report, or else the end of the output.
func excerpt(output []byte) []byte {
	const most = 3000
	if i := bytes.Index(output, []byte("panic: ")); i >= 0 {
		return output[i:min(i+most, len(output))]
	}
	return output[max(0, len(output)-most):]
}

func parseEvents(dir string, events []byte) (found results, output []byte, _ error) {
	found = results{}
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test, Output string }
		if err := json.Unmarshal(line, &e); err != nil {
			return nil, nil, fmt.Errorf("%s: %w", dir, err)
		}
		output = append(output, e.Output...)
		if e.Test == "" {
			continue
		}
		t := test{dir, e.Test}
		if found[t] == nil {
			found[t] = new(result)
		}
		found[t].output = append(found[t].output, e.Output...)
		if slices.Contains([]string{passed, failed, skipped}, e.Action) {
			found[t].outcome = e.Action
		}
		if top, _, _ := strings.Cut(e.Test, "/"); e.Action == failed { // a panic may come before the parent's result
			found[test{dir, top}].outcome = failed
		}
	}
	return found, output, nil
}
