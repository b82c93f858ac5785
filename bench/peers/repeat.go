//go:build unix

package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seglog/seglog/bench/peers/report"
	"github.com/seglog/seglog/bench/peers/work"
)

// resumed gives r the results of the run that -resume names, and returns that run.
func (f flags) resumed(r *report.Run) (report.Run, error) {
	earlier, err := report.Read(f.resume)
	if err != nil {
		return report.Run{}, err
	}
	if a, b := earlier.Settings, r.Settings; a.Box != b.Box || a.Scale != b.Scale || a.Warm != b.Warm || earlier.Machine.CPU != r.Machine.CPU {
		return report.Run{}, fmt.Errorf("-resume: %s has another -box, -scale, -warm or processor", f.resume)
	}
	if r.Machine.Commit != earlier.Machine.Commit {
		r.Machine.Commit = earlier.Machine.Commit + ", then " + r.Machine.Commit
	}
	added := slices.DeleteFunc(r.Stores, func(s report.Store) bool {
		return slices.ContainsFunc(earlier.Stores, func(e report.Store) bool { return e.Name == s.Name })
	})
	r.Stores = append(earlier.Stores, added...)
	r.Results, r.Settings.Fewer = earlier.Results, true
	r.Settings.Reps = max(r.Settings.Reps, nextRepetition(earlier.Results))
	r.Settings.Command = earlier.Settings.Command + " && " + r.Settings.Command
	return *earlier, nil
}

// nextRepetition ignores the duels, which do all their repetitions first. Each repetition begins with the floors.
func nextRepetition(results []work.Result) (rep int) {
	for _, res := range results {
		if res.Store == work.Floors {
			rep = max(rep, res.Rep+1)
		}
	}
	return rep
}

// again returns whether a store is to do a workload in the next repetition.
func (f flags) again(r *report.Run) func(work.Spec, work.Work) bool {
	ran := map[[2]string]work.Result{}
	for _, res := range r.Results {
		ran[[2]string{res.Store, res.Work}] = res
	}
	near := r.Contenders(f.near)
	return func(s work.Spec, w work.Work) bool {
		key := [2]string{s.Name, w.ID}
		last, done := ran[key]
		switch {
		case len(s.Only) > 0 && !slices.ContainsFunc(s.Only, func(prefix string) bool { return strings.HasPrefix(w.ID, prefix) }):
			return false
		case !done:
			return true
		case last.Skipped != "":
			return false
		}
		return f.near == 0 || near[key] || s.Name == report.Ours || s.Name == report.Before || len(s.Only) > 0
	}
}

// withTheirLogs returns the wanted workloads, and those that make the logs which they read.
func withTheirLogs(all []work.Work, wanted func(work.Work) bool) (works []work.Work) {
	for _, w := range all {
		needed := func(other work.Work) bool { return w.Makes && other.Log == w.Log && wanted(other) }
		if wanted(w) || slices.ContainsFunc(all, needed) {
			works = append(works, w)
		}
	}
	return works
}
