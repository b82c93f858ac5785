package report

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/bench/peers/work"
)

func TestARunOfTheLookupsChangesOnlyTheirTable(t *testing.T) {
	page := func(r *Run) string {
		var text strings.Builder
		r.markdown(&text, r.Lines())
		return text.String()
	}
	later := &Run{
		Machine:  Machine{Commit: "later"},
		Settings: Settings{Reps: 3},
		Stores:   []Store{{Name: Ours}, {Name: work.PreadStore, Of: Ours}, {Name: work.PlainReader, Of: Ours}, {Name: "bbolt"}},
	}
	for store, median := range map[string]float64{Ours: 3000, work.PreadStore: 8000, work.PlainReader: 2000, "bbolt": 6000} {
		for rep, factor := range []float64{9, 1, 0.5} {
			later.Results = append(later.Results, work.Result{Store: store, Work: "lookup-sparse-10", Rep: rep, Figures: map[string]float64{"ns/op": factor * median}})
		}
	}
	var table strings.Builder
	later.lookupTable(&table)
	require.Contains(t, table.String(), "| get by the sparse index alone, batches of 10 | 3 us | 8 | 2 | 1.50 | 6 (bbolt) | 2.00 |\n")
	require.Contains(t, table.String(), "seglog later")

	r := example()
	r.Lookups = later
	require.Contains(t, page(r), table.String())
	require.Equal(t, page(example()), strings.Replace(page(r), table.String(), "", 1))
}
