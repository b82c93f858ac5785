package bench

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// A mark is one interval on a line of a space plot.
type mark struct {
	X, Y, Tail float64 // Y is the p50, and Tail the p99
	Title      string
}

// series lists the lines of a space plot, each with the name suffix of its workload.
var series = []struct{ suffix, name, color string }{
	{"no-index", "no index", "#777"},
	{"disk", "from the disk", "#d9822b"},
	{"sparse", "sparse index", "#2b6cb0"},
	{"random", "position cache", "#2f855a"},
}

// spacePlots draws the time of a lookup at each interval, by offset and by time. The labels have the space that it takes.
func spacePlots(page *Page) (all []plot) {
	for _, k := range kinds {
		var of []*Result
		for _, s := range series {
			of = append(of, page.measured(k.prefix+s.suffix)...)
		}
		if slices.ContainsFunc(of, func(r *Result) bool { return r.Interval > 0 }) {
			all = append(all, spacePlot(page, k.title, k.prefix, of))
		}
	}
	return all
}

func spacePlot(page *Page, title, prefix string, of []*Result) plot {
	p := plot{Title: title, Width: 560, Height: 260}
	var times []float64
	indexBytes := map[int64]int64{}
	for _, r := range of {
		times = append(times, r.percentile(50), r.percentile(99))
		if r.Interval > 0 {
			indexBytes[r.Interval] = r.IndexBytes
		}
	}
	intervals := slices.Sorted(maps.Keys(indexBytes))
	time := newLogAxis(10, times)
	step := p.Width / float64(len(intervals))
	x := func(interval int64) float64 {
		return math.Round(step * (0.5 + float64(slices.Index(intervals, interval))))
	}
	y := func(ns float64) float64 { return math.Round(p.Height * (1 - time.share(ns))) }
	const labelWidth = 52
	for i := 0; i < len(intervals); i += int(math.Ceil(labelWidth / step)) {
		p.Across = append(p.Across, tick{x(intervals[i]), IntervalText(intervals[i])})
		p.Shares = append(p.Shares, tick{x(intervals[i]), page.Copy.share(indexBytes[intervals[i]])})
	}
	for _, ns := range time.powers() {
		p.Up = append(p.Up, tick{y(ns), whole(Duration(ns))})
	}
	for _, s := range series {
		l := line{Name: s.name, Color: s.color, Y: 12 + 18*float64(len(p.Lines))}
		results := page.measured(prefix + s.suffix)
		for _, r := range results {
			m := mark{X: x(r.Interval), Y: y(r.percentile(50)), Tail: y(r.percentile(99))}
			if r.Interval == 0 {
				l.Points = fmt.Sprintf("0,%v %v,%v", m.Y, p.Width, m.Y)
				continue
			}
			m.Title = fmt.Sprintf("%s: p50 %s, p99 %s", IntervalText(r.Interval), Duration(r.percentile(50)), Duration(r.percentile(99)))
			l.Points += fmt.Sprintf("%v,%v ", m.X, m.Y)
			l.Marks = append(l.Marks, m)
		}
		if len(results) > 0 {
			p.Lines = append(p.Lines, l)
		}
	}
	return p
}

// logAxis is a logarithmic axis from base^low to base^high.
type logAxis struct{ base, low, high float64 }

func newLogAxis(base float64, values []float64) logAxis {
	a := logAxis{base: base}
	a.low = math.Floor(a.log(slices.Min(values)))
	a.high = math.Floor(a.log(slices.Max(values))) + 1
	return a
}

func (a logAxis) log(v float64) float64 { return math.Log(max(1, v)) / math.Log(a.base) }

// share returns the place of v on the axis, from 0 to 1.
func (a logAxis) share(v float64) float64 { return (a.log(v) - a.low) / (a.high - a.low) }

func (a logAxis) powers() (all []float64) {
	for n := a.low; n <= a.high; n++ {
		all = append(all, math.Pow(a.base, n))
	}
	return all
}
