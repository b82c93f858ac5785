package manifest

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// compacted returns m after n rewrites of the offset 0.
func compacted(m *Manifest, n int) *Manifest {
	for range n {
		m = m.With(m.Change(Rewritten, 0, 1))
	}
	return m
}

// This is the price of a bounded list: an old point cannot tell what lies between two merged ranges. The log's
// own check still can.
func TestAMergedChangeCoversBoth(t *testing.T) {
	m := compacted(built(edit(Rewritten, 2, 10, 20), edit(Rewritten, 3, 40, 50)), maxChanges-2)
	lost, _ := m.Explain(Point{ID: id, Number: 1}, span(5, 60))
	require.Equal(t, spans(5, 10, 20, 40, 50, 60), lost)

	m = compacted(m, 1)
	require.Len(t, m.Changes, maxChanges)
	for number, want := range map[int64][]Range{1: spans(5, 10, 50, 60), 2: spans(5, 10, 50, 60), 3: spans(5, 60), m.Number: spans(5, 60)} {
		lost, _ = m.Explain(Point{ID: id, Number: number}, span(5, 60))
		require.Equal(t, want, lost, "since change %d", number)
	}
}

func TestANewChangeIsNotMergedWithAnOldOne(t *testing.T) {
	for kind, c := range map[Op]struct {
		old, recent [2]int64
		want        []Range
	}{
		Truncated: {[2]int64{10, 1}, [2]int64{900, 2}, spans(5, 900)},
		Lost:      {[2]int64{10, 20}, [2]int64{900, 910}, spans(5, 900, 910, 1000)},
	} {
		t.Run(string(kind), func(t *testing.T) {
			m := compacted(built(edit(kind, 2, c.old[0], c.old[1])), maxChanges)
			stored := m.Now()
			lost, _ := m.With(m.Change(kind, c.recent[0], c.recent[1])).Explain(stored, span(5, 1000))
			require.Equal(t, c.want, lost)
		})
	}
}

func TestMergingKeepsAPointUnfollowed(t *testing.T) {
	for name, c := range map[string]struct {
		edits []Edit
		p     Point
	}{
		"the point has a change that the first open lacked": {
			[]Edit{edit(Resumed, 900, 100, 1), edit(Resumed, 1800, 100, 900)}, Point{ID: id, Number: 2, End: 100},
		},
		"a truncation lies between two opens": {
			[]Edit{edit(Resumed, 900, 60, 1), edit(Truncated, 901, 50, 1), edit(Resumed, 1800, 70, 901)}, Point{ID: id, Number: 1, End: 100},
		},
		"the point lies between two truncations": {
			[]Edit{edit(Truncated, 2, 10, 1), edit(Truncated, 3, 90, 2), edit(Resumed, 900, 60, 3)}, Point{ID: id, Number: 2, Truncations: 1, End: 100},
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, n := range []int{0, 2 * maxChanges} {
				_, ok := compacted(built(c.edits...), n).Follows(c.p)
				require.False(t, ok, "after %d more changes", n)
			}
		})
	}
}

// The model is a manifest that keeps every change. A manifest has at most one Adopted change, from its rebuild.
func TestMergingAgainstAnUnboundedList(t *testing.T) {
	for seed := range uint64(20) {
		r, m := rand.New(rand.NewPCG(seed, 3)), built()
		var all []Change
		var points []Point
		for range 2 * maxChanges {
			from := r.Int64N(1000)
			e := m.Change([]Op{Rewritten, Lost}[r.IntN(2)], from, from+1+r.Int64N(10))
			if n := r.IntN(40); n < 3 {
				e = m.Change(Truncated, from, m.Truncations+1)
			} else if n == 3 {
				e = edit(Resumed, m.Number+2+r.Int64N(1000), from, m.Number)
			}
			m, all = m.With(e), append(all, Change{e.Op, e.Args[0], e.Args[1], e.Args[2], false, false})
			// Some points have one more change, as those of another copy of the log do.
			points = append(points, Point{ID: id, Number: m.Number + r.Int64N(2), Truncations: m.Truncations, End: r.Int64N(1000)})
		}
		model := *m
		model.Changes = all
		require.Len(t, m.Changes, maxChanges)
		for i, p := range points {
			from, ok := m.Follows(p)
			if wantFrom, want := model.Follows(p); !want {
				require.False(t, ok, "seed %d, point %d", seed, i)
				require.LessOrEqual(t, from, wantFrom, "seed %d, point %d", seed, i)
			}
			require.LessOrEqual(t, m.TruncatedAt(p), model.TruncatedAt(p), "no replaced record is fetched")
			if i >= len(points)-100 {
				lost, _ := m.Explain(p, span(0, 2000))
				want, _ := model.Explain(p, span(0, 2000))
				require.Equal(t, want, lost, "seed %d: the recent point %d", seed, i)
			}
		}
	}
}
