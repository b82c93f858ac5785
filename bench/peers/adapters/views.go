package adapters

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"

	"github.com/seglog/seglog/bench/peers/work"
)

type seglogTimed struct{ *seglogLog }

func openSeglogTimed(dir string) (work.TimedStore, error) {
	l, err := openSeglog(dir, work.Options{}, seglog.Options{})
	return seglogTimed{l}, err
}

func (s seglogTimed) Range(since, until int64, f func(*work.Record) error) error {
	return s.each(seglog.FromStart, &seglog.IterOptions{Since: time.UnixMilli(since), Until: time.UnixMilli(until)}, f)
}

func (s seglogTimed) Between(since, until int64, f func(*work.Record) error) error {
	first, found, err := s.OffsetForTime(since)
	if err != nil || !found {
		return err
	}
	next, _, err := s.OffsetForTime(until)
	if err != nil {
		return err
	}
	return s.each(first.Offset, &seglog.IterOptions{To: max(0, next.Offset)}, f)
}

func (s seglogTimed) each(from int64, opts *seglog.IterOptions, f func(*work.Record) error) error {
	var r work.Record
	for got, err := range s.Records(context.Background(), from, opts) {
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

// bboltTimed has the records by offset, and a second bucket whose keys are a time and an offset.
type bboltTimed struct{ *bbolt.DB }

var bboltTimes = []byte("times")

func openBboltTimed(dir string) (work.TimedStore, error) {
	db, _, err := openBboltFile(dir, false, 1)
	return bboltTimed{db}, err
}

func (s bboltTimed) Append(records []work.Record) (int64, error) {
	return records[0].Offset, s.Update(func(tx *bbolt.Tx) error {
		log, err := tx.CreateBucketIfNotExists(bboltBucket)
		if err != nil {
			return err
		}
		times, err := tx.CreateBucketIfNotExists(bboltTimes)
		if err != nil {
			return err
		}
		log.FillPercent, times.FillPercent = 1, 0.9
		for i := 0; i < len(records) && err == nil; i++ {
			r := &records[i]
			key := offsetKey(r.Offset)
			err = errors.Join(log.Put(key, appendRecord(nil, r)), times.Put(append(offsetKey(r.Time), key...), nil))
		}
		return err
	})
}

// Range saves the search for an offset that follows the last one.
func (s bboltTimed) Range(since, until int64, f func(*work.Record) error) error {
	return s.View(func(tx *bbolt.Tx) (err error) {
		var r work.Record
		log, times, end := tx.Bucket(bboltBucket).Cursor(), tx.Bucket(bboltTimes).Cursor(), offsetKey(until)
		log.First()
		for k, _ := times.Seek(offsetKey(since)); k != nil && bytes.Compare(k, end) < 0 && err == nil; k, _ = times.Next() {
			offset, value := log.Next()
			if !bytes.Equal(offset, k[8:]) {
				offset, value = log.Seek(k[8:])
			}
			err = visit(offset, value, &r, f)
		}
		return err
	})
}

// seglogTable reads a log that is not compacted yet, so it decodes every value.
type seglogTable struct {
	*seglogLog
	view *table.Table[work.Account]
}

func openSeglogTable(dir string) (work.TableStore, error) {
	l, err := openSeglog(dir, work.Options{Compacted: true}, seglog.Options{})
	return &seglogTable{seglogLog: l}, err
}

func (s *seglogTable) Put(records []work.Record) error {
	_, err := s.Append(records)
	return err
}

func (s *seglogTable) Build() (_ func(string) (work.Account, bool), err error) {
	if err := s.closeView(); err != nil {
		return nil, err
	}
	s.view, err = table.Open(context.Background(), s.Log, table.JSON[work.Account](), nil)
	return func(key string) (work.Account, bool) {
		a, found, _ := s.view.Get(key)
		return a, found
	}, err
}

func (s *seglogTable) BuildMap() (func(string) (work.Account, bool), error) {
	all := accounts{}
	for r, err := range s.Records(context.Background(), seglog.FromStart, nil) {
		if err == nil {
			err = all.set(string(r.Key), r.Value)
		}
		if err != nil {
			return nil, err
		}
	}
	return all.find, nil
}

func (s *seglogTable) Get(key string) (work.Account, error) {
	if s.view == nil {
		if _, err := s.Build(); err != nil {
			return work.Account{}, err
		}
	}
	a, _, err := s.view.Get(key)
	return a, err
}

func (s *seglogTable) closeView() error {
	if s.view == nil {
		return nil
	}
	return s.view.Close()
}

func (s *seglogTable) Close() error { return errors.Join(s.closeView(), s.seglogLog.Close()) }

type accounts map[string]work.Account

func (all accounts) set(key string, value []byte) error {
	var a work.Account
	err := json.Unmarshal(value, &a)
	all[key] = a
	return err
}

func (all accounts) find(key string) (work.Account, bool) {
	a, found := all[key]
	return a, found
}

// natsTable is a key-value bucket with the default history, which keeps only the latest value of a key.
type natsTable struct {
	*natsLog
	bucket jetstream.KeyValue
}

const natsBucket = "accounts"

func openNATSTable(dir string) (work.TableStore, error) {
	l, err := startNATS(dir, work.Options{})
	if err != nil {
		return nil, err
	}
	bucket, err := l.js.CreateOrUpdateKeyValue(context.Background(), jetstream.KeyValueConfig{Bucket: natsBucket})
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return natsTable{l, bucket}, nil
}

func (s natsTable) Put(records []work.Record) error {
	for i := range records {
		if _, err := s.js.PublishAsync("$KV."+natsBucket+"."+string(records[i].Key), records[i].Value); err != nil {
			return err
		}
	}
	<-s.js.PublishAsyncComplete()
	return nil
}

func (s natsTable) Build() (func(string) (work.Account, bool), error) {
	watcher, err := s.bucket.WatchAll(context.Background())
	if err != nil {
		return nil, err
	}
	all := accounts{}
	for entry := <-watcher.Updates(); entry != nil && err == nil; entry = <-watcher.Updates() {
		err = all.set(entry.Key(), entry.Value())
	}
	return all.find, errors.Join(err, watcher.Stop())
}

func (s natsTable) Get(key string) (a work.Account, _ error) {
	entry, err := s.bucket.Get(context.Background(), key)
	if err == nil {
		err = json.Unmarshal(entry.Value(), &a)
	}
	return a, err
}
