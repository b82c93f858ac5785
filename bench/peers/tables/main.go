//go:build linux

// Command tables measures a table beside a Go map, bbolt and NATS' key-value store, and jobs for later and keys that expire
// beside those of NATS. docs/reference/benchmarks.md#tables-and-jobs-for-later has the method and the figures.
//
//	go run ./tables [-dir DIR] [-rounds 3] [-keys 1000000] [-jobs 100000] [-only REGEXP]
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

func main() {
	if i, isTrial := os.LookupEnv(trialVariable); isTrial {
		runTrial(i)
	}
	dir := flag.String("dir", os.TempDir(), "a directory on the disk to measure")
	rounds := flag.Int("rounds", 3, "rounds, in which the stores take turns")
	keys := flag.Int("keys", 1_000_000, "keys in a table")
	jobs := flag.Int("jobs", 100_000, "jobs, and keys that expire; NATS needs many minutes for a million")
	only := flag.String("only", "", "run only the trials whose names match, such as 'keys/seglog' or 'jobs/'")
	flag.Parse()
	if err := run(os.Stdout, *dir, *rounds, *keys, *jobs, *only); err != nil {
		fmt.Fprintln(os.Stderr, "tables:", err)
		os.Exit(1)
	}
}

var stores = []string{"seglog", "Go map", "bbolt", "NATS"}

// A trial measures one store once, in an empty directory, and checks each result.
type trial struct {
	work, store string
	do          func(dir string, n int, report reporter) error
}

var trials = slices.Concat(keyTrials, timeTrials)

// trialVariable gives a process the index of its trial, its size and its directory. Each trial has a process of its own,
// because a closed store can leave objects in the heap for a while.
const trialVariable = "TABLES_TRIAL"

// runTrial prints a line for each figure, and exits.
func runTrial(arguments string) {
	var i, n int
	var dir string
	_, err := fmt.Sscanf(arguments, "%d %d %q", &i, &n, &dir)
	if err == nil {
		err = trials[i].do(dir, n, func(row string, value float64) { fmt.Printf("%q %g\n", row, value) })
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func startTrial(i, n int, dir string, report reporter) error {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env, cmd.Stderr = append(os.Environ(), fmt.Sprintf("%s=%d %d %q", trialVariable, i, n, dir)), os.Stderr
	out, err := cmd.Output()
	for line := range strings.Lines(string(out)) {
		var row string
		var value float64
		_, bad := fmt.Sscanf(line, "%q %g", &row, &value)
		err = errors.Join(err, bad)
		report(row, value)
	}
	return err
}

type reporter func(row string, value float64)

func run(out io.Writer, parent string, rounds, keys, jobs int, only string) error {
	selected, err := regexp.Compile(only)
	if err != nil || rounds < 1 || min(keys, jobs) < 1000 {
		return errors.Join(err, errors.New("want a regular expression, at least 1 round and 1000 keys and jobs"))
	}
	var rows []string
	values := map[[2]string][]float64{}
	for range rounds {
		for i, t := range trials {
			if !selected.MatchString(t.work + "/" + t.store) {
				continue
			}
			dir, err := os.MkdirTemp(parent, "tables")
			if err != nil {
				return err
			}
			n := jobs
			if t.work == "keys" {
				n = keys
			}
			err = startTrial(i, n, dir, func(row string, value float64) {
				if !slices.Contains(rows, row) {
					rows = append(rows, row)
				}
				values[[2]string{row, t.store}] = append(values[[2]string{row, t.store}], value)
			})
			if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
				return fmt.Errorf("%s/%s: %w", t.work, t.store, err)
			}
		}
	}
	fmt.Fprintf(out, "| | %s |\n| --- |%s\n", strings.Join(stores, " | "), strings.Repeat(" ---: |", len(stores)))
	for _, row := range rows {
		fmt.Fprintf(out, "| %s |", row)
		for _, store := range stores {
			fmt.Fprintf(out, " %s |", median(values[[2]string{row, store}]))
		}
		fmt.Fprintln(out)
	}
	return nil
}

// median has three significant digits.
func median(values []float64) string {
	if len(values) == 0 {
		return ""
	}
	slices.Sort(values)
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", values[len(values)/2]), 64)
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// heap returns the bytes of the reachable objects.
func heap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}
