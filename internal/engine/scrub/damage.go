package scrub

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
)

// place is an offset in a partition.
type place struct {
	Partition
	Offset int64 `json:"offset"`
}

// Damage describes a damaged segment.
type Damage struct {
	Partition
	Offset  int64     `json:"offset"` // the segment's base offset
	Problem string    `json:"problem"`
	Found   time.Time `json:"found"`
}

func (d Damage) place() place { return place{d.Partition, d.Offset} }

// RepairCommand returns the command line that repairs a partition.
func RepairCommand(path string) string { return logfiles.RepairCommand(path) }

type finding struct {
	Damage
	// current reports whether the segment is still the one that was found damaged. It is nil for a
	// finding of an earlier process.
	current func() bool
	retryAt time.Time // after a check that failed
}

const (
	// maxFindings bounds the memory and the state file. A later round finds the remaining damage.
	maxFindings = 10_000
	// maxProblem bounds the text of a finding, in bytes.
	maxProblem = 1000
	// watchInterval is how soon Watch notices that a damaged segment has changed.
	watchInterval = 250 * time.Millisecond
	// retryInterval is the pause after a damaged segment could not be checked again.
	retryInterval = time.Minute
)

// Report adds a segment to the list of damage. Once current returns false, the segment is checked
// again. Report does no I/O.
func (s *Scrubber) Report(d Damage, current func() bool) {
	d.Found, d.Problem = time.Now().UTC().Round(0), d.Problem[:min(len(d.Problem), maxProblem)]
	s.mu.Lock()
	known := s.damage[d.place()]
	added := known == nil && len(s.damage) < maxFindings
	if known != nil {
		known.current = current
	} else if added {
		s.damage[d.place()], s.unsaved = &finding{Damage: d, current: current}, true
	}
	s.mu.Unlock()
	if added {
		waiting.Nudge(s.changed)
		s.opts.Found(d)
	}
}

func (s *Scrubber) clear(at place) {
	s.mu.Lock()
	known := s.damage[at]
	delete(s.damage, at)
	s.unsaved = s.unsaved || known != nil
	s.mu.Unlock()
	if known != nil {
		s.opts.Cleared(known.Damage)
	}
}

// Damage lists the damaged segments, sorted by partition and offset.
func (s *Scrubber) Damage() []Damage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.damageLocked()
}

func (s *Scrubber) damageLocked() (all []Damage) {
	for _, f := range s.damage {
		all = append(all, f.Damage)
	}
	slices.SortFunc(all, func(a, b Damage) int { return cmp.Or(a.compare(b.Partition), cmp.Compare(a.Offset, b.Offset)) })
	return all
}

// Watch keeps the list of damage up to date and saved, until ctx ends. It sleeps while the list is empty.
func (s *Scrubber) Watch(ctx context.Context) {
	for saveAt := time.Now(); ctx.Err() == nil; {
		remaining := s.Recheck(ctx)
		if !time.Now().Before(saveAt) && s.saveDamage() != nil {
			saveAt = time.Now().Add(retryInterval)
		}
		var tick <-chan time.Time
		if remaining > 0 {
			tick = time.After(watchInterval)
		}
		select {
		case <-tick:
		case <-s.changed:
		case <-ctx.Done():
		}
	}
	_ = s.saveDamage() // Options.Failed has had the error
}

// Recheck checks the damaged segments again that have changed, or whose log was opened again, as after
// a repair. An operator waits for the result, so the rate is not limited. Recheck returns the number
// of segments that remain in the list.
func (s *Scrubber) Recheck(ctx context.Context) (remaining int) {
	var due []place
	s.mu.Lock()
	for at, f := range s.damage {
		if (f.current == nil || !f.current()) && !time.Now().Before(f.retryAt) {
			due = append(due, at)
		}
	}
	s.mu.Unlock()
	for _, at := range due {
		if ctx.Err() == nil {
			s.recheck(ctx, at)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.damage)
}

func (s *Scrubber) recheck(ctx context.Context, at place) {
	seg, err := s.opts.Logs.Segment(at.Partition, at.Offset)
	if err == nil && seg.Base <= at.Offset { // otherwise the segment was removed or offloaded
		seg, err = s.visit(ctx, at, &waiting.Pace{})
	}
	switch {
	case errors.Is(err, ErrGone), err == nil && seg.Base != at.Offset:
		s.clear(at)
	case err != nil && ctx.Err() == nil && !errors.Is(err, ErrUnavailable) && !errors.Is(err, errChanged):
		s.mu.Lock()
		defer s.mu.Unlock()
		if f := s.damage[at]; f != nil {
			f.retryAt = time.Now().Add(retryInterval)
		}
	}
}
