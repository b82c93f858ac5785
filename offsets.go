package seglog

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/store/tiering"
	"github.com/seglog/seglog/segment"
)

// view is the part of the visible state that appends do not change.
type view = reading.View

// errStale means that the log has changed during a read, which is then repeated.
var errStale = reading.ErrStale

// visible is the state of a log that readers access without a lock. The offsets only increase, except
// in a truncation.
type visible struct {
	view      atomic.Pointer[view]
	watermark atomic.Int64 // high watermark, if Options.Replicated
	unstable  atomic.Int64 // first unstable offset, or noTransaction
	lowered   atomic.Int64 // how often SetHighWatermark has lowered the high watermark

	lastFileSet atomic.Pointer[fileSet] // read-only logs only; see refreshIfChanged

	copying waiting.Pending // see reading.Invalidations.DelayErasures

	// erasureWatch is for read-only logs only; see noticeErasure.
	erasureWatch struct {
		began      time.Time
		validUntil atomic.Int64  // the time since `began` from which a read must check again
		seen       atomic.Int64  // the segments reflect this checkpoint.State.Erasures
		directory  atomic.Uint64 // they are in the directory with this vfs.BirthID
		failed     atomic.Bool   // the last refresh for a change of these has failed
	}
}

func (l *Log) set() *segmentset.Set { return l.view.Load().Set }
func (l *Log) logStart() int64      { return l.view.Load().Start }
func (l *Log) generation() int64    { return l.view.Load().Generation }

// safeOffset is the offset below which all records survive a power loss, in the log's files or in
// the journal.
func (l *Log) safeOffset() int64 { return max(l.writes.Synced(), l.sync.journal.Safe()) }

// durableOffset is the durable offset that the API reports. It equals safeOffset, but with
// RemoteOptions.Sync it is capped at the end of the records in the remote store.
func (l *Log) durableOffset() int64 {
	if l.shipping.sync {
		return min(l.safeOffset(), l.writes.Shipped())
	}
	return l.safeOffset()
}

// publish atomically replaces the view with a changed copy. change may run more than once.
func (l *Log) publish(change func(*view)) {
	for {
		old := l.view.Load()
		next, st := *old, l.files.LastState()
		next.Expired, next.Harmless, next.Missed = st.Expired, revisions.Harmless(st), revisions.Missed(st)
		if change(&next); l.view.CompareAndSwap(old, &next) {
			if next.Start > old.Start {
				l.arrivals.Ring()
			}
			return
		}
	}
}

func (l *Log) publishSegments(all []*segment.Segment) {
	l.publish(func(v *view) { v.Set = segmentset.New(all) })
}

// publishBounds sets the offsets of a log that has no readers yet.
func (l *Log) publishBounds(at Offsets, watermark int64) {
	l.publish(func(v *view) { v.Start = at.Start })
	l.watermark.Store(watermark)
	l.writes.Reset(at.Durable, at.End)
}

// Offsets are the bounds of a log at one moment.
type Offsets struct {
	// Start is the log start offset: the first offset that can be read. It may lie inside a segment,
	// even inside a batch.
	Start int64
	// Durable is the offset below which every record is on disk and, with RemoteOptions.Sync, also in
	// the remote store. A read-only log does not know what its writer has synced, so it reports
	// Durable = End.
	Durable int64
	// End is the log end offset: the offset that the next record gets.
	End int64
}

// Offsets returns the bounds of the log. Start <= Durable <= End always holds.
func (l *Log) Offsets() Offsets { return Offsets(l.reader.Offsets()) }

// HighWatermark returns the offset below which records count as committed, because enough replicas
// have them. It is the log end, unless Options.Replicated is set.
func (l *Log) HighWatermark() int64 {
	if !l.opts.Replicated {
		return l.writes.End()
	}
	return min(l.watermark.Load(), l.writes.End())
}

// Replicated returns Options.Replicated.
func (l logHooks) Replicated() bool { return l.opts.Replicated }

// truncatedSince returns the lowest offset that was truncated after the given generation.
func (l *Log) truncatedSince(generation int64) int64 { return l.view.Load().TruncatedSince(generation) }

// limit is the offset at which reading ends.
func (l *Log) limit(b reading.Limit) int64 {
	end := int64(math.MaxInt64)
	if b.Durable {
		end = l.durableOffset()
	}
	switch Isolation(b.Isolation) {
	case ReadCommitted:
		return min(end, l.lastStable())
	case ReadLogEnd:
		return min(end, l.writes.End())
	}
	return min(end, l.HighWatermark())
}

func (l *Log) lastStable() int64 {
	// Load the high watermark first. A writer publishes the first unstable offset before the
	// records that it covers, so the second load reflects every transaction below this watermark.
	watermark := l.HighWatermark()
	return min(watermark, max(l.unstable.Load(), l.logStart()))
}

// upperOf returns the exclusive upper offset of a segment, given the next segment or nil.
func (l *Log) upperOf(next *segment.Segment) int64 {
	if next == nil {
		return l.writes.End()
	}
	return next.Base()
}

// FromStart means the log start offset when passed to Records, Batches, Read or Hold. Use it instead
// of 0, which is out of range once old records have been removed.
const FromStart int64 = reading.FromStart

// Before returns the value for the field To of [IterOptions], [KeyOptions] or [RecoverOptions] that ends the
// range before offset. Use it for every bound that you compute. A plain To of 0 means no limit, whereas
// Before(0), or Before of a negative offset, is an empty range. The result is not an offset: do not compare it or
// compute with it.
func Before(offset int64) int64 { return bound.Before(offset) }

// NoOffset means that a key has no record. See KeyAt and ConflictError.
const NoOffset int64 = -1

// noTransaction is the first unstable offset when every transaction has ended.
const noTransaction = math.MaxInt64

// TimestampOffset is the result of a look-up by time. It is the type [segment.TimestampOffset]:
//
//	type TimestampOffset struct {
//		Timestamp int64 // of the record, in milliseconds since 1970
//		Offset    int64
//	}
type TimestampOffset = segment.TimestampOffset

// Isolation says how far a reader may go, and which records it gets.
type Isolation int8

const (
	// ReadCommitted, the default, reads up to the last stable offset, where the oldest open transaction
	// begins, and leaves out the records of aborted transactions. Non-transactional records after that
	// offset are held back too. Kafka: isolation.level=read_committed.
	ReadCommitted Isolation = iota
	// ReadUncommitted reads up to the high watermark, which is the log end unless Options.Replicated
	// is set. It includes the records of open and aborted transactions. Kafka:
	// isolation.level=read_uncommitted.
	ReadUncommitted
	// ReadLogEnd reads up to the log end, as a follower does.
	ReadLogEnd
)

func (i Isolation) String() string {
	switch i {
	case ReadUncommitted:
		return "read_uncommitted"
	case ReadCommitted:
		return "read_committed"
	case ReadLogEnd:
		return "log_end"
	}
	return fmt.Sprintf("Isolation(%d)", int8(i))
}

// fileSet is a fingerprint that changes whenever records are removed or replaced. A writable log
// counts such changes itself. A read-only log has to check the files on disk.
type fileSet struct {
	swaps, generation, start int64
	files                    logfiles.Stamps
}

// tiers is a log's state for remote segments. The list itself is part of the view.
type tiers struct {
	tiering.Tierer

	store string      // the URL of the store
	cache *tier.Cache // nil without a store

	opening *tier.List // the stored list, until the open has added it to the view

	// replaces says that the store may still have a deleted partition of this name. compared says that the
	// open has compared the log with its copy in the claimed store.
	replaces, compared bool

	opened   time.Time   // see awaitsHolds
	retained atomic.Bool // retention or Offload has run since the open

	erasures atomic.Int32 // the running calls of Erase, during which no segment is tiered or offloaded

	damage atomic.Pointer[remoteDamage] // the latest that a read has met

	heldBy []string // see tieredLog.HoldsOffloaded
}

// remoteDamage is damage in an object of an offloaded segment.
type remoteDamage struct {
	*CorruptionError
	met time.Time
}

// remoteDamageLasts is how long such damage is reported. Only a read can tell that an object was put back.
const remoteDamageLasts = 15 * time.Minute

func (l *Log) noteRemoteDamage(damage *CorruptionError) {
	if hasObject(l.view.Load(), damage) {
		l.tiers.damage.Store(&remoteDamage{damage, time.Now()})
	}
}

// recentRemoteDamage returns nil if no read has met damage lately, or if the segment was deleted since.
func (l *Log) recentRemoteDamage() error {
	if d := l.tiers.damage.Load(); d != nil && time.Since(d.met) < remoteDamageLasts && hasObject(l.view.Load(), d.CorruptionError) {
		return d.CorruptionError
	}
	return nil
}

// hasObject reports whether the damage is in an object of an offloaded segment.
func hasObject(v *view, damage *CorruptionError) bool {
	for s := range v.Offloaded(max(v.Start, damage.BaseOffset)) {
		return strings.HasPrefix(damage.File, s.Key)
	}
	return false
}

// Tiers says which segments of a log are in the remote store.
type Tiers struct {
	// LocalStart is the lowest offset that is read from the local disk. RemoteEnd is the offset after the
	// last remote segment, or -1 if there is none.
	LocalStart, RemoteEnd int64
	// RemoteSegments and RemoteBytes count the segments that have a remote copy. OffloadedSegments and
	// OffloadedBytes count those among them that have no local files.
	RemoteSegments, OffloadedSegments int
	RemoteBytes, OffloadedBytes       int64
	// Store is the URL that the store had when the last segment was tiered, or "".
	Store string
}

// Tiers returns the current state of the log's tiers. It sends no request to the store.
func (l *Log) Tiers() Tiers {
	v := l.view.Load()
	t := Tiers{LocalStart: min(v.LocalStart(), l.writes.End()), RemoteEnd: v.Remote.End()}
	for s := range v.Remote.Between(v.Start, math.MaxInt64) {
		t.RemoteSegments, t.RemoteBytes, t.Store = t.RemoteSegments+1, t.RemoteBytes+s.Size, v.Remote.Store
		if v.Offloads() && s.BaseOffset < v.Local {
			t.OffloadedSegments, t.OffloadedBytes = t.OffloadedSegments+1, t.OffloadedBytes+s.Size
		}
	}
	return t
}
