package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// kinds are the only reasons for which the test of a release may fail.
var kinds = []string{"corrected:", "wording:", "internal:", "timing:", "clock:", "hangs:"}

// readTable returns the fields of each line of a file in .ci, without the comments.
func readTable(root, name string, columns int) (rows [][]string, _ error) {
	data, err := os.ReadFile(filepath.Join(root, ".ci", name))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if len(fields) < columns {
			return nil, fmt.Errorf(".ci/%s: want %d columns in %q", name, columns, line)
		}
		rows = append(rows, fields)
	}
	return rows, nil
}

// readReleases returns the commit of each version.
func readReleases(root string) (map[string]string, error) {
	rows, err := readTable(root, "releases", 2)
	commits := map[string]string{}
	for _, row := range rows {
		commits[row[1]] = row[0]
	}
	return commits, err
}

// differences are the tests of one version that .ci/differences lists.
type differences struct {
	accepted []test // they must fail, unless they are also in `either`
	either   []test // they fail only on a slow run
	flaky    []test // they must pass in one of several runs
	hanging  []test // they are not run
}

func readDifferences(root, version string, commits map[string]string) (d differences, _ error) {
	rows, err := readTable(root, "differences", 5)
	for _, row := range rows {
		t := test{row[1], row[2]}
		if !slices.Contains(kinds, row[3]) {
			return d, fmt.Errorf(".ci/differences: the reason for %s must begin with one of %q", t, kinds)
		}
		for v := range strings.SplitSeq(row[0], ",") {
			if commits[v] == "" {
				return d, fmt.Errorf(".ci/differences: %s is not a release", v)
			}
			if v != version {
				continue
			}
			switch row[3] {
			case "timing:":
				d.flaky = append(d.flaky, t)
			case "hangs:":
				d.hanging = append(d.hanging, t)
			case "clock:":
				d.either = append(d.either, t)
				fallthrough
			default:
				d.accepted = append(d.accepted, t)
			}
		}
	}
	return d, err
}

// with returns the tests that have an outcome, in order.
func (all results) with(outcome string) (tests []test) {
	for t, r := range all {
		if r.outcome == outcome {
			tests = append(tests, t)
		}
	}
	slices.SortFunc(tests, func(a, b test) int { return strings.Compare(a.String(), b.String()) })
	return tests
}

// unlisted returns the failures that are not accepted. A subtest stands for its parent.
func unlisted(found results, accepted []test) (tests []test) {
	failures := found.with(failed)
	for _, t := range failures {
		bySubtest := slices.ContainsFunc(failures, func(other test) bool { return other != t && t.includes(other) })
		if !bySubtest && !anyIncludes(accepted, t) {
			tests = append(tests, t)
		}
	}
	return tests
}

// compare returns an error for each failure that is not accepted, and for each entry that is not needed.
func compare(found results, accepted []test) error {
	failures, skips := found.with(failed), found.with(skipped)
	var errs []error
	for _, t := range unlisted(found, accepted) {
		errs = append(errs, fmt.Errorf("--- FAIL: %s, which .ci/differences does not list", t))
	}
	for _, t := range accepted {
		if !slices.Contains(failures, t) && !anyIncludes(skips, t) {
			errs = append(errs, fmt.Errorf("--- FAIL: %s passes or does not exist; remove it from .ci/differences", t))
		}
	}
	return errors.Join(errs...)
}

func anyIncludes(tests []test, t test) bool {
	return slices.ContainsFunc(tests, func(parent test) bool { return parent.includes(t) })
}
