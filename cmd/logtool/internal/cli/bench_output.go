package cli

import (
	"errors"
	"os"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/bench"
)

// show prints the results, and writes the HTML page if one was requested.
func (o *benchOptions) show(p *bench.Page, page *os.File) error {
	show := o.showText
	if o.app.Out.JSON() {
		show = o.showJSON
	}
	if err := show(p); err != nil || page == nil {
		return err
	}
	return p.WriteHTML(page)
}

func (o *benchOptions) showText(p *bench.Page) error {
	out := o.app.Out
	out.Linef("%s", p.Log)
	out.Linef("%s", p.Machine)
	if p.Scratch.Dir != "" {
		out.Linef("%s", p.Scratch)
	}
	if codec := p.Compression(); codec != "" {
		out.Linef("compression of appends: %s, as in the log", codec)
	}
	table := o.showWorkloads
	if p.Copy != nil {
		out.Linef("%s", p.Copy)
		table = o.showComparison
	}
	if err := out.Linef(""); err != nil { // also returns the errors of earlier writes
		return err
	}
	if err := table(p); err != nil {
		return err
	}
	if p.Failed != "" {
		out.Linef("incomplete: %s", p.Failed)
	}
	last := []string{"every result was checked; each latency includes " + bench.Duration(float64(p.Clock)) + " for reading the clock"}
	if p.Copy != nil {
		last = append(append(last, ""), p.Advice()...)
	}
	for _, command := range p.Apply {
		last = append(last, "  "+command)
	}
	for _, line := range last {
		if err := out.Linef("%s", line); err != nil {
			return err
		}
	}
	return nil
}

func (o *benchOptions) showWorkloads(p *bench.Page) error {
	out := o.app.Out
	t := out.Table(app.Left("work"), app.Right("per second"), app.Right("records/s"), app.Right("MB/s"), app.Right("mean"), app.Right("p50"), app.Right("p90"),
		app.Right("p99"), app.Right("p99.9"), app.Right("max"))
	for i := range p.Results {
		r := &p.Results[i]
		if r.NotPossible != "" {
			continue
		}
		row := []any{r.Name, bench.Short(r.PerSecond(r.Ops)), bench.Short(r.PerSecond(r.Records)), r.Megabytes()}
		if h := r.Latency; h != nil {
			row = append(row, bench.Duration(h.Mean()))
			for _, q := range []float64{50, 90, 99, 99.9} {
				row = append(row, bench.Duration(float64(h.ValueAtQuantile(q))))
			}
			row = append(row, bench.Duration(float64(h.Max())))
		}
		if err := t.Row(row...); err != nil {
			return err
		}
	}
	if err := errors.Join(t.Flush(), out.Linef("")); err != nil {
		return err
	}
	for _, r := range p.Results {
		if r.NotPossible != "" {
			out.Linef("%s was skipped: %s", r.Name, r.NotPossible)
		} else if bench.IsRemote(r.Name) {
			out.Linef("%s: %s", r.Name, r.Traffic())
		} else if r.Search != nil {
			out.Linef("%s: %s", r.Name, r.Search)
		} else if misses := r.Misses(); misses != "" {
			out.Linef("%s: %s", r.Name, misses)
		}
	}
	return nil
}

func (o *benchOptions) showJSON(p *bench.Page) error {
	out := o.app.Out
	obj := out.Object("bench").Text("log", p.Log).String("machine", p.Machine).Time("time", p.Date.UnixMilli()).
		Text("command", p.Command).Int("clock_ns", p.Clock.Nanoseconds())
	if s := p.Scratch; s.Dir != "" {
		obj.Text("scratch", s.Dir)
		if s.FileSystem != "" {
			obj.String("file_system", s.FileSystem).Bool("in_memory", s.InMemory)
		}
	}
	if codec := p.Compression(); codec != "" {
		obj.String("compression", codec)
	}
	if c := p.Copy; c != nil {
		obj.Int("copied_from", c.From).Int("copied_to", c.To).Int("copied_bytes", c.Bytes).Int("copied_batches", c.Batches)
		if interval := p.Suggested(); interval > 0 {
			obj.Int("suggested_interval", interval).Value("apply", p.Apply)
		}
	}
	obj.Bool("complete", p.Failed == "")
	obj.Array("results", func() {
		for i := range p.Results {
			r := &p.Results[i]
			obj.Element(func() {
				obj.String("work", r.Name)
				if r.NotPossible != "" {
					obj.String("not_possible", r.NotPossible)
					return
				}
				if r.Interval > 0 {
					obj.Int("index_interval", r.Interval).Int("index_bytes", r.IndexBytes)
				}
				if s := r.Search; s != nil {
					obj.Value("probes", s.Probes).Int("scanned_bytes", s.Scanned)
				}
				obj.Int("operations", r.Ops).Int("records", r.Records).Int("bytes", r.Bytes).Int("elapsed_ns", r.Elapsed.Nanoseconds())
				if r.Inconclusive != "" {
					obj.String("inconclusive", r.Inconclusive)
				}
				if bench.IsRemote(r.Name) {
					obj.Int("requests", r.Requests).Int("request_bytes", r.Downloaded)
				}
				if h := r.Latency; h != nil {
					obj.Int("min_ns", h.Min()).Int("mean_ns", int64(h.Mean())).Int("p50_ns", h.ValueAtQuantile(50)).Int("p90_ns", h.ValueAtQuantile(90)).
						Int("p99_ns", h.ValueAtQuantile(99)).Int("p999_ns", h.ValueAtQuantile(99.9)).Int("max_ns", h.Max())
				}
			})
		}
	})
	return out.Emit(obj)
}

func (o *benchOptions) showComparison(p *bench.Page) error {
	out := o.app.Out
	rows := p.ComparisonTable()
	columns := []app.Column{app.Left(rows[0][0])}
	for _, heading := range rows[0][1:] {
		columns = append(columns, app.Right(heading))
	}
	t := out.Table(columns...)
	for _, row := range rows[1:] {
		var cells []any
		for _, cell := range row {
			cells = append(cells, cell)
		}
		if err := t.Row(cells...); err != nil {
			return err
		}
	}
	if err := errors.Join(t.Flush(), out.Linef("")); err != nil {
		return err
	}
	for _, entry := range p.ComparisonLegend() {
		out.Linef("%-14s %s", entry[0], entry[1])
	}
	return out.Linef("") // also returns the errors of earlier writes
}
