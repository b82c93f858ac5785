package seglog

import (
	"iter"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/segment"
)

// tiers is a log's state for remote segments. The list itself is part of the view.
type tiers struct {
	store string      // the URL of the store
	cache *tier.Cache // nil without a store

	opening  *tier.List                // the stored list, until the open has added it to the view
	recorded atomic.Pointer[tier.List] // the list in the store's newest point
	unsaved  atomic.Bool               // the file seglog.tiers may differ from the view

	// replaces says that the store may still have a deleted partition of this name. unchecked says that the
	// log was opened before the store was claimed, and has not been compared with its copy since.
	replaces  bool
	unchecked atomic.Bool
	// listed says that the log's Dir was opened with seglog.partitions. The versions before that file did
	// not count truncations.
	listed bool
	// closedEnd is the log end of the last clean close, if the open could not compare it with the store's copy.
	closedEnd *int64

	// marked says that the marker of offloaded segments exists, unless its last change has failed. The
	// maintain lock guards both fields.
	marked, markerInDoubt bool

	failed atomic.Pointer[error] // why the last round of tiering has failed
	asked  atomic.Bool           // the next round must not skip anything

	damage atomic.Pointer[remoteDamage] // the latest that a read has met

	// Only keepTiers uses the remaining fields. They say what its earlier rounds have seen.
	interval   time.Duration
	checked    time.Time
	settings   *Options
	planned    *tier.List
	plannedFor *segment.Segment
}

// remoteDamage is damage in an object of an offloaded segment.
type remoteDamage struct {
	*CorruptionError
	met time.Time
}

// remoteDamageLasts is how long such damage is reported. Only a read can tell that an object was put back.
const remoteDamageLasts = 15 * time.Minute

func (l *Log) noteRemoteDamage(damage *CorruptionError) {
	if l.view.Load().hasObject(damage) {
		l.tiers.damage.Store(&remoteDamage{damage, time.Now()})
	}
}

// recentRemoteDamage returns nil if no read has met damage lately, or if the segment was deleted since.
func (l *Log) recentRemoteDamage() error {
	if d := l.tiers.damage.Load(); d != nil && time.Since(d.met) < remoteDamageLasts && l.view.Load().hasObject(d.CorruptionError) {
		return d.CorruptionError
	}
	return nil
}

// hasObject reports whether the damage is in an object of an offloaded segment.
func (v *view) hasObject(damage *CorruptionError) bool {
	for s := range v.offloaded(max(v.start, damage.BaseOffset)) {
		return strings.HasPrefix(damage.File, s.Key)
	}
	return false
}

// localStart returns the lowest offset that is read from local segments.
func (v *view) localStart() int64 { return max(v.start, v.local) }

// offloads reports whether some records of the log are only in remote segments.
func (v *view) offloads() bool { return v.start < v.local }

// offloadsIn reports whether that would be so if the log had the given list.
func (v *view) offloadsIn(list *tier.List) bool {
	return list != nil && max(v.start, list.Start) < v.local
}

// isOffloaded reports whether offset is in the log, and is read from a remote segment.
func (v *view) isOffloaded(offset int64) bool { return offset < v.local && offset >= v.start }

// offloaded yields the offloaded segments from an offset on.
func (v *view) offloaded(from int64) iter.Seq[*tier.Segment] {
	return v.remote.Between(max(from, v.start), v.local)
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
	t := Tiers{LocalStart: min(v.localStart(), l.end.Load()), RemoteEnd: v.remote.End()}
	for s := range v.remote.Between(v.start, math.MaxInt64) {
		t.RemoteSegments, t.RemoteBytes, t.Store = t.RemoteSegments+1, t.RemoteBytes+s.Size, v.remote.Store
		if v.offloads() && s.BaseOffset < v.local {
			t.OffloadedSegments, t.OffloadedBytes = t.OffloadedSegments+1, t.OffloadedBytes+s.Size
		}
	}
	return t
}
