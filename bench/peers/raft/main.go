//go:build linux

// Command raft measures raftstore beside raft-wal, raft-boltdb and a plain file.
// docs/reference/benchmarks.md#raft-store has the method and the figures.
//
//	go run . [-dir DIR] [-rounds 5] [-entries 200000]
package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

const (
	entryBytes = 256
	batch      = 64 // raft's default MaxAppendEntries
	cuts       = 20
)

func main() {
	dir := flag.String("dir", os.TempDir(), "a directory on the disk to measure")
	rounds := flag.Int("rounds", 5, "rounds, in which the stores take turns")
	entries := flag.Uint64("entries", 200_000, "entries in a store, at least 5000")
	flag.Parse()
	if err := run(os.Stdout, *dir, *rounds, *entries); err != nil {
		fmt.Fprintln(os.Stderr, "raft:", err)
		os.Exit(1)
	}
}

// rows run in this order on one store. Each returns how many calls it has timed.
var rows = []struct {
	name string
	do   func(*trial) (calls uint64, err error)
}{
	{"append 1 entry", func(t *trial) (uint64, error) { return t.append(t.entries/100, 1) }},
	{"append 64 entries", func(t *trial) (uint64, error) { return t.append(t.entries/batch, batch) }},
	{"read in order", func(t *trial) (uint64, error) { return t.read(func(i uint64) uint64 { return i }) }},
	{"read at random", func(t *trial) (uint64, error) {
		return t.read(func(uint64) uint64 { return t.random.Uint64N(t.last - t.first + 1) })
	}},
	{"close and open", (*trial).reopen},
	{"delete the last 64 entries", func(t *trial) (uint64, error) { return t.deleteSuffixes(batch) }},
	{"delete the last 10 entries", func(t *trial) (uint64, error) { return t.deleteSuffixes(10) }},
	{"delete the first 4 % of the entries", (*trial).deletePrefixes},
}

func run(out io.Writer, dir string, rounds int, entries uint64) error {
	if rounds < 1 || entries < 5000 {
		return errors.New("want at least 1 round and 5000 entries")
	}
	micros := map[[2]int][]float64{}
	for round := range rounds {
		for turn := range stores {
			i := (round + turn) % len(stores)
			times, err := measure(dir, stores[i].open, entries)
			if err != nil {
				return fmt.Errorf("%s: %w", stores[i].name, err)
			}
			for row, value := range times {
				micros[[2]int{row, i}] = append(micros[[2]int{row, i}], value)
			}
		}
	}
	fmt.Fprint(out, "| µs for one call |")
	for _, s := range stores {
		fmt.Fprintf(out, " %s |", s.name)
	}
	fmt.Fprintf(out, " raftstore ÷ best peer |\n| --- |%s\n", strings.Repeat(" ---: |", len(stores)+1))
	for row := range rows {
		fmt.Fprintf(out, "| %s |", rows[row].name)
		var medians []float64
		for i := range stores {
			all := slices.Sorted(slices.Values(micros[[2]int{row, i}]))
			medians = append(medians, all[len(all)/2])
			fmt.Fprintf(out, " %s |", rounded(medians[i]))
		}
		fmt.Fprintf(out, " %.2f |\n", medians[0]/min(medians[1], medians[2]))
	}
	return nil
}

func rounded(micros float64) string {
	if micros < 10 {
		return fmt.Sprintf("%.2f", micros)
	}
	return fmt.Sprintf("%.0f", micros)
}

// trial is one store in one round.
type trial struct {
	store
	open        func() (store, error)
	entries     uint64
	first, last uint64
	random      *rand.Rand
	filler      []byte
}

// measure returns the microseconds for one call of each row.
func measure(parent string, open func(string) (store, error), entries uint64) (micros []float64, err error) {
	dir, err := os.MkdirTemp(parent, "raft")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	t := &trial{open: func() (store, error) { return open(dir) }, entries: entries, first: 1, random: rand.New(rand.NewPCG(1, 2))}
	for range entryBytes {
		t.filler = append(t.filler, byte(t.random.Uint32()))
	}
	t.store, err = t.open()
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		began := time.Now()
		calls, err := row.do(t)
		micros = append(micros, time.Since(began).Seconds()*1e6/float64(calls))
		if err = errors.Join(err, t.checkBounds()); err != nil {
			return nil, fmt.Errorf("%s: %w", row.name, err)
		}
	}
	return micros, t.Close()
}

func (t *trial) checkBounds() error {
	first, err1 := t.FirstIndex()
	last, err2 := t.LastIndex()
	if err := errors.Join(err1, err2); err != nil || first != t.first || last != t.last {
		return errors.Join(err, fmt.Errorf("the store has %d to %d, want %d to %d", first, last, t.first, t.last))
	}
	return nil
}

func (t *trial) append(calls uint64, size int) (uint64, error) {
	logs := make([]*raft.Log, size)
	for i := range logs {
		logs[i] = &raft.Log{Term: 1, Data: bytes.Clone(t.filler), AppendedAt: time.Now()}
	}
	for range calls {
		for _, log := range logs {
			t.last++
			log.Index = t.last
			binary.BigEndian.PutUint64(log.Data, t.last)
		}
		if err := t.StoreLogs(logs); err != nil {
			return 0, err
		}
	}
	return calls, nil
}

func (t *trial) read(pick func(uint64) uint64) (uint64, error) {
	calls := t.last - t.first + 1
	for i := range calls {
		index := t.first + pick(i)
		var log raft.Log
		if err := t.GetLog(index, &log); err != nil {
			return 0, err
		}
		if log.Index != index || len(log.Data) != entryBytes || binary.BigEndian.Uint64(log.Data) != index {
			return 0, fmt.Errorf("entry %d is wrong", index)
		}
	}
	return calls, nil
}

// reopen also reads the last entry, as raft does at its start.
func (t *trial) reopen() (_ uint64, err error) {
	for range cuts {
		if err := t.Close(); err != nil {
			return 0, err
		}
		t.store, err = t.open()
		if err != nil {
			return 0, err
		}
		if err := t.GetLog(t.last, new(raft.Log)); err != nil {
			return 0, err
		}
	}
	return cuts, nil
}

// deleteSuffixes also appends a batch after each deletion, as a follower does after a conflict.
func (t *trial) deleteSuffixes(n uint64) (uint64, error) {
	for range cuts {
		if err := t.DeleteRange(t.last-n+1, t.last); err != nil {
			return 0, err
		}
		t.last -= n
		if _, err := t.append(1, batch); err != nil {
			return 0, err
		}
	}
	return cuts, nil
}

func (t *trial) deletePrefixes() (uint64, error) {
	for range cuts {
		if err := t.DeleteRange(t.first, t.first+t.entries/25-1); err != nil {
			return 0, err
		}
		t.first += t.entries / 25
	}
	return cuts, nil
}
