package report

import (
	"fmt"
	"io"
	"slices"
)

// Before is seglog in an earlier build, which took turns with this one.
const Before = Ours + ", before"

// Changes lists the rows in which seglog differs from the earlier build, if the run had one.
func (r *Run) Changes(w io.Writer) {
	const format = "%-14s %-48s %28s %28s  %s\n"
	spread := func(s *Summary) string {
		return fmt.Sprintf("%s (%s..%s)", number(s.Median), number(s.Min), number(s.Max))
	}
	compared, same := 0, 0
	for _, l := range r.Lines() {
		i := slices.IndexFunc(l.Cells, func(c Cell) bool { return c.Store.Name == Before && c.Summary != nil })
		if i < 0 || l.Ours == nil || l.Ours.Summary == nil {
			continue
		}
		if compared++; compared == 1 {
			fmt.Fprintf(w, "\n"+format, "change", "row", "before", "now", "unit")
		}
		if word := change(*l.Cells[i].Summary, *l.Ours.Summary, l.Higher); word != "" {
			fmt.Fprintf(w, format, word, l.ID, spread(l.Cells[i].Summary), spread(l.Ours.Summary), l.Unit)
		} else {
			same++
		}
	}
	if compared > 0 {
		fmt.Fprintf(w, "%d of %d rows are the same within their noise\n", same, compared)
	}
}

// change is sure if the medians differ by 5 % and the ranges do not overlap. By chance five
// repetitions all lose against five others once in 252 times.
func change(before, now Summary, higher bool) string {
	low, high := min(before.Median, now.Median), max(before.Median, now.Median)
	apart := (now.Min > before.Max || now.Max < before.Min) && min(before.N, now.N) >= 3
	better := now.Median > before.Median == higher
	switch {
	case high <= 1.05*low || high == low:
		return ""
	case apart && better:
		return "better"
	case apart:
		return "WORSE"
	case !better && high > 1.2*low:
		return "perhaps worse"
	}
	return ""
}

// Contenders returns the pairs of store and workload in which a peer's speed is within a factor
// of the best peer's, or of the best that loses nothing. Sizes and counts hardly vary.
func (r *Run) Contenders(factor float64) map[[2]string]bool {
	found := map[[2]string]bool{}
	for _, l := range r.Lines() {
		if slices.Contains([]string{"anon", "rss", "bytes", "bytes/rec", "stale", "lost", "freed", "allocs/op"}, l.Figure) {
			continue
		}
		for _, c := range l.Cells {
			for _, best := range []*Cell{l.Best, l.Safe} {
				if best == nil || c.Summary == nil || c.Store.Of != "" {
					continue
				}
				if ahead, _ := Factor(best.Summary.Median, c.Summary.Median, l.Higher); ahead <= factor {
					found[[2]string{c.Store.Name, l.Work}] = true
				}
			}
		}
	}
	return found
}
