package checker

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// example is a correct history: three plain writes, a committed and an aborted transaction, a reader, and a final read.
type example struct {
	*history
	plain              []*write
	committed, aborted *transaction
	reader             *reader
	final              *snapshot
}

func newExample() example {
	e := example{history: newHistory()}
	var reads []read
	add := func(attempt write, visible bool) *write {
		attempt.partition = partition{plain, 0}
		w := e.send(attempt)
		e.answer(w, int64(w.seq), nil)
		if visible {
			reads = append(reads, read{w.partition, w.offset, 0, w.id, time.Now().Add(time.Minute)})
		}
		return w
	}
	for range 3 {
		e.plain = append(e.plain, add(write{writer: producer}, true))
	}
	e.committed, e.aborted = e.begin(), e.begin()
	add(write{writer: copier, txn: e.committed, source: e.plain[0].id}, true)
	add(write{writer: copier, txn: e.committed, source: e.plain[1].id}, true)
	add(write{writer: teller, txn: e.aborted}, false)
	e.commit(e.committed)
	e.end(e.committed, done)
	e.end(e.aborted, failed)
	e.reader = e.newReader("reader", true, plain)
	e.deliver(e.reader, reads...)
	e.addSnapshot(snapshot{name: "final", at: time.Now().Add(time.Second), final: true, reads: slices.Clone(reads)})
	e.final = &e.snapshots[0]
	return e
}

// loseFirstWrite removes the first plain write from the log, and gives its offset to a new write.
func (e example) loseFirstWrite(allowed bool, epoch int32) {
	if allowed {
		e.allowLoss(e.plain[0].sent.Add(-time.Second))
		e.losses[0].to = e.losses[0].to.Add(time.Second)
	}
	w := e.send(write{writer: keyed, partition: partition{plain, 0}})
	e.answer(w, 0, nil)
	e.final.reads[0].id, e.final.reads[0].epoch = w.id, epoch
	e.reader.ordered = false
	e.deliver(e.reader, e.final.reads[0])
}

func TestEachKindOfViolationIsFound(t *testing.T) {
	later := func(w *write, offset int64) read {
		return read{w.partition, offset, 0, w.id, time.Now().Add(time.Hour)}
	}
	for name, c := range map[string]struct {
		plant func(e example)
		want  []string
	}{
		"nothing":                    {func(example) {}, nil},
		"a lost write":               {func(e example) { e.final.reads = e.final.reads[1:] }, []string{lost}},
		"a reused offset":            {func(e example) { e.loseFirstWrite(false, 1) }, []string{lost, offsetReused}},
		"an allowed loss":            {func(e example) { e.loseFirstWrite(true, 1) }, nil},
		"an allowed loss, one epoch": {func(e example) { e.loseFirstWrite(true, 0) }, []string{offsetReused}},
		"a doubled write":            {func(e example) { e.final.reads = append(e.final.reads, later(e.plain[2], 9)) }, []string{doubled, moved}},
		"swapped writes":             {func(e example) { e.plain[0].seq, e.plain[1].seq = 1, 0 }, []string{reordered}},
		"an invented record":         {func(e example) { e.deliver(e.reader, later(&write{id: "x"}, 9)) }, []string{invented}},
		"an aborted read":            {func(e example) { e.deliver(e.reader, later(e.aborted.writes[0], 5)) }, []string{failedRead}},
		"a read before the commit":   {func(e example) { e.committed.committing = time.Now().Add(time.Hour) }, []string{openRead}},
		"a skipped record":           {func(e example) { e.reader.reads = e.reader.reads[1:] }, []string{skipped}},
		"a reader that goes back":    {func(e example) { e.deliver(e.reader, later(e.plain[0], 0)) }, []string{reversed}},
		"a forgotten commit":         {func(e example) { e.confirm(e.reader, time.Now(), e.reader.reads[0]) }, []string{redelivered}},
		"a record processed twice":   {func(e example) { e.committed.writes[1].source = e.plain[0].id }, []string{copiedTwice}},
		"an erased record": {func(e example) {
			e.beginErasure(func(w *write) bool { return w == e.committed.writes[0] }).end(true)
			e.final.reads = slices.Delete(e.final.reads, 3, 4)
		}, nil},
		"an erased record that stays": {func(e example) {
			e.beginErasure(func(w *write) bool { return w == e.plain[0] }).end(true)
		}, []string{unerased}},
		"half a transaction": {func(e example) {
			e.committed.outcome = unknown
			e.final.reads = e.final.reads[:4]
		}, []string{torn}},
	} {
		e, found := newExample(), violations{}
		c.plant(e)
		e.check(found)
		require.ElementsMatch(t, c.want, slices.Collect(maps.Keys(found)), "%s: %v", name, found)
	}
}

func TestWrongCopiesAndValuesAreFound(t *testing.T) {
	e := newExample()
	all := e.final.reads
	kinds := func(check func(violations)) []string {
		found := violations{}
		check(found)
		return slices.Sorted(maps.Keys(found))
	}
	forwarded := func(source, target []read, stopped bool) []string {
		return kinds(func(v violations) {
			e.checkForwarded(v, source, target, source, false, func(partition) bool { return stopped })
		})
	}
	require.Empty(t, forwarded(all, all, false))
	require.Empty(t, forwarded(all[:2], all, true))
	require.Equal(t, []string{badForward}, forwarded(all, all[1:], false))
	require.Equal(t, []string{badForward}, forwarded(all[:2], all, false))
	require.Equal(t, []string{doubled}, forwarded(all, slices.Concat(all[:1], all), true))
	require.Equal(t, []string{notCopied}, kinds(func(v violations) { e.checkCopied(v, *e.final, plain) }))

	e.set("offset", "1", time.Now())
	e.set("offset", "2", time.Now())
	require.Empty(t, kinds(func(v violations) { e.checkValue(v, "offset", "2") }))
	require.Equal(t, []string{changeLost}, kinds(func(v violations) { e.checkValue(v, "offset", "1") }))
}
