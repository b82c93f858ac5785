package report

import (
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/bench/peers/work"
)

// of returns the cell of a store, or nil if that has no figure.
func (l Line) of(store string) *Cell {
	i := slices.IndexFunc(l.Cells, func(c Cell) bool { return c.Store.Name == store && c.Summary != nil })
	if i < 0 {
		return nil
	}
	return &l.Cells[i]
}

// lookupTable shows the look-ups beside their floor. It names its run, which may be another than the page's.
func (r *Run) lookupTable(w io.Writer) {
	p := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	lines := slices.DeleteFunc(r.Lines(), func(l Line) bool { return l.Group != lookups })
	if len(lines) == 0 {
		return
	}
	p("\n## %s\n", lookups)
	p("A million records of 144 bytes, in the page cache. By the sparse index alone, seglog maps its files and caches nothing (`LookupBytes: 1`).")
	p("With `pread` it maps no log (a negative `LookupBytes`). Look-ups by time and the cursor's seeks have `LookupBytes: 1` too, and the other rows the defaults.")
	p("The [plain reader](peers/adapters/plain.go) of seglog's files is a floor: it has no locks and one segment.")
	p("By time it checks the CRC of each batch that it passes, as seglog does. In place of a cursor's steps backwards, it reads forwards.\n")
	p("The cold rows have three million records, of which only the indexes are in the page cache. Their floor is the disk alone:")
	p("one read of a batch for a look-up, and one sequential read of the file for a pass.\n")
	p("| work | seglog | with `pread` | plain reader | seglog over plain reader | best peer | ratio |")
	p("| --- | ---: | ---: | ---: | ---: | ---: | ---: |")
	for _, l := range lines {
		plain, over := l.of(work.PlainReader), ""
		if seglog := l.of(Ours); seglog != nil && plain != nil {
			over = fmt.Sprintf("%.2f", seglog.Summary.Median/plain.Summary.Median)
		}
		p("| %s | %s | %s | %s | %s | %s | %s |", l.Title, ours(l), value(l.of(work.PreadStore)), value(plain), over,
			withStore(value(l.Best), l.Best), lossMarked(l.Factor(l.Best)))
	}
	p("\nThis table is of seglog %s, from `%s`, on %s; %s.", r.Machine.commit(), r.Settings.Command, r.Machine.line(), r.Machine.quiet())
}
