// Package checker tests all features together. Clients record what they did and saw while a seeded
// schedule injects faults and runs commands. The history is then checked: see check_test.go.
package checker

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// outcome is what a client knows about an operation.
type outcome int

const (
	unknown outcome = iota // it may or may not take effect
	done                   // it was acknowledged
	failed                 // it must never take effect
)

type partition struct {
	topic string
	n     int32
}

func (p partition) String() string { return fmt.Sprint(p.topic, "-", p.n) }

// operation is one call of a client. answered is zero until the call returns.
type operation struct {
	sent, answered time.Time
	outcome        outcome
}

// write is the attempt to append one record. Its id is unique, and is the start of the record's value.
type write struct {
	operation
	id        string
	writer    string
	seq       int // increases with each write of the history
	partition partition
	key       string // not empty only in a compacted topic; a key has one writer
	offset    int64  // -1 unless an answer had it
	source    string // the id of the record that an exactly-once copier made this one from
	txn       *transaction
	// unsynced means that the record is durable, and its offset final, only after the commit.
	unsynced bool
	// erasable means that an erasure may have removed the record. From the time `erased` on it must be gone.
	erasable bool
	erased   time.Time
}

type transaction struct {
	operation
	committing time.Time // when the commit was requested; zero if it never was
	writes     []*write
}

// result returns the operation that decides whether the record exists.
func (w *write) result() operation {
	if w.txn != nil {
		return w.txn.operation
	}
	return w.operation
}

// value is padded so that segments fill quickly.
func (w *write) value() []byte { return []byte(w.id + " " + strings.Repeat("x", 20+w.seq%60)) }

// read is one record as a read_committed reader got it.
type read struct {
	partition partition
	offset    int64
	epoch     int32 // the leader epoch, or -1 if the reader does not see it
	id        string
	at        time.Time
}

func newRead(p partition, offset int64, epoch int32, value []byte) read {
	id, _, _ := strings.Cut(string(value), " ")
	return read{p, offset, epoch, id, time.Now()}
}

// reader runs throughout the history, and must get every record of its topics.
type reader struct {
	name   string
	topics []string
	// ordered says that offsets must increase. Without it, a record may be delivered again until it is confirmed.
	ordered bool
	reads   []read
	// confirmed has, by id, the commit or acknowledgement after which a record must not be delivered again.
	confirmed map[string]operation
}

// snapshot is a complete read of the log, or of a copy of it.
type snapshot struct {
	name string
	at   time.Time // what was acknowledged before this time must be there
	// final says that no client was writing, and no transaction was open.
	final bool
	reads []read
}

// loss is a period whose writes may legitimately be lost, for example after a lost disk without --sync
// remote.
type loss struct{ from, to time.Time }

// change is a new value of something that is not a record, such as a committed offset or a setting.
type change struct {
	operation
	value string
}

// history is what all clients did and saw. Its methods are safe for concurrent use.
type history struct {
	mu        sync.Mutex
	writes    map[string]*write
	txns      []*transaction
	readers   []*reader
	snapshots []snapshot
	losses    []loss
	trimmed   map[partition]int64 // the offsets below were deleted on purpose
	changes   map[string][]change
	acks      map[string]int // by writer, the number of acknowledged writes or commits
}

func newHistory() *history {
	return &history{writes: map[string]*write{}, trimmed: map[partition]int64{}, changes: map[string][]change{}, acks: map[string]int{}}
}

// locked runs f with the history's mutex held.
func (h *history) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

// send records the start of a write. The caller sets writer and partition, and may set key, source and txn.
func (h *history) send(w write) *write {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.seq = len(h.writes)
	w.id = fmt.Sprint(w.writer, ":", w.seq)
	w.sent = time.Now()
	w.offset = -1
	h.writes[w.id] = &w
	if w.txn != nil {
		w.txn.writes = append(w.txn.writes, &w)
	}
	return &w
}

// answer records the end of a write. After an error the outcome stays unknown.
func (h *history) answer(w *write, offset int64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	w.answered = time.Now()
	if err != nil {
		return
	}
	w.outcome, w.offset = done, offset
	if w.txn == nil {
		h.acks[w.writer]++
	}
}

func (h *history) begin() *transaction {
	h.mu.Lock()
	defer h.mu.Unlock()
	t := &transaction{operation: operation{sent: time.Now()}}
	h.txns = append(h.txns, t)
	return t
}

// commit records that the client is about to ask for the commit.
func (h *history) commit(t *transaction) { h.locked(func() { t.committing = time.Now() }) }

// end records the end of a transaction.
func (h *history) end(t *transaction, o outcome) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.answered, t.outcome = time.Now(), o
	if o == done && len(t.writes) > 0 {
		h.acks[t.writes[0].writer]++
	}
}

func (h *history) acknowledged(writer string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.acks[writer]
}

func (h *history) newReader(name string, ordered bool, topics ...string) *reader {
	r := &reader{name: name, topics: topics, ordered: ordered, confirmed: map[string]operation{}}
	h.locked(func() { h.readers = append(h.readers, r) })
	return r
}

func (h *history) deliver(r *reader, reads ...read) {
	h.locked(func() { r.reads = append(r.reads, reads...) })
}

// confirm records that a commit or an acknowledgement of the reads, sent at the given time, has succeeded.
func (h *history) confirm(r *reader, sent time.Time, reads ...read) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, got := range reads {
		r.confirmed[got.id] = operation{sent, time.Now(), done}
	}
}

func (h *history) addSnapshot(s snapshot) { h.locked(func() { h.snapshots = append(h.snapshots, s) }) }

// allowLoss records that what was written from the given time until now may be gone.
func (h *history) allowLoss(from time.Time) {
	h.locked(func() { h.losses = append(h.losses, loss{from, time.Now()}) })
}

func (h *history) trim(p partition, before int64) {
	h.locked(func() { h.trimmed[p] = max(h.trimmed[p], before) })
}

// set records that an acknowledged change, sent at the given time, gave name a new value.
func (h *history) set(name, value string, sent time.Time) {
	h.locked(func() { h.changes[name] = append(h.changes[name], change{operation{sent, time.Now(), done}, value}) })
}

// mayBeLost reports whether the operation overlaps a period of allowed loss. The period includes its
// ends, because the clock of Windows gives many operations the same time.
func (h *history) mayBeLost(op operation) bool {
	return slices.ContainsFunc(h.losses, func(l loss) bool {
		return !op.sent.After(l.to) && (op.outcome != done || !op.answered.Before(l.from))
	})
}

// lossBetween reports whether a fault that was allowed to lose records happened between the two times.
// A client may return what it fetched before such a fault somewhat after it.
func (h *history) lossBetween(from, to time.Time) bool {
	return slices.ContainsFunc(h.losses, func(l loss) bool { return from.Before(l.to.Add(time.Second)) && to.After(l.from) })
}

func (h *history) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var outcomes [3]int
	for _, w := range h.writes {
		outcomes[w.result().outcome]++
	}
	text := fmt.Sprintf("writes: %d done, %d failed, %d unknown; %d transactions; %d allowed losses", outcomes[done], outcomes[failed], outcomes[unknown], len(h.txns), len(h.losses))
	for _, r := range h.readers {
		text += fmt.Sprintf("; %s: %d read, %d confirmed", r.name, len(r.reads), len(r.confirmed))
	}
	return text
}
