//go:build linux && measure

package standby_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/interop"
)

// The benchmark asserts no time. docs/reference/benchmarks.md#takeovers has the method.
func TestBenchmark(t *testing.T) {
	require.Positive(t, *stored, "pass -stored")
	store := interop.StartMinIO(t)
	p := startPair(t, store, topicFlags()...)
	p.measureLoad(min(*stored, 400), 20)
	if *stored > 400 {
		p.measureLoad(*stored-400, 0)
	}
	clients := p.startClients()
	table := "| fault | " + strings.Join(slices.Sorted(maps.Keys(clients)), " | ") + " |\n"

	// The writer uploads each sealed segment again, as an object of its own.
	const partitions, segmentMegabytes = 4, 1074
	if sealed := *stored / partitions / segmentMegabytes * partitions; sealed > 0 {
		table += p.measureFault("clean stop right after the load", syscall.SIGTERM, clients)
		objects := store.Store(t, t.Name())
		interop.Await(t, "the sealed segments are uploaded", func() bool { return len(storetest.List(t, objects, "segments/", "")) >= sealed })
	}
	for _, f := range faults {
		table += p.measureFault(f.name, f.signal, clients)
	}
	p.requireKept(clients)
	fmt.Print("Median (longest) seconds until the next acknowledgement:\n", table)
	for name, c := range clients {
		fmt.Println(name, "has failed", strings.Count(c(), "failed "), "sends")
	}
}

// measureFault repeats a fault, and returns its row of the table.
func (p *pair) measureFault(title string, signal syscall.Signal, clients map[string]client) string {
	outages := map[string][]time.Duration{}
	for range *rounds {
		time.Sleep(rand.N(2 * time.Second)) // so that the fault hits a random moment between two heartbeats
		for name, outage := range p.takeOver(signal, clients) {
			outages[name] = append(outages[name], outage)
		}
	}
	row := "| " + title
	for _, name := range slices.Sorted(maps.Keys(clients)) {
		slices.Sort(outages[name])
		row += fmt.Sprintf(" | %.1f (%.1f)", outages[name][*rounds/2].Seconds(), outages[name][*rounds-1].Seconds())
	}
	return row + " |\n"
}
