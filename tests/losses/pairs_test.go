package losses_test

import (
	"flag"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
)

var (
	seed     = flag.Uint64("losses.seed", 1+level.Seed(), "selects the sample of the cases")
	allCases = flag.Bool("losses.all", false, "try every pair of losses with every sequel, or the cases that -run names")
)

// sequel is what happens after the loss, before the store comes back.
type sequel struct {
	name string
	// applies is nil if the sequel applies to every case.
	applies func(scenario) bool
	run     func(*world, scenario)
}

// A sequel that never uses the store is not tried with an outage. Without an outage, "append" also
// covers the clean stop. Operations on a damaged partition may fail, so the sequels ignore their errors
// and rely on the rule checks.
var sequels = []sequel{
	{"append", nil, func(w *world, c scenario) { w.appendAfter(c) }},
	{"compact", func(c scenario) bool { return c.shipping != tiers }, func(w *world, c scenario) {
		if w.appendAfter(c); w.log != nil {
			_, _ = w.log.Roll()
			_ = w.compact()
		}
	}},
	{"stop", func(c scenario) bool { return c.away }, func(w *world, c scenario) {
		w.appendAfter(c)
		_ = w.stop()
	}},
	{"kill", nil, func(w *world, c scenario) {
		w.appendAfter(c)
		w.kill()
	}},
	{"backup", func(c scenario) bool { return c.owner != aLog && c.shipping != noStore && !c.away }, func(w *world, c scenario) {
		if err := w.backUp(); err != nil && len(c.losses) == 0 {
			w.violate(noFalseAlarm, "the backup fails: %v", err)
		}
		w.checkStore()
	}},
	{"repair", nil, func(w *world, _ scenario) {
		switch err := w.repair(); {
		case w.away:
		case err == nil:
			w.checkWorks()
		case len(w.files(".log")) > 0: // without segments, it is enough if the next start or its repair works
			w.violate(noFalseAlarm, "the repair fails: %v", err)
		}
	}},
	{"repair-alone", func(c scenario) bool { return c.shipping != noStore }, func(w *world, _ scenario) {
		_ = w.repairWithoutStore()
		if w.away && w.openAndCheck() == nil {
			_ = w.write(entry{}, nil)
		}
	}},
	{"repair-twice", func(c scenario) bool { return !c.away }, func(w *world, _ scenario) {
		_ = w.repairWithoutStore()
		w.removeFiles(w.files(".cut")...)
		_ = w.repairWithoutStore()
	}},
}

// scenario is one case.
type scenario struct {
	setup
	losses []string
	away   bool // the store is unavailable from the loss until the end of the sequel
	sequel sequel
	// sampled is true if this run tries the case.
	sampled bool
}

// name is the name of the subtest below that of the setup.
func (c scenario) name() string {
	lost := strings.Join(c.losses, ",")
	if lost == "" {
		lost = "intact"
	}
	return fmt.Sprintf("%s/%s,%s", lost, map[bool]string{false: "no-outage", true: "outage"}[c.away], c.sequel.name)
}

func (s setup) scenarios() (all []scenario) {
	possible := slices.DeleteFunc(slices.Clone(losses), func(l loss) bool { return l.applies != nil && !l.applies(s) })
	sets := [][]string{nil}
	for i, a := range possible {
		sets = append(sets, []string{a.name})
		for _, b := range possible[i+1:] {
			// A broker removes the .deleted files, and its cleaner may remove the last batches of a
			// segment.
			likeABroker := s.owner == aBrokersDir && a.name == "middle-cut-at-batch" && b.name == "deleted-files"
			if !strings.ContainsAny(a.touches, b.touches) && !likeABroker {
				sets = append(sets, []string{a.name, b.name})
			}
		}
	}
	h := fnv.New64a()
	fmt.Fprint(h, s)
	random := rand.New(rand.NewPCG(*seed, h.Sum64()))
	oneIn := effort.Long(effort.Size(effort.Quick(1100, 110), 11), 1)
	for _, set := range sets {
		for _, away := range []bool{false, true} {
			if away && s.shipping == noStore {
				continue
			}
			var cases []scenario
			for _, next := range sequels {
				if c := (scenario{setup: s, losses: set, away: away, sequel: next}); next.applies == nil || next.applies(c) {
					cases = append(cases, c)
				}
			}
			// The long form tries a single loss with every sequel, and a pair with one.
			chosen := random.IntN(len(cases))
			for i := range cases {
				cases[i].sampled = *allCases || (len(set) < 2 || i == chosen) && random.IntN(oneIn) == 0
			}
			all = append(all, cases...)
		}
	}
	return all
}

// openAndCheckCase is like openAndCheck, and also checks that an intact partition can be read.
func (w *world) openAndCheckCase(c scenario) error {
	w.t.Helper()
	err := w.openAndCheck()
	if err != nil && len(c.losses) == 0 && !(w.away && w.shipping == syncs) { // Remote.Sync needs the store to open
		w.violate(noFalseAlarm, "the intact partition cannot be read: %v", err)
	}
	return err
}

// appendAfter opens and checks the partition, and appends a record if it is served.
func (w *world) appendAfter(c scenario) {
	w.t.Helper()
	if _ = w.openAndCheckCase(c); w.log != nil {
		_ = w.write(entry{}, nil)
	}
}

func (c scenario) run(w *world) {
	w.lose(c.losses...)
	w.setAway(c.away)
	w.step = c.sequel.name
	c.sequel.run(w, c)

	w.setAway(false)
	if w.dir != nil || w.log != nil {
		w.step = "the same process, with the store"
		if c.away {
			advanceClock(time.Minute)
		}
		if w.probe() == nil {
			_ = w.openAndCheck()
		}
		_ = w.stop()
	}

	w.step = "the next start"
	if w.openAndCheckCase(c) == nil {
		// The first shipment may take the partition offline during this read.
		if r, err := w.lacksStored(); r != nil && err == nil {
			w.checkStore()
			w.violate(noFalseAlarm, "it is served without %v, which the store had", r)
		}
		if w.probe() == nil {
			return
		}
	}

	w.step = "the last repair"
	if err := w.repair(); err != nil {
		w.violate(noFalseAlarm, "the repair fails: %v", err)
	}
	w.checkWorks()
}

func TestLosses(t *testing.T) {
	var total, tried atomic.Int64
	t.Cleanup(func() {
		t.Logf("tried %d of %d cases", tried.Load(), total.Load())
		broken.Lock()
		defer broken.Unlock()
		for _, r := range slices.Sorted(maps.Keys(broken.cases)) {
			t.Logf("%d break rule %s", broken.cases[r], r)
		}
	})
	for _, s := range setups() {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			for _, c := range s.scenarios() {
				if total.Add(1); c.sampled {
					t.Run(c.name(), func(t *testing.T) {
						tried.Add(1)
						s.run(t, c.run)
					})
				}
			}
		})
	}
}
