package work

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
)

// versions is the number of records of each key. They lie at random offsets.
const versions = 8

func (all *works) histories() {
	for _, records := range []int64{500_000, 5_000_000, 50_000_000} {
		p := Params{Batch: 10, Value: smallValue, Records: records, Keys: records / versions, Goroutines: 1}
		size, words := fmt.Sprintf("%dk", records/1000), fmt.Sprintf(", %g M records", float64(records)/1e6)
		log := "history-" + size
		all.application(log, p, withHistory(loadHistory), "fill-"+log, "make the log with keys"+words)
		all.application(log, p, withHistory(latest), "key-latest-"+size, "last record of a key"+words)
		all.application(log, p, withHistory(history), "key-all-"+size, "all 8 records of a key"+words)
		all.application(log, p, withHistory(historyByOffset), "key-floor-"+size, "the same 8 records by their offsets"+words)
		if records == 500_000 {
			p.Goroutines = 2
			all.application(log, p, withHistory(latest), "key-latest-2-"+size, "last record of a key, 2 at once"+words)
			all.application("", p, withHistory(conditionalAppends), "key-append-"+size, "append if the key is unchanged, no sync"+words)
		}
	}
}

func withHistory(run func(*task, HistoryStore) error) func(*task) error {
	return func(t *task) error {
		if t.spec.OpenHistory == nil {
			return lacking("finds no records by key")
		}
		if err := os.MkdirAll(t.Dir, 0o755); err != nil {
			return err
		}
		s, err := t.spec.OpenHistory(t.Dir)
		if err != nil {
			return err
		}
		t.Keys = t.Records / versions // Params.Scaled rounds the two differently
		return errors.Join(run(t, s), s.Close())
	}
}

// shuffle is a pseudo-random permutation of [0, n), and its own inverse if the rounds are reversed. It is a Feistel
// network, so the checks need no table that would compete for the CPU's caches.
func shuffle(i, n int64, rounds [4]uint64) int64 {
	half := (bits.Len64(uint64(n)) + 1) / 2
	for {
		left, right := uint64(i)>>half, uint64(i)&(1<<half-1)
		for _, round := range rounds {
			mixed := (right + round<<32) * 0x9e3779b97f4a7c15
			mixed = (mixed ^ mixed>>32) * 0x6a09e667f3bcc909
			left, right = right, left^(mixed>>(64-half))
		}
		i = int64(right<<half | left)
		if i < n {
			return i
		}
	}
}

func (t *task) keyAt(offset int64) int64 {
	return shuffle(offset, t.Records, [4]uint64{1, 2, 3, 4}) / versions
}

func (t *task) offsetsOf(key int64) (offsets [versions]int64) {
	for i := range offsets {
		offsets[i] = shuffle(key*versions+int64(i), t.Records, [4]uint64{4, 3, 2, 1})
	}
	slices.Sort(offsets[:])
	return offsets
}

func appendKey(dst []byte, key int64) []byte {
	return binary.BigEndian.AppendUint64(append(dst, "the key:"...), uint64(key))
}

// version sets r to the record of a key at an offset, and reuses its memory.
func (t *task) version(r *Record, key, offset int64) {
	made := t.source.Batch(offset, 1)[0]
	*r = Record{Offset: offset, Time: made.Time, Key: appendKey(r.Key[:0], key), Value: append(r.Value[:0], made.Value...)}
}

func loadHistory(t *task, s HistoryStore) error {
	byOffset := func(yield func([]Record) bool) {
		batch := make([]Record, t.Batch)
		for offset := int64(0); offset < t.Records; {
			for i := range batch {
				t.version(&batch[i], t.keyAt(offset), offset)
				offset++
			}
			if !yield(batch) {
				return
			}
		}
	}
	byKey := func(yield func([]Record) bool) {
		records := make([]Record, versions)
		for key := range t.Keys {
			for i, offset := range t.offsetsOf(key) {
				t.version(&records[i], key, offset)
			}
			if !yield(records) {
				return
			}
		}
	}
	return s.Load(byOffset, byKey)
}

// readByKey is HistoryStore.Latest or HistoryStore.History.
type readByKey func(key []byte, f func(*Record) error) error

// checked returns a function for one goroutine, which reads a key and requires the records at the given offsets.
func (t *task) checked(read readByKey) func(key int64, offsets ...int64) error {
	var name []byte
	var want []int64
	var found int
	check := func(r *Record) error {
		n, err := t.source.NumberOf(r)
		if err != nil || found == len(want) || n != want[found] || r.Offset != n {
			return errors.Join(err, fmt.Errorf("key %x: record %d at offset %d, want %v", name, n, r.Offset, want))
		}
		found++
		return nil
	}
	return func(key int64, offsets ...int64) error {
		name, want, found = appendKey(name[:0], key), append(want[:0], offsets...), 0
		err := read(name, check)
		if err == nil && found < len(want) {
			return fmt.Errorf("key %x: %d records, want %d", name, found, len(want))
		}
		return err
	}
}

func latest(t *task, s HistoryStore) error  { return t.lookUpKeys(s.Latest, 1) }
func history(t *task, s HistoryStore) error { return t.lookUpKeys(s.History, versions) }

// historyByOffset is the floor of `history` in a log, where each record has another place.
func historyByOffset(t *task, s HistoryStore) error {
	log, ok := s.(Getter)
	if !ok {
		return lacking("keeps the records of a key side by side")
	}
	reader, r := log.Reader(), new(Record)
	return t.lookUpKeys(func(key []byte, f func(*Record) error) error {
		for _, offset := range t.offsetsOf(int64(binary.BigEndian.Uint64(key[8:]))) {
			if err := reader.Get(offset, r); err != nil {
				return err
			}
			if err := f(r); err != nil {
				return err
			}
		}
		return nil
	}, versions)
}

// keyReader returns a function for one goroutine, which reads the last n records of a random key and checks them.
func (t *task) keyReader(read readByKey, n int) func(int64) error {
	random, check := rand.New(rand.NewPCG(t.Seed, t.random.Uint64())), t.checked(read)
	var offsets [versions]int64
	return func(int64) error {
		key := random.Int64N(t.Keys)
		offsets = t.offsetsOf(key)
		return check(key, offsets[versions-n:]...)
	}
}

// lookUpKeys measures a read that returns the last n records of a random key.
func (t *task) lookUpKeys(read readByKey, n int) error {
	if _, _, err := repeat(8*t.box(), t.Keys, t.keyReader(read, n)); err != nil { // warms the store's cache
		return err
	}
	var wg sync.WaitGroup
	times, errs := make([]float64, t.Goroutines), make([]error, t.Goroutines)
	for i := range t.Goroutines {
		reader := t.keyReader(read, n)
		wg.Go(func() {
			ops, took, err := repeat(t.box(), 1<<62, reader)
			times[i], errs[i] = float64(took)/float64(ops), err
		})
	}
	wg.Wait()
	t.figures["ns/op"] = slices.Max(times)
	return errors.Join(errs...)
}

// conditionalAppends measures appends that each require the last offset of a random key.
func conditionalAppends(t *task, s HistoryStore) error {
	if err := loadHistory(t, s); err != nil {
		return err
	}
	last, check := make([]int64, t.Keys), t.checked(s.Latest)
	for key := range t.Keys {
		last[key] = t.offsetsOf(key)[versions-1]
	}
	checkAll := func() (err error) {
		for key := int64(0); key < t.Keys && err == nil; key++ {
			err = check(key, last[key])
		}
		return err
	}
	if err := checkAll(); err != nil {
		return err
	}
	var r Record
	ops, took, err := repeat(t.box(), 1<<62, func(i int64) error {
		key := t.random.Int64N(t.Keys)
		t.version(&r, key, t.Records+i)
		err := s.AppendIf(&r, last[key])
		last[key] = r.Offset
		return err
	})
	if err != nil {
		return err
	}
	t.figures["ns/op"] = float64(took) / float64(ops)
	if s.AppendIf(&r, r.Offset-1) == nil {
		return errors.New("an append with a wrong condition has succeeded")
	}
	return checkAll()
}
