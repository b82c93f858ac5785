package losses_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
)

// rule is an invariant that the model checks.
type rule string

const (
	readOrReported rule = "(a) a record is read or its loss is reported"
	noHoleSkipped  rule = "(a) no hole is skipped before a repair accepts it"
	nothingRemoved rule = "(b) nothing aborted, truncated or deleted is read"
	storeKeeps     rule = "(c) the newest point keeps its records"
	servedShips    rule = "(d) a served partition is shipped"
	noFalseAlarm   rule = "(e) an intact or repaired partition works"
	verifyAgrees   rule = "(f) verify passes only a log that opens"
	bytesKept      rule = "(g) a repair keeps the bytes that it removes or replaces"
)

// broken counts the failed cases by rule.
var broken = struct {
	sync.Mutex
	cases map[rule]int
}{cases: map[rule]int{}}

// violate fails the case with a one-line message that names the rule.
func (w *world) violate(r rule, format string, args ...any) {
	broken.Lock()
	broken.cases[r]++
	broken.Unlock()
	w.t.Helper()
	w.t.Fatalf("rule %s: %s: %s", r, w.step, strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", "; "))
}

// entry is an acknowledged record.
type entry struct {
	id, key   string
	offset    int64
	producer  int64 // 0 outside transactions
	tombstone bool
	aborted   bool

	removed     bool // by a truncation or DeleteBefore
	compactable bool // a compaction was allowed to remove it
	stored      bool // the store's newest point has had it
	accepted    bool // a repair has reported its loss
	excused     bool // its loss has been reported, or is undetectable
}

func (r *entry) String() string { return fmt.Sprintf("%s at offset %d", r.id, r.offset) }

// model records what was acknowledged and reported to the application.
type model struct {
	entries    []entry // in the order of their appends
	written    int     // counts the attempts, for unique ids
	beforeLoss int     // the number of entries when the files were lost

	// lost records which metadata was lost. A file replaced by an older version counts as lost.
	lost struct {
		state, manifest, directory, partitionList, tierList bool
		partition                                           bool // the directory is absent, not older
		lastLog, lastIndexes                                bool
		lastBase                                            int64 // of the last segment
	}
	// undecided lists the producers for which a repair has reported a possibly lost transaction marker.
	undecided []int64
	// endAccepted is true if a repair has reported damage. The length of a lost tail may be unknown.
	endAccepted bool
}

func (m *model) remove(removed func(*entry) bool) {
	for i := range m.entries {
		m.entries[i].removed = m.entries[i].removed || removed(&m.entries[i])
	}
}

func (m *model) allowCompaction() {
	for i := range m.entries {
		r := &m.entries[i]
		r.compactable = r.aborted || r.tombstone || slices.ContainsFunc(m.entries[i+1:], func(later entry) bool { return later.key == r.key })
	}
}

// required reports whether a view must have entry i. A tombstone may expire only with the values that it deletes.
func (m *model) required(i int, v view) bool {
	r := &m.entries[i]
	return !r.removed && !r.aborted && r.offset >= v.from && (!r.compactable || m.revives(i, v))
}

// revives reports whether entry i is a tombstone, and the view has a value that it deletes.
func (m *model) revives(i int, v view) bool {
	r := &m.entries[i]
	return r.tombstone && slices.ContainsFunc(m.entries[:i], func(earlier entry) bool { return earlier.key == r.key && v.has(&earlier) })
}

// atEnd reports whether entry i is part of a lost tail: it was written before the loss, and the view has
// neither it nor any later entry from before the loss.
func (m *model) atEnd(i int, v view) bool {
	return i < m.beforeLoss && !slices.ContainsFunc(m.entries[i:m.beforeLoss], func(r entry) bool { return v.has(&r) })
}

// undetectable is the only exemption from rule (a): neither the store nor a surviving file shows that
// entry i existed.
func (w *world) undetectable(i int, v view) bool {
	r, lost := &w.entries[i], w.lost
	switch {
	case r.stored && w.storeAnswers() || !w.atEnd(i, v):
		return false
	case lost.partition:
		return w.owner == aLog || lost.partitionList // only the list says that the partition should exist
	case !w.killed && !lost.state:
		return false // a clean stop records the end in the state files
	case !w.killed && w.owner != aLog && !r.stored:
		return false // a Dir's checkpoints also record the end, but may be ignored if the store has the record
	case r.offset < lost.lastBase:
		return lost.state && lost.manifest // both record the sealed segments
	case lost.lastLog:
		return lost.manifest && lost.lastIndexes // either shows that the segment has existed
	default:
		return true // an append changes only its segment
	}
}

// removalForgotten is an exemption from rule (b): the truncation or deletion was never shipped, and every
// file that has recorded it is lost.
func (w *world) removalForgotten() bool { return w.lost.manifest && (w.lost.state || w.lost.tierList) }

func (m *model) noteRepair(report seglog.RepairReport, err error) {
	if err != nil {
		return
	}
	ranges := append([]seglog.OffsetRange{report.Missing}, report.Gaps...)
	for _, d := range report.Removed {
		if d.LastOffset == -1 {
			d.LastOffset = 1 << 62
		}
		ranges = append(ranges, seglog.OffsetRange{First: d.FirstOffset, Next: d.LastOffset + 1})
	}
	segmentSetAside := slices.ContainsFunc(report.SetAside, func(name string) bool { return strings.Contains(name, ".log") })
	beginsAgain := report.Applied && slices.Contains(report.Rebuilt, layout.LogName(report.End))
	for i := range m.entries {
		r := &m.entries[i]
		r.accepted = r.accepted || beginsAgain && !r.stored || covers(ranges, r.offset) || segmentSetAside && !r.stored
	}
	m.undecided = slices.Concat(m.undecided, report.Undecided)
	m.endAccepted = m.endAccepted || report.Damage > 0 || report.Missing.Next > report.Missing.First
}

func covers(ranges []seglog.OffsetRange, offset int64) bool {
	return slices.ContainsFunc(ranges, func(r seglog.OffsetRange) bool { return r.First <= offset && offset < r.Next })
}

// healthReportsLoss reports whether the Dir lists a health problem for the partition, other than a store
// outage.
func (w *world) healthReportsLoss() bool {
	return w.dir != nil && slices.ContainsFunc(w.dir.HealthProblems(), func(p seglog.HealthProblem) bool {
		return strings.Contains(p.Text, topic) && !strings.Contains(p.Cause, "remote")
	})
}

// openAndCheck opens the partition, reads it, and checks rules (a) and (b). It returns the error of the
// open or the read. While such an error persists, every loss counts as reported.
func (w *world) openAndCheck() error {
	w.t.Helper()
	if err := w.open(); err != nil {
		return err
	}
	stats, err := w.log.Stats()
	if err != nil {
		return err
	}
	v := w.readServed()
	w.checkNothingRemoved(v)
	if v.err != nil {
		return v.err
	}
	recovery := stats.Recovery
	endReported := w.endAccepted || recovery.Restarted || recovery.Rewound || slices.ContainsFunc(recovery.Cut, func(c seglog.Cut) bool { return !c.Zeros })
	for i := range w.entries {
		r := &w.entries[i]
		if v.has(r) || r.excused || r.accepted || !w.required(i, v) {
			continue
		}
		atEnd := w.atEnd(i, v)
		switch {
		case w.undetectable(i, v):
			r.excused = !r.stored // the store reveals the others when it is back
		case w.revives(i, v) && r.compactable && !atEnd:
			w.violate(nothingRemoved, "the key %s is back, without its tombstone %v", r.key, r)
		case !atEnd && i < w.beforeLoss && slices.ContainsFunc(w.entries[:i], func(earlier entry) bool { return v.has(&earlier) }):
			w.violate(noHoleSkipped, "a read skips %v", r)
		case covers(recovery.Missing, r.offset) || w.healthReportsLoss() || atEnd && endReported || recovery.Restarted:
			r.excused = true
		default:
			w.violate(readOrReported, "%v is gone, and the log has the offsets %+v", r, w.log.Offsets())
		}
	}
	for i := range w.entries {
		r := &w.entries[i]
		_, committed := v.committed[r.id]
		if v.has(r) && !committed && !r.aborted && !r.removed && r.offset < v.stable && !slices.Contains(w.undecided, r.producer) {
			w.violate(readOrReported, "the committed record %v counts as aborted", r)
		}
	}
	return nil
}

func (w *world) checkNothingRemoved(v view) {
	w.t.Helper()
	for i := range w.entries {
		r := &w.entries[i]
		_, committed := v.committed[r.id]
		if committed && r.aborted && !slices.Contains(w.undecided, r.producer) {
			w.violate(nothingRemoved, "the aborted record %v is read as committed", r)
		}
		if v.has(r) && r.removed && !w.removalForgotten() {
			w.violate(nothingRemoved, "the removed record %v is read", r)
		}
	}
}

// checkStore checks rule (c), and notes what the newest point has.
func (w *world) checkStore() {
	w.t.Helper()
	if w.store == nil {
		return
	}
	v := w.readStore()
	v.from = 0
	for i := range w.entries {
		r := &w.entries[i]
		if r.stored && !v.has(r) && w.required(i, v) {
			w.violate(storeKeeps, "the store has lost %v (error of the restore: %v)", r, v.err)
		}
		r.stored = r.stored || v.has(r)
	}
}

// lacksStored returns a record that the store has had and the open partition lacks, or nil. The error is that
// of the read.
func (w *world) lacksStored() (*entry, error) {
	v := w.readServed()
	for i := range w.entries {
		if r := &w.entries[i]; r.stored && !v.has(r) && w.required(i, v) {
			return r, v.err
		}
	}
	return nil, v.err
}

// probe appends a record while the store answers, and checks the rules (c) and (d). It returns an error if the
// partition is offline, or goes offline.
func (w *world) probe() error {
	w.t.Helper()
	err := w.open()
	if err == nil {
		err = w.write(entry{}, nil)
	}
	if w.store == nil {
		return err
	}
	last := len(w.entries) - 1
	advanceClock(6 * time.Second)
	if w.checkStore(); err == nil && !w.entries[last].stored {
		advanceClock(2 * time.Minute) // longer than any pause after failed requests
		w.checkStore()
	}
	if err == nil && !w.entries[last].stored {
		if err = w.open(); err == nil {
			err = w.write(entry{}, nil)
		}
		if err == nil {
			w.violate(servedShips, "it takes appends, but %v is not shipped: %v", &w.entries[last], w.log.RemoteStats().Err)
		}
	}
	if err != nil && w.dir != nil && !w.reportedOffline() {
		w.violate(servedShips, "it takes no appends, but the Dir does not report that: %v", err)
	}
	return err
}

func (w *world) reportedOffline() bool {
	return w.healthReportsLoss() || slices.ContainsFunc(w.dir.Partitions(), func(p seglog.PartitionInfo) bool { return p.Err != nil })
}

// checkWorks checks rule (e) after a repair, or without a loss.
func (w *world) checkWorks() {
	w.t.Helper()
	if err := w.openAndCheck(); err != nil {
		w.violate(noFalseAlarm, "it cannot be read: %v", err)
	}
	if r, err := w.lacksStored(); r != nil || err != nil {
		w.violate(noFalseAlarm, "it lacks %v, which the store had (error of the read: %v)", r, err)
	}
	if err := w.probe(); err != nil {
		w.violate(noFalseAlarm, "it takes no appends: %v", err)
	}
}
