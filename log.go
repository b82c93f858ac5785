package seglog

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log is one partition: an ordered sequence of records, each with an offset.
// Its methods may be called from any goroutine.
type Log struct {
	files *logfiles.Dir
	opts  Options // resolved; what cannot change. See settings
	// live is what opts are now, of all logs of one topic in a Dir; else nil.
	live *atomic.Pointer[Options]

	// What readers see. The three offsets only ever grow, but for
	// truncation, which sets them back and counts up generation.
	// Invariant: start <= end, durable <= end.
	set        atomic.Pointer[segmentset.Set]
	start      atomic.Int64 // log start offset: the first readable
	durable    atomic.Int64 // all below it is on disk
	end        atomic.Int64 // log end offset: the next to be given out
	watermark  atomic.Int64 // high watermark, if Options.Replicated
	unstable   atomic.Int64 // first unstable offset, or noTransaction
	generation atomic.Int64
	cuts       atomic.Pointer[truncations] // what each generation took away

	// compacting has room for the one who compacts. It comes before maintain in lock
	// order, and Close keeps it.
	compacting chan struct{}

	// cleaning guards what others may do to a compaction under way. Its lock is the
	// last in lock order.
	cleaning struct {
		sync.Mutex
		abort       context.CancelCauseFunc // nil if there is none
		paused      int                     // how often, without a resume
		uncleanable error                   // why the last one failed
		succeeded   int64                   // how many have
		tombstones  tombstones
	}
	swaps atomic.Int64 // how often cleaned segments have taken the place of others
	// lastFileSet is what the files of a read-only log were when it was last refreshed for
	// a look-up by key; see refreshIfChanged.
	lastFileSet atomic.Pointer[fileSet]

	// maintain is held by whoever removes segments or moves the log start,
	// so that there is one at a time. It comes before sync in lock order.
	maintain  sync.Mutex
	blockedBy TimestampOffset // by which retention was told to be held; under maintain

	// sync is held by the one who syncs, for all others of the syncers, and to keep
	// syncs away. It comes before append in lock order.
	sync    sync.Mutex
	syncers waiting.SyncGroup

	// append guards writing.
	append struct {
		sync.Mutex
		unsynced  []*segment.Segment // may hold bytes that are not on disk
		syncing   []*segment.Segment // taken by the one who syncs; memory for the next round
		unnamed   bool               // the name of a segment may not be on disk
		sealed    []*segment.Segment // whose indexes may not be trimmed and on disk
		jitter    int64              // ms taken off segment.ms for the active segment
		lastStamp int64              // last append time given out
		producers *producerstate.Manager
		control   record.Iterator           // for control records that are appended
		one       [1]producerstate.Batch    // memory for what is appended
		snapshots []*producerstate.Snapshot // to be written by the next flush
		late      int64                     // the transaction that was warned of, or -1
		epoch     int32                     // leader epoch that batches are stamped with
		failed    error                     // first cause; once set, writing is refused
		// hasProducers: some producer with an id has written to this log.
		hasProducers bool
		// transactional: some batch of a transaction was met. Lists of aborted ones are
		// kept from now on, though there may be none.
		transactional bool
		// epochsUnsaved: the leader epochs are not all on disk. epochsLost: they
		// have to be found in the log.
		epochsUnsaved, epochsLost bool
		// undone: an append to the active segment was taken back, and its file not
		// synced since.
		undone bool
		// tail is what recovery found at the end of the log, and the disk may not have.
		// Nothing of it is promised until it was written again and synced; see writeTail.
		// Appends do not wait for that: a power cut may take of it what it will, and what
		// was appended since goes with it, as with any end that was not synced.
		tail unwritten
		// unwritten is such a tail, or an earlier one, that there was no room for; see
		// writeAgainLocked.
		unwritten []unwritten
		// flushAwaited: a flushSealed was started that has not begun. moveAwaited: a
		// movePointIntoActive.
		flushAwaited, moveAwaited bool
		closed                    bool
		// ended: Close, for which no background work is left, has come to the files.
		ended bool
	}

	// epochs are the leader epochs and where they begin. It has a lock of its own.
	epochs *leaderepoch.Cache
	// epochsFound are those of the batches that the open has read.
	epochsFound leaderepoch.Collector

	// removing is held by the one who takes off the disk what is out of the set. It
	// comes between maintain and sync in lock order, and guards marked: files that have
	// their .deleted names and are still to be removed.
	removing sync.Mutex
	marked   []string

	// removal is what is out of the set and has not got .deleted names. Its lock is the
	// last in lock order.
	removal struct {
		sync.Mutex
		segments []*segment.Segment // from the oldest on
		awaited  bool               // a removeBehind was started that has not begun
		failed   bool               // the last attempt has
	}
	full atomic.Bool // an append found no room since DeleteBefore was last called

	lastClock    atomic.Int64 // see clock
	bytes        atomic.Int64 // appended by this Log; written under append
	durableBytes atomic.Int64 // of them, on disk; written under sync
	pointBytes   int64        // durableBytes when the recovery point was last to follow; under sync
	pointPending atomic.Bool  // it was to, and could not for a roll that was being flushed

	keys      keys
	admission admission

	holds      holds // its lock is taken last
	arrivals   arrivals
	background sync.WaitGroup // flushing after a roll and at intervals
	stop       chan struct{}  // closed by Close

	owner   dirServices // in a Dir; nil for a log that was opened alone
	places  *segment.Places
	opened  *openFiles // segments whose files are open
	closing sync.Mutex // held by the one who closes idle segments
	telling sync.Mutex // held while Events.Damaged is called

	replicasTold atomic.Bool // see tellReplicaChanged
	// sealedTold is what Events.Sealed was called with, or the base offset of the active
	// segment at the beginning.
	sealedTold atomic.Int64
	flushing   sync.Mutex // held by the one who flushes sealed segments; before sync
	// snapshotting is held by the one who writes a producer snapshot; before append. It
	// guards snapshotsUnnamed: the names of some that were written may not be on disk.
	snapshotting          sync.Mutex
	snapshotsUnnamed      bool
	closedWithoutSnapshot bool // closed without any snapshot, though it has producers

	unlisted  []*segment.Segment // while it is opened; see listUnlisted
	wasClosed bool               // of a read-only log: it was closed when it was opened
	recovery  Recovery           // guarded by append once the log is open
	closed    atomic.Bool
	// ending is of Close; err is what it has returned.
	ending struct {
		sync.Once
		err error
	}
}

// settings are the options as they are now. Those of a topic in a Dir may be changed
// while it is open: what belongs together is to be taken from one call.
func (l *Log) settings() *Options {
	if l.live != nil {
		return l.live.Load()
	}
	return &l.opts
}

// Dir is the path of the log's directory, an absolute one.
func (l *Log) Dir() string { return l.files.Path }

// writableLocked says why nothing may be written, if so. append is held.
func (l *Log) writableLocked() error {
	switch {
	case l.append.closed:
		return ErrClosed
	case l.opts.ReadOnly:
		return ErrReadOnly
	case l.append.failed != nil:
		return fmt.Errorf("%w: %w", ErrFailed, l.append.failed)
	}
	return nil
}

// fail puts the log in the failed state: see ErrFailed.
func (l *Log) fail(cause error) {
	l.append.Lock()
	defer l.append.Unlock()
	l.failLocked(cause)
	l.arrivals.announce()
}

// failLocked is fail for one who holds append, and tells those who wait himself.
func (l *Log) failLocked(cause error) {
	if l.append.failed != nil {
		return
	}
	l.append.failed = cause
	if !l.append.closed {
		l.background.Go(func() { l.tellFailed(cause) })
	}
}

// arrivals wakes those who wait for the log: for any change, or for an offset.
type arrivals struct {
	waiting.Signal
	offsets waiting.Offsets[readLimit]
}

// announce wakes all waiters, whatever offset they wait for.
func (a *arrivals) announce() {
	a.offsets.WakeAll()
	a.Ring()
}

// advanced is announce when a limit has risen and nothing else has changed. Waiters for
// offsets that are still ahead sleep on.
func (l *Log) advanced() {
	l.arrivals.offsets.Wake(l.limit)
	l.arrivals.Ring()
}

// dirServices is all that a log asks of the Dir that owns it.
type dirServices interface {
	logfiles.Host

	closeLog(*Log) error
	closeExcessFiles(wait bool) (tooMany bool)
	freeSpace() (some bool)
	removeLater(delay time.Duration, paths ...string)

	// These keep the checkpoints of the directory in step with the log.
	lowerCheckpoints(offset int64) error
	lowerStart(offset int64) error
	compacted()

	reportFailure(what string, err error)
	reportLate(Transaction)
	replicaChanged() (otherNodes []int32)
}

// newLog is a log that is not open yet. opts are resolved.
func newLog(dir string, opts Options) *Log {
	l := &Log{files: logfiles.New(opts.FS, dir, opts.ReadOnly), opts: opts, opened: new(openFiles), places: segment.NewPlaces(opts.LookupBytes), stop: make(chan struct{})}
	l.files.SegmentOptions = l.segmentOptions
	l.unstable.Store(noTransaction)
	l.append.late = -1
	l.compacting = make(chan struct{}, 1)
	return l
}

// abortCompaction has a compaction end that is under way, within a batch, without
// waiting for it. Who holds maintain knows that it changes nothing any more.
func (l *Log) abortCompaction(cause error) {
	l.cleaning.Lock()
	defer l.cleaning.Unlock()
	if l.cleaning.abort != nil {
		l.cleaning.abort(cause)
	}
}
