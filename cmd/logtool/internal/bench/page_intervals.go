package bench

import (
	"fmt"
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

// spacePlots draws the size of the indexes against the time of a lookup, by offset and by time.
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
	var sizes, times []float64
	for _, r := range of {
		times = append(times, r.percentile(50), r.percentile(99))
		if r.Interval > 0 {
			sizes = append(sizes, float64(r.IndexBytes))
		}
	}
	space, time := newLogAxis(4, sizes), newLogAxis(10, times)
	x := func(bytes float64) float64 { return math.Round(p.Width * space.share(bytes)) }
	y := func(ns float64) float64 { return math.Round(p.Height * (1 - time.share(ns))) }
	for _, bytes := range space.powers() {
		p.Across = append(p.Across, tick{x(bytes), IntervalText(int64(bytes))})
	}
	for _, ns := range time.powers() {
		p.Up = append(p.Up, tick{y(ns), whole(Duration(ns))})
	}
	for _, s := range series {
		l := line{Name: s.name, Color: s.color, Y: 12 + 18*float64(len(p.Lines))}
		results := page.measured(prefix + s.suffix)
		for _, r := range results {
			m := mark{X: x(float64(r.IndexBytes)), Y: y(r.percentile(50)), Tail: y(r.percentile(99))}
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
		if len(l.Marks) > 0 {
			p.Top = intervalLabels(results, l.Marks)
		}
	}
	return p
}

// intervalLabels names the intervals of a line. Those whose labels would overlap share one.
func intervalLabels(results []*Result, marks []mark) (labels []tick) {
	const labelWidth = 44
	var first string
	for i, r := range results {
		text := IntervalText(r.Interval)
		if n := len(labels); n > 0 && math.Abs(labels[n-1].At-marks[i].X) < labelWidth {
			labels[n-1].Text = first + " to " + text
			continue
		}
		first = text
		labels = append(labels, tick{marks[i].X, text})
	}
	return labels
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
