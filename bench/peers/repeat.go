//go:build unix

package main

import (
	"slices"
	"strings"

	"github.com/seglog/seglog/bench/peers/report"
	"github.com/seglog/seglog/bench/peers/work"
)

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
