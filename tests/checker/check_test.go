package checker

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The kinds of violation.
const (
	lost          = "an acknowledged record is missing"
	doubled       = "a record is stored twice"
	offsetReused  = "an offset has two records"
	moved         = "a record has two offsets"
	invented      = "a record was read that nobody wrote there"
	failedRead    = "a failed or aborted write was read"
	openRead      = "a record of an open transaction was read"
	torn          = "a part of a transaction is missing"
	reordered     = "a producer's records are out of order"
	skipped       = "a reader skipped a record"
	reversed      = "a reader went back"
	redelivered   = "a confirmed record was delivered again"
	copiedTwice   = "a record was processed twice"
	notCopied     = "a record was not processed"
	unerased      = "an erased record is still there"
	changeLost    = "an acknowledged change is missing"
	badForward    = "the forwarded copy differs"
	wrongBehavior = "a command or a start did not do what the manual says"
	stuck         = "there is no progress"
)

// violations has the descriptions of what is wrong, by kind.
type violations map[string][]string

func (v violations) add(kind, format string, args ...any) {
	v[kind] = append(v[kind], fmt.Sprintf(format, args...))
}

func (v violations) String() string {
	var b strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(v)) {
		fmt.Fprintf(&b, "%s (%d times):\n", kind, len(v[kind]))
		for _, text := range v[kind][:min(5, len(v[kind]))] {
			fmt.Fprintf(&b, "\t%s\n", text)
		}
	}
	return b.String()
}

const clock = "15:04:05.000"

func (w *write) String() string {
	r := w.result()
	return fmt.Sprintf("%s (%s, offset %d, sent %s, answered %s)", w.id, w.partition, w.offset, r.sent.Format(clock), r.answered.Format(clock))
}

// check adds everything that is wrong with the history to v.
func (h *history) check(v violations) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkReads(v)
	for _, r := range h.readers {
		h.checkReader(v, r)
	}
	for _, s := range h.snapshots {
		h.checkOrder(v, s.name, s.reads)
		h.checkComplete(v, s)
		h.checkErased(v, s)
		if s.final {
			h.checkTransactions(v, s)
			h.checkDelivered(v, s)
		}
	}
}

// checkReads checks each read against its write, and against all other reads of that record and offset.
//
// It also finds transactions that read each other's writes: in such a cycle, one of them has read a
// record before its writer asked for the commit.
func (h *history) checkReads(v violations) {
	type position struct {
		partition partition
		offset    int64
	}
	atPosition, offsetOf := map[position][]read{}, map[string]int64{}
	place := func(by string, r read, w *write) {
		first, seen := offsetOf[r.id]
		if !seen {
			offsetOf[r.id] = r.offset
		} else if first != r.offset && !h.mayBeLost(w.result()) {
			v.add(moved, "%s: %v is at %d and at %d", by, w, first, r.offset)
		}
		at := position{r.partition, r.offset}
		for _, other := range atPosition[at] {
			// After an allowed loss the offset is used again, but a reader must be able to tell by the epoch.
			sameEpoch := r.epoch >= 0 && r.epoch == other.epoch
			if other.id != r.id && (sameEpoch || !h.mayBeLost(w.result()) && !h.mayBeLost(h.writes[other.id].result())) {
				v.add(offsetReused, "%s: offset %d has %v in epoch %d, and %v in epoch %d", by, r.offset, w, r.epoch, h.writes[other.id], other.epoch)
			}
		}
		if !slices.ContainsFunc(atPosition[at], func(o read) bool { return o.id == r.id && o.epoch == r.epoch }) {
			atPosition[at] = append(atPosition[at], r)
		}
	}
	checkAll := func(by string, reads []read) {
		for _, r := range reads {
			switch w := h.writes[r.id]; {
			case w == nil || w.partition != r.partition:
				v.add(invented, "%s: %q at offset %d of %s", by, r.id, r.offset, r.partition)
			case w.result().outcome == failed:
				v.add(failedRead, "%s: %v", by, w)
			case w.txn != nil && (w.txn.committing.IsZero() || r.at.Before(w.txn.committing)):
				v.add(openRead, "%s: %v", by, w)
			default:
				place(by, r, w)
			}
		}
	}
	for _, w := range h.writes {
		if w.offset >= 0 && (!w.unsynced || w.result().outcome == done) {
			place("an acknowledgement", read{partition: w.partition, offset: w.offset, epoch: -1, id: w.id}, w)
		}
	}
	for _, r := range h.readers {
		checkAll(r.name, r.reads)
	}
	for _, s := range h.snapshots {
		checkAll(s.name, s.reads)
	}
}

func (h *history) checkReader(v violations, r *reader) {
	last := map[partition]read{}
	for _, got := range r.reads {
		before, found := last[got.partition]
		if r.ordered && found && got.offset <= before.offset && !h.lossBetween(before.at, got.at) {
			v.add(reversed, "%s: from %d to %d in %s at %s", r.name, before.offset, got.offset, got.partition, got.at.Format(clock))
		}
		last[got.partition] = got
		if c, found := r.confirmed[got.id]; found && got.at.After(c.answered) && !h.mayBeLost(c) {
			v.add(redelivered, "%s: %v, confirmed at %s, again at %s", r.name, h.writes[got.id], c.answered.Format(clock), got.at.Format(clock))
		}
	}
}

// checkOrder checks that one log has each record once and in its producer's order, and has one copy of each source.
func (h *history) checkOrder(v violations, name string, reads []read) {
	type stream struct {
		writer    string
		partition partition
	}
	seen, copies, last := map[string]bool{}, map[string]*write{}, map[stream]*write{}
	for _, r := range reads {
		w := h.writes[r.id]
		if w == nil {
			continue
		}
		if other := copies[w.source]; other != nil && other != w {
			v.add(copiedTwice, "%s: %s, as %v and %v", name, w.source, other, w)
		} else if w.source != "" {
			copies[w.source] = w
		}
		// A client that detects the loss of acknowledged records resends its in-flight records in a new
		// epoch.
		if w.txn == nil && h.mayBeLost(w.operation) {
			continue
		}
		s := stream{w.writer, w.partition}
		if seen[r.id] {
			v.add(doubled, "%s: %v, again at %d", name, w, r.offset)
		} else if last[s] != nil && last[s].seq > w.seq {
			v.add(reordered, "%s: %v after %v", name, w, last[s])
		}
		seen[r.id], last[s] = true, w
	}
}

// contents indexes a set of reads, to look up whether it includes a record.
type contents struct {
	h      *history
	ids    map[string]bool
	newest map[string]int // by key, the highest seq
	end    map[partition]int64
}

func (h *history) contentsOf(reads []read) contents {
	c := contents{h, map[string]bool{}, map[string]int{}, map[partition]int64{}}
	for _, r := range reads {
		c.ids[r.id] = true
		c.end[r.partition] = max(c.end[r.partition], r.offset+1)
		if w := h.writes[r.id]; w != nil && w.key != "" {
			c.newest[w.key] = max(c.newest[w.key], w.seq)
		}
	}
	return c
}

// lacks reports whether the record is absent, although no compaction, trim or erasure has removed it.
func (c contents) lacks(w *write) bool {
	trimmed := c.h.trimmed[w.partition]
	return !c.ids[w.id] && !w.erasable && !(w.key != "" && c.newest[w.key] > w.seq) && !(trimmed > 0 && w.offset < trimmed)
}

func (h *history) checkComplete(v violations, s snapshot) {
	c, transactional := h.contentsOf(s.reads), map[partition]bool{}
	for _, w := range h.writes {
		transactional[w.partition] = transactional[w.partition] || w.txn != nil
	}
	for _, w := range h.sortedWrites() {
		r := w.result()
		if r.outcome != done || !r.answered.Before(s.at) || h.mayBeLost(r) || !c.lacks(w) {
			continue
		}
		// While clients are writing, a read stops at an open transaction, and may end before a key's
		// newer record.
		if s.final || w.key == "" && (!transactional[w.partition] || 0 <= w.offset && w.offset < c.end[w.partition]) {
			v.add(lost, "%s: %v", s.name, w)
		}
	}
}

func (h *history) sortedWrites() []*write {
	return slices.SortedFunc(maps.Values(h.writes), func(a, b *write) int { return a.seq - b.seq })
}

// checkTransactions checks that each transaction is there as a whole or not at all, even after an allowed loss.
func (h *history) checkTransactions(v violations, s snapshot) {
	c := h.contentsOf(s.reads)
	for _, t := range h.txns {
		present := slices.IndexFunc(t.writes, func(w *write) bool { return c.ids[w.id] })
		absent := slices.IndexFunc(t.writes, c.lacks)
		if present >= 0 && absent >= 0 {
			v.add(torn, "%v is there, but not %v", t.writes[present], t.writes[absent])
		}
	}
}

// checkDelivered checks that the readers got every record of the snapshot.
func (h *history) checkDelivered(v violations, s snapshot) {
	for _, r := range h.readers {
		c := h.contentsOf(r.reads)
		for _, stored := range s.reads {
			if w := h.writes[stored.id]; w != nil && slices.Contains(r.topics, w.partition.topic) && c.lacks(w) {
				v.add(skipped, "%s: %v", r.name, w)
			}
		}
	}
}

// checkCopied checks that the snapshot has a copy of each record of the topic.
func (h *history) checkCopied(v violations, s snapshot, topic string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	copied := map[string]bool{}
	for _, r := range s.reads {
		if w := h.writes[r.id]; w != nil {
			copied[w.source] = true
		}
	}
	for _, r := range s.reads {
		if r.partition.topic == topic && !copied[r.id] {
			v.add(notCopied, "%v", h.writes[r.id])
		}
	}
}

// checkValue checks that value is the newest one of name, or an older one if all later changes may be lost.
func (h *history) checkValue(v violations, name, value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	changes := h.changes[name]
	for _, c := range slices.Backward(changes) {
		if c.value == value {
			return
		}
		if !h.mayBeLost(c.operation) {
			v.add(changeLost, "%s is %q, but was set to %q at %s", name, value, c.value, c.answered.Format(clock))
			return
		}
	}
	if value != "" {
		v.add(changeLost, "%s is %q, which nobody has set", name, value)
	}
}

// checkForwarded compares the forwarder's target with an earlier and a later read of the source. For a
// partition that the forwarder reports as stopped, it checks only for duplicates and order.
func (h *history) checkForwarded(v violations, before, target, after []read, writing bool, stopped func(partition) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checkOrder(v, "the forwarder's target", target)
	arrived, source := h.contentsOf(target), h.contentsOf(after)
	for _, w := range h.writes {
		if writing && w.key != "" { // during a slow read, compaction may use a key's record that lies past the read's end
			arrived.newest[w.key], source.newest[w.key] = max(arrived.newest[w.key], w.seq), max(source.newest[w.key], w.seq)
		}
	}
	for _, r := range before {
		if w := h.writes[r.id]; w != nil && !stopped(r.partition) && arrived.lacks(w) {
			v.add(badForward, "the target lacks %v", w)
		}
	}
	for _, r := range target {
		if w := h.writes[r.id]; w == nil || !stopped(r.partition) && source.lacks(w) {
			v.add(badForward, "the source lacks %s %v, and nothing reports it", r.id, w)
		}
	}
}
