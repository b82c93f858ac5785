// Package costs_test counts what ordinary workloads cost. It uses only names that the last release has too, because
// the job "costs" also runs it there.
package costs_test

import (
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/effort"
)

var (
	saveTo  = flag.String("costs.save", "", "write the counts at size ten to this file")
	against = flag.String("costs.against", "", "also compare them with this file of an earlier release")
)

// A workload does work in proportion to `size`, and leaves its logs open.
type workload struct {
	name  string
	run   func(t *testing.T, m *meter, size int)
	limit counts // at size ten
}

// noise is by how much a count may differ between two runs, whatever the size of the work. A writer has up to 4 MiB
// mapped, and one background flush may cover several rolls.
var noise = counts{Mappings: 2, ResidentKiB: 4608, HeapKiB: 2048, Descriptors: 4, Fsyncs: 150, WrittenKiB: 48, EpochsKiB: 4, OwnFilesKiB: 16, IdleCPUms: 20}

func TestCostsStayWithinTheirLimitsAndGrowNoFasterThanTheWork(t *testing.T) {
	effort.Slow(t)
	if runtime.GOOS != "linux" {
		t.Skip("the counts come from /proc")
	}
	var released map[string]counts
	if *against != "" {
		data, err := os.ReadFile(*against)
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(data, &released))
	}
	measured := map[string]counts{}
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			one, ten := measure(t, w, "one", 1), measure(t, w, "ten", 10)
			measured[w.name] = ten
			t.Logf("\nat size one %+v\nat size ten %+v", one, ten)
			for _, field := range reflect.VisibleFields(reflect.TypeFor[counts]()) {
				of := func(c counts) int64 { return reflect.ValueOf(c).FieldByIndex(field.Index).Int() }
				assert.LessOrEqual(t, of(ten), of(w.limit), "%s is above its limit", field.Name)
				if field.Tag.Get("growth") != "square" {
					assert.LessOrEqual(t, of(ten), 12*(of(one)+1)+of(noise), "%s grows faster than the work", field.Name)
				}
				if before, ok := released[w.name]; *against != "" && assert.True(t, ok, "the release has no counts") {
					before.Mappings += before.Descriptors / 3 // release 0.9.0 maps no durable end
					assert.LessOrEqual(t, of(ten), of(before)*5/4+of(noise), "%s is a quarter above the release's %d", field.Name, of(before))
				}
			}
		})
	}
	if *saveTo != "" {
		data, err := json.Marshal(measured)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(*saveTo, data, 0o644))
	}
}

func measure(t *testing.T, w workload, name string, size int) (c counts) {
	require.True(t, t.Run(name, func(t *testing.T) {
		m := newMeter(t)
		w.run(t, m, size)
		c = m.read(t)
	}))
	return c
}
