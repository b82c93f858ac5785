package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/bench/peers/work"
)

func (r *Run) markdown(w io.Writer, lines []Line) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	m := r.Machine
	p("# Benchmark results\n")
	p("Written by `bench/peers`. [The method](README.md) says how each row is measured, and what limits it.\n")
	p("| | |")
	p("| --- | --- |")
	p("| took | %v |", m.Took.Round(time.Second))
	p("| machine | %s |", m.line())
	p("| seglog | %s |", m.commit())
	p("| command | `%s` |", r.Settings.Command)
	p("| repetitions | up to %d, rates of %v, scale %g, %d MiB of memory touched before each process |", r.Settings.Reps, r.Settings.Box,
		r.Settings.Scale, r.Settings.Warm>>20)
	if r.Settings.Fewer {
		p("| fewer repetitions | for peers far from the best, and after the time limit; `rows.md` marks them |")
	}
	p("| other load | %s |\n", m.quiet())

	p("Figures are medians. The ratio says how many times better seglog is than the best peer: **below 1 it loses**.")
	p("A second setting of a store never counts as the best peer. `rows.md` has those settings, and the rows that are not comparable.")
	p("Gets follow a warm-up, unless a row says otherwise. In large or compressed batches they then come from the [position cache](../docs/reference/benchmarks.md#the-position-cache), which checks less.")
	lines = slices.DeleteFunc(slices.Clone(lines), func(l Line) bool { return l.NoBest || l.Group == lookups })
	for len(lines) > 0 {
		n := 1
		for n < len(lines) && lines[n].Group == lines[0].Group {
			n++
		}
		r.groupTable(w, lines[:n])
		lines = lines[n:]
	}

	cmp.Or(r.Lookups, r).lookupTable(w)

	p("\n## Floors\n")
	p("What the machine does without any store, in the same run.\n")
	p("| floor | unit | median | min | max |")
	p("| --- | --- | ---: | ---: | ---: |")
	for _, f := range r.floors() {
		p("| %s | %s | %s | %s | %s |", f.Title, f.Unit, number(f.Summary.Median), number(f.Summary.Min), number(f.Summary.Max))
	}

	storeTable(w, slices.DeleteFunc(slices.Clone(r.Stores), func(s Store) bool { return s.Of != "" }))
}

// storeTable says how each store is set up.
func storeTable(w io.Writer, stores []Store) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	p("\n## Stores\n")
	p("| store | version | set up |")
	p("| --- | --- | --- |")
	for _, s := range stores {
		title := s.Name
		if s.Module != "" && s.Module != s.Name {
			title += "<br>`" + s.Module + "`"
		}
		p("| %s | %s | %s |", title, s.Version, escape(s.How))
	}
}

// groupTable writes the rows of one group. It has a column for the best peer that lost nothing
// only if that differs from the best peer in some row.
func (r *Run) groupTable(w io.Writer, lines []Line) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	p("\n## %s\n", lines[0].Group)
	head, rule := "| work | seglog | best peer | ratio |", "| --- | ---: | ---: | ---: |"
	withSafe := slices.ContainsFunc(lines, func(l Line) bool { return l.Safe != l.Best })
	if withSafe {
		p("Without a sync, a peer may lose acknowledged records when it is killed%s.", r.lost())
		p("Where that applies to the best peer, the last column has the ratio to the best peer that lost none.\n")
		head, rule = head+" ratio without losses |", rule+" ---: |"
	}
	p("%s\n%s", head, rule)
	for _, l := range lines {
		row := fmt.Sprintf("| %s | %s | %s | %s |", l.Title, ours(l), withStore(value(l.Best), l.Best), lossMarked(l.Factor(l.Best)))
		switch {
		case l.Safe != l.Best:
			row += " " + withStore(lossMarked(l.Factor(l.Safe)), l.Safe) + " |"
		case withSafe:
			row += " |"
		}
		p("%s", row)
	}
}

// withStore adds the name of the cell's store to a figure. Without a cell, it returns a dash.
func withStore(figure string, c *Cell) string {
	if c == nil {
		return "-"
	}
	return figure + " (" + c.Store.Name + ")"
}

// rowsPage shows every store in every row.
func (r *Run) rowsPage(w io.Writer, lines []Line) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	p("# All rows\n")
	p("Written by `bench/peers`. These are the details of the [results](results.md).\n")
	p("Best first; MAD is the median distance from the median. In the pictures bars are medians, and the thin lines go from the least to the most.")
	group := ""
	for _, l := range lines {
		if l.Group != group {
			group = l.Group
			p("\n## %s", group)
		}
		r.section(w, l)
	}
	storeTable(w, r.Stores)
}

func (r *Run) section(w io.Writer, l Line) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	better := "less is better"
	if l.Higher {
		better = "more is better"
	}
	p("\n### %s\n", l.Title)
	p("![%s](%s.svg)\n", l.Title, l.ID)
	p("| store | median, %s (%s) | min | max | MAD | x best peer | |", l.Unit, better)
	p("| --- | ---: | ---: | ---: | ---: | ---: | --- |")
	for _, c := range l.Cells {
		if c.Summary == nil {
			why := escape(c.Why)
			if c.Failed {
				why = "**failed**: " + why
			}
			p("| %s | - | | | | | %s |", bold(c), why)
			continue
		}
		factor := ""
		if l.Best != nil {
			if f, ok := Factor(c.Summary.Median, l.Best.Summary.Median, l.Higher); ok {
				factor = fmt.Sprintf("%.2f", f)
			}
		}
		note := c.Store.note(l.Work)
		if c.Summary.N < r.Settings.Reps && r.Settings.Fewer {
			note = strings.TrimSpace(fmt.Sprintf("(%d of %d repetitions) %s", c.Summary.N, r.Settings.Reps, note))
		}
		p("| %s | %s | %s | %s | %s | %s | %s |", bold(c), number(c.Summary.Median), number(c.Summary.Min), number(c.Summary.Max),
			number(c.Summary.MAD), factor, escape(note))
	}
}

func bold(c Cell) string {
	if c.Store.Name == Ours {
		return "**" + c.Store.Name + "**"
	}
	return c.Store.Name
}

func value(c *Cell) string {
	if c == nil {
		return ""
	}
	return number(c.Summary.Median)
}

// ours is our own figure, with the row's unit; a failure is not to be overlooked.
func ours(l Line) string {
	switch {
	case l.Ours == nil:
		return l.Unit
	case l.Ours.Summary != nil:
		return number(l.Ours.Summary.Median) + " " + l.Unit
	case l.Ours.Failed:
		return "**failed** " + l.Unit
	}
	return "- " + l.Unit
}

// lossMarked makes a factor below 1 as plain as one above.
func lossMarked(factor string) string {
	if strings.HasPrefix(factor, "0.") {
		return "**" + factor + "**"
	}
	return factor
}

// lost lists the stores that lost records, with how many.
func (r *Run) lost() string {
	most := map[string]float64{}
	for _, res := range r.Results {
		if lost, killed := res.Figures["lost"]; killed {
			most[res.Store] = max(most[res.Store], lost)
		}
	}
	if len(most) == 0 {
		return " (none was killed in this run)"
	}
	var list []string
	for _, s := range r.Stores {
		if most[s.Name] > 0 {
			list = append(list, fmt.Sprintf("%s lost up to %s", s.Name, number(most[s.Name])))
		}
	}
	if len(list) == 0 {
		return " (in this run, none did)"
	}
	return " (in this run, " + strings.Join(list, ", ") + ")"
}

var escapeReplacer = strings.NewReplacer("|", "\\|", "\n", " ", "<", "&lt;")

func escape(text string) string { return escapeReplacer.Replace(text) }

// Failures are the results that are errors, floors among them.
func (r *Run) Failures() []work.Result {
	var failed []work.Result
	for _, res := range r.Results {
		if res.Error != "" {
			failed = append(failed, res)
		}
	}
	return failed
}
