package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/bench/peers/work"
)

var lookupRows = []string{"get-1-1", "time-1", "get-100-1", "time-100"}

// uncachedTable shows the look-ups that read with pread, beside the cached ones of the same run.
func (r *Run) uncachedTable(w io.Writer) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	var rows []string
	for _, l := range r.Lines() {
		pread := l.of(work.PreadStore)
		if pread == nil || !slices.Contains(lookupRows, l.ID) {
			continue
		}
		cached := ours(l)
		l.Ours = pread
		rows = append(rows, fmt.Sprintf("| %s | %s | %s | %s | %s |",
			l.Title, cached, ours(l), withStore(value(l.Best), l.Best), lossMarked(l.Factor(l.Best))))
	}
	if rows == nil {
		return
	}
	p("\n## Without the position cache\n")
	p("Windows and 32-bit systems have no cache and read with `pread`, as does a log with a negative `LookupBytes`.")
	p("The ratio is for that column.")
	p("\n| work | cached | with `pread` | best peer | ratio |\n| --- | ---: | ---: | ---: | ---: |")
	for _, row := range rows {
		p("%s", row)
	}
}
