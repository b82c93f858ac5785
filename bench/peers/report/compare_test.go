package report

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/bench/peers/work"
)

func runOfRates(rates map[string][]float64) *Run {
	r := &Run{Settings: Settings{Reps: 3}}
	for store, values := range rates {
		r.Stores = append(r.Stores, Store{Name: store})
		for rep, v := range values {
			r.Results = append(r.Results, work.Result{Store: store, Work: "sync-1", Rep: rep, Figures: map[string]float64{"rec/s": v}})
		}
	}
	return r
}

func TestAChangeCountsBeyondItsNoise(t *testing.T) {
	for want, now := range map[string][]float64{
		"\nWORSE +sync-1": {70, 80, 89}, "\nbetter +sync-1": {111, 120, 130}, "\nperhaps worse +sync-1": {60, 70, 95}, "1 of 1 rows": {85, 92, 99},
	} {
		var out strings.Builder
		runOfRates(map[string][]float64{Before: {90, 100, 110}, Ours: now}).Changes(&out)
		require.Regexp(t, want, out.String())
	}
}

func TestContendersAreNearTheBestPeer(t *testing.T) {
	r := runOfRates(map[string][]float64{Ours: {900}, "best": {100}, "near": {80}, "far": {70}})
	require.Equal(t, map[[2]string]bool{{Ours, "sync-1"}: true, {"best", "sync-1"}: true, {"near", "sync-1"}: true}, r.Contenders(1.3))
}
