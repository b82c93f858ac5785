package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
)

// These constants say when a snapshot is written. They bound the duration of a restore, which makes two
// requests for each entry after the newest snapshot. A snapshot is due when snapshotEntries entries follow
// the newest snapshot, and snapshotPause has passed since Tidy saw the first of them. When maxEntries entries
// follow the newest snapshot, a snapshot is due at once.
const (
	snapshotEntries = 100
	snapshotPause   = 100 * time.Second
	maxEntries      = 1000
)

// tidying is the state of the work that Tidy does: merging, snapshots and the clean-up.
type tidying struct {
	snapshots []snapshotRef // in the store, oldest first
	claimed   int64         // the number of the writer's first entry
	changed   time.Time     // when Tidy first saw an entry after the newest snapshot
	cleaned   time.Time     // when the last clean-up finished
	listed    time.Time     // when findLostEntries last listed the entries
	refusal   error         // why the last clean-up could not delete
	seen      int64         // the number of the newest entry at the last call of findLostEntries
	topicIDs  sync.Map      // the topic id of each folder, by the folder's path

	checked     int64       // the number of the newest entry that findLostEntries has checked
	listsSlowly bool        // its last listing took longer than slowListing
	foundLoss   atomic.Bool // it asks the Shipper for a shipment
}

// period returns the time between two clean-ups, which is also the longest time from a change to the next
// snapshot. An obsolete object must wait first for a snapshot and then for a clean-up, so it can stay in the
// store for up to two periods longer than the window.
func (w *Writer) period() time.Duration { return min(w.window()/24, 24*time.Hour) }

// window returns how long a point stays restorable. If Config.WindowOmitted is set, the result is the longer
// of Config.Window and the window that the history has recorded.
func (w *Writer) window() time.Duration {
	if !w.WindowOmitted {
		return w.Window
	}
	ms := min(max(w.claimedWindow.Load(), 0), math.MaxInt64/int64(time.Millisecond))
	return max(w.Window, time.Duration(ms)*time.Millisecond)
}

// Tidy does any background work that is pending: looking for lost entries, merging, a snapshot and the
// clean-up. If no work is pending, Tidy makes no request. The argument `failing` is true while shipments
// fail. Tidy then runs only the clean-up, which may help if the store is full.
func (w *Writer) Tidy(ctx context.Context, failing bool) error {
	return w.whileTidying(ctx, func() error { return w.tidyUp(ctx, failing) })
}

// whileTidying calls the function `do` while it holds the mutex w.tidying. No other merging, tiering or
// clean-up runs during that call.
func (w *Writer) whileTidying(ctx context.Context, do func() error) error {
	select {
	case w.tidying <- struct{}{}:
	case <-ctx.Done():
		return waiting.Err(ctx)
	}
	defer func() { <-w.tidying }()
	return do()
}

// due reports whether it is time for a snapshot, and for the clean-up.
func (w *Writer) due(ctx context.Context, failing bool) (snapshot, clean bool, err error) {
	err = w.inTurn(ctx, func() error {
		t, now := &w.tidy, time.Now()
		if w.state == nil || w.state.salvaged {
			return nil
		}
		entries := w.state.Seq - t.snapshots[len(t.snapshots)-1].seq
		if entries == 0 {
			t.changed = time.Time{}
		} else if t.changed.IsZero() {
			t.changed = now
		}
		// Until this writer's first clean-up, a snapshot is also due if the newest snapshot is one period
		// old. Without this rule, a writer that is always restarted within one period would never write a
		// snapshot.
		old := t.cleaned.IsZero() && now.Sub(t.snapshots[len(t.snapshots)-1].written) >= w.period()
		inherited := t.claimed - t.snapshots[len(t.snapshots)-1].seq // earlier writers have ended before snapshotPause
		many := entries >= maxEntries || inherited >= snapshotEntries || (entries >= snapshotEntries && now.Sub(t.changed) >= snapshotPause)
		snapshot = many || entries > 0 && (now.Sub(t.changed) >= w.period() || old)
		snapshot = snapshot && w.local != nil && !failing
		clean = (snapshot || w.horizon(t.snapshots, now) > 0) && now.Sub(t.cleaned) >= w.period()
		return nil
	})
	return snapshot, clean, err
}

func (w *Writer) tidyUp(ctx context.Context, failing bool) error {
	var listErr error
	if !failing {
		listErr = w.findLostEntries(ctx)
	}
	snapshot, clean, err := w.due(ctx, failing)
	if err != nil {
		return err
	}
	if !failing {
		err = w.merge(ctx, snapshot)
	}
	if err == nil && snapshot {
		err = w.vacateErased(ctx)
	}
	if err == nil && snapshot {
		err = w.snapshot(ctx)
	}
	if clean {
		err = errors.Join(err, w.clean(ctx))
	} else {
		err = errors.Join(err, w.tidy.refusal)
	}
	return errors.Join(err, listErr)
}

func (w *Writer) snapshot(ctx context.Context) error {
	var s *State
	err := w.inTurn(ctx, func() error {
		// First find out whether the last attempt to write an entry has succeeded. That entry may refer to
		// any earlier upload, and the snapshot must not let the clean-up remove such an upload.
		if err := w.resolveOutcome(ctx); err != nil {
			return err
		}
		s = w.forSnapshot()
		return nil
	})
	if err != nil {
		return err
	}
	ref, err := w.writeSnapshot(ctx, s)
	if err != nil {
		return err
	}
	return w.inTurn(ctx, func() error {
		w.tidy.snapshots, w.tidy.changed = append(w.tidy.snapshots, ref), time.Time{}
		return nil
	})
}

// forSnapshot returns a copy of the state with UploadsFrom set.
func (w *Writer) forSnapshot() *State {
	s := w.state.clone()
	s.UploadsFrom = w.uploadsFrom()
	return s
}

func (w *Writer) uploadsFrom() int64 {
	from := w.state.Seq + 1
	for _, pending := range []map[fileKey]*staged{w.staged, w.preloads} {
		for _, p := range pending {
			from = min(from, p.from)
		}
	}
	return from
}

func isExists(err error) bool { return errors.Is(err, remote.ErrExists) }

func (w *Writer) writeSnapshot(ctx context.Context, s *State) (snapshotRef, error) {
	ref, _ := parseSnapshotKey(snapshotKey(s))
	data, err := encodeHeader(s)
	if err == nil {
		err = w.createBytes(ctx, ref.key, data)
	}
	if isExists(err) { // an earlier attempt has written the snapshot
		err = nil
	}
	return ref, err
}

// horizon returns the index of the horizon snapshot. That is the newest snapshot from which every point in
// the window can be restored. horizon skips a snapshot whose time is more than one window in the future,
// because a wrong clock must have dated it.
func (w *Writer) horizon(snapshots []snapshotRef, now time.Time) (n int) {
	window := w.window()
	if window <= 0 {
		return len(snapshots) - 1
	}
	extended := wallclock.Extend(window)
	for i, ref := range snapshots {
		if age := now.Sub(ref.written); age >= extended {
			n = i
		} else if age > -window {
			break
		}
	}
	return n
}

// clean is the clean-up. It removes the objects that neither the horizon snapshot nor a later point needs.
//
// A point uses only the objects of the previous point, and newly uploaded objects. So an object is needed
// only if the horizon snapshot uses it, or if it was uploaded after that snapshot. This rule also holds for
// the points of a writer that takes the store over. The clean-up is therefore safe even if this writer has
// been fenced and has not noticed yet. The one exception to the rule is an entry that revives remote
// segments; see mayBeRevived.
func (w *Writer) clean(ctx context.Context) error {
	h, err := w.listHistory(ctx)
	if err != nil {
		return err
	}
	var now *State
	var shipped bool
	err = w.inTurn(ctx, func() error {
		now, shipped = w.state.clone(), w.local != nil
		// Ignore the snapshots of a later writer.
		h.snapshots = slices.DeleteFunc(h.snapshots, func(ref snapshotRef) bool { return ref.seq > now.Seq })
		return nil
	})
	if err != nil {
		return err
	}
	if len(h.snapshots) == 0 {
		return fmt.Errorf("%w: the store has lost all snapshots; ship to an empty store", ErrInvalid)
	}
	n := w.horizon(h.snapshots, time.Now())
	s, skipped, err := h.base(ctx, n+1)
	if err != nil || s.History != now.History {
		return errors.Join(err, skipped)
	}
	sizes, err := w.knownUploads(ctx, now)
	knownEntries := w.inventory.entriesTo
	var keepTiered bool
	if err == nil {
		keepTiered, err = w.mayBeRevived(ctx, s, now, sizes)
	}
	var listed []*tier.Segment
	if err == nil && !shipped {
		listed, err = w.listedSegments(s.History)
	}
	if err == nil {
		err = w.removeBefore(ctx, s, sizes, keepTiered, listed)
	}
	var refusal error
	if errors.Is(err, ErrDeletionRefused) {
		refusal, err = err, nil
	} else if err == nil {
		w.yielded.Store(0) // removeBefore has removed the yield requests
	}
	if err == nil {
		err = w.addUsedEntries(ctx, now, sizes, knownEntries)
	}
	if err != nil {
		return err
	}
	return w.inTurn(ctx, func() error {
		w.tidy.cleaned = time.Now()
		w.tidy.snapshots = slices.DeleteFunc(h.snapshots, func(ref snapshotRef) bool { return ref.seq < s.Seq })
		w.tidy.refusal = refusal
		w.noteMissing(now, sizes)
		return refusal
	})
}

// mayBeRevived reports whether the clean-up must keep all tiered segments. s is the horizon snapshot.
//
// Normally, if s does not use an old segment, no later point uses that segment either. But a directory that
// was restored to an earlier point may still use such a segment. Its writer then revives the segment, which
// means that it adds the segment to the state again. A segment may have been revived if an entry after s has
// Revives set, or if the store has entries that this writer has not seen. The argument `now` is the writer's
// current state.
func (w *Writer) mayBeRevived(ctx context.Context, s, now *State, uploads map[string]int64) (bool, error) {
	tiered := false
	for key := range uploads {
		tiered = tiered || strings.HasSuffix(key, tier.IndexesSuffix)
	}
	if !tiered || now.Revived > s.Seq {
		return tiered, nil
	}
	last, err := w.lastEntry(ctx, now.Seq)
	if err == nil {
		err = w.inTurn(ctx, func() error {
			tiered = last > w.state.Seq || w.state.Revived > s.Seq
			return nil
		})
	}
	return tiered, err
}

// removeBefore removes the objects that neither the snapshot s nor a later point needs. It keeps the segments
// in `listed`, and all tiered segments if keepTiered is true. It removes the older snapshots first, so that
// no point loses its objects while it still seems restorable.
func (w *Writer) removeBefore(ctx context.Context, s *State, uploads map[string]int64, keepTiered bool, listed []*tier.Segment) error {
	needed := s.objects()
	for _, r := range listed {
		needed[r.Key+tier.LogSuffix] = true
	}
	for key := range uploads {
		if keepTiered && strings.HasSuffix(key, tier.IndexesSuffix) {
			needed[logKeyOf(key)] = true
		}
	}
	// The first clean-up lists all snapshots, because a killed writer may have left a temporary one before the oldest.
	from := min(w.oldestSnapshot.Load(), w.inventory.entriesTo)
	if err := w.removeUpTo(ctx, snapshotsPrefix, from, s.Seq-1, needed); err != nil {
		return err
	}
	if err := w.removeUpTo(ctx, entriesPrefix, w.inventory.entriesTo, s.Seq, needed); err != nil {
		return err
	}
	w.inventory.entriesTo = max(w.inventory.entriesTo, s.Seq)
	var keys []string
	for key := range uploads {
		if s.supersedes(key, needed) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	if err := w.delete(ctx, keys); err != nil || s.Time.IsZero() {
		return err
	}
	return w.removeVersion1(ctx)
}

// objects returns the keys of the objects that s uses. For a tiered segment, the result has only the key of
// the .log object.
func (s *State) objects() map[string]bool {
	keys := map[string]bool{}
	for _, f := range s.files {
		for _, e := range f.Extents {
			keys[e.Object] = true
		}
	}
	for r := range s.remoteSegments {
		keys[r.Key+tier.LogSuffix] = true
	}
	for _, seq := range s.Fences {
		keys[entryKey(seq)] = true
	}
	return keys
}

// supersedes reports whether the snapshot s makes an object obsolete, which means that neither s nor a later
// point needs the object. `needed` has the keys to keep, and must include s.objects().
func (s *State) supersedes(key string, needed map[string]bool) bool {
	if seq, _, ok := seqIn(key, snapshotsPrefix); ok {
		return seq < s.Seq
	}
	if seq, _, ok := seqIn(key, entriesPrefix); ok {
		return seq <= s.Seq && !needed[key]
	}
	from, ours := uploadedFrom(s.History, key)
	return ours && from < s.UploadsFrom && !needed[logKeyOf(key)]
}

// removeUpTo removes the objects under prefix whose number is <= last, except the keys in `needed`, which it
// adds to the inventory. Its listing begins after the key that consists of prefix and the number `after`.
func (c *client) removeUpTo(ctx context.Context, prefix string, after, last int64, needed map[string]bool) error {
	var keys []string
	var failed error
	err := c.list(ctx, prefix, numbered(prefix, after), func(o remote.Object) bool {
		seq, _, ok := seqIn(o.Key, prefix)
		if ok && seq <= last && !needed[o.Key] {
			keys = append(keys, o.Key)
		} else if ok && seq <= last {
			c.inventory.add(o.Key, o.Size)
		}
		if len(keys) == remote.MaxDelete {
			failed, keys = c.delete(ctx, keys), nil
		}
		return failed == nil && (!ok || seq <= last)
	})
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	return c.delete(ctx, keys)
}

// removeVersion1 removes the backup of version 1 that this history has replaced.
func (w *Writer) removeVersion1(ctx context.Context) error {
	var keys []string
	err := w.list(ctx, version1Prefix, "", func(o remote.Object) bool {
		if isVersion1(o.Key) {
			keys = append(keys, o.Key)
		}
		return true
	})
	if err != nil || len(keys) == 0 {
		return err
	}
	return w.delete(ctx, append(slices.Clone(version1Manifests), keys...))
}

// listUploads returns the sizes of all packs and segments, by key.
func (c *client) listUploads(ctx context.Context) (map[string]int64, error) {
	sizes := map[string]int64{}
	add := func(o remote.Object) bool {
		sizes[o.Key] = o.Size
		return true
	}
	if err := c.list(ctx, packsPrefix, "", add); err != nil {
		return nil, err
	}
	return sizes, c.list(ctx, segmentsPrefix, "", add)
}

// addUsedEntries adds to `sizes` the size of each entry that holds bytes of a file of s. It requests only
// those pages of the listing that should contain such an entry. It skips the entries up to the number `after`.
func (c *client) addUsedEntries(ctx context.Context, s *State, sizes map[string]int64, after int64) error {
	var used []int64
	for _, f := range s.files {
		for _, e := range f.Extents {
			if seq, _, ok := seqIn(e.Object, entriesPrefix); ok && seq > after {
				used = append(used, seq)
			}
		}
	}
	slices.Sort(used)
	listed := "" // the last key so far
	for _, seq := range used {
		if entryKey(seq) <= listed {
			continue
		}
		page, more, err := c.listPage(ctx, entriesPrefix, entryKey(seq-1))
		for _, o := range page {
			sizes[o.Key], listed = o.Size, o.Key
		}
		if !more {
			return err
		}
	}
	return nil
}

// noteMissing finds the objects that s uses but the store has lost. It makes the next point upload the
// affected files again. `uploads` is the result of listUploads and addUsedEntries. s must be older than those
// listings, or a newly uploaded object would seem lost.
func (w *Writer) noteMissing(s *State, uploads map[string]int64) {
	missing := map[string]bool{}
	for _, f := range s.files {
		for _, e := range f.Extents {
			// The object must be long enough for the extent, and have the size e.Of. Entry objects are
			// exempt from the second check, because e.Of does not count their header.
			if size := uploads[e.Object]; size < e.At+e.Size || size != e.Of && !strings.HasPrefix(e.Object, entriesPrefix) {
				missing[e.Object] = true
			}
		}
	}
	var lost []string
	for _, folder := range s.Folders {
		for _, r := range folder.Remote {
			objects := objectsOf(r)
			_, hasManifest := uploads[r.Key+tier.ManifestSuffix]
			switch {
			case uploads[objects[0].Object] != r.Size:
				if folder.Log != nil && r.BaseOffset < folder.Log.LocalStart {
					lost = append(lost, objects[0].Object)
				}
			case w.LostIndexes != nil && (uploads[objects[1].Object] != objects[1].Size || !hasManifest):
				w.LostIndexes(r.Key)
			}
		}
	}
	if len(lost) > 0 {
		lostOffloaded.Raise(w.Logger, "the store has lost objects of offloaded segments, which cannot be read any more", "objects", len(lost), "first", slices.Min(lost))
	} else {
		lostOffloaded.Clear(w.Logger)
	}
	w.shipAgain(missing)
}
