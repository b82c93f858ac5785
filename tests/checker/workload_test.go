package checker

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/seglog/seglog/internal/testkit/level"
)

var (
	firstSeed = flag.Uint64("checker.seed", 1+level.Seed(), "the seed of the first schedule")
	patience  = flag.Duration("checker.patience", time.Minute, "how long anything may take before it counts as stuck")
)

// The topics.
const (
	plain     = "plain"     // only local
	tiered    = "tiered"    // offloaded, with and without transactions
	compacted = "compacted" // with and without transactions
	ledger    = "ledger"    // only transactions
	copies    = "copies"    // what the copier makes of ledger
)

// The writers.
const (
	producer = "producer"
	keyed    = "keyed"
	teller   = "teller"
	copier   = "copier"
)

var (
	topics = []string{plain, tiered, compacted, ledger, copies}

	allPartitions = []partition{{plain, 0}, {plain, 1}, {tiered, 0}, {tiered, 1}, {compacted, 0}, {ledger, 0}, {ledger, 1}, {copies, 0}}

	writesTo = map[string][]partition{
		producer: {{plain, 0}, {plain, 1}, {tiered, 0}},
		keyed:    {{compacted, 0}, {tiered, 1}},
		teller:   {{ledger, 0}, {ledger, 1}, {tiered, 1}, {compacted, 0}},
	}
)

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// newWrite chooses one of the partitions, and a key if its topic is compacted.
func newWrite(writer string, random *rand.Rand, partitions []partition) write {
	w := write{writer: writer, partition: oneOf(random, partitions...)}
	if w.partition.topic == compacted {
		w.key = fmt.Sprint(writer, "/", random.IntN(20))
	}
	return w
}
