package app

import (
	"slices"
	"unicode/utf8"
)

// TerminalWidth is the number of columns that a fitted table may use.
const TerminalWidth = 100

// Or returns the column with a shorter name, which Fit uses if the table is too wide.
func (c Column) Or(short string) Column {
	c.short = short
	return c
}

// Usually returns the column with the text that its cells have when there is nothing to tell.
func (c Column) Usually(text string) Column {
	c.usual = text
	return c
}

// Fit narrows a buffered table until it fits TerminalWidth. It first uses the short names. It then removes the
// columns that have only their usual text, and at last the expendable ones, in the given order. It returns the
// names of the expendable columns that it has removed. It never cuts a cell, so the table may stay too wide.
func (t *Table) Fit(expendable ...string) (removed []string) {
	if t.measure() <= TerminalWidth {
		return nil
	}
	var names []string
	for i, c := range t.columns {
		names = append(names, c.Name)
		if c.short != "" {
			t.columns[i].Name = c.short
		}
	}
	remove := func(i int) {
		names, t.columns = slices.Delete(names, i, i+1), slices.Delete(t.columns, i, i+1)
		for n, row := range t.rows {
			if i < len(row) {
				t.rows[n] = slices.Delete(row, i, i+1)
			}
		}
	}
	for i := len(t.columns) - 1; i >= 0; i-- {
		usual := t.columns[i].usual
		tells := func(row []cell) bool { return i < len(row) && row[i].text != usual }
		if usual != "" && t.measure() > TerminalWidth && !slices.ContainsFunc(t.rows, tells) {
			remove(i)
		}
	}
	for _, name := range expendable {
		if i := slices.Index(names, name); i >= 0 && t.measure() > TerminalWidth {
			remove(i)
			removed = append(removed, name)
		}
	}
	t.measure()
	return removed
}

// measure sets the width of each column to that of its contents, and returns the width of the table. A row
// with a single cell is a remark, which does not widen the first column.
func (t *Table) measure() (total int) {
	for i := range t.columns {
		c := &t.columns[i]
		c.Width = utf8.RuneCountInString(c.Name)
		for _, row := range t.rows {
			if len(row) > max(i, 1) {
				c.Width = max(c.Width, utf8.RuneCountInString(row[i].text))
			}
		}
		total += c.Width + len("  ")
	}
	return total - len("  ")
}
