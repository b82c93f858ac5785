package raftstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog"
)

// ErrKeyNotFound is the error of Get and GetUint64 for a key that was never set. Raft recognizes it by its
// text.
var ErrKeyNotFound = errors.New("not found")

// spareValues is how many replaced values the log may have, beyond one for each key.
const spareValues = 1000

// values is the stable store: a log with a record for each Set, and a copy in memory.
type values struct {
	log     *seglog.Log
	current atomic.Pointer[map[string][]byte] // never changed in place; nil after Close
	mu      sync.Mutex                        // held during each change
}

func (v *values) open(path string, opts Options) (err error) {
	v.log, err = openLog(path, opts, seglog.Options{AheadBytes: -1, LookupBytes: -1})
	if err != nil {
		return err
	}
	all := map[string][]byte{}
	for r, err := range v.log.Records(context.Background(), v.log.Offsets().Start, nil) {
		if err != nil {
			return err
		}
		key, err := afterVersion(r.Key)
		if err != nil {
			return fmt.Errorf("%s: offset %d: %w", valuesName, r.Offset, err)
		}
		all[string(key)] = bytes.Clone(r.Value)
	}
	v.current.Store(&all)
	return nil
}

func (v *values) close() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current.Store(nil); v.log == nil {
		return nil
	}
	return v.log.Close()
}

// Set stores a value, with one fsync. It is meant for a few small values: the store keeps all of them in
// memory.
func (s *Store) Set(key, value []byte) error {
	if err := s.values.set(string(key), bytes.Clone(value)); err != nil {
		return fmt.Errorf("set raft value %q: %w", key, err)
	}
	return nil
}

func (v *values) set(key string, value []byte) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	current := v.current.Load()
	if current == nil {
		return seglog.ErrClosed
	}
	if o := v.log.Offsets(); o.End-o.Start >= int64(2*len(*current)+spareValues) {
		if err := v.rewriteLocked(*current); err != nil {
			return err
		}
	}
	if _, err := v.log.Append([]seglog.Record{valueRecord(key, value)}, nil); err != nil {
		return err
	}
	next := maps.Clone(*current)
	next[key] = value
	v.current.Store(&next)
	return nil
}

// rewriteLocked writes all values to a new segment, and then deletes the older segments.
func (v *values) rewriteLocked(all map[string][]byte) error {
	var records []seglog.Record
	for _, key := range slices.Sorted(maps.Keys(all)) {
		records = append(records, valueRecord(key, all[key]))
	}
	if _, err := v.log.Roll(); err != nil {
		return err
	}
	at, err := v.log.Append(records, nil)
	if err != nil {
		return err
	}
	return v.log.DeleteBefore(at.BaseOffset)
}

func valueRecord(key string, value []byte) seglog.Record {
	return seglog.Record{Key: append([]byte{formatVersion}, key...), Value: value}
}

// Get returns a copy of the key's value, or ErrKeyNotFound.
func (s *Store) Get(key []byte) ([]byte, error) {
	current := s.values.current.Load()
	if current == nil {
		return nil, seglog.ErrClosed
	}
	value, found := (*current)[string(key)]
	if !found {
		return nil, ErrKeyNotFound
	}
	return bytes.Clone(value), nil
}

// SetUint64 is Set with the eight big-endian bytes of a number, as in raft-boltdb.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns the number that SetUint64 has stored, or ErrKeyNotFound.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("raft value %q has %d bytes, but a number has 8", key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
