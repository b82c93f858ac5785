package adapters

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog"

	"github.com/seglog/seglog/bench/peers/work"
)

// seglogHistory is a log with a key index.
type seglogHistory struct{ *seglogLog }

func openSeglogHistory(dir string) (work.HistoryStore, error) {
	l, err := openSeglog(dir, work.Options{}, seglog.Options{KeyIndex: true})
	return seglogHistory{l}, err
}

func (s seglogHistory) Load(byOffset, _ iter.Seq[[]work.Record]) error {
	for batch := range byOffset {
		if _, err := s.Append(batch); err != nil {
			return err
		}
	}
	_, _, err := s.LatestByKey(context.Background(), nil) // completes the index
	return err
}

func (s seglogHistory) Latest(key []byte, f func(*work.Record) error) error {
	got, found, err := s.LatestByKey(context.Background(), key)
	if !found {
		return err
	}
	var r work.Record
	fromSeglog(&got, &r)
	return f(&r)
}

func (s seglogHistory) History(key []byte, f func(*work.Record) error) error {
	var r work.Record
	for got, err := range s.RecordsByKey(context.Background(), key, nil) {
		if err != nil {
			return err
		}
		fromSeglog(&got, &r)
		if err := f(&r); err != nil {
			return err
		}
	}
	return nil
}

func (s seglogHistory) AppendIf(r *work.Record, last int64) error {
	records := []seglog.Record{{Timestamp: r.Time, Key: r.Key, Value: r.Value}}
	_, err := s.Log.Append(records, &seglog.AppendOptions{If: seglog.KeyAt(r.Key, last)})
	return err
}

// The sorted stores have the layout that suits them best. The records of a key lie side by side, and a copy of the
// last one needs only a point look-up. They are loaded in the order of their keys.
//
//	"h" key offset  ->  offset record
//	"l" key         ->  offset record

func historyPrefix(key []byte) []byte  { return slices.Concat([]byte("h"), key) }
func historyKey(r *work.Record) []byte { return append(historyPrefix(r.Key), offsetKey(r.Offset)...) }
func latestKey(key []byte) []byte      { return slices.Concat([]byte("l"), key) }

func historyValue(r *work.Record) []byte {
	return appendRecord(slices.Grow(offsetKey(r.Offset), encodedSize(r)), r)
}

func visitValue(value []byte, r *work.Record, f func(*work.Record) error) error {
	if len(value) < 8 {
		return errNotThere
	}
	return visit(value[:8], value[8:], r, f)
}

type pair struct{ key, value []byte }

// loadSorted passes all pairs to put, in order and some thousands at a time.
func loadSorted(byKey iter.Seq[[]work.Record], put func(...pair) error) error {
	var pairs []pair
	for _, latest := range []bool{false, true} {
		for records := range byKey {
			for i := range records {
				if r := &records[i]; !latest {
					pairs = append(pairs, pair{historyKey(r), historyValue(r)})
				} else if i == len(records)-1 {
					pairs = append(pairs, pair{latestKey(r.Key), historyValue(r)})
				}
			}
			if len(pairs) < 4000 {
				continue
			}
			if err := put(pairs...); err != nil {
				return err
			}
			pairs = pairs[:0]
		}
	}
	return put(pairs...)
}

// appendIf implements AppendIf for a single writer.
func appendIf(s work.HistoryStore, r *work.Record, last int64, put func(...pair) error) error {
	err := s.Latest(r.Key, func(found *work.Record) error {
		if found.Offset != last {
			return errors.New("the key has changed")
		}
		return nil
	})
	if err != nil {
		return err
	}
	value := historyValue(r)
	return put(pair{historyKey(r), value}, pair{latestKey(r.Key), value})
}

type pebbleHistory struct{ *pebble.DB }

func openPebbleHistory(dir string) (work.HistoryStore, error) {
	db, err := openPebbleDB(dir, func(o *pebble.Options) { o.Levels[len(o.Levels)-1].FilterPolicy = bloom.FilterPolicy(10) })
	return pebbleHistory{db}, err
}

func (s pebbleHistory) put(pairs ...pair) error {
	batch := s.NewBatch()
	for _, p := range pairs {
		if err := batch.Set(p.key, p.value, nil); err != nil {
			return err
		}
	}
	return errors.Join(batch.Commit(pebble.NoSync), batch.Close())
}

func (s pebbleHistory) Load(_, byKey iter.Seq[[]work.Record]) error {
	return errors.Join(loadSorted(byKey, s.put), s.Flush())
}

func (s pebbleHistory) Latest(key []byte, f func(*work.Record) error) error {
	value, closer, err := s.Get(latestKey(key))
	if err != nil {
		return err
	}
	return errors.Join(visitValue(value, new(work.Record), f), closer.Close())
}

func (s pebbleHistory) History(key []byte, f func(*work.Record) error) error {
	prefix := historyPrefix(key)
	it, err := s.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: append(prefix, 0xff)})
	if err != nil {
		return err
	}
	var r work.Record
	for it.First(); it.Valid() && err == nil; it.Next() {
		err = visitValue(it.Value(), &r, f)
	}
	return errors.Join(err, it.Error(), it.Close())
}

func (s pebbleHistory) AppendIf(r *work.Record, last int64) error { return appendIf(s, r, last, s.put) }

type bboltHistory struct{ *bbolt.DB }

func openBboltHistory(dir string) (work.HistoryStore, error) {
	db, _, err := openBboltFile(dir, false, 1)
	return bboltHistory{db}, err
}

func (s bboltHistory) put(pairs ...pair) error {
	return s.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bboltBucket)
		if err != nil {
			return err
		}
		b.FillPercent = 0.9
		for _, p := range pairs {
			if err := b.Put(p.key, p.value); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s bboltHistory) Load(_, byKey iter.Seq[[]work.Record]) error { return loadSorted(byKey, s.put) }

func (s bboltHistory) Latest(key []byte, f func(*work.Record) error) error {
	return s.View(func(tx *bbolt.Tx) error {
		return visitValue(tx.Bucket(bboltBucket).Get(latestKey(key)), new(work.Record), f)
	})
}

func (s bboltHistory) History(key []byte, f func(*work.Record) error) error {
	return s.View(func(tx *bbolt.Tx) (err error) {
		var r work.Record
		c, prefix := tx.Bucket(bboltBucket).Cursor(), historyPrefix(key)
		for k, value := c.Seek(prefix); bytes.HasPrefix(k, prefix) && err == nil; k, value = c.Next() {
			err = visitValue(value, &r, f)
		}
		return err
	})
}

func (s bboltHistory) AppendIf(r *work.Record, last int64) error { return appendIf(s, r, last, s.put) }
