package work

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
)

// TimedStore finds the records of a range by time, although some have arrived late.
type TimedStore interface {
	Append(records []Record) (int64, error)
	// Range calls f for each record with a time from since to before until, in any order.
	Range(since, until int64, f func(*Record) error) error
	Close() error
}

// Approximator is a TimedStore that can also read from the first record at one time to the first at another.
type Approximator interface {
	Between(since, until int64, f func(*Record) error) error
}

// TableStore keeps a JSON value for each key.
type TableStore interface {
	Put(records []Record) error
	// Build decodes the latest value of each key into memory, and returns a function that finds one there.
	Build() (find func(key string) (Account, bool), _ error)
	// Get reads one value, by the store's fastest call that sees later writes.
	Get(key string) (Account, error)
	Close() error
}

// MapBuilder is a TableStore whose Build can be compared with a plain scan that decodes into a map.
type MapBuilder interface {
	BuildMap() (find func(key string) (Account, bool), _ error)
}

// Account is a value of a TableStore.
type Account struct {
	Name, Plan string
	Balance    int64
}

func (all *works) views() {
	add := func(stores []string, log string, p Params, run func(*task) error, id, title string) {
		all.application(log, p, run, id, title)
		(*all)[len(*all)-1].Stores = stores
	}
	for _, records := range []int64{800_000, 8_000_000} {
		p, stores := Params{Batch: 100, Value: smallValue, Records: records}, []string{"seglog", "bbolt"}
		size, words := fmt.Sprintf("%dk", records/1000), fmt.Sprintf(", %g M records", float64(records)/1e6)
		log := "late-" + size
		add(stores, log, p, withTimed(fillLate), "fill-"+log, "make the log with late records"+words)
		add(stores, log, p, withTimed(exactRanges), "range-"+size, "10 minutes by time, exactly"+words)
		add(stores, log, p, withTimed(approximateRanges), "range-floor-"+size, "the same between two look-ups, which is inexact"+words)
	}
	p, stores := Params{Batch: 100, Records: 300_000}, []string{"seglog", "nats-server"}
	add(stores, "table", p, withTable(fillTable), "fill-table", "put 300,000 values of 100,000 keys")
	add(stores, "table", p, withTable(buildTable), "table-build", "build a table of 100,000 keys")
	add(stores, "table", p, withTable(buildMap), "table-build-floor", "the same by a scan into a map")
	add(stores, "table", p, withTable(tableGets), "table-get", "get from that table")
}

// There are ten events a second, and one in 200 is up to tenMinutes late.
const eventMs, tenMinutes = 100, 600_000

func lateTime(offset int64) int64 {
	at := Epoch + offset*eventMs
	if random := rand.NewPCG(uint64(offset), 3).Uint64(); random%200 == 0 {
		at -= int64(random / 200 % tenMinutes)
	}
	return at
}

func withTimed(run func(*task, TimedStore) error) func(*task) error {
	return func(t *task) error { return withStore(t, t.spec.OpenTimed, run) }
}

func withTable(run func(*task, TableStore) error) func(*task) error {
	return func(t *task) error {
		t.Keys = t.Records / 3
		return withStore(t, t.spec.OpenTable, run)
	}
}

func withStore[S interface{ Close() error }](t *task, open func(string) (S, error), run func(*task, S) error) error {
	if open == nil {
		return lacking("has no call for it")
	}
	if err := os.MkdirAll(t.Dir, 0o755); err != nil {
		return err
	}
	s, err := open(t.Dir)
	if err != nil {
		return err
	}
	return errors.Join(run(t, s), s.Close())
}

func fillLate(t *task, s TimedStore) error {
	for n := int64(0); n < t.Records; n += int64(t.Batch) {
		batch := t.source.Batch(n, t.Batch)
		for i := range batch {
			batch[i].Offset, batch[i].Time = n+int64(i), lateTime(n+int64(i))
		}
		if _, err := s.Append(batch); err != nil {
			return err
		}
	}
	return nil
}

func exactRanges(t *task, s TimedStore) error { return t.ranges(s.Range, true) }

func approximateRanges(t *task, s TimedStore) error {
	a, ok := s.(Approximator)
	if !ok {
		return lacking("has no call for it")
	}
	return t.ranges(a.Between, false)
}

// ranges reads 16 ranges at random places again and again. It compares the sum of their offsets if they are exact.
func (t *task) ranges(read func(since, until int64, f func(*Record) error) error, exact bool) error {
	var starts, sums [16]int64
	for i := range starts {
		first := t.random.Int64N(t.Records)
		starts[i] = Epoch + first*eventMs
		for offset := first; offset < min(t.Records, first+2*tenMinutes/eventMs); offset++ {
			if at := lateTime(offset); starts[i] <= at && at < starts[i]+tenMinutes {
				sums[i] += offset
			}
		}
	}
	var sum int64
	add := func(r *Record) error {
		n, err := t.source.NumberOf(r)
		sum += n
		return err
	}
	return t.timeWarm(int64(len(starts)), func(i int64) error {
		i, sum = i%int64(len(starts)), 0
		err := read(starts[i], starts[i]+tenMinutes, add)
		if err == nil && exact && sum != sums[i] {
			return fmt.Errorf("the offsets from the time %d have the sum %d, want %d", starts[i], sum, sums[i])
		}
		return err
	})
}

// timeWarm measures op after so many calls.
func (t *task) timeWarm(warmUp int64, op func(i int64) error) error {
	for i := range warmUp {
		if err := op(i); err != nil {
			return err
		}
	}
	ops, took, err := repeat(t.box(), 1<<62, op)
	if err == nil {
		t.figures["ns/op"] = float64(took) / float64(ops)
	}
	return err
}

func accountKey(n int64) string { return "account." + strconv.FormatInt(n, 10) }

func fillTable(t *task, s TableStore) error {
	var batch []Record
	for n := range 3 * t.Keys {
		value := fmt.Appendf(nil, `{"Name":"customer %d","Plan":"team","Balance":%d}`, n%t.Keys, n)
		batch = append(batch, Record{Key: []byte(accountKey(n % t.Keys)), Value: value})
		if len(batch) == t.Batch || n == 3*t.Keys-1 {
			if err := s.Put(batch); err != nil {
				return err
			}
			batch = batch[:0]
		}
	}
	return nil
}

func (t *task) checkAccount(n int64, a Account) error {
	if a.Balance != 2*t.Keys+n {
		return fmt.Errorf("%s has the balance %d, want %d", accountKey(n), a.Balance, 2*t.Keys+n)
	}
	return nil
}

func buildTable(t *task, s TableStore) error { return t.builds(s.Build) }

func buildMap(t *task, s TableStore) error {
	m, ok := s.(MapBuilder)
	if !ok {
		return lacking("has no call for it")
	}
	return t.builds(m.BuildMap)
}

func (t *task) builds(build func() (func(string) (Account, bool), error)) error {
	var find func(string) (Account, bool)
	err := t.timeWarm(1, func(int64) (err error) {
		find, err = build()
		return err
	})
	for n := int64(0); n < t.Keys && err == nil; n++ {
		a, _ := find(accountKey(n))
		err = t.checkAccount(n, a)
	}
	return err
}

func tableGets(t *task, s TableStore) error {
	keys := make([]string, t.Keys)
	for n := range keys {
		keys[n] = accountKey(int64(n))
	}
	return t.timeWarm(1000, func(int64) error {
		n := t.random.Int64N(t.Keys)
		a, err := s.Get(keys[n])
		if err != nil {
			return err
		}
		return t.checkAccount(n, a)
	})
}
