package seglog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/keyindex"
	"github.com/seglog/seglog/internal/segmentset"
)

// KeyOptions are choices for RecordsByKey. nil means none.
type KeyOptions struct {
	// NewestFirst reverses the order.
	NewestFirst bool
	// From and To limit the search to the offsets [From, To). Default: the whole log.
	From, To int64
}

// RecordsByKey yields the committed records that have the given key, oldest first,
// tombstones included. It covers what the log held when the iteration began, except
// what retention or compaction removes meanwhile. The caller owns the records. An error
// ends the iteration.
//
// With Options.KeyIndex it reads only the batches that have the key. Without the
// index it reads the whole log.
func (l *Log) RecordsByKey(ctx context.Context, key []byte, opts *KeyOptions) iter.Seq2[Record, error] {
	if opts == nil {
		opts = &KeyOptions{}
	}
	return func(yield func(Record, error) bool) {
		to, err := l.LastStableOffset()
		if opts.To != 0 {
			to = min(to, opts.To)
		}
		if err == nil {
			q := keyindex.Query{Key: key, From: opts.From, To: to, NewestFirst: opts.NewestFirst}
			err = l.searchKey(ctx, q, ReadCommitted, func(r Record) bool { return yield(r, nil) })
		}
		if err != nil {
			yield(Record{}, fmt.Errorf("records by key: %w", err))
		}
	}
}

// lastOfKey returns the newest record of a key in [from, to).
func (l *Log) lastOfKey(ctx context.Context, key []byte, from, to int64, isolation Isolation) (last Record, found bool, err error) {
	err = l.searchKey(ctx, keyindex.Query{Key: key, From: from, To: to, NewestFirst: true}, isolation, func(r Record) bool {
		last, found = r, true
		return false
	})
	return last, found, err
}

// nearOffsets is the widest range that is read in one go. Records of a key often share a
// batch, which is then checked and decompressed once.
const nearOffsets = 64

// searchKey passes on the records that answer q while yield returns true.
func (l *Log) searchKey(ctx context.Context, q keyindex.Query, isolation Isolation, yield func(Record) bool) error {
	generation, to := l.generation(), q.To
	for q.Enough = 1; ; q.Enough = 0 { // most callers want only the newest
		offsets, err := l.offsetsOfKey(ctx, q)
		if err != nil || len(offsets) == 0 {
			return l.unlessTruncated(generation, to, err)
		}
		for len(offsets) > 0 {
			n := 1
			for n < len(offsets) && max(offsets[n]-offsets[0], offsets[0]-offsets[n]) < nearOffsets {
				n++
			}
			low, high := min(offsets[0], offsets[n-1]), max(offsets[0], offsets[n-1])+1
			offsets = offsets[n:]
			var found []Record
			err := l.scanKey(ctx, q.Key, low, high, isolation, func(r Record) { found = append(found, r.Clone()) })
			if err := l.unlessTruncated(generation, to, err); err != nil {
				return err
			}
			if q.NewestFirst {
				q.To = low
				slices.Reverse(found)
			} else {
				q.From = high
			}
			for _, r := range found {
				if !yield(r) {
					return nil
				}
			}
		}
	}
}

// unlessTruncated returns err, unless offsets below to were cut since a generation.
func (l *Log) unlessTruncated(generation, to int64, err error) error {
	if cut := l.truncatedSince(generation); cut < to {
		return &TruncationError{Offset: to, TruncatedTo: cut, End: l.end.Load()}
	}
	return err
}

// offsetsOfKey returns the next offsets that may answer q, or none at the end.
func (l *Log) offsetsOfKey(ctx context.Context, q keyindex.Query) (offsets []int64, err error) {
	if l.closed() {
		return nil, ErrClosed
	}
	for l.opts.KeyIndex && q.From < q.To {
		offsets, err = l.keyIndex().Find(ctx, q)
		if !errors.Is(err, ErrOffsetOutOfRange) && !errors.Is(err, ErrTruncated) { // else the log changed under the index
			return offsets, err
		}
	}
	for err == nil && len(offsets) == 0 && max(q.From, l.logStart()) < q.To { // a segment at a time
		set, from, to := l.set(), q.From, q.To
		if q.NewestFirst {
			if s := set.Floor(to - 1); s != nil {
				from = max(from, s.Base())
			}
			q.To = from
		} else {
			if s := set.After(from); s != nil {
				to = min(to, s.Base())
			}
			q.From = to
		}
		err = l.scanKey(ctx, q.Key, from, to, ReadLogEnd, func(r Record) { offsets = append(offsets, r.Offset) })
	}
	if q.NewestFirst {
		slices.Reverse(offsets)
	}
	return offsets, err
}

// scanKey visits the records of a key in what retention has left of [from, to).
func (l *Log) scanKey(ctx context.Context, key []byte, from, to int64, isolation Isolation, visit func(Record)) error {
	if from = max(from, l.logStart()); from >= to {
		return nil
	}
	for r, err := range l.Records(ctx, from, &IterOptions{To: to, Isolation: isolation}) {
		if errors.Is(err, ErrOffsetOutOfRange) && l.logStart() > from {
			return l.scanKey(ctx, key, from, to, isolation, visit)
		}
		if err != nil {
			return err
		}
		if from = r.Offset + 1; r.Key != nil && bytes.Equal(r.Key, key) {
			visit(r)
		}
	}
	return nil
}

// keys is the key index of a log, made on first use. The index has its own lock, which
// comes before all locks of the log.
type keys struct {
	once  sync.Once
	index *keyindex.Index
}

func (l *Log) keyIndex() *keyindex.Index {
	l.keys.once.Do(func() { l.keys.index = keyindex.New(l.opts.FS, l.files.Path, &indexedLog{log: l}) })
	return l.keys.index
}

// keyIndexInterval is how often the index catches up. Appends do not wake the indexer,
// which would cost them time.
const keyIndexInterval = 250 * time.Millisecond

// keepKeyIndex runs until the log is closed.
func (l *Log) keepKeyIndex() {
	index := l.keyIndex()
	defer index.Flush()
	for {
		wait, began, end := keyIndexInterval, time.Now(), l.end.Load()
		switch done, err := index.Step(context.Background()); {
		case errors.Is(err, ErrCorrupt): // a look-up meets any error again, and returns it
			wait = time.Hour
		case done || err != nil:
		case l.end.Load() == end:
			wait = 0
		default: // appends come first: take a fifth of a core beside them
			wait = 4 * time.Since(began)
		}
		select {
		case <-time.After(wait):
		case <-l.life.stop:
			return
		}
	}
}

// indexedLog implements keyindex.Log. Its other fields are those of the last Look.
type indexedLog struct {
	log               *Log
	generation, swaps int64
	set               *segmentset.Set
}

func (x *indexedLog) Look() keyindex.View {
	l, before := x.log, *x
	v := l.view.Load()
	x.generation, x.swaps, x.set = v.generation, v.swaps, v.set
	at := l.Offsets()
	return keyindex.View{
		Start: at.Start, End: at.End, Cut: l.truncatedSince(before.generation),
		Rewritten: x.swaps != before.swaps || l.opts.ReadOnly && x.set != before.set,
	}
}

func (x *indexedLog) Records(ctx context.Context, from, to int64) iter.Seq2[Record, error] {
	return x.log.Records(ctx, from, &IterOptions{To: to, Isolation: ReadLogEnd})
}

func (x *indexedLog) Mark(offset int64) (mark keyindex.Mark, err error) {
	r := readers.Get().(*reader)
	defer readers.Put(r)
	if err = x.log.retrying(func() error { return x.log.seek(&r.scan, offset) }); err == nil {
		s := r.scan.Segment()
		defer s.Release()
		b, failed := r.scan.Checked()
		if err = failed; err == nil {
			mark = keyindex.Mark{Segment: s.Base(), Position: r.scan.Position(), CRC: b.CRC(), Size: uint32(b.Size())}
		}
	}
	switch {
	case x.log.generation() != x.generation:
		return keyindex.Mark{}, ErrTruncated
	case errors.Is(err, io.EOF):
		return mark, nil
	}
	return mark, err
}

func (x *indexedLog) Writable() bool { return !x.log.opts.ReadOnly && x.log.files.CheckPath() == nil }
