//go:build linux

package brokers

import (
	"bytes"
	"flag"
	"fmt"
	"slices"
	"strings"
)

var (
	warmups     = flag.Int("warmups", 5, "rounds of transactions that do not count")
	warmRecords = flag.Int("warm", 10_000_000, "records that Kafka gets before it is measured; its CPU time per record falls until about the default")
	rounds      = flag.Int("rounds", 3, "rounds that count")
)

var value = bytes.Repeat([]byte("0123456789"), 10)

type notes func(row string, figure float64)

type table struct {
	rows, names []string
	columns     []map[string][]float64
}

func (t *table) column(name string) notes {
	figures := map[string][]float64{}
	t.names, t.columns = append(t.names, name), append(t.columns, figures)
	return func(row string, figure float64) {
		if !slices.Contains(t.rows, row) {
			t.rows = append(t.rows, row)
		}
		figures[row] = append(figures[row], figure)
	}
}

func (t *table) print() {
	fmt.Printf("| | %s |\n| --- |%s\n", strings.Join(t.names, " | "), strings.Repeat(" ---: |", len(t.names)))
	for _, row := range t.rows {
		fmt.Printf("| %s |", row)
		for _, column := range t.columns {
			fmt.Printf(" %s |", cell(slices.Sorted(slices.Values(column[row]))))
		}
		fmt.Println()
	}
}

// cell is the median, with the range.
func cell(sorted []float64) string {
	text := func(f float64) string {
		if f < 10 {
			return fmt.Sprintf("%.1f", f)
		}
		return fmt.Sprintf("%.0f", f)
	}
	switch n := len(sorted); n {
	case 0:
		return ""
	case 1:
		return text(sorted[0])
	default:
		return fmt.Sprintf("%s (%s–%s)", text(sorted[n/2]), text(sorted[0]), text(sorted[n-1]))
	}
}
