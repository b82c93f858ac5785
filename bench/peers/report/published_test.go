package report

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the published results, the plot and the README's figures from results.json and lookups.json")

// headlines are the rows that the README shows: a row's id, and its title there.
var headlines = [][2]string{
	{"append-1", "append, no sync"},
	{"sync-1", "append and sync, 1 writer"},
	{"sync-16", "append and sync, 16 writers"},
	{"lookup-first-1", "find a record by offset, batches of 1"},
	{"lookup-first-10", "the same, batches of 10"},
	{"lookup-first-100", "the same, batches of 100"},
	{"time-100", "find a record by time"},
	{"scan-100", "read in order"},
}

// plotted are the rows of the plot, with their titles there.
var plotted = [][2]string{
	{"append-1", "Append one record, no sync"},
	{"sync-16", "Append one record and sync, 16 writers"},
	{"lookup-first-1", "Find a record by offset, batches of 1"},
	{"time-100", "Find a record by time, batches of 100"},
}

func withPlainUnits(lines []Line) []Line {
	plain := map[string]string{"krec/s": "thousand records/s", "rec/s": "records/s", "us": "µs", "ns": "µs"}
	for i, l := range lines {
		for j, c := range l.Cells {
			if s := c.Summary; s != nil && l.Unit == "ns" {
				l.Cells[j].Summary = &Summary{Median: s.Median / 1000, Min: s.Min / 1000, Max: s.Max / 1000}
			}
		}
		lines[i].Unit = cmp.Or(plain[l.Unit], l.Unit)
	}
	return lines
}

func titledLines(t *testing.T, run *Run, rows [][2]string) (lines []Line) {
	for _, row := range rows {
		from := run
		if strings.HasPrefix(row[0], "lookup-") {
			from = cmp.Or(run.Lookups, run)
		}
		l := lineOf(t, from, row[0])
		l.Title = row[1]
		lines = append(lines, l)
	}
	return lines
}

func TestPublishedFiguresAreThoseMeasured(t *testing.T) {
	const results, plot, readme = "../../results.md", "../../../docs/images/peers.svg", "../../../README.md"
	run, err := Read("../results.json")
	require.NoError(t, err)
	run.Lookups, err = Read("../lookups.json")
	if !errors.Is(err, fs.ErrNotExist) { // without that file, the look-ups are those of the full run
		require.NoError(t, err)
	}
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(path...))
		require.NoError(t, err)
		return string(text)
	}
	dir := t.TempDir()
	require.NoError(t, run.Write(dir))
	rows := regexp.MustCompile(`(best other store \|\n.*\n)(?:\|.*\n)+`)
	require.Regexp(t, rows, read(readme))
	for path, want := range map[string]string{
		results: read(dir, "results.md"),
		plot:    string(overview(withPlainUnits(titledLines(t, run, plotted)))),
		readme:  rows.ReplaceAllString(read(readme), "${1}"+headlineRows(t, run)),
	} {
		if *update {
			require.NoError(t, os.WriteFile(path, []byte(want), 0o644))
		}
		require.Equal(t, want, read(path), "run: go test ./report -update")
	}
}

// headlineRows rounds to two digits, which is more than two runs have in common.
func headlineRows(t *testing.T, run *Run) (rows string) {
	for _, l := range titledLines(t, run, headlines) {
		scale, unit := 1.0, l.Unit
		switch unit {
		case "krec/s":
			scale, unit = 1000, "records/s"
		case "rec/s":
			unit = "records/s"
		case "us":
			unit = "µs"
		case "ns":
			scale, unit = 0.001, "µs"
		}
		round := func(c *Cell) string {
			var v float64
			_, err := fmt.Sscan(fmt.Sprintf("%.1e", c.Summary.Median*scale), &v)
			require.NoError(t, err)
			if v < 1000 {
				return fmt.Sprint(v)
			}
			return number(v)
		}
		rows += fmt.Sprintf("| %s | %s %s | %s |\n", l.Title, round(l.Ours), unit, withStore(round(l.Best), l.Best))
	}
	return rows
}
