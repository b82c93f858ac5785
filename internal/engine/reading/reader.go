// Package reading reads a log: gets, iterations, raw reads, and look-ups by time and by key. It takes no lock of the
// log, and changes nothing. Package seglog has the public methods and their contracts.
//
//	get.go         a get; start reading at lookUp
//	seek.go        the search for the batch of an offset, across segments and damage
//	time*.go       look-ups by time; start reading at lookUpTime. time_range.go and time_bounds.go have ranges.
//	key.go         look-ups by key
//	read.go        raw batches, for fetches
//	walk.go        the steps from batch to batch, which all iterations share
//	iterate.go     iterations forwards
//	decoded.go     the records that workers have decoded for a long iteration
//	pages.go       when the start of an iteration is a look-up
//	cursor.go      a cursor, its position, and its steps forwards
//	backward.go    its steps backwards, and iterations backwards
//	piece.go       the records that a cursor has decoded
//	count*.go      counts of records
//	erased.go      what a step does after an erasure
//	tombstones.go  whether a reader lacks a tombstone that has expired
//	aborted.go     aborted transactions
//	outcome.go     whether the record of a look-up is committed
//	remote.go      offloaded segments
//	trace.go       the steps of a look-up, for logtool
//	view.go        the segments and offsets that a reader sees
//
// # The cursor
//
// A cursor's position is a pair of offsets, one for each direction, and everything else in it is read ahead.
// The records pass through these stages:
//
//	forwards             walk -> piece  -> run -> Next
//	backwards  window -> walk -> pieces -> run -> Prev
//
// A walk (walk.go) finds and checks one batch after the other, and it can only go forwards. A piece (piece.go) is what
// the walk has found and the cursor has not decoded or returned yet: a range of offsets in one batch, the records
// of some batches of one record, or damage. A run (piece.go) is a slice of decoded records, with nothing between them
// in the log that the cursor would return. Next and Prev usually only move an index within the run, and call
// Cursor.step when they leave it.
//
// Going forwards (cursor.go), the cursor keeps one walk and one piece. It decodes the next run from the start of the
// piece, and asks the walk for another piece when that one is used up. Most batches of one record need no piece in
// this direction, because the walk decodes many of them straight into a run. Start reading at readForward.
//
// Going backwards (backward.go), the cursor also needs a window, which is the range of offsets just below those that it
// has read. It restarts the walk at the low end of the window, and keeps all that the walk finds as a list of pieces.
// It then decodes runs from the end of the last piece. When no piece is left, the window moves down, and grows or
// shrinks towards windowBytes. Start reading at readBackward.
package reading

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Reader reads one log. It is safe for concurrent use. Its exported fields do not change.
type Reader struct {
	Log Log

	// The log changes these values, and the Reader only loads them.
	View *atomic.Pointer[View]
	End  *atomic.Int64 // the log end offset

	Changes  *waiting.Signal // rings when the log changes in any way
	Ring     func()          // Changes.Ring, as a value that a Read need not allocate
	Stop     <-chan struct{} // closed when the log begins to close
	ReadOnly bool            // another process may change the files

	counts   knownCounts
	aborts   knownAborts
	pageEnds pageEnds
	times    timeBounds

	checkedForErasure atomic.Bool // within the last StepCheckInterval
}

// Log is what a Reader needs from the log that it reads.
type Log interface {
	// Closed returns the error for a call on a closed log, or nil if the log is open.
	Closed() error
	// Limit returns the offset at which a reader must stop.
	Limit(Limit) int64
	// LoadProducers makes the last stable offset known, which a read-only log finds only on demand.
	LoadProducers() error
	// OpenSince returns the first offset of a producer's open transaction. It waits as SettledEnd does. Call
	// LoadProducers first.
	OpenSince(producerID int64) (first int64, open bool)
	// Hanging returns an error if a transaction that nothing will end keeps the last stable offset below `to`. It may wait
	// as SettledEnd does.
	Hanging(to int64) error
	// Wait returns once the limit is above offset, or the log was truncated after the given generation.
	Wait(ctx context.Context, offset, generation int64, limit Limit) (truncated bool, err error)
	// SettledEnd waits for an append or a truncation that is in progress, and returns the log end offset.
	SettledEnd() int64
	// Acquire calls s.Acquire, and enforces the limit on open segments. A caller that holds another segment or a lock
	// must not set mayWait.
	Acquire(s *segment.Segment, mayWait bool) error
	// MaxDecompressed limits the decompressed size of a batch.
	MaxDecompressed() int64
	// Store returns the cache of offloaded segments, or nil.
	Store() *tier.Cache
	// Manifest returns what the log has recorded. ListTimes adds to that, unless the log has had more truncations.
	Manifest() *manifest.Manifest
	ListTimes(truncations int64, t manifest.Times)
	// IsTimedFrom reports whether the time indexes lead to each record from an offset on.
	IsTimedFrom(offset int64) bool
	// Retry returns the next attempt if a change of the log explains the error of a read. Otherwise it returns the
	// error to report. The caller holds no segment.
	Retry(Attempt, error) (Attempt, error)
	// Damaged reports err to the log's owner if it is damage, and returns it.
	Damaged(err error) error
}

// FromStart stands for the log start offset. It is far from any result of offset arithmetic.
const FromStart int64 = -1 << 62

// Isolation has the values of seglog.Isolation.
type Isolation int8

// A reader stops at the last stable offset, the high watermark, or the log end.
const (
	Committed Isolation = iota
	Uncommitted
	LogEnd
)

// Limit selects the offset at which a reader must stop.
type Limit struct {
	Isolation Isolation
	Durable   bool
}

// prepare checks the isolation of a read, and makes its limit known.
func (l *Reader) prepare(i Isolation) error {
	switch i {
	case Uncommitted, LogEnd:
		return nil
	case Committed:
		return l.Log.LoadProducers()
	}
	return &fault.OptionError{Field: "Isolation", Value: fmt.Sprintf("Isolation(%d)", i), Want: "ReadCommitted, ReadUncommitted or ReadLogEnd"}
}

// heldUp returns an error if a reader that has reached the offset `at` will never get to the offset `to`, because of a
// hanging transaction. The caller holds no segment.
func (l *Reader) heldUp(i Isolation, at, to int64) error {
	if i != Committed || at >= to || at < l.lastStable() {
		return nil
	}
	return l.Log.Hanging(to)
}

// Offsets has the fields of seglog.Offsets.
type Offsets struct{ Start, Durable, End int64 }

// Offsets returns the bounds of the log, with Start <= Durable <= End.
func (l *Reader) Offsets() Offsets {
	// Read start first and end last: between the loads the offsets can only grow.
	start := l.logStart()
	durable := l.Log.Limit(Limit{Isolation: LogEnd, Durable: true})
	end := l.End.Load()
	start = min(start, end)
	// Records below the start are deleted, so it does not matter whether they were synced.
	return Offsets{Start: start, Durable: max(start, min(durable, end)), End: end}
}

// bounds is like Offsets, without the durable offset.
func (l *Reader) bounds() (start, end int64) {
	start = l.logStart()
	end = l.End.Load()
	return min(start, end), end
}

func (l *Reader) set() *segmentset.Set { return l.View.Load().Set }
func (l *Reader) logStart() int64      { return l.View.Load().Start }
func (l *Reader) generation() int64    { return l.View.Load().Generation }
func (l *Reader) lastStable() int64    { return l.Log.Limit(Limit{Isolation: Committed}) }

// Check refuses a closed log, and an offset outside [start, end].
func (l *Reader) Check(offset int64) error {
	if err := l.Log.Closed(); err != nil {
		return err
	}
	if start, end := l.bounds(); offset < start || offset > end {
		return &fault.OffsetError{Offset: offset, Start: start, End: end}
	}
	return nil
}

// OrStart returns offset, or the log start offset in place of FromStart.
func (l *Reader) OrStart(offset int64) int64 {
	if offset == FromStart {
		offset, _ = l.bounds()
	}
	return offset
}

// overtaken returns an *OffsetError if offset is below the log start. Call it after a seek, to detect
// that the seek skipped records that retention removed concurrently. This works because the log start
// moves before segments are removed.
func (l *Reader) overtaken(offset int64) error {
	if start, end := l.bounds(); offset < start {
		return &fault.OffsetError{Offset: offset, Start: start, End: end}
	}
	return nil
}

// truncatedBelow returns a *TruncationError if the log was truncated below offset after the given generation.
func (l *Reader) truncatedBelow(offset, generation int64) error {
	if cut := l.View.Load().TruncatedSince(generation); cut < offset {
		return &fault.TruncationError{Offset: offset, TruncatedTo: cut, End: l.End.Load()}
	}
	return nil
}

func (l *Reader) acquireHere(s *segment.Segment) error { return l.Log.Acquire(s, false) }

func (l *Reader) decodeOptions(keepBudget bool) record.DecodeOptions {
	return record.DecodeOptions{MaxDecompressed: l.Log.MaxDecompressed(), KeepBudget: keepBudget}
}

// A reader holds no lock, so the log can change during a read. Files may then disappear, and the
// remaining files can look damaged or seem to have a gap. After any error a reader calls Log.Retry, which
// detects this case.

// ErrStale means that the reader has detected a concurrent change itself.
var ErrStale = errors.New("the log changed during the read")

// Attempt records the segment set and the generation that a read used. It is passed by value, because a pointer
// would escape through Log and cost each read an allocation.
type Attempt struct {
	Set        *segmentset.Set
	Generation int64

	// Only Log.Retry uses the remaining fields.
	Retries    int
	Cause      string // the text of the error that is being retried
	Distrusted bool   // the cached bytes of an offloaded segment were dropped
}

func (l *Reader) newAttempt() Attempt {
	v := l.View.Load()
	return Attempt{Set: v.Set, Generation: v.Generation}
}

// Retrying calls read until it succeeds, or fails with an error that no concurrent change explains.
func (l *Reader) Retrying(read func() error) error {
	for a := l.newAttempt(); ; {
		err := read()
		if err == nil {
			return nil
		}
		if a, err = l.Log.Retry(a, err); err != nil {
			return err
		}
	}
}
