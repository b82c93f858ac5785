//go:build unix

package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// job is a line of .ci/list.
type job struct {
	Name    string
	Minutes int
}

// attempt is one run of a job to its end. An interrupted run is not recorded.
type attempt struct {
	Round   int
	Commit  string
	Seed    int
	End     time.Time
	Seconds float64
}

// result has the latest pass and the latest failure of a job, of any round.
type result struct {
	Pass       attempt `json:",omitzero"`
	Failure    attempt `json:",omitzero"`
	LastFailed bool
}

// round is the saved state.
type round struct {
	Number  int
	Commit  string
	Seed    int
	Jobs    []job
	Results map[string]result
}

// outcome is the state of a job in the current round.
type outcome string

const (
	notRun outcome = "left"
	passed outcome = "passed"
	failed outcome = "failed"
	flaky  outcome = "flaky" // it passed after a failure with the same commit and seed, so it needs a fix
)

func (r *round) startNext() {
	r.Number++
	r.Seed = 1 + rand.IntN(1e9)
}

func (r *round) record(j job, ok bool, a attempt) {
	res := r.Results[j.Name]
	if ok {
		res.Pass = a
	} else {
		res.Failure = a
	}
	res.LastFailed = !ok
	r.Results[j.Name] = res
}

func (r *round) outcome(j job) outcome {
	res, known := r.Results[j.Name]
	switch {
	case res.LastFailed:
		return failed
	case !known || res.Pass.Round != r.Number:
		return notRun
	case res.Failure.Round == r.Number && res.Failure.Commit == res.Pass.Commit:
		return flaky
	}
	return passed
}

func (r *round) estimate(j job) time.Duration {
	if pass := r.Results[j.Name].Pass; pass.Round > 0 {
		return time.Duration(pass.Seconds * float64(time.Second))
	}
	return time.Duration(j.Minutes) * time.Minute
}

// left returns the jobs that keep the round from being complete.
func (r *round) left() []job {
	return slices.DeleteFunc(slices.Clone(r.Jobs), func(j job) bool { return r.outcome(j) == passed })
}

// selectJobs returns the jobs that the names select, or all jobs if there are no names.
func (r *round) selectJobs(names []string) ([]job, error) {
	if len(names) == 0 {
		return r.Jobs, nil
	}
	var selected []job
	for _, name := range names {
		matches := func(j job) bool { return strings.HasPrefix(j.Name+"-", name+"-") }
		if !slices.ContainsFunc(r.Jobs, matches) {
			return nil, fmt.Errorf("the round has no job %s; --status lists the jobs", name)
		}
		for _, j := range r.Jobs {
			if matches(j) && !slices.Contains(selected, j) {
				selected = append(selected, j)
			}
		}
	}
	return selected, nil
}

// pending returns the jobs to run, in order. With repeat, a pass on an earlier commit does not count.
func (r *round) pending(jobs []job, repeat bool) []job {
	var first, rest []job
	for _, j := range jobs {
		outcome := r.outcome(j)
		moved := r.Results[j.Name].Pass.Commit != r.Commit
		switch {
		case outcome == failed, outcome == flaky && moved:
			first = append(first, j)
		case outcome == notRun, repeat && moved:
			rest = append(rest, j)
		}
	}
	slices.SortStableFunc(rest, func(a, b job) int {
		return r.Results[a.Name].Pass.End.Compare(r.Results[b.Name].Pass.End)
	})
	return append(first, rest...)
}
