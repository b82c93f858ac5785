// Package rewrite replaces sealed segments of an open log, concurrently with appends and reads.
// Package compaction writes the new segments. This package chooses the old ones, serializes the
// runs, and swaps the files so that a crash leaves either the old segment or the new one.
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
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

var (
	// ErrAborted ends a run because the log has changed under it.
	ErrAborted = errors.New("compaction was aborted")
	// ErrPaused ends or refuses a run between Pause and Resume.
	ErrPaused = errors.New("compaction is paused")

	// ErrTruncated and ErrRemoved are the causes of ErrAborted.
	ErrTruncated = fmt.Errorf("%w: the log was truncated", ErrAborted)
	ErrRemoved   = fmt.Errorf("%w: records were removed", ErrAborted)
)

// Log is all that a Rewriter asks of its log.
type Log interface {
	// While the lock is held, nobody truncates the log or removes a segment.
	sync.Locker

	Look() View
	Settings() Settings
	Logger() *slog.Logger
	// Stable returns the last stable offset.
	Stable() (int64, error)
	// Writable returns an error if the log must not be changed.
	Writable() error
	Acquire(*segment.Segment) error
	// Stored yields the batches of the offsets [from, to).
	Stored(ctx context.Context, from, to int64) iter.Seq2[record.Batch, error]
	// Retrying calls read again if another process has changed the log under it.
	Retrying(read func() error) error
	// LastRecords returns the function for Round.Producers, or nil if the log never had any.
	LastRecords() (func() map[int64]compaction.LastRecord, error)
	// Packing returns the rules for a codec, or for the log's own with record.None.
	Packing(record.Codec) (compaction.Packing, error)
	// Aborted returns the aborted transactions that overlap the offsets from a segment up to upper.
	Aborted(set *segmentset.Set, from *segment.Segment, upper int64) ([]segment.AbortedTxn, error)

	Roll() (int64, error)
	// FlushSealed tries to move the recovery point past the sealed segments.
	FlushSealed() error
	// Announce is called, without the lock, when the .cleaned segments with these base offsets are
	// about to be swapped in. done is called after the swap, or when it is given up.
	Announce(ctx context.Context, bases []int64) (done func())
	// Publish shows readers the fresh segments in place of the old.
	Publish(old, fresh []*segment.Segment)
	// Dispose removes replaced files, and the producer snapshots at the given offsets.
	Dispose(paths []string, snapshots []int64) error
	// Cleaned is called after the first dirty offset changes.
	Cleaned()
	// Fail ends all writing until the next open, and returns the error for the caller.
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
}

// Rewriter serializes the runs that rewrite a log. Other goroutines can abort or pause them.
type Rewriter struct {
	log   Log
	files *logfiles.Dir
	turn  chan struct{} // a semaphore of one; acquired before the log's lock
	life  context.Context
	end   context.CancelCauseFunc

	backlog backlog

	mu          sync.Mutex
	abort       context.CancelCauseFunc // nil if nothing runs
	paused      int                     // pauses without a resume
	uncleanable error                   // why the last compaction failed
	succeeded   int64                   // compactions
	tombstones  tombstones
}

// New returns the Rewriter of a log.
func New(log Log, files *logfiles.Dir) *Rewriter {
	w := &Rewriter{log: log, files: files, turn: make(chan struct{}, 1)}
	w.life, w.end = waiting.WithStop(context.Background())
	return w
}

// Close ends the present run and waits for it. That run and later ones return cause.
func (w *Rewriter) Close(cause error) {
	w.end(cause)
	w.Abort(cause)
	w.turn <- struct{}{}
}

// Abort ends the present run within a batch, and does not wait. If the caller holds the lock
// of the log, the run changes nothing more.
func (w *Rewriter) Abort(cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.abort != nil {
		w.abort(cause)
	}
}

// Pause ends the present run and waits for it. No other begins until Resume.
func (w *Rewriter) Pause() {
	w.mu.Lock()
	w.paused++
	w.mu.Unlock()
	w.Abort(ErrPaused)
	if w.takeTurn(context.Background()) == nil {
		<-w.turn
	}
}

// Resume takes back one Pause.
func (w *Rewriter) Resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.paused = max(0, w.paused-1)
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

// run waits for its turn and calls do, with a context that Abort ends.
func (w *Rewriter) run(ctx context.Context, dry bool, do func(context.Context) error) error {
	if err := w.takeTurn(ctx); err != nil {
		return err
	}
	ctx, cancel := waiting.WithStop(ctx)
	w.mu.Lock()
	paused := w.paused > 0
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
	if err == nil && paused {
		err = ErrPaused
	}
	if err == nil && !dry {
		err = w.prepare()
	}
	if err != nil {
		return err
	}
	if err := do(ctx); err != nil {
		return cmp.Or(waiting.Err(ctx), err) // an abort causes other errors
	}
	return nil
}

// onOneView calls do. On a read-only log it restarts the dry run if another process changed the
// log.
func (w *Rewriter) onOneView(do func() error) error {
	if w.log.Settings().ReadOnly {
		return w.log.Retrying(do)
	}
	return do()
}

// newRound describes the segments from the one that holds from up to upper.
func (w *Rewriter) newRound(v View, from, upper int64) (r compaction.Round, err error) {
	o := w.log.Settings()
	r = compaction.Round{
		Start: v.Start, Dir: w.files.Path, Segment: w.files.SegmentOptions(), Next: v.End, FirstUncleanable: upper,
		SegmentBytes: o.SegmentBytes, IndexBytes: o.IndexBytes, DeleteRetention: o.DeleteRetention, Acquire: w.log.Acquire,
	}
	first := cmp.Or(v.Set.Floor(from), v.Set.First())
	for s := first; s != nil; s = v.Set.After(s.Base()) {
		if s.Base() >= upper {
			r.Next = s.Base()
			break
		}
		r.Sources = append(r.Sources, s)
	}
	if r.Producers, err = w.log.LastRecords(); r.Producers != nil {
		r.Transactions = true
		r.Aborted, err = w.log.Aborted(v.Set, first, upper)
	}
	return r, err
}
