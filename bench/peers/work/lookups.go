package work

import (
	"fmt"
	"slices"
	"time"
)

// These settings of seglog have columns of their own in the tables of look-ups.
const (
	PlainReader = "plain reader"
	PreadStore  = "seglog, calls"
)

// lookups adds the look-ups that are measured beside their floor, or directly after an open.
func (all *works) lookups() {
	add := func(log string, p Params, stores []string, run func(*task) error, id, title string) {
		all.add(log, p, run, id, title)
		w := &(*all)[len(*all)-1]
		w.Lookup = true
		w.Kept = w.Makes
		w.Stores = stores
	}
	stores := []string{"seglog", PlainReader, "bbolt"}
	withFloor := []string{"seglog", PlainReader}
	withPread := slices.Concat(stores, []string{PreadStore})
	for _, batch := range []int{1, 10, 100} {
		size := fmt.Sprint(batch)
		log, words := "lookup-"+size, ", batches of "+size
		p := Params{Batch: batch, Value: smallValue, Records: 1_000_000, Goroutines: 1, PeersInBulk: true}
		sparse, first := p, p
		sparse.CacheBytes = 1 // too small for any position, but the files are mapped
		first.Calls = 14_000
		add(log, p, withPread, fill, "fill-"+log, "make the log of look-ups"+words)
		add(log, sparse, withPread, gets, "lookup-sparse-"+size, "get by the sparse index alone"+words)
		add(log, first, stores, firstGets, "lookup-first-"+size, "the first 14,000 gets after an open"+words)
		add(log, p, stores, gets, "lookup-warm-"+size, "get after a warm-up"+words)
		add(log, p, stores, pages, "lookup-page-"+size, "10 records from a random offset"+words)
		add(log, sparse, withFloor, recordsByTime, "lookup-time-"+size, "the first record at a time"+words)
		add(log, sparse, stores, seeksAndStepsBack, "lookup-back-"+size, "cursor: seek, and 10 records backwards"+words)
	}
	for _, batch := range []int{1, 100} {
		size := fmt.Sprint(batch)
		log, words := "lookup-cold-"+size, ", batches of "+size
		p := Params{Batch: batch, Value: smallValue, Records: 3_000_000, Goroutines: 1}
		add(log, p, withFloor, fill, "fill-"+log, "make the log of cold reads"+words)
		add(log, p, withFloor, coldPoint(randomGet), "lookup-cold-get-"+size, "cold: get"+words)
		add(log, p, withFloor, coldPoint(randomByTime), "lookup-cold-time-"+size, "cold: the first record at a time"+words)
		add(log, p, withFloor, coldPass(stepBackThroughAll), "lookup-cold-back-"+size, "cold: cursor backwards through the log"+words)
		add(log, p, withFloor, coldPass(countAll), "lookup-cold-count-"+size, "cold: first count"+words)
	}

	const records = 5_000_000
	p := Params{Batch: 10, Value: smallValue, Records: records, Keys: records / versions, Goroutines: 1, Calls: 200_000}
	stores = []string{"seglog", "pebble"}
	add("lookup-key", p, stores, withHistory(loadHistory), "fill-lookup-key", "make the log of look-ups by key")
	add("lookup-key", p, stores, withHistory(firstLatest), "lookup-key", "last record of a key, the first 200,000 calls after an open, 5 M records")
}

// unlimited is the time of a workload that ends after Params.Calls.
const unlimited = time.Duration(1 << 62)

// firstGets measures gets at random offsets in a store that has just been opened.
func firstGets(t *task) error {
	return t.reading(func(l Log) error {
		g, err := lacks[Getter](l)
		if err != nil {
			return err
		}
		return t.look(g, 1, unlimited)
	})
}

// recordsByTime measures look-ups by time that return the record.
func recordsByTime(t *task) error {
	return t.reading(func(l Log) error {
		one, err := randomByTime(t, l)
		if err != nil {
			return err
		}
		if _, _, err := repeat(3*t.box(), 1<<62, one); err != nil { // maps the pages
			return err
		}
		ops, took, err := repeat(t.box(), 1<<62, one)
		t.figures["ns/op"] = float64(took) / float64(ops)
		return err
	})
}

// randomByTime returns a checked look-up of the first record at a random time.
func randomByTime(t *task, l Log) (func(int64) error, error) {
	f, err := lacks[RecordFinder](l)
	var r Record
	return func(int64) error {
		n := t.random.Int64N(t.Records)
		if err := f.RecordAt(TimeOf(n), &r); err != nil {
			return err
		}
		return t.source.Check(&r, n/recordsPerMs*recordsPerMs)
	}, err
}

// seeksAndStepsBack measures a cursor. The plain reader has none, and reads as many records forwards.
func seeksAndStepsBack(t *task) error {
	if t.spec.Name == PlainReader {
		return pages(t)
	}
	t.Backward = true
	return cursorPages(t)
}

// firstLatest is firstGets for the last record of a random key.
func firstLatest(t *task, s HistoryStore) error {
	ops, took, err := repeat(unlimited, t.Calls, t.keyReader(s.Latest, 1))
	t.figures["ops"] = float64(ops)
	t.figures["ns/op"] = float64(took) / float64(ops)
	return err
}
