// Package rewrite replaces sealed segments of an open log, concurrently with appends and reads.
// Package compaction writes the new segments. This package chooses the segments to replace,
// serializes the runs, and swaps the files so that a crash leaves either the old segment or the new
// segment.
package rewrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

var (
	// ErrAborted means that a run was aborted because the log changed during the run.
	ErrAborted = errors.New("compaction was aborted")

	// ErrTruncated and ErrRemoved wrap ErrAborted and give the reason for the abort.
	ErrTruncated = fmt.Errorf("%w: the log was truncated", ErrAborted)
	ErrRemoved   = fmt.Errorf("%w: records were removed", ErrAborted)
)

// Log is the interface through which a Rewriter uses the log.
type Log interface {
	// While the lock is held, nobody truncates the log or removes a segment.
	sync.Locker

	Look() View
	Settings() Settings
	Logger() *slog.Logger
	// Stable returns the last stable offset.
	Stable() (int64, error)
	// HeldFrom returns the lowest offset that a hold or a group has yet to read, or math.MaxInt64. The caller does not
	// hold the lock.
	HeldFrom() int64
	// Writable returns an error if the log must not be changed.
	Writable() error
	Acquire(*segment.Segment) error
	// Stored yields the batches of the offsets [from, to).
	Stored(ctx context.Context, from, to int64) iter.Seq2[record.Batch, error]
	// Retrying calls the function `read`, and calls it again if another process changed the log
	// during the call.
	Retrying(read func() error) error
	// LastRecords returns the function for Round.Producers, or nil if the log never had any
	// producers.
	LastRecords() (func() map[int64]compaction.LastRecord, error)
	// Packing returns the packing parameters for a codec. record.None selects the log's own codec.
	Packing(record.Codec) (compaction.Packing, error)
	// Aborted returns the aborted transactions that overlap the offset range [from.Base(), upper).
	Aborted(set *segmentset.Set, from *segment.Segment, upper int64) ([]segment.AbortedTxn, error)

	Roll() (int64, error)
	// RollAnchor returns the timestamp from which the age of the active segment counts, or -1.
	RollAnchor() int64
	// FlushSealed tries to move the recovery point past the sealed segments.
	FlushSealed() error
	// Announce is called, without the lock, when the .cleaned segments with these base offsets are
	// about to be swapped in. The returned function is called when the swap has finished or been
	// abandoned.
	Announce(ctx context.Context, bases []int64) (done func())
	// AwaitStore waits until the remote store has the log as it is now.
	AwaitStore(context.Context) error
	// Publish replaces the segments in `old` with the segments in `fresh`, and makes the change
	// visible to readers.
	Publish(old, fresh []*segment.Segment)
	// Dispose removes replaced files, and the producer snapshots at the given offsets.
	Dispose(paths []string, snapshots []int64) error
	// Cleaned is called after the first dirty offset changes.
	Cleaned()
	// Fail marks the log as failed, which blocks all writes until the log is reopened. It returns the
	// error to pass on to the caller.
	Fail(cause error) error
}

// View is a log at one moment.
type View struct {
	Set        *segmentset.Set
	Start, End int64
	Generation int64 // changes with each truncation
}

// Settings are the log options that rewriting uses.
type Settings struct {
	compaction.Policy
	ReadOnly, Deletes        bool
	SegmentBytes, IndexBytes int64
	DeleteRetention          time.Duration
	SegmentAge               time.Duration
}

// Rewriter serializes the runs that rewrite a log. Other goroutines can abort them.
type Rewriter struct {
	log   Log
	files *logfiles.Dir
	turn  chan struct{} // a semaphore of one; acquired before the log's lock
	life  context.Context
	end   context.CancelCauseFunc

	backlog backlog

	mu          sync.Mutex
	abort       context.CancelCauseFunc // cancels the current run; nil if there is no run
	uncleanable Failure                 // why the last compaction failed
	succeeded   int64                   // number of successful compactions
	tombstones  tombstones
	idle        idleState
	stall       stall
}

// New returns the Rewriter of a log.
func New(log Log, files *logfiles.Dir) *Rewriter {
	w := &Rewriter{log: log, files: files, turn: make(chan struct{}, 1)}
	w.life, w.end = waiting.WithStop(context.Background())
	return w
}

// Close aborts the current run and waits for it to finish. That run and all later runs return the
// error `cause`.
func (w *Rewriter) Close(cause error) {
	w.end(cause)
	w.Abort(cause)
	w.turn <- struct{}{}
}

// Abort cancels the current run, without waiting for it. The run stops before its next batch. If the
// caller holds the log's lock, the run makes no further change to the log.
func (w *Rewriter) Abort(cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.abort != nil {
		w.abort(cause)
	}
}

// Busy reports whether a run is under way.
func (w *Rewriter) Busy() bool { return len(w.turn) > 0 }

func (w *Rewriter) takeTurn(ctx context.Context) error {
	select {
	case w.turn <- struct{}{}:
		return nil
	case <-w.life.Done():
		return waiting.Err(w.life)
	case <-ctx.Done():
		return waiting.Err(ctx)
	}
}

// run waits until no other run is active, and then calls the function `do` with a context that Abort
// cancels.
func (w *Rewriter) run(ctx context.Context, dry bool, do func(context.Context) error) error {
	if err := w.takeTurn(ctx); err != nil {
		return err
	}
	ctx, cancel := waiting.WithStop(ctx)
	w.mu.Lock()
	w.abort = cancel
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		w.abort = nil
		w.mu.Unlock()
		cancel(nil)
		<-w.turn
	}()
	err := waiting.Err(w.life) // Close may not have seen this run
	if err == nil && !dry {
		err = w.prepare()
	}
	if err != nil {
		return err
	}
	if err := do(ctx); err != nil {
		return cmp.Or(waiting.Err(ctx), err) // prefer the abort's cause to the errors that it triggered
	}
	return nil
}

// onOneView calls the function `do`. On a read-only log, where only dry runs are possible, it calls
// `do` again if another process changed the log meanwhile.
func (w *Rewriter) onOneView(do func() error) error {
	if w.log.Settings().ReadOnly {
		return w.log.Retrying(do)
	}
	return do()
}

// newRound builds a compaction.Round. Its sources start with the segment that contains the offset
// `from`, and include all later segments with a base offset < upper.
func (w *Rewriter) newRound(v View, from, upper int64) (r compaction.Round, err error) {
	o := w.log.Settings()
	r = compaction.Round{
		Start: v.Start, Dir: w.files.Path, Segment: w.files.SegmentOptions(), Next: v.End, FirstUncleanable: upper,
		SegmentBytes: o.SegmentBytes, IndexBytes: o.IndexBytes, DeleteRetention: o.DeleteRetention, Acquire: w.log.Acquire,
		SkipManifest: true, // swap records it
	}
	first := cmp.Or(v.Set.Floor(from), v.Set.First())
	for s := first; s != nil; s = v.Set.After(s.Base()) {
		if s.Base() >= upper {
			r.Next = s.Base()
			break
		}
		r.Sources = append(r.Sources, s)
	}
	r.Producers, err = w.log.LastRecords()
	if r.Producers != nil {
		r.Transactions = true
		r.Aborted, err = w.log.Aborted(v.Set, first, upper)
	}
	return r, err
}
