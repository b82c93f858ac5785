//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"time"
)

// This file has the work on a store of keys.

const valueBytes, pageKeys, writers = 64, 100, 16

// keyStore has the keys 0 to n-1, which were put in a random order.
type keyStore interface {
	get(key string) (number int, _ error)
	Close() error
}

// pager visits the values in the order of their keys, from a key on, while visit returns true.
type pager interface {
	page(from string, visit func(value []byte) bool) error
}

// swapper puts a value if its key still has a version, and returns the new version when that is on the disk.
type swapper interface {
	version(key string) (uint64, error)
	putIf(key string, version uint64, value []byte) (uint64, error)
}

// An opener fills a store, and returns a function that opens it with synced writes.
type opener func(dir string, order []int) (open func() (keyStore, error), _ error)

var keyTrials = []trial{
	{"keys", "seglog", measureKeys(fillTable)}, {"keys", "Go map", measureKeys(fillMap)},
	{"keys", "bbolt", measureKeys(fillBolt)}, {"keys", "NATS", measureKeys(fillBucket)},
}

func keyOf(number int) string { return fmt.Sprintf("account.%08d", number) }

func valueOf(number int) []byte {
	value := make([]byte, valueBytes)
	binary.BigEndian.PutUint64(value, uint64(number))
	return value
}

func numberOf(value []byte) int {
	if len(value) != valueBytes {
		return -1
	}
	return int(binary.BigEndian.Uint64(value))
}

func measureKeys(fill opener) func(string, int, reporter) error {
	return func(dir string, n int, report reporter) (err error) {
		random := rand.New(rand.NewPCG(1, 2))
		order := random.Perm(n)
		open, err := fill(dir, order)
		if err != nil {
			return err
		}
		random.Shuffle(n, func(i, j int) { order[i], order[j] = order[j], order[i] })
		keys := make([]string, n)
		for i, number := range order {
			keys[i] = keyOf(number)
		}
		before, began := heap(), time.Now()
		s, err := open()
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Close()) }()
		report("open, ms", time.Since(began).Seconds()*1e3)
		report("heap for a key, bytes", (heap()-before)/float64(n))
		defer runtime.KeepAlive(open)

		if p, ok := s.(pager); ok {
			page := func(i int) error { return readPage(p, keys[i], order[i], n) }
			first, err1 := timed(1, page)
			later, err2 := timed(n, page)
			if err := errors.Join(err1, err2); err != nil {
				return err
			}
			report("100 keys in order, the first call, µs", first/1e3)
			report("100 keys in order, µs", later/1e3)
		}
		nanos, err := timed(n, func(i int) error {
			if got, err := s.get(keys[i]); err != nil || got != order[i] {
				return errors.Join(err, fmt.Errorf("%s has the value %d", keys[i], got))
			}
			return nil
		})
		if err != nil {
			return err
		}
		report("get, ns", nanos)
		if w, ok := s.(swapper); ok {
			return measureSwaps(w, keys[:min(n, 400*writers)], report)
		}
		return nil
	}
}

// timed returns the mean nanoseconds of up to n calls. It stops after a second.
func timed(n int, call func(i int) error) (float64, error) {
	began, i := time.Now(), 0
	for ; i < n && (i%1024 > 0 || time.Since(began) < time.Second); i++ {
		if err := call(i); err != nil {
			return 0, err
		}
	}
	return float64(time.Since(began)) / float64(i), nil
}

func readPage(p pager, from string, first, n int) error {
	next, end := first, min(first+pageKeys, n)
	err := p.page(from, func(value []byte) bool {
		if numberOf(value) != next {
			return false
		}
		next++
		return next < end
	})
	if err != nil || next != end {
		return errors.Join(err, fmt.Errorf("the page from %s lacks %s", from, keyOf(next)))
	}
	return nil
}

// measureSwaps has each writer change keys of its own, so that no condition fails. Afterwards the old versions must fail.
func measureSwaps(s swapper, keys []string, report reporter) (err error) {
	versions, errs := make([]uint64, len(keys)), make([]error, writers)
	for i, key := range keys {
		if versions[i], err = s.version(key); err != nil {
			return err
		}
	}
	var running sync.WaitGroup
	began := time.Now()
	for w := range writers {
		running.Go(func() {
			for i := w; i < len(keys) && errs[w] == nil; i += writers {
				_, errs[w] = s.putIf(keys[i], versions[i], valueOf(-i))
			}
		})
	}
	running.Wait()
	report("synced conditional puts by 16 writers, a second", float64(len(keys))/time.Since(began).Seconds())
	if _, err := s.putIf(keys[0], versions[0], valueOf(0)); err == nil {
		return errors.New("a put with an old version has succeeded")
	}
	return errors.Join(errs...)
}
