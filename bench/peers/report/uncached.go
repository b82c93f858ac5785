package report

import (
	"fmt"
	"io"
	"slices"
)

// uncachedStore is the setting of seglog that has no position cache.
const uncachedStore = "seglog, calls"

var lookupRows = []string{"get-1-1", "time-1", "get-100-1", "time-100"}

// uncachedTable shows the look-ups with the sparse index alone, beside the cached ones of the same run.
func (r *Run) uncachedTable(w io.Writer) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	var rows []string
	for _, l := range r.Lines() {
		i := slices.IndexFunc(l.Cells, func(c Cell) bool { return c.Store.Name == uncachedStore && c.Summary != nil })
		if i < 0 || !slices.Contains(lookupRows, l.ID) {
			continue
		}
		cached := ours(l)
		l.Ours = &l.Cells[i]
		rows = append(rows, fmt.Sprintf("| %s | %s | %s | %s | %s |",
			l.Title, cached, ours(l), withStore(value(l.Best), l.Best), lossMarked(l.Factor(l.Best))))
	}
	if rows == nil {
		return
	}
	p("\n## Without the position cache\n")
	p("Windows and 32-bit systems use the sparse index alone, as do look-ups that do not fit in `LookupBytes`.")
	p("The ratio is for that column.")
	p("\n| work | cached | sparse index alone | best peer | ratio |\n| --- | ---: | ---: | ---: | ---: |")
	for _, row := range rows {
		p("%s", row)
	}
}
