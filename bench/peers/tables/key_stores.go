//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/table"
)

var ctx = context.Background()

func same(value []byte) ([]byte, error) { return value, nil }

type seglogTable struct {
	*table.Table[[]byte]
	log *seglog.Log
}

func openTable(dir string, sync seglog.SyncPolicy) (seglogTable, error) {
	options := seglog.AppOptions()
	options.CleanupPolicy, options.Sync = seglog.CleanupCompact, sync
	log, err := seglog.Open(dir, options)
	if err != nil {
		return seglogTable{}, err
	}
	t, err := table.Open(ctx, log, table.Codec[[]byte]{Encode: same, Decode: same}, nil)
	if err != nil {
		return seglogTable{}, errors.Join(err, log.Close())
	}
	return seglogTable{t, log}, nil
}

func fillTable(dir string, order []int) (func() (keyStore, error), error) {
	s, err := openTable(dir, seglog.SyncNever)
	if err != nil {
		return nil, err
	}
	err = s.Table.Close()
	for i := 0; i < len(order) && err == nil; i++ {
		_, err = s.log.Append([]seglog.Record{{Key: []byte(keyOf(order[i])), Value: valueOf(order[i])}}, nil)
	}
	return func() (keyStore, error) { return openTable(dir, seglog.SyncAlways) }, errors.Join(err, s.Close())
}

func (s seglogTable) get(key string) (int, error) {
	value, _, err := s.Get(key)
	return numberOf(value), err
}

func (s seglogTable) page(from string, visit func([]byte) bool) error {
	for e, err := range s.Scan(ctx, table.Range{From: from}) {
		if err != nil || !visit(e.Value) {
			return err
		}
	}
	return nil
}

func (s seglogTable) version(key string) (uint64, error) {
	e, _, err := s.Lookup(ctx, key)
	return uint64(e.Offset), err
}

func (s seglogTable) putIf(key string, version uint64, value []byte) (uint64, error) {
	offset, err := s.PutIf(ctx, key, int64(version), value)
	return uint64(offset), err
}

func (s seglogTable) Close() error { return errors.Join(s.Table.Close(), s.log.Close()) }

// goMap has no lock.
type goMap map[string][]byte

func fillMap(_ string, order []int) (func() (keyStore, error), error) {
	order = slices.Clone(order)
	return func() (keyStore, error) {
		m := goMap{}
		for _, number := range order {
			m[keyOf(number)] = valueOf(number)
		}
		return m, nil
	}, nil
}

func (m goMap) get(key string) (int, error) { return numberOf(m[key]), nil }
func (goMap) Close() error                  { return nil }

// bolt has a version in the last bytes of each value. Its writers share transactions.
type bolt struct{ *bbolt.DB }

var boltBucket = []byte("accounts")

func fillBolt(dir string, order []int) (func() (keyStore, error), error) {
	open := func(noSync bool) (*bbolt.DB, error) {
		options := &bbolt.Options{NoSync: noSync, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}
		return bbolt.Open(filepath.Join(dir, "db"), 0o600, options)
	}
	db, err := open(true)
	if err != nil {
		return nil, err
	}
	for numbers := range slices.Chunk(order, 20_000) {
		err = errors.Join(err, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(boltBucket)
			for i := 0; i < len(numbers) && err == nil; i++ {
				err = b.Put([]byte(keyOf(numbers[i])), valueOf(numbers[i]))
			}
			return err
		}))
	}
	return func() (keyStore, error) {
		db, err := open(false)
		if err == nil {
			db.MaxBatchSize = writers
		}
		return bolt{db}, err
	}, errors.Join(err, db.Sync(), db.Close())
}

func (s bolt) get(key string) (number int, _ error) {
	err := s.View(func(tx *bbolt.Tx) error {
		number = numberOf(tx.Bucket(boltBucket).Get([]byte(key)))
		return nil
	})
	return number, err
}

func (s bolt) page(from string, visit func([]byte) bool) error {
	return s.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(boltBucket).Cursor()
		for key, value := c.Seek([]byte(from)); key != nil && visit(value); {
			key, value = c.Next()
		}
		return nil
	})
}

func (bolt) version(string) (uint64, error) { return 0, nil }

func (s bolt) putIf(key string, version uint64, value []byte) (uint64, error) {
	binary.BigEndian.PutUint64(value[valueBytes-8:], version+1)
	return version + 1, s.Batch(func(tx *bbolt.Tx) error {
		b := tx.Bucket(boltBucket)
		if binary.BigEndian.Uint64(b.Get([]byte(key))[valueBytes-8:]) != version {
			return errors.New("the key has changed")
		}
		return b.Put([]byte(key), value)
	})
}

// natsServer runs in this process, and its client has an in-process connection.
type natsServer struct {
	jetstream.JetStream
	server *server.Server
}

func startNATS(dir string, sync bool) (natsServer, error) {
	s, err := server.NewServer(&server.Options{
		JetStream: true, StoreDir: dir, DontListen: true, NoLog: true, NoSigs: true, JetStreamMaxStore: 1 << 40, SyncAlways: sync,
	})
	if err != nil {
		return natsServer{}, err
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Minute) {
		s.Shutdown()
		return natsServer{}, errors.New("the server does not start")
	}
	conn, err := nats.Connect("", nats.InProcessServer(s))
	if err != nil {
		s.Shutdown()
		return natsServer{}, err
	}
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	return natsServer{js, s}, err
}

// publish sends messages a thousand at a time, and checks their acknowledgements.
func (s natsServer) publish(n int, message func(i int) *nats.Msg) error {
	var acks []jetstream.PubAckFuture
	for i := range n {
		ack, err := s.PublishMsgAsync(message(i))
		if err != nil {
			return err
		}
		if acks = append(acks, ack); len(acks) < 1000 && i < n-1 {
			continue
		}
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			}
		}
		acks = acks[:0]
	}
	return nil
}

func (s natsServer) Close() error {
	s.Conn().Close()
	s.server.Shutdown()
	s.server.WaitForShutdown()
	return nil
}

type natsBucket struct {
	natsServer
	bucket jetstream.KeyValue
}

func openBucket(dir string, sync bool) (natsBucket, error) {
	s, err := startNATS(dir, sync)
	if err != nil {
		return natsBucket{}, err
	}
	bucket, err := s.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "accounts"})
	if err != nil {
		return natsBucket{}, errors.Join(err, s.Close())
	}
	return natsBucket{s, bucket}, nil
}

func fillBucket(dir string, order []int) (func() (keyStore, error), error) {
	s, err := openBucket(dir, false)
	if err != nil {
		return nil, err
	}
	err = s.publish(len(order), func(i int) *nats.Msg {
		return &nats.Msg{Subject: "$KV.accounts." + keyOf(order[i]), Data: valueOf(order[i])}
	})
	return func() (keyStore, error) { return openBucket(dir, true) }, errors.Join(err, s.Close())
}

func (s natsBucket) get(key string) (int, error) {
	e, err := s.bucket.Get(ctx, key)
	if err != nil {
		return -1, err
	}
	return numberOf(e.Value()), nil
}

func (s natsBucket) version(key string) (uint64, error) {
	e, err := s.bucket.Get(ctx, key)
	if err != nil {
		return 0, err
	}
	return e.Revision(), nil
}

func (s natsBucket) putIf(key string, version uint64, value []byte) (uint64, error) {
	return s.bucket.Update(ctx, key, value, version)
}
