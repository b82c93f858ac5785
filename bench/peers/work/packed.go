package work

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// Packer is a Log that can rewrite what it holds in its densest form.
type Packer interface {
	Pack() error
}

// Lingerer is a Log that can join single appends that may wait a little.
type Lingerer interface {
	// Lingering returns the log with an Append that may return before the records are
	// written, and without their offset. Its Close writes what still waits.
	Lingering() Flusher
}

// Flusher is a Log whose appends are all written when Flush returns.
type Flusher interface {
	Log
	Flush() error
}

func (all *works) dense() {
	all.add("", Params{Batch: 1, Value: smallValue}, lingering, "append-1-linger", "append 1 that may wait 5 ms, no sync")
	p := Params{Batch: 1, Value: smallValue, Records: 300_000, SegmentBytes: segmented}
	const words = "packed log of single records (generated JSON events; peers get batches of 100)"
	all.add("", p, packed, "packed", words)
	all.add("", p, packedZstd, "packed-zstd", words+", zstd")
}

// lingering measures single appends, up to the write of the last. A store that cannot join
// them appends as usual.
func lingering(t *task) error {
	l, err := t.open(false, 1)
	if err != nil {
		return err
	}
	flush := func() error { return nil }
	if able, ok := l.(Lingerer); ok {
		f := able.Lingering()
		l, flush = f, f.Flush
	}
	start := time.Now()
	n, _, err := repeat(t.box(), max(1, t.MaxBytes/int64(KeyBytes+t.Value)), func(i int64) error {
		_, err := l.Append(t.source.Batch(i, 1))
		return err
	})
	err = errors.Join(err, flush())
	t.figures["rec/s"] = float64(n) / time.Since(start).Seconds()
	t.measured()
	if err := errors.Join(err, l.Close()); err != nil {
		return err
	}
	return t.verify([]int64{n})
}

func packedZstd(t *task) error {
	if t.spec.OpenZstd == nil {
		return lacking("is not set up with zstd, or has none")
	}
	t.spec.Open = t.spec.OpenZstd
	return packed(t)
}

// packed fills a log, has the store pack it, and measures its size and a scan. Peers get
// batches of 100, which is their best case and takes less time.
func packed(t *task) error {
	t.source.useEvents()
	batch := 100
	if t.spec.Module == "" { // ours
		batch = t.Batch
	}
	err := t.reading(func(l Log) error {
		for n := int64(0); n < t.Records; n += int64(batch) {
			if _, err := l.Append(t.source.Batch(n, batch)); err != nil {
				return err
			}
		}
		if p, ok := l.(Packer); ok {
			return p.Pack()
		}
		return nil
	})
	if err == nil {
		err = scan(t)
	}
	if err != nil {
		return err
	}
	// After the second open, at which some stores drop their write-ahead logs.
	size, err := Usage(t.Dir)
	t.figures["bytes/rec"] = float64(size) / float64(t.Records)
	return err
}

// useEvents replaces the random values by JSON events of a shop, with fixed names and
// random ids and amounts. They compress as such events do. Keys keep their 8 random bytes.
func (s *Source) useEvents() {
	random := rand.New(rand.NewPCG(1, 1))
	oneOf := func(words ...string) string { return words[random.IntN(len(words))] }
	for i := range s.records {
		event := fmt.Appendf(nil, `{"event":%q,"user":%d,"item":"SKU-%04d","price":%d.%02d,"country":%q,"device":%q,"member":%t}`,
			oneOf("viewed", "viewed", "added", "removed", "ordered"), random.IntN(1e6), random.IntN(1e4), random.IntN(200), random.IntN(100),
			oneOf("US", "DE", "FR", "GB", "JP", "BR", "IN", "CA"), oneOf("android", "ios", "desktop"), random.IntN(4) == 0)
		if s.size >= eventValue {
			event = fmt.Appendf(event[:len(event)-1], `,"session":"%016x","source":"checkout-service","currency":"EUR"}`, random.Uint64())
		}
		copy(s.records[i].Value[8:], append(event, bytes.Repeat([]byte{' '}, s.size)...))
	}
}
