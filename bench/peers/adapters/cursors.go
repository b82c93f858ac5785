package adapters

import (
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog"

	"github.com/seglog/seglog/bench/peers/work"
)

// This file has the cursors and counts of the stores that have a cursor.

type seglogCursor struct{ *seglog.Cursor }

func (l *seglogLog) Cursor() (work.Cursor, error) { return seglogCursor{l.Log.Cursor(nil)}, nil }

func (c seglogCursor) SeekTo(offset int64, r *work.Record) error {
	return c.read(c.Seek(context.Background(), offset), r)
}

func (c seglogCursor) Next(r *work.Record) error {
	return c.read(c.Cursor.Next(context.Background()), r)
}
func (c seglogCursor) Prev(r *work.Record) error {
	return c.read(c.Cursor.Prev(context.Background()), r)
}

func (c seglogCursor) read(found bool, r *work.Record) error {
	if !found {
		return cmp.Or(c.Err(), errNotThere)
	}
	got := c.Record()
	fromSeglog(&got, r)
	return nil
}

func (l *seglogLog) CountFrom(offset int64) (int64, error) {
	return l.Count(context.Background(), offset, nil)
}

// bboltCursor keeps a read transaction open.
type bboltCursor struct {
	tx     *bbolt.Tx
	cursor *bbolt.Cursor
}

func (l *bboltLog) Cursor() (work.Cursor, error) {
	tx, err := l.Begin(false)
	if err != nil {
		return nil, err
	}
	return &bboltCursor{tx, tx.Bucket(bboltBucket).Cursor()}, nil
}

func (c *bboltCursor) SeekTo(offset int64, r *work.Record) error {
	key, value := c.cursor.Seek(offsetKey(offset))
	return decodePair(key, value, r)
}

func (c *bboltCursor) Next(r *work.Record) error {
	key, value := c.cursor.Next()
	return decodePair(key, value, r)
}

func (c *bboltCursor) Prev(r *work.Record) error {
	key, value := c.cursor.Prev()
	return decodePair(key, value, r)
}

func (c *bboltCursor) Close() error { return c.tx.Rollback() }

func decodePair(key, value []byte, r *work.Record) (err error) {
	if key == nil {
		return errNotThere
	}
	r.Offset, err = offsetOf(key)
	if err != nil {
		return err
	}
	return decodeRecord(value, r)
}

func (l *bboltLog) CountFrom(offset int64) (n int64, _ error) {
	err := l.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(bboltBucket).Cursor()
		for key, _ := c.Seek(offsetKey(offset)); key != nil; key, _ = c.Next() {
			n++
		}
		return nil
	})
	return n, err
}

type pebbleCursor struct{ *pebble.Iterator }

func (l *pebbleLog) Cursor() (work.Cursor, error) {
	it, err := l.NewIter(nil)
	return pebbleCursor{it}, err
}

func (c pebbleCursor) SeekTo(offset int64, r *work.Record) error {
	return c.read(c.SeekGE(offsetKey(offset)), r)
}

func (c pebbleCursor) Next(r *work.Record) error { return c.read(c.Iterator.Next(), r) }
func (c pebbleCursor) Prev(r *work.Record) error { return c.read(c.Iterator.Prev(), r) }

func (c pebbleCursor) read(found bool, r *work.Record) error {
	if !found {
		return cmp.Or(c.Error(), errNotThere)
	}
	return decodePair(c.Key(), c.Value(), r)
}

func (l *pebbleLog) CountFrom(offset int64) (n int64, _ error) {
	it, err := l.NewIter(nil)
	if err != nil {
		return 0, err
	}
	for ok := it.SeekGE(offsetKey(offset)); ok; ok = it.Next() {
		n++
	}
	return n, errors.Join(it.Error(), it.Close())
}
