package adapters

import (
	"context"
	"encoding/binary"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/bench/peers/work"
)

var seglogJournalOffSpec = work.Spec{
	Name: "seglog, journal off", Of: "seglog", Only: []string{"sync-partitions", "commit"},
	How: "as seglog, without DirOptions.AutoJournal: each partition syncs its own files",
	OpenOffsets: func(dir string, _ int) (work.OffsetStore, error) {
		return openSeglogOffsets(dir, withoutJournal())
	},
	OpenPartitions: func(dir string, partitions, _ int) (work.PartitionStore, error) {
		return openSeglogPartitions(dir, partitions, withoutJournal())
	},
}

func withoutJournal() seglog.DirOptions {
	opts := seglog.AppDirOptions()
	opts.AutoJournal = false
	return opts
}

// seglogPartitions is one topic of a Dir.
type seglogPartitions struct {
	*seglog.Dir
	logs []*seglog.Log
}

func openSeglogPartitions(path string, partitions int, opts seglog.DirOptions) (work.PartitionStore, error) {
	opts.Log.Sync = seglog.SyncAlways
	dir, err := seglog.OpenDir(path, opts)
	if err != nil {
		return nil, err
	}
	s := seglogPartitions{dir, make([]*seglog.Log, partitions)}
	for p := range s.logs {
		s.logs[p], err = dir.EnsurePartition("events", int32(p))
		if err != nil {
			return nil, errors.Join(err, dir.Close())
		}
	}
	return s, nil
}

func (s seglogPartitions) Append(p int, r *work.Record) error {
	_, err := s.logs[p].Append([]seglog.Record{{Timestamp: r.Time, Key: r.Key, Value: r.Value}}, nil)
	return err
}

func (s seglogPartitions) Scan(p int, f func(*work.Record) error) error {
	return eachSeglog(context.Background(), s.logs[p], 0, nil, f)
}

// bboltPartitions has a bucket for each partition.
type bboltPartitions struct {
	*bbolt.DB
	change func(func(*bbolt.Tx) error) error
}

func openBboltPartitions(dir string, _, writers int) (work.PartitionStore, error) {
	db, change, err := openBboltFile(dir, true, writers)
	return bboltPartitions{db, change}, err
}

func (s bboltPartitions) Append(p int, r *work.Record) error {
	return s.change(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(offsetKey(int64(p)))
		if err != nil {
			return err
		}
		b.FillPercent = 1
		n, err := b.NextSequence()
		if err != nil {
			return err
		}
		return b.Put(offsetKey(int64(n-1)), appendRecord(make([]byte, 0, encodedSize(r)), r))
	})
}

func (s bboltPartitions) Scan(p int, f func(*work.Record) error) error {
	return s.View(func(tx *bbolt.Tx) error {
		b := tx.Bucket(offsetKey(int64(p)))
		if b == nil { // the partition has got no record
			return nil
		}
		return b.ForEach(func(_, value []byte) error { return decoded(value, f) })
	})
}

// pebblePartitions has keys of partition and offset. It appends only to a new store.
type pebblePartitions struct {
	*pebble.DB
	next []atomic.Uint64
}

func openPebblePartitions(dir string, partitions, _ int) (work.PartitionStore, error) {
	db, err := openPebbleDB(dir)
	return pebblePartitions{db, make([]atomic.Uint64, partitions)}, err
}

func (s pebblePartitions) Append(p int, r *work.Record) error {
	batch := s.NewBatch()
	op := batch.SetDeferred(16, encodedSize(r))
	binary.BigEndian.PutUint64(op.Key, uint64(p))
	binary.BigEndian.PutUint64(op.Key[8:], s.next[p].Add(1)-1)
	appendRecord(op.Value[:0], r)
	if err := op.Finish(); err != nil {
		return err
	}
	return errors.Join(batch.Commit(pebble.Sync), batch.Close())
}

func (s pebblePartitions) Scan(p int, f func(*work.Record) error) error {
	it, err := s.NewIter(&pebble.IterOptions{LowerBound: offsetKey(int64(p)), UpperBound: offsetKey(int64(p + 1))})
	if err != nil {
		return err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = decoded(it.Value(), f)
	}
	return errors.Join(err, it.Error(), it.Close())
}

func decoded(value []byte, f func(*work.Record) error) error {
	var r work.Record
	if err := decodeRecord(value, &r); err != nil {
		return err
	}
	return f(&r)
}
