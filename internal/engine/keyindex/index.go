package keyindex

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log is the interface through which an Index reads the log. Only calls of Unchanged overlap, and only with
// each other.
type Log interface {
	// Look returns the current state of the log.
	Look() View
	// Unchanged reports whether the log has only grown since the last call of Look.
	Unchanged() bool
	// Records yields all records in [from, to), committed or not.
	Records(ctx context.Context, from, to int64) iter.Seq2[record.Record, error]
	// BatchID identifies the first batch whose last offset is >= offset. It returns the zero BatchID if
	// there is no such batch. It fails if the log was truncated since the last call of Look.
	BatchID(offset int64) (BatchID, error)
	// Writable reports whether files may be changed.
	Writable() bool
}

// View describes the current state of a log, and the changes since the previous call of Log.Look.
type View struct {
	Start, End int64
	// Cut is the lowest offset that was truncated, or math.MaxInt64 if there was no truncation.
	Cut int64
	// Rewritten is true if segments may have been replaced.
	Rewritten bool
	// OnlyGrown is true if there were no changes but appends.
	OnlyGrown bool
}

// BatchID identifies a stored batch. It changes when the batch is replaced, or moved by
// compaction.
type BatchID struct {
	Segment, Position int64
	CRC, Size         uint32
}

// Index is the key index of one log. It is safe for concurrent use.
type Index struct {
	fs  vfs.FS
	dir string
	log Log

	places *segment.Places // limits the mappings; nil if files are not to be mapped

	// An update takes `turn`, which can be canceled, and then mu. A search holds only mu, shared.
	turn    chan struct{}
	mu      sync.RWMutex // guards the fields below
	runs    []*run       // sorted by offset and disjoint; only the last run may be open
	covered int64        // the log end if the last update was complete, and otherwise 0
	loaded  bool
	checked bool // the LastBatch of each run was compared with the log
	closed  bool
}

// New returns the index whose files are in dir. It reads nothing yet.
func New(fsys vfs.FS, dir string, log Log, places *segment.Places) *Index {
	return &Index{fs: fsys, dir: dir, log: log, places: places, turn: make(chan struct{}, 1)}
}

func (x *Index) lock(ctx context.Context) error {
	select {
	case x.turn <- struct{}{}:
		x.mu.Lock()
		return nil
	case <-ctx.Done():
		return waiting.Err(ctx)
	}
}

func (x *Index) unlock() {
	x.mu.Unlock()
	<-x.turn
}

// Close unmaps the files. A look-up that is still running reads them with pread.
func (x *Index) Close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
	for _, r := range x.runs {
		x.unmap(r)
	}
}

// Step indexes at most one run's worth of records, and reports whether the index now covers the whole
// log.
func (x *Index) Step(ctx context.Context) (done bool, err error) {
	if err := x.lock(ctx); err != nil {
		return false, err
	}
	defer x.unlock()
	return x.update(ctx, 1)
}

// Flush writes the open run. It does not read the log, which may be closing.
func (x *Index) Flush() {
	_ = x.lock(context.Background()) // fails only if the context ends
	defer x.unlock()
	if _, err := x.look(); err != nil {
		return
	}
	for _, r := range x.runs {
		if r.open != nil && r.LastBatch != (BatchID{}) {
			r.seal()
		}
	}
	x.save()
}

// look returns the current View of the log, and drops the runs that truncation or retention has made
// obsolete.
func (x *Index) look() (View, error) {
	if !x.loaded {
		if err := x.load(); err != nil {
			return View{}, err
		}
	}
	v := x.log.Look()
	if v.OnlyGrown && x.covered > 0 && x.covered <= v.End {
		return v, nil
	}
	x.checked = x.checked && !v.Rewritten
	x.drop(func(r *run) bool { return r.To <= max(v.Start, r.From) || r.To > min(v.End, v.Cut) })
	return v, nil
}

func (x *Index) drop(outdated func(*run) bool) {
	x.covered = 0
	x.runs = slices.DeleteFunc(x.runs, func(r *run) bool {
		if !outdated(r) {
			return false
		}
		x.unmap(r)
		x.remove(r.name())
		return true
	})
}

// check drops each run whose last batch has been moved or replaced since the run was built.
func (x *Index) check() (err error) {
	x.drop(func(r *run) bool {
		var id BatchID
		if err == nil {
			id, err = x.log.BatchID(r.To - 1)
		}
		return err == nil && (id != r.LastBatch || id == BatchID{})
	})
	x.checked = err == nil
	return err
}

// update indexes the offsets that no run covers yet. It fills at most the given number of runs.
func (x *Index) update(ctx context.Context, runs int) (done bool, err error) {
	v, err := x.look()
	if err == nil && !x.checked {
		err = x.check()
	}
	i, at := 0, v.Start
	if x.covered > 0 {
		i, at = len(x.runs), x.covered
	}
	x.covered = 0
	for ; err == nil && at < v.End; i++ {
		to := v.End
		if i < len(x.runs) {
			to = x.runs[i].From
		}
		if at < to {
			if runs--; runs < 0 {
				return false, nil
			}
			i, err = x.fill(ctx, i, at, to)
		}
		at = x.runs[i].To
	}
	if err == nil {
		x.covered = v.End
	}
	return err == nil, err
}

// fill indexes the offsets [from, to), which are the gap before x.runs[i], and stops early if the run
// becomes full. It returns the index in x.runs of the run that it filled.
func (x *Index) fill(ctx context.Context, i int, from, to int64) (int, error) {
	if i > 0 && x.runs[i-1].takes(from) && x.reopen(x.runs[i-1]) {
		i--
	} else {
		x.runs = slices.Insert(x.runs, i, newRun(from))
	}
	r := x.runs[i]
	r.LastBatch = BatchID{}
	for rec, err := range x.log.Records(ctx, from, to) {
		if err != nil {
			return i, err
		}
		if !r.takes(rec.Offset) {
			to = rec.Offset
			break
		}
		if rec.Key != nil {
			r.add(rec.Key, rec.Offset)
		}
		r.To, r.Bytes = rec.Offset+1, r.Bytes+int64(len(rec.Key)+len(rec.Value))
	}
	r.To = to
	var err error
	r.LastBatch, err = x.log.BatchID(to - 1)
	if err == nil && (!r.takes(to) || i < len(x.runs)-1) {
		r.seal()
		x.save()
	}
	return i, err
}

// followInterval is how often the index catches up with a log that changes. Only the first append of an
// interval wakes the indexer, because that slows an append down.
const followInterval = 250 * time.Millisecond

// Follow keeps the index up to date until stop is closed. logEnd returns the log end offset. awaitChange
// blocks until the log has changed since its previous call returned, or until stop is closed.
func (x *Index) Follow(stop <-chan struct{}, logEnd func() int64, awaitChange func()) {
	defer x.Flush()
	for {
		wait, began, end := followInterval, time.Now(), logEnd()
		switch done, err := x.Step(context.Background()); {
		case errors.Is(err, segment.ErrCorrupt): // a look-up hits the error again, and returns it
			wait = time.Hour
		case err != nil:
		case done:
			awaitChange()
		case logEnd() == end:
			wait = 0
		default: // appends have priority: use at most a fifth of a core
			wait = 4 * time.Since(began)
		}
		select {
		case <-time.After(wait):
		case <-stop:
			return
		}
	}
}
