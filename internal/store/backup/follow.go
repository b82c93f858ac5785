package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Follower reads a history while it grows. Package standby keeps a directory in step with it.
// Only Downloaded may be called concurrently.
type Follower struct {
	// State is the state after the newest entry that was read. Use it only after Advance has succeeded.
	*State
	// Changed has the folders that entries have changed. The caller deletes those that it has handled.
	Changed map[string]bool
	// Moves has the files whose bytes the last Advance has seen move to other objects, in order.
	Moves []Move
	// Beat is the last heartbeat of State.Claim that was seen.
	Beat Beat

	store     *prefixCache
	polls     *client // retries only briefly, so that the caller sees an outage
	downloads *client
	probed    bool  // the store has passed the tests of its conditional writes
	stale     bool  // State must be read again from the newest snapshot
	known     int64 // the highest number that an entry is known to have had
	beat      int64 // the number of the last heartbeat of State.Claim that was seen
}

// Move says that two lists of extents describe the same content of a file.
type Move struct {
	Dir, Name string
	From, To  []Extent
}

// NewFollower returns a follower that has made no request yet. A poll may stall for pollTimeout, and its
// requests are retried for a sixth of that.
func NewFollower(store remote.Store, timeout, pollTimeout time.Duration) *Follower {
	f := &Follower{State: newState(), Changed: map[string]bool{}, store: &prefixCache{Store: store}, stale: true}
	f.polls, f.downloads = newClient(f.store, pollTimeout), newClient(store, timeout)
	f.polls.patience, f.downloads.store = pollTimeout/6, f.store
	return f
}

// Downloaded is how many bytes the follower has read from the store.
func (f *Follower) Downloaded() int64 { return f.store.downloaded.Load() }

// Advance applies the next entries. If `more` is true, it has stopped before the newest.
func (f *Follower) Advance(ctx context.Context) (more bool, err error) {
	f.store.prefixes.Clear()
	f.Moves = nil
	if !f.stale {
		more, err = f.applyNext(ctx)
		// An entry is also absent if the clean-up has removed it, or if the store has lost it.
		f.stale = f.stale || isDamage(err) || err == nil && !more && f.Seq < f.known
	}
	if f.stale {
		return false, f.reload(ctx)
	}
	return more, err
}

func (f *Follower) applyNext(ctx context.Context) (more bool, err error) {
	first := f.Seq
	for width := 1; f.Seq-first < maxEntries; width = min(2*width, parallelHeaders) {
		entries, errs := make([]*entry, width), make([]error, width)
		waiting.ForEach(width, width, func(i int) { entries[i], errs[i] = f.polls.readEntry(ctx, f.Seq+1+int64(i)) })
		for i, e := range entries {
			switch {
			case errors.Is(errs[i], remote.ErrNotFound):
				return false, nil
			case errs[i] != nil:
				return false, errs[i]
			case e.Claim != nil || e.Writer != f.Claim.Owner:
				// A new writer continues the entries that it could read, which may be fewer than were read here.
				f.stale = true
				return false, nil
			case !e.Point && len(e.Changes) > 0 && f.Seq > first:
				// This entry joins extents. The caller would download the old bytes of a joined extent with its new ones.
				return true, nil
			}
			if err := f.take(e); err != nil {
				return false, &DamageError{entryKey(e.Seq), err}
			}
		}
	}
	return true, nil
}

// take applies an entry, and notes what it changes.
func (f *Follower) take(e *entry) error {
	moved := map[fileKey]File{}
	for _, c := range e.Changes {
		f.Changed[c.Path] = true
		for i := 0; i < len(c.Splices) && !e.Point; i++ {
			moved[fileKey{c.Path, c.Splices[i].Name}], _ = f.file(c.Path, c.Splices[i].Name)
		}
	}
	if err := f.apply(e); err != nil {
		return err
	}
	f.known = max(f.known, f.Seq)
	for key, before := range moved {
		if after, _ := f.file(key.dir, key.name); after.Size == before.Size {
			f.Moves = append(f.Moves, Move{key.dir, key.name, before.Extents, after.Extents})
		}
	}
	return nil
}

func (f *Follower) reload(ctx context.Context) error {
	_, s, err := f.polls.head(ctx)
	if err != nil {
		return err
	}
	// Another writer may have gone on from fewer entries. The position of the copy decides whether that loses anything.
	if s.Seq < f.known && (s.Claim.Owner == f.Claim.Owner || s.Claim.Time.Before(f.Claim.Time)) {
		return &DamageError{entryKey(f.known), remote.ErrNotFound}
	}
	for _, state := range []*State{f.State, s} {
		for dir := range state.Folders {
			f.Changed[dir] = true
		}
	}
	if s.Claim.Owner != f.Claim.Owner {
		f.beat, f.Beat = 0, Beat{}
	}
	f.State, f.stale, f.known = s, false, s.Seq
	return nil
}

// Survey lists the history. The next Advance then notices entries that were cleaned up, lost or replaced.
func (f *Follower) Survey(ctx context.Context) error {
	if f.stale {
		return nil
	}
	h, err := f.polls.listHistory(ctx)
	if err != nil {
		return err
	}
	snapshot := h.newest().seq
	f.known = max(f.known, snapshot)
	absent := max(0, f.Seq-snapshot)
	err = f.polls.list(ctx, entriesPrefix, entryKey(snapshot), func(o remote.Object) bool {
		if seq, rest, ok := seqIn(o.Key, entriesPrefix); ok && rest == "" && seq <= f.Seq {
			absent--
		} else if ok && rest == "" {
			f.known = max(f.known, seq)
		}
		return true
	})
	if err != nil {
		return err
	}
	last, err := f.polls.readEntry(ctx, f.Seq)
	if err != nil && !isDamage(err) {
		return err
	}
	f.stale = absent > 0 || err != nil && f.Seq > snapshot || err == nil && last.Writer != f.Claim.Owner && f.Claim.HeartbeatMillis > 0
	return nil
}

// NextHeartbeat reports whether the writer has sent a heartbeat since the last one that was seen. Unless `list`
// is true, it looks only for the next number, which is cheaper, but misses the heartbeats after a failed one.
func (f *Follower) NextHeartbeat(ctx context.Context, list bool) (found bool, err error) {
	claim, n := f.Claim.Entry, f.beat+1
	if list {
		n, err = f.newestHeartbeat(ctx)
		if err != nil || n == f.beat {
			return false, err
		}
	}
	var b Beat
	_, err = f.polls.readHeader(ctx, heartbeatKey(claim, n), &b)
	if errors.Is(err, remote.ErrNotFound) && !list {
		return false, nil
	} else if err != nil && !isDamage(err) {
		return false, err
	}
	f.beat, f.Beat = n, b
	f.known = max(f.known, b.Seq)
	return true, nil
}

// newestHeartbeat lists the heartbeats after the last one that was seen, and returns the highest number.
func (f *Follower) newestHeartbeat(ctx context.Context) (int64, error) {
	claim, n := f.Claim.Entry, f.beat
	err := f.polls.list(ctx, heartbeatsPrefix, heartbeatKey(claim, n), func(o remote.Object) bool {
		seq, rest, ok := seqIn(o.Key, heartbeatsPrefix)
		if number, rest, isBeat := seqIn(rest, "-"); isBeat && rest == "" && seq == claim {
			n = number
		}
		return !ok || seq <= claim
	})
	return n, err
}

// Failures counts the failed attempts of polls and probes, including those whose retry has succeeded.
func (f *Follower) Failures() int64 { return f.polls.failures.Load() }

// probePatience outlasts a limit of one write a second for each key, which Google Cloud Storage and R2 have.
const probePatience = 3 * time.Second

// Probe checks that the store takes writes. The first call also checks that it honors their condition.
func (f *Follower) Probe(ctx context.Context, logger *slog.Logger) error {
	c := newClient(f.store.Store, f.polls.timeout)
	if !f.probed {
		c.patience = probePatience
		if err := c.probe(ctx, f.Seq+1); err != nil {
			return err
		}
		probeRaces(ctx, c.store, f.Seq+1, logger)
		f.probed = true
		return nil
	}
	key := packKey(f.Seq + 1)
	if err := f.polls.createBytes(ctx, key, []byte("probe")); err != nil && !isExists(err) {
		return err
	}
	c.patience = 0
	_ = c.delete(ctx, []string{key}) // the clean-up tries again
	return nil
}

// Copy returns a copy of the state for a Writer; see Heartbeat.Followed.
func (f *Follower) Copy() *State { return f.clone() }

// Local returns the folder as a restore with AllOffloaded writes it, and the content of its seglog.tiers. The
// folder is nil if the state has none of that name. The next Advance may change it.
func (f *Follower) Local(dir string) (*Folder, *tier.List) {
	if f.Folders[dir] == nil {
		return nil, nil
	}
	one := &State{History: f.History, Folders: map[string]*Folder{dir: f.Folders[dir]}}
	p := &Point{State: one.AllOffloaded(), client: f.polls}
	return p.Folders[dir], p.RemoteList(dir)
}

// Part is an extent, and its place in a file of a folder.
type Part struct {
	Extent
	Dir, Name string
	Position  int64
}

// Download writes parts to the files of r.Target, and checks them.
func (f *Follower) Download(ctx context.Context, r *Restore, parts []Part) error {
	all := make([]wanted, len(parts))
	for i, p := range parts {
		all[i] = wanted{p.Extent, r.targetOf(p.Dir, p.Name), p.Position}
	}
	ranges := requests(all)
	return waiting.InParallel(ctx, 2*parallelTransfers, len(ranges), func(ctx context.Context, i int) error {
		return f.downloads.fetch(ctx, ranges[i], func(wanted) {})
	})
}

// Open opens a stored file for reading.
func (f *Follower) Open(ctx context.Context, name string, stored File) vfs.File {
	return Reader{c: f.downloads}.Open(ctx, name, stored)
}

// Complete makes r.Target a restored copy of the state, once it has all folders. It calls r.End.
func (f *Follower) Complete(r *Restore) error {
	var logs []string
	for dir, folder := range f.Folders {
		if folder.Log != nil {
			logs = append(logs, dir)
		}
	}
	slices.Sort(logs)
	p := &Point{State: f.State, Head: f.State}
	if err := errors.Join(r.writeCheckpoints(f.State, logs), r.writeEpochFloor(p), r.fitTruncations(f.State, logs), r.Tie(p, false)); err != nil {
		return err
	}
	return r.End()
}

// Relation is what the file seglog.remote of a directory says about a history.
type Relation struct {
	// Tied says that the directory has written, restored or followed the history. Others says that it has done
	// so with another history.
	Tied, Others bool
	// Wrote says that the directory has tried to claim the history since it last was a follower's copy. Owns says
	// that it has the newest claim, and is not an outdated copy.
	Wrote, Owns bool
	// Earlier says that the directory was restored to a chosen time, and has not claimed the history since.
	Earlier bool
}

// RelationOf returns the relation of r.Target to the followed history.
func (f *Follower) RelationOf(r *Restore) (Relation, error) {
	t, err := readTies(r.FS, r.Target)
	others := false
	for history, tie := range t.Histories {
		others = others || history != f.History && (tie.Store != "" || tie.Restored != nil) // not just an attempt
	}
	tie, tied := t.Histories[f.History]
	return Relation{
		Tied: tied, Others: others, Wrote: len(tie.Owners) > 0,
		Owns:    t.owns(f.State),
		Earlier: tie.Restored != nil && tie.Restored.Earlier,
	}, err
}

// Tie records that r.Target follows the history. No entry has the number 0, so the directory may not claim it.
func (f *Follower) Tie(r *Restore) error {
	return ties{1, map[string]tie{}}.write(r.FS, r.Target, f.History, tie{Restored: &restored{}})
}

// Detach ends the following of r.Target without a store. The directory becomes like one that was restored to an
// earlier time. `epoch` is the highest leader epoch in its logs, and `logs` describes them. It calls r.End.
func (r *Restore) Detach(epoch int32, logs map[string]rewound.Copy) error {
	t, err := readTies(r.FS, r.Target)
	if err != nil {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(r.FS, r.Target)
	if err != nil {
		return err
	}
	lost := &Point{State: &State{LeaderEpoch: max(epoch, floor), Time: time.Now()}}
	if err := errors.Join(r.writeEpochFloor(lost), r.writeRewoundFile(), ledgerOf(r.FS, r.Target).FitTruncations(logs)); err != nil {
		return err
	}
	for history := range t.Histories {
		// No entry has this number, so only TakeOver lets the directory continue the history.
		if err := t.write(r.FS, r.Target, history, tie{Restored: &restored{Head: promotedHead, Earlier: true}}); err != nil {
			return err
		}
	}
	if err := vfs.RemoveIfExists(r.FS, filepath.Join(r.Target, layout.SyncedName)); err != nil {
		return err
	}
	return r.End()
}

// Reopen is like Begin for a target that need not be vacant. It fails if a process has the target open.
func (r *Restore) Reopen() error {
	if err := vfs.MakeTopDirectory(r.FS, r.Target); err != nil {
		return err
	}
	lock, err := r.FS.Lock(filepath.Join(r.Target, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return err
	}
	err = vfs.MakeDirectory(r.FS, filepath.Join(r.Target, layout.RestoringName))
	if err = errors.Join(err, lock.Close()); err != nil {
		return err
	}
	return r.Begin()
}

// Mode returns the permissions for a new file of a folder.
func (r *Restore) Mode(dir, name string) fs.FileMode { return r.targetOf(dir, name).mode() }

func (r *Restore) targetOf(dir, name string) *target {
	return &target{fs: r.FS, path: filepath.Join(r.Target, dir, name), folder: &targetFolder{dir: dir}}
}

// IsLocal reports whether a restore leaves a name at the top of its target alone.
func IsLocal(name string) bool {
	return isIgnored(name) || name == layout.RestoringName || strings.HasPrefix(name, layout.RemoteStateName) ||
		strings.HasPrefix(name, layout.UnshippedPrefix)
}

// prefixCache keeps what readHeader has read of each entry. That includes the first bytes of the payload, and
// all of a small one, which then need not be downloaded again.
type prefixCache struct {
	remote.Store
	prefixes   sync.Map // []byte by key
	downloaded atomic.Int64
}

func (c *prefixCache) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	var prefix []byte
	if cached, ok := c.prefixes.Load(key); ok {
		prefix = cached.([]byte)
		prefix = prefix[min(position, int64(len(prefix))):]
	}
	known := int64(len(prefix))
	if known >= length {
		return io.NopCloser(bytes.NewReader(prefix[:length])), nil
	}
	r, err := c.Store.Read(ctx, key, position+known, length-known)
	if err != nil {
		return nil, err
	}
	counted := &countedBody{io.MultiReader(bytes.NewReader(prefix), r), r, &c.downloaded, known}
	if position > 0 || length != headerGuess || !strings.HasPrefix(key, entriesPrefix) {
		return counted, nil
	}
	defer r.Close()
	if prefix, err = io.ReadAll(counted); err != nil {
		return nil, fmt.Errorf("the response is incomplete: %w", err)
	}
	c.prefixes.Store(key, prefix)
	return io.NopCloser(bytes.NewReader(prefix)), nil
}

// countedBody adds the bytes that are read to a total, except the first `cached` ones.
type countedBody struct {
	from io.Reader
	io.Closer
	total  *atomic.Int64
	cached int64
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.from.Read(p)
	free := min(int64(n), b.cached)
	b.cached -= free
	b.total.Add(int64(n) - free)
	return n, err
}
