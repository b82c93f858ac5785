package losses_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// change is the writer's last operation, made after its store became unavailable.
type change string

const (
	nothing    change = "unchanged"
	appends    change = "appended"
	truncation change = "truncated"
	compacting change = "compacted"
	deletion   change = "trimmed"
)

// setup names a starting state: a stopped directory and its store, before any loss.
type setup struct {
	owner    owner
	shipping shipping
	change   change
	killed   bool
}

func (s setup) String() string {
	return fmt.Sprintf("%s,%s,%s,%s", s.owner, s.shipping, s.change, map[bool]string{false: "closed", true: "killed"}[s.killed])
}

func setups() (all []setup) {
	for _, o := range []owner{aLog, aDir, anEmbedded, aServer, aBrokersDir} {
		for _, s := range []shipping{noStore, ships, syncs, tiers} {
			for _, c := range []change{nothing, appends, truncation, compacting, deletion} {
				switch {
				case s != noStore && o != aLog && o != aDir: // they ship as a Dir does
				case s == syncs && c != nothing && c != compacting: // the other changes wait for the store
				case s == tiers && c == compacting: // a tiered log is not compacted
				case s == noStore && c == appends: // the same as nothing
				default:
					all = append(all, setup{o, s, c, false}, setup{o, s, c, true})
				}
			}
		}
	}
	return all
}

// start is a starting state. It is built once, and each case gets a copy.
type start struct {
	once  sync.Once
	world *world
	at    time.Time
}

var starts sync.Map // of *start, by setup

func (s setup) start(t *testing.T) *start {
	value, _ := starts.LoadOrStore(s, new(start))
	st := value.(*start)
	st.once.Do(func() {
		synctest.Test(t, func(t *testing.T) { st.world, st.at = s.build(t), time.Now() })
	})
	if st.world == nil {
		t.Fatalf("the starting state %s cannot be built", s)
	}
	return st
}

// run calls f on the fake clock, with a copy of the starting state.
func (s setup) run(t *testing.T, f func(*world)) {
	st := s.start(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(st.at)) // each fake clock begins at the same time
		w := *st.world
		w.t, w.disk, w.entries = t, w.disk.Kill(), slices.Clone(w.entries)
		if w.store != nil {
			w.store = w.store.Clone()
		}
		w.step = "after the loss"
		w.connect()
		defer w.kill()
		f(&w)
	})
}

// create returns a world with an empty, open partition.
func (s setup) create(t *testing.T) *world {
	w := &world{t: t, setup: s, disk: logtest.NewDisk(logtest.DiskOptions{}), step: "the workload"}
	if s.shipping != noStore {
		w.store = simstore.New()
	}
	w.connect()
	t.Cleanup(w.kill)
	if s.shipping == syncs {
		w.shipping = ships // with an entry in the store for each append, every case would be slow
	}
	if s.owner != aLog {
		w.must(w.openDir())
		_, err := w.dir.CreatePartition(topic, 0, &seglog.CreateOptions{TopicID: [16]byte{1, 2, 3}})
		w.must(err)
	}
	if s.owner == aBrokersDir {
		w.must(w.stop())
		w.must(w.disk.WriteFile(root+"/bootstrap.checkpoint", nil))
	}
	w.must(w.open())
	return w
}

func (s setup) build(t *testing.T) *world {
	w := s.create(t)
	inSecondSegment, afterTransactions := w.writeSegments()
	if s.shipping == syncs {
		w.must(w.stop())
		w.shipping = syncs
		w.must(w.open())
	}
	w.writeLastSegment()
	if s.shipping == tiers {
		w.must(w.log.Offload(t.Context()))
		if n := w.log.Tiers().OffloadedSegments; n != 2 {
			t.Fatalf("%d segments are offloaded, want 2", n)
		}
	}
	if w.store != nil {
		w.must(w.log.Ship(t.Context()))
		w.checkStore()
	}

	w.setAway(s.change != nothing)
	time.Sleep(time.Second) // gives changed files a later time
	switch s.change {
	case appends:
		w.writePlain(1)
		w.beginSegment()
		w.writePlain(2)
	case truncation: // the new segment gets the name of the one that is removed
		last := w.baseOf(slices.Max(w.files(".log")))
		w.must(w.log.TruncateTo(afterTransactions))
		w.remove(func(r *entry) bool { return r.offset >= afterTransactions })
		w.writePlain(int(last - afterTransactions))
		w.beginSegment()
		w.writePlain(2)
	case compacting:
		w.must(w.compact())
	case deletion:
		w.must(w.log.DeleteBefore(inSecondSegment))
		w.remove(func(r *entry) bool { return r.offset < inSecondSegment })
	}
	if s.killed {
		synctest.Wait() // for the flush after the last roll, which records the new segment
		w.kill()
	} else if err := w.stop(); !w.away {
		w.must(err)
	}
	w.setAway(false)
	w.beforeLoss = len(w.entries)
	return w
}

// writeSegments writes five segments. Two producers begin a transaction in each of the first four and
// end it in the next. One commits and the other aborts, and they swap roles each time. If a segment is
// skipped, each transaction therefore gets the wrong marker. Each tombstone is in a later segment than
// the value that it deletes.
func (w *world) writeSegments() (inSecondSegment, afterTransactions int64) {
	producers := []*seglog.Producer{{ID: 1, Transactional: true}, {ID: 2, Transactional: true}}
	begin := func(segment int) {
		for i, p := range producers {
			w.must(w.write(entry{producer: p.ID, aborted: (segment+i)%2 == 0}, p))
			p.Sequence++
		}
	}
	end := func(segment int) {
		for i, p := range producers {
			_, err := w.log.EndTransaction(*p, []seglog.TransactionResult{seglog.Abort, seglog.Commit}[(segment+i)%2], nil)
			w.must(err)
		}
	}
	w.writePlain(1)
	for segment := range 4 {
		w.must(w.write(entry{key: fmt.Sprint("deleted", segment)}, nil))
		w.must(w.write(entry{key: "updated"}, nil))
		begin(segment)
		w.beginSegment()
		end(segment)
		if segment == 0 {
			inSecondSegment = w.log.Offsets().End
		}
		w.must(w.write(entry{key: fmt.Sprint("deleted", segment), tombstone: true}, nil))
		if segment == 2 {
			w.must(w.stop())
			w.olderPartition = w.disk.Kill()
			w.must(w.open())
		}
	}
	afterTransactions = w.log.Offsets().End
	w.writePlain(2)
	return inSecondSegment, afterTransactions
}

// writeLastSegment writes a fifth transaction of each producer. A compaction may then remove their earlier markers.
func (w *world) writeLastSegment() {
	w.beginSegment()
	for i, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit} {
		p := seglog.Producer{ID: int64(1 + i), Sequence: 4, Transactional: true}
		w.must(w.write(entry{producer: p.ID, aborted: result == seglog.Abort}, &p))
		_, err := w.log.EndTransaction(p, result, nil)
		w.must(err)
	}
	w.writePlain(2)
}

func (w *world) writePlain(n int) {
	for range n {
		w.must(w.write(entry{}, nil))
	}
}

// beginSegment rolls, and writes one record.
func (w *world) beginSegment() {
	_, err := w.log.Roll()
	w.must(err)
	w.writePlain(1)
	w.olderSegment = w.disk.Kill()
}
