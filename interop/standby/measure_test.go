//go:build linux && measure

package standby_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

// The benchmark asserts no time. docs/reference/benchmarks/storage.md#takeovers has the method.
func TestBenchmark(t *testing.T) {
	require.Positive(t, *stored, "pass -stored")
	p := startPair(t, interop.StartMinIO(t), topicFlags()...)
	p.measureLoad(min(*stored, 400), 20)
	if *stored > 400 {
		p.measureLoad(*stored-400, 0)
	}
	clients := p.startClients()
	names := slices.Sorted(maps.Keys(clients))
	table := "| fault | " + strings.Join(names, " | ") + " |\n"
	for _, f := range faults {
		outages := map[string][]time.Duration{}
		for range *rounds {
			time.Sleep(rand.N(2 * time.Second)) // to any moment between two heartbeats
			for name, outage := range p.takeOver(f.signal, clients) {
				outages[name] = append(outages[name], outage)
			}
		}
		table += "| " + f.name
		for _, name := range names {
			slices.Sort(outages[name])
			table += fmt.Sprintf(" | %.1f (%.1f)", outages[name][*rounds/2].Seconds(), outages[name][*rounds-1].Seconds())
		}
		table += " |\n"
	}
	p.requireKept(clients)
	fmt.Print("Median (longest) seconds until the next acknowledgement:\n", table)
	for name, c := range clients {
		fmt.Println(name, "has failed", strings.Count(c(), "failed "), "sends")
	}
}
