package seglog

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/durability"
	"github.com/seglog/seglog/internal/engine/epochs"
	"github.com/seglog/seglog/internal/engine/handles"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the Log type, its lifetime, its limit on open segments, and the results of its methods.

// Log is one partition: an ordered sequence of records, each with an offset. All methods
// may be called from any goroutine.
//
//   - Write: [Log.Append], [Log.AppendContext], [Log.AppendAsync], [Log.AppendBatch],
//     [Log.AppendLater], [Log.Sync], [Log.WaitDurable], [Log.Close].
//   - Read: [Log.Get], [Log.Records], [Log.RecordsBackward], [Log.Cursor], [Log.Count],
//     [Log.Batches], [Log.Read], [Log.Wait], [Log.Notify], [Log.Refresh], [Log.CheckPosition].
//   - Find: [Log.RecordForTime], [Log.OffsetForTime], [Log.LatestByKey],
//     [Log.RecordsByKey].
//   - Make smaller: [Log.DeleteBefore], [Log.ApplyRetention], [Log.Hold], [Log.Compact],
//     [Log.Erase], [Log.Pack], [Log.Offload], [Log.Roll], [Log.TruncateTo],
//     [Log.TruncateFullyAndStartAt].
//   - Transactions: [Log.EndTransaction], [Log.AbortTransaction], [Log.LastStableOffset].
//   - Replicate and copy: [Log.AppendReplicated], [Log.SetHighWatermark],
//     [Log.SetLeaderEpoch], [Log.EndOffsetForEpoch], [Log.CoverGaps], [Log.Backup], [Log.Ship].
//   - Look inside: [Log.Offsets], [Log.Stats], [Log.Size], [Log.Segments], [Log.Producers],
//     [Log.Transactions], [Log.Tiers], [Log.RemoteStats].
type Log struct {
	// Lock order: keys, rewriter, maintain, removal.turn, tasks.turn, sync, append, settled. The lock of
	// append.later is taken before append, and with none of the others. A truncation locks the partition's
	// rewound.Tracker before all of these. A shipment holds the lock `settled` of many logs, and takes Dir.mu
	// under them. notified.damage is held while Events.Damaged runs. Every other lock is a leaf: it is taken
	// last, and no call is made while it is held. If a method's name ends in Locked, the caller must hold the
	// append lock.

	files *logfiles.Dir
	owner dirServices              // nil for a standalone log
	opts  Options                  // the options at open time; settings() returns the current options
	live  *atomic.Pointer[Options] // in a Dir: the current options of the topic
	given atomic.Bool              // a Dir has returned the log to the program

	// Each part is declared in the file that owns it.
	visible                    // offsets.go
	writes    durability.State // what is written, synced, shipped and failed
	life      life             // log.go
	arrivals  arrivals         // log.go
	append    appending        // append.go
	admission admission        // admit.go
	producers producers        // producers.go
	epochs    *epochs.Epochs   // producers_epochs.go
	settled   settled          // producers.go
	sync      syncing          // sync.go
	shipping  shipping         // sync_remote.go
	tiers     tiers            // offsets.go
	tasks     tasks            // roll.go
	maintain  maintaining      // retention.go
	removal   removalQueue     // removal.go
	holds     *retention.Holds // retention_holds.go; shared by all logs of a partition
	keys      keys             // lookup.go
	opened    *handles.Log     // log.go
	notified  notifiedEvents   // events.go
	inherited atomic.Int64     // iterate.go; the log end at the open, or 0 if no transaction can hang

	reader       reading.Reader
	txnIndexes   replay.Indexes      // reaches the log through producers.go
	source       *standaloneShipping // nil unless the log is standalone, writable and has a store
	rewriter     *rewrite.Rewriter
	places       *segment.Places
	recovery     Recovery          // guarded by the append lock once the log is open
	writerClosed bool              // read-only logs only: the writer closed the log; guarded by the append lock
	storedID     int64             // read-only logs only: the id in the manifest file, or 0; guarded by the append lock
	samples      revisions.Samples // read-only logs only; guarded by the maintain lock
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (l *Log) Hooks() logHooks { return logHooks{l} }

type logHooks struct{ *Log }

// appendLock is a mutex that can run a function at the end of each critical section.
type appendLock struct {
	sync.Mutex
	beforeUnlock func() // nil unless the log keeps a settledState
}

func (a *appendLock) Unlock() {
	if a.beforeUnlock != nil {
		a.beforeUnlock()
	}
	a.Mutex.Unlock()
}

// life tracks the log's stage from open to closed, and the goroutines that Close waits for.
type life struct {
	sync.Mutex               // keeps goroutines from starting during a stage change
	stage      atomic.Int32  // written with both this lock and the append lock held
	stop       chan struct{} // closed when the stage becomes stageClosing
	background sync.WaitGroup
	close      sync.Once
	closeErr   error

	// offline is set if a Dir has closed the log for a repair or a reindex. As long as resumes is set, callers
	// that wait for durability keep waiting, and they continue on next, the partition's following log.
	offline, resumes atomic.Bool
	next             atomic.Pointer[Log]
	// deleted is set when a Dir has deleted the log, before a new partition can take its path.
	deleted atomic.Bool
}

const (
	stageOpen    int32 = iota
	stageClosing       // calls are refused; background work is finishing
	stageEnded         // Close is syncing and closing the files, or has finished
)

func (l *Log) closed() bool { return l.life.stage.Load() != stageOpen }
func (l *Log) ended() bool  { return l.life.stage.Load() == stageEnded }

// errClosed is the error of a call on the closed log.
func (l *Log) errClosed() error {
	if l.life.offline.Load() {
		return ErrOffline
	}
	return ErrClosed
}

// start runs work in a goroutine that Close waits for. After Close has begun it does nothing.
func (l *Log) start(work func()) {
	l.life.Lock()
	defer l.life.Unlock()
	if !l.closed() {
		l.life.background.Go(work)
	}
}

// every calls do at most once in each interval, until the log closes.
func (l *Log) every(interval time.Duration, do func()) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			do()
		case <-l.life.stop:
			return
		}
	}
}

// settings returns the current options. A Dir may replace them at any time, so read related
// fields from one call.
func (l *Log) settings() *Options {
	if l.live != nil {
		return l.live.Load()
	}
	return &l.opts
}

// Dir returns the absolute path of the log's directory.
func (l *Log) Dir() string { return l.files.Path }

// writableLocked returns the reason why the log refuses writes, or nil.
func (l *Log) writableLocked() error {
	switch {
	case l.closed():
		return l.errClosed()
	case l.opts.ReadOnly:
		return ErrReadOnly
	case l.writes.Failure() != nil:
		return l.failureLocked()
	}
	return l.storeRefusal()
}

// storeRefusal returns an error if appends must reach the remote store but this writer has been
// fenced, or if the log was opened while the store was away, and the store has since refused the claim.
func (l *Log) storeRefusal() error {
	to := l.shipping.to
	if to == nil || to.Fenced() == nil || !l.shipping.sync && to.Origin().History != "" {
		return nil
	}
	return to.Fenced()
}

func (l *Log) failLocked(cause error) error {
	if l.writes.Fail(cause) {
		// The page cache may differ from the disk now, so make the next open check every batch.
		_ = l.files.Points.Forget()
		l.start(func() { l.notifyFailed(cause) })
		l.arrivals.announce()
	}
	return fmt.Errorf("%w: %w", ErrFailed, cause)
}

// failureLocked is the error of a log in the failed state, or nil.
func (l *Log) failureLocked() error {
	if l.writes.Failure() == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrFailed, l.writes.Failure())
}

// fail puts the log in the failed state, and returns the error for the caller: see ErrFailed.
func (l *Log) fail(cause error) error {
	l.append.Lock()
	defer l.append.Unlock()
	return l.failLocked(cause)
}

// failIfUnknown calls fail if a change may or may not be on disk. It returns any other error as it is.
func (l *Log) failIfUnknown(err error) error {
	if errors.Is(err, vfs.ErrUnknownOutcome) {
		return l.fail(err)
	}
	return err
}

// arrivals wakes goroutines that wait for any change of the log, or for an offset.
type arrivals struct {
	waiting.Signal
	offsets waiting.Offsets[reading.Limit]
}

// announce wakes all waiters, whatever offset they wait for.
func (a *arrivals) announce() {
	a.offsets.WakeAll()
	a.Ring()
}

// advanced is like announce, but for the case that only a read limit has increased. It does not wake
// waiters whose offset has not been reached.
func (l *Log) advanced() {
	l.arrivals.offsets.Wake(l.limit)
	l.arrivals.Ring()
}

// dirServices is everything that a log needs from the Dir that owns it.
type dirServices interface {
	logfiles.Host

	closeLog(*Log) error
	closeExcessFiles(wait bool) (tooMany bool)
	freeSpace() (some bool)
	admitBytes(n int) error
	maintains() bool
	retentionPaused() bool
	limitsRemovals() bool
	removeLater(delay time.Duration, paths ...string)
	emptyJournal() error
	removeDeletedPartitions() (last time.Time, _ error)

	// compacted writes the directory's cleaner checkpoint.
	compacted()

	// The following methods tell consumers and coordinators of a truncation or a loss.
	tracker() *rewound.Tracker
	truncated(end int64) error
	announceRewinds(wait bool) error

	// askCoordinator reports whether a transaction coordinator is open, and whether it will end t.
	askCoordinator(t Transaction) (running, willEnd bool)

	// The following methods connect retention with the groups; see dir_groups.go.
	readPositions(*Log)
	groupHolds(*Log) []retention.Info
	retained(l *Log, earlierStart int64)

	// served says whether Kafka clients read the log, and leaderEpochLimit bounds a new epoch.
	served() bool
	leaderEpochLimit() int32

	reportingLogger(*slog.Logger) *slog.Logger
	reportFailure(what string, err error)
	reportLate(Transaction)
	reportDamage(*Log, *CorruptionError)
	replicaChanged() (otherNodes []int32)
	brokerMetadata() *brokermeta.Metadata
}

// newLog returns a log that is not open yet. opts must already be resolved.
func newLog(dir string, opts Options) *Log {
	l := &Log{files: logfiles.New(opts.FS, dir, opts.ReadOnly), opts: opts, opened: new(handles.Log)}
	l.files.SegmentOptions = l.segmentOptions
	l.files.Compacted = opts.CleanupPolicy == CleanupCompact || opts.CleanupPolicy == CleanupCompactDelete
	l.epochs = epochs.New(epochsLog{l}, l.files, epochs.Options{
		ReadOnly: opts.ReadOnly, Replicated: opts.Replicated, Manual: opts.ManualEpochs, Least: opts.LeaderEpoch,
	})
	l.view.Store(new(view))
	l.holds = new(retention.Holds)
	l.append.later.Log = lingering{l}
	l.tiers.Log = tieredLog{shippedLog{l}}
	l.unstable.Store(noTransaction)
	l.producers.late = -1
	l.txnIndexes = replay.Indexes{Owner: txnIndexOwner{l}, Maintain: &l.maintain, Append: &l.append, ReadOnly: opts.ReadOnly}
	l.maintain.checking = make(chan struct{}, 1)
	l.life.stop, l.rewriter = make(chan struct{}), rewrite.New(rewritten{l}, l.files)
	l.reader = reading.Reader{
		Log: readLog{l}, View: &l.view, End: l.writes.EndCounter(),
		Changes: &l.arrivals.Signal, Ring: l.arrivals.Ring, Stop: l.life.stop, ReadOnly: opts.ReadOnly,
	}
	l.files.TimesOf, l.tasks.timesFrom = l.reader.TimesOf, math.MaxInt64
	l.places = newPositionCache(opts.LookupBytes, opts.MaxOpenSegments)
	return l
}

// abortCompaction stops a running compaction, and does not wait for it. The compaction cannot change
// any file while the caller holds the maintain lock.
func (l *Log) abortCompaction(cause error) { l.rewriter.Abort(cause) }

// newPositionCache creates the position cache. It lets idle segments keep their mmaps, unless the
// user has lowered the limit on open segments.
func newPositionCache(lookupBytes int64, maxOpen int) *segment.Places {
	p := segment.NewPlaces(lookupBytes)
	if p != nil && maxOpen >= handles.LogLimit() {
		p.KeepMappings()
	}
	return p
}

func (l *Log) segmentOptions() segment.Options {
	settings := l.settings()
	return segment.Options{
		FS:                 l.opts.FS,
		IndexIntervalBytes: int64(settings.IndexIntervalBytes),
		IndexMaxBytes:      settings.SegmentIndexBytes,
		ReadOnly:           l.opts.ReadOnly,
		Places:             l.places,
		AheadBytes:         settings.aheadBytes(),
		Open:               l.opened,
		AbortedSum:         l.files.AbortedSum,
	}
}

// tryCloseExcessFiles closes idle files without waiting, so the caller may hold a segment or a lock.
// If it returns true, release all segments and locks, and then call closeExcessFiles.
func (l *Log) tryCloseExcessFiles() (tooMany bool) {
	if l.owner != nil {
		return l.owner.closeExcessFiles(false)
	}
	l.closeIdle()
	return false
}

// wakeLocked opens the active segment again, if it was closed because it was idle.
func (l *Log) wakeLocked() error {
	active := l.set().Active
	err := active.Hooks().Wake()
	if err == nil {
		return nil
	}
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failLocked(err)
	}
	if deleted := active.CheckExists(); deleted != nil {
		return l.failLocked(deleted)
	}
	return err
}

// checkExists fails the log if someone has deleted its active segment.
func (l *Log) checkExists() error {
	if err := l.set().Active.CheckExists(); err != nil {
		return l.fail(err)
	}
	return nil
}

// acquireHere is like acquire, but does not wait for other files to be closed. Use it if the caller
// has acquired another segment or holds a lock of the log.
func (l *Log) acquireHere(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && !l.opts.ReadOnly {
		l.tryCloseExcessFiles()
	}
	return err
}

// closeIdle does nothing unless the number of open segments exceeds the limit. It then closes
// segments that were not used since its previous pass, until the number is down to 7/8 of the limit.
// It never waits for a reader.
func (l *Log) closeIdle() {
	limit := int64(l.opts.MaxOpenSegments)
	if l.opened.Count() <= limit || !l.opened.Closing.TryLock() {
		return
	}
	defer l.opened.Closing.Unlock()
	set := l.set()
	for s := range l.opened.Candidates() {
		if l.opened.Count() <= limit-limit/8 {
			return
		}
		if set.Has(s) {
			s.Hooks().CloseIdle() // ignore the error: the file was only read, so no data can be lost
		}
	}
}

// The following result types are both returned by methods and passed to event callbacks.

// Record is one record of a log. It is the type [record.Record]:
//
//	type Record struct {
//		Offset    int64  // set by the log; an append ignores it
//		Timestamp int64  // milliseconds since 1970; an append replaces 0 with the current time
//		Key       []byte // nil is null, which is not the same as empty
//		Value     []byte // nil is null: a tombstone, in a compacted log
//		Headers   []Header
//	}
//
// Its method Clone returns a copy that stays valid after the next step of an iteration. CloneInto does so in the
// caller's buffer.
type Record = record.Record

// Header is a key and a value that are stored with a record. Keys need not be unique, and their order is kept. It is
// the type [record.Header]:
//
//	type Header struct {
//		Key   string
//		Value []byte // nil is null, which is not the same as empty
//	}
type Header = record.Header

// AppendResult says where appended records are.
type AppendResult struct {
	// BaseOffset is the offset of the first record, and LastOffset is the offset of the last record.
	BaseOffset, LastOffset int64
	// Timestamp is the largest timestamp of the batch, in milliseconds since the Unix epoch, or -1 if
	// no record has a timestamp. With record.LogAppendTime it is the time of the append.
	Timestamp int64
	// Duplicate is true if the producer had sent the batch before. Nothing was written then, and the
	// other fields describe the original batch.
	Duplicate bool
}

// Transaction is a transaction that has not ended.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// Started and LastWrite are the timestamps of the transaction's first and last batch, in
	// milliseconds since the Unix epoch, or -1 if unknown.
	Started, LastWrite int64
}

// RetentionResult says what ApplyRetention removed.
type RetentionResult struct {
	Segments int   // the number of segments removed
	Bytes    int64 // the total size of the removed segments
	// Start is the log start offset afterwards.
	Start int64
	// HeldBy is set if retention was blocked by a timestamp more than an hour in the future. It holds
	// that timestamp, and the last offset of the batch with that timestamp. See
	// Options.RetentionCapsTime.
	HeldBy *TimestampOffset
}

// CompactResult says what Compact has done or, in a dry run, would do.
type CompactResult struct {
	// Passes is the number of passes over the log. It is 1 unless the keys of the dirty part did not
	// fit in the key map.
	Passes int
	// FirstDirty is the offset below which the log is clean afterwards.
	FirstDirty int64
	// Read and Kept are the volume of the cleaned segments before and after compaction. With several
	// passes, some segments are counted more than once.
	Read, Kept Volume
	// These count the removed records. Superseded: a later record has the same key. Expired:
	// tombstones past DeleteRetention. Aborted: records of aborted transactions. Markers: markers of
	// transactions with no records left.
	Superseded, Expired, Aborted, Markers int64
	// Keys is the largest number of keys that a pass held in the key map. MapFill is the fraction of
	// the key map that was filled.
	Keys    int
	MapFill float64
	// Segments lists the cleaned segments, with one entry for each group that was merged into one
	// segment.
	Segments []CompactedSegments
	// Elapsed is the duration of the compaction.
	Elapsed time.Duration
	// Limit says why the records from FirstDirty on were not compacted.
	Limit CompactLimit
}

// CompactLimit is the reason why a compaction went no further. Compaction works on whole segments.
type CompactLimit string

// The limits of a compaction.
const (
	// LimitLogEnd means that the whole log is clean.
	LimitLogEnd CompactLimit = "log_end"
	// LimitActiveSegment means that the next segment is the active one; see CompactOptions.Active.
	LimitActiveSegment CompactLimit = "active_segment"
	// LimitLastStable means that the next segment has an open transaction, or is not fully replicated.
	LimitLastStable CompactLimit = "last_stable_offset"
	// LimitRecoveryPoint means that the next segment is not fsynced yet.
	LimitRecoveryPoint CompactLimit = "recovery_point"
	// LimitMinLag means that the next segment has a record younger than Options.MinCompactionLag.
	LimitMinLag CompactLimit = "min_lag"
)

// CompactedSegments are neighbouring segments that were cleaned together.
type CompactedSegments struct {
	// BaseOffset is the base offset of the first segment in the group. NextOffset is the base offset
	// of the segment that follows the group.
	BaseOffset, NextOffset int64
	// Segments is the number of segments before compaction, and Left is the number afterwards. Left
	// is 1 unless the offsets span more than 31 bits. For an unchanged segment both counts are 1, and
	// Before equals After.
	Segments, Left int
	Before, After  Volume
}

// PackResult says what Pack has done or, in a dry run, would do.
type PackResult struct {
	// Before and After cover all segments that were looked at, changed or not.
	Before, After Volume
	// Segments lists the segments that were rewritten.
	Segments []PackedSegment
	// WaitingBytes is the size of the small batches that were left unpacked because their producers
	// may still retry them.
	WaitingBytes int64
	// NextOffset is where packing has stopped: at the active segment, or at the segment in
	// which an open transaction begins.
	NextOffset int64
	Elapsed    time.Duration
}

// PackedSegment is a segment that was rewritten.
type PackedSegment struct {
	// NextOffset is the base offset of the next segment.
	BaseOffset, NextOffset int64
	Before, After          Volume
}

// Volume is an amount of log: Records, Batches and Bytes. See [compaction.Volume].
type Volume = compaction.Volume
