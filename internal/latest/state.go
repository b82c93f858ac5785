package latest

import (
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/seglog/seglog"
)

// Row is the latest record of a key. It never changes.
type Row[V any] struct {
	Key    string
	Value  V
	Offset int64
	// Due is the time in the record's header, in milliseconds since 1970, or 0.
	Due   int64
	delay int64 // the milliseconds from the record's timestamp to Due
	more  *more // nil unless there is a snapshot or an error, or the record is a tombstone
}

type more struct {
	encoded   []byte
	badDue    []byte // the value of a malformed header
	err       error
	undecoded bool
}

// tombstone marks the rows of deletions, which no State has.
var tombstone = new(more)

// DecodeError describes a record that cannot be decoded.
type DecodeError struct {
	Offset int64
	Key    string
	Err    error
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("decode the record at offset %d: %v", e.Offset, e.Err)
}

// Unwrap returns the error of the codec, or that of the time.
func (e *DecodeError) Unwrap() error { return e.Err }

// Err returns a *DecodeError if the record's value or time cannot be decoded.
func (r *Row[V]) Err() error {
	if r.more == nil || r.more.err == nil {
		return nil
	}
	return &DecodeError{r.Offset, r.Key, r.more.err}
}

func byKey[V any]() *btree.BTreeG[*Row[V]] {
	return btree.NewBTreeGOptions(func(a, b *Row[V]) bool { return a.Key < b.Key }, btree.Options{NoLocks: true})
}

func byTime[V any]() *btree.BTreeG[*Row[V]] {
	return btree.NewBTreeGOptions(func(a, b *Row[V]) bool { return compareTimes(a, b) < 0 }, btree.Options{NoLocks: true})
}

// State is the rows of a log at one moment. It never changes, so reading it needs no lock.
type State[V any] struct {
	rows, timed *btree.BTreeG[*Row[V]] // by key; those with a time, by that
	open        []transaction[V]
	decided     place // all transactions below it have ended
	read        place // the state has all that was committed below it
	start       int64 // no row has a lower offset
	lowerings   int64 // of the log, before it was read
	void        *atomic.Bool
}

// place is a position with its revision.
type place struct {
	offset   int64
	revision string
}

// transaction is an open transaction, as far as it was read.
type transaction[V any] struct {
	rows    *btree.BTreeG[*Row[V]] // its last record of each key
	batches []seglog.OffsetRange
	keyless error
}

// Void reports whether the view has discarded the state, so that it may have erased or truncated records.
func (s *State[V]) Void() bool { return s.void.Load() }

// Len returns the number of rows, including those that are due.
func (s *State[V]) Len() int { return s.rows.Len() }

// Get returns the row of a key, or nil.
func (s *State[V]) Get(key string) *Row[V] {
	r, _ := s.rows.Get(&Row[V]{Key: key})
	return r
}

// From visits the rows from a key on, in ascending order, until visit returns false.
func (s *State[V]) From(key string, visit func(*Row[V]) bool) {
	inGroups(visit, func(add func(*Row[V]) bool) { s.rows.Ascend(&Row[V]{Key: key}, add) })
}

// Below visits the rows below a key, or all if that is "", in descending order.
func (s *State[V]) Below(key string, visit func(*Row[V]) bool) {
	inGroups(visit, func(add func(*Row[V]) bool) {
		if key == "" {
			s.rows.Reverse(add)
			return
		}
		s.rows.Descend(&Row[V]{Key: key}, func(r *Row[V]) bool { return r.Key == key || add(r) })
	})
}

// inGroups visits the rows of a walk. They lie all over the heap, so it first reads a group of them in one short loop, in which
// the processor waits for their cache lines together.
func inGroups[V any](visit func(*Row[V]) bool, walk iter.Seq[*Row[V]]) {
	group := make([]*Row[V], 0, 32)
	flush := func() bool {
		var read int64
		for _, r := range group {
			read += int64(len(r.Key)) + r.Due
		}
		runtime.KeepAlive(read)
		return !slices.ContainsFunc(group, func(r *Row[V]) bool { return !visit(r) })
	}
	for r := range walk {
		if len(group) == cap(group) {
			if !flush() {
				return
			}
			group = group[:0]
		}
		group = append(group, r)
	}
	flush()
}

// All yields the rows in the order of their keys.
func (s *State[V]) All() iter.Seq[*Row[V]] { return s.rows.Scan }

// ByTime yields the rows that have a time, earliest first. Those with the same time are in the order of their offsets.
func (s *State[V]) ByTime() iter.Seq[*Row[V]] { return s.timed.Scan }

// Untimed yields the rows that have no time, in the order of their keys. It costs nothing if there are none.
func (s *State[V]) Untimed() iter.Seq[*Row[V]] {
	return func(yield func(*Row[V]) bool) {
		if s.rows.Len() > s.timed.Len() {
			s.rows.Scan(func(r *Row[V]) bool { return r.Due != 0 || yield(r) })
		}
	}
}

// IsUndecided reports whether an open transaction has written the key.
func (s *State[V]) IsUndecided(key string) bool { return len(s.open) > 0 && s.undecided(key) != nil }

// Unchanged returns the condition that the keys are still as in s. None of them may be in an open transaction.
func (s *State[V]) Unchanged(keys ...[]byte) seglog.Condition {
	return seglog.UnchangedSince(s.read.offset, s.read.revision, keys...)
}

// undecided returns a record of the key in an open transaction, or nil.
func (s *State[V]) undecided(key string) *Row[V] {
	for _, t := range s.open {
		if r, found := t.rows.Get(&Row[V]{Key: key}); found {
			return r
		}
	}
	return nil
}

// passed reports whether the record at an offset, if it is committed, has had its effect on s.
func (s *State[V]) passed(offset int64) bool {
	has := func(r seglog.OffsetRange) bool { return r.First <= offset && offset < r.Next }
	return offset < s.read.offset && !slices.ContainsFunc(s.open, func(t transaction[V]) bool { return slices.ContainsFunc(t.batches, has) })
}
