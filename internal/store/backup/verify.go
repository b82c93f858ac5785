package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
)

// verifyBatch is how many extents are collected before they are downloaded.
const verifyBatch = 50_000

// Report is the result of Verify.
type Report struct {
	Oldest, Newest time.Time // the times of the first and the last point that were read
	Points         int64
	Objects, Bytes int64 // how many objects and bytes were read
	Damage         []*DamageError
	Gaps           []Gap
	Incomplete     []string // see State.Incomplete
	LeftOut        []string // see State.LeftOut
}

type verifying struct {
	history
	progress progress
	pending  []wanted
	segments []storedSegment
	queued   map[string]bool // the keys of the whole segments that were added to `segments`
	// indexes has the extent of each tiered segment's indexes object. If several entries describe the same
	// segment, only the extent from the newest entry is kept. A rebuilt indexes object may have a new
	// checksum, so the older extents may no longer match.
	indexes map[string]Extent
	last    *State // the state after the last entry, or nil if damage makes it unreadable

	mu     sync.Mutex
	report Report
	seen   map[string]bool // the keys of the packs and segments that were counted
	damage map[string]*DamageError
}

func (v *verifying) reset(h history) {
	*v = verifying{history: h, queued: map[string]bool{}, indexes: map[string]Extent{}, seen: map[string]bool{}, damage: map[string]*DamageError{}}
}

// Verify checks a whole history. It reads every entry and snapshot, verifies the checksum of every extent
// that any point uses, and checks every batch.
func Verify(ctx context.Context, store remote.Store, timeout time.Duration, report func(done, total int64)) (Report, error) {
	h, err := newClient(store, timeout).listHistory(ctx)
	if err != nil {
		return Report{}, err
	}
	v := new(verifying)
	v.reset(h)
	v.progress.report = report
	if report != nil {
		err = v.list(ctx, "", "", func(o remote.Object) bool {
			v.progress.total += o.Size // an overestimate, because it includes headers and unused bytes
			return true
		})
	}
	if err == nil {
		err = v.run(ctx)
	}
	if err == nil {
		err = v.dropCleanedUp(ctx)
	}
	if err == nil {
		v.progress.add(v.progress.total - v.progress.done)
	}
	for _, key := range slices.Sorted(maps.Keys(v.damage)) {
		damage := v.damage[key]
		v.report.Damage = append(v.report.Damage, &DamageError{key, v.withAdvice(damage.Err, damage)})
	}
	return v.report, err
}

// note records err and returns nil if err is a *DamageError. It returns any other error unchanged.
func (v *verifying) note(err error) error {
	var damage *DamageError
	if !errors.As(err, &damage) {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.damage[damage.Object] == nil {
		v.damage[damage.Object] = damage
	}
	return nil
}

// run walks the chain from snapshot to snapshot. After damage it continues at the next snapshot.
func (v *verifying) run(ctx context.Context) error {
	last, err := v.lastEntry(ctx, v.newest().seq)
	if err != nil {
		return err
	}
	var s *State // nil while the chain is broken
	if len(v.snapshots) == 0 {
		s = newState()
	}
	for i := 0; i <= len(v.snapshots); i++ {
		upTo := last
		if i < len(v.snapshots) {
			upTo = v.snapshots[i].seq
		}
		if s != nil {
			if s, err = v.walk(ctx, s, upTo); err != nil {
				return err
			}
		}
		if i < len(v.snapshots) {
			if s, err = v.snapshot(ctx, s, v.snapshots[i]); err != nil {
				return err
			}
		}
	}
	if v.report.Points == 0 && len(v.damage) == 0 {
		if s, err = v.readVersion1(ctx); err != nil {
			return v.note(err)
		}
		v.adopt(s)
	}
	v.last = s
	if s != nil {
		v.report.Gaps, v.report.Incomplete, v.report.LeftOut = s.Gaps, s.Incomplete(), s.LeftOut
		for dir, folder := range s.Folders {
			v.addSegments(dir, folder, func(int64, bool) bool { return true })
		}
	}
	for _, e := range v.indexes {
		v.pending = append(v.pending, wanted{Extent: e})
	}
	return v.flush(ctx)
}

func (v *verifying) walk(ctx context.Context, s *State, last int64) (*State, error) {
	for s.Seq < last {
		err := v.replay(ctx, s, min(last, s.Seq+parallelHeaders), func(e *entry) bool {
			v.report.Objects++
			if e.Point {
				v.notePoint(e.Time)
			}
			v.addRemoved(s, e)
			for x := range e.extents {
				v.pending = append(v.pending, wanted{Extent: *x})
			}
			for _, c := range e.Changes {
				for _, r := range c.Tiered {
					// The segment's .log object was already queued as a file, unless the entry revives the
					// segment.
					v.addRemote(r, !e.Revives)
				}
			}
			return true
		})
		if err != nil {
			return nil, v.note(err)
		}
		if len(v.pending) > verifyBatch {
			if err := v.flush(ctx); err != nil {
				return nil, err
			}
		}
	}
	return s, nil
}

// snapshot compares a snapshot with the state that replaying the entries has produced. If `replayed` is
// nil, verification restarts from the snapshot.
func (v *verifying) snapshot(ctx context.Context, replayed *State, ref snapshotRef) (*State, error) {
	s, err := v.readSnapshot(ctx, ref)
	if err != nil {
		return replayed, v.note(err)
	}
	v.report.Objects++
	if replayed == nil {
		v.adopt(s)
		return s, nil
	}
	same := maps.EqualFunc(s.Folders, replayed.Folders, func(a, b *Folder) bool {
		return (a.Log == b.Log || a.Log != nil && b.Log != nil && *a.Log == *b.Log) &&
			slices.EqualFunc(a.Remote, b.Remote, func(a, b *tier.Segment) bool { return *a == *b }) &&
			maps.EqualFunc(a.Files, b.Files, func(a, b File) bool { return slices.Equal(a.Extents, b.Extents) })
	})
	if !same || s.History != replayed.History {
		_ = v.note(&DamageError{ref.key, errors.New("it differs from the entries before it")})
	}
	return replayed, nil
}

func (v *verifying) adopt(s *State) {
	if !s.Time.IsZero() {
		v.notePoint(s.Time)
	}
	for _, folder := range s.Folders {
		for _, f := range folder.Files {
			for _, e := range f.Extents {
				v.pending = append(v.pending, wanted{Extent: e})
			}
		}
		for _, r := range folder.Remote {
			f := folder.Files[layout.LogName(r.BaseOffset)]
			v.addRemote(r, f.isStoredAs(r))
		}
	}
}

// addRemote queues the objects of a tiered segment for verification. If `queued` is true, the .log object has
// already been queued as a file, and addRemote skips it.
func (v *verifying) addRemote(r *tier.Segment, queued bool) {
	if r.Check() != nil { // State.apply reports the invalid segment
		return
	}
	objects := objectsOf(r)
	v.indexes[r.Key] = objects[1]
	if !queued {
		v.pending = append(v.pending, wanted{Extent: objects[0]})
	}
}

func (v *verifying) notePoint(t time.Time) {
	v.report.Points++
	if v.report.Oldest.IsZero() {
		v.report.Oldest = t
	}
	v.report.Newest = t
}

func (v *verifying) flush(ctx context.Context) error {
	sound, damaged, err := v.checkSegments(ctx)
	if err != nil {
		return err
	}
	var unread []wanted
	for _, x := range v.pending {
		if sound[x.Extent] {
			v.count(x)
		} else {
			unread = append(unread, x)
		}
	}
	ranges := requests(unread)
	v.pending = nil
	err = waiting.InParallel(ctx, parallelTransfers, len(ranges), func(ctx context.Context, i int) error {
		return v.note(v.fetch(ctx, ranges[i], v.count))
	})
	for _, damage := range damaged { // noted last, so that damage to the stored object takes precedence
		_ = v.note(damage)
	}
	return err
}

func (v *verifying) count(x wanted) {
	v.progress.add(max(0, min(x.Size, v.progress.left())))
	v.mu.Lock()
	defer v.mu.Unlock()
	v.report.Bytes += x.Size
	if !v.seen[x.Object] && !strings.HasPrefix(x.Object, entriesPrefix) {
		v.seen[x.Object] = true
		v.report.Objects++
	}
}

// dropCleanedUp removes false reports from v.damage. A concurrent clean-up may have removed old points
// together with their objects, and those objects then seem lost. The clean-up removes old snapshots first, so
// the oldest remaining snapshot shows which objects it was allowed to remove.
//
// dropCleanedUp verifies the remaining history again in three cases: the oldest remaining snapshot is
// damaged; the verification did not reach the last entry; or the last verified state is older than that
// snapshot and uses a missing or damaged object.
func (v *verifying) dropCleanedUp(ctx context.Context) error {
	for len(v.damage) > 0 {
		now, err := v.listHistory(ctx)
		if err != nil || len(now.snapshots) == 0 || len(v.snapshots) > 0 && now.snapshots[0].seq <= v.snapshots[0].seq {
			return err
		}
		oldest, err := v.readSnapshot(ctx, now.snapshots[0])
		if err != nil && !isDamage(err) {
			return err
		}
		if err != nil || v.last == nil || v.last.Seq < oldest.Seq && v.lacksAny(v.last) {
			v.reset(now)
			if err := v.run(ctx); err != nil {
				return err
			}
			continue
		}
		needed := oldest.objects()
		if v.last.Seq > oldest.Seq { // an entry after `oldest` may have revived older objects
			maps.Copy(needed, v.last.objects())
		}
		maps.DeleteFunc(v.damage, func(key string, damage *DamageError) bool {
			return errors.Is(damage, remote.ErrNotFound) && oldest.supersedes(key, needed)
		})
		if oldest.Time.After(v.report.Oldest) && !oldest.Time.After(v.report.Newest) {
			v.report.Oldest = oldest.Time
		}
		return nil
	}
	return nil
}

// lacksAny reports whether an object that s uses is damaged or missing.
func (v *verifying) lacksAny(s *State) bool {
	used := s.objects()
	for key := range v.damage {
		if used[logKeyOf(key)] {
			return true
		}
	}
	return false
}
