package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// history is a listing of a store's snapshots, oldest first.
type history struct {
	*client
	snapshots []snapshotRef
}

// listHistory begins at the oldest snapshot that it has found before, and so skips the deleted ones.
func (c *client) listHistory(ctx context.Context) (history, error) {
	from := c.oldestSnapshot.Load()
	h, err := c.listHistoryFrom(ctx, from)
	if err == nil && len(h.snapshots) == 0 && from > 0 { // the store has gone back
		h, err = c.listHistoryFrom(ctx, 0)
	}
	if err == nil && len(h.snapshots) > 0 {
		c.oldestSnapshot.Store(h.snapshots[0].seq)
	}
	return h, err
}

func (c *client) listHistoryFrom(ctx context.Context, seq int64) (history, error) {
	h := history{client: c}
	err := c.list(ctx, snapshotsPrefix, numbered(snapshotsPrefix, seq), func(o remote.Object) bool {
		if ref, ok := parseSnapshotKey(o.Key); ok {
			h.snapshots = append(h.snapshots, ref)
		}
		return true
	})
	return h, err
}

// lastEntry returns the number of the newest entry. If no entry has a number greater than the argument
// `after`, it returns `after`.
func (c *client) lastEntry(ctx context.Context, after int64) (int64, error) {
	err := c.list(ctx, entriesPrefix, entryKey(after), func(o remote.Object) bool {
		if seq, rest, ok := seqIn(o.Key, entriesPrefix); ok && rest == "" {
			after = seq
		}
		return true
	})
	return after, err
}

// parallelHeaders is how many entries are read at a time.
const parallelHeaders = 64

// replay applies the entries s.Seq+1 through `last` to s. It stops before the first entry for which
// accept returns false. If an entry cannot be read, s is left at the state before that entry.
func (c *client) replay(ctx context.Context, s *State, last int64, accept func(*entry) bool) error {
	for s.Seq < last {
		entries := make([]*entry, min(last-s.Seq, parallelHeaders))
		errs := make([]error, len(entries))
		err := waiting.InParallel(ctx, len(entries), len(entries), func(ctx context.Context, i int) error {
			entries[i], errs[i] = c.readEntry(ctx, s.Seq+1+int64(i))
			return nil
		})
		if err != nil {
			return err
		}
		for i, e := range entries {
			if errs[i] != nil {
				return errs[i]
			}
			if accept != nil && !accept(e) {
				return nil
			}
			if key, err := entryKey(s.Seq+1), s.apply(e); err != nil {
				return &DamageError{key, err}
			}
		}
	}
	return nil
}

// base returns the state from which a replay starts. It reads that state from the newest undamaged snapshot
// in h.snapshots[:n]. The result `skipped` has the errors of the damaged snapshots that base tried. If no
// snapshot is usable, base returns the empty state. A replay from the empty state works only if the clean-up
// has not removed any entry.
func (h history) base(ctx context.Context, n int) (s *State, skipped, err error) {
	for _, ref := range slices.Backward(h.snapshots[:n]) {
		s, err := h.readSnapshot(ctx, ref)
		if !isDamage(err) {
			return s, skipped, err
		}
		skipped = errors.Join(skipped, err)
	}
	return newState(), skipped, nil
}

func isDamage(err error) bool {
	var damage *DamageError
	return errors.As(err, &damage)
}

// state returns the state of the newest point whose time is <= at. If `at` is zero, it returns the
// state after the newest entry.
func (h history) state(ctx context.Context, at time.Time) (*State, error) {
	n := len(h.snapshots)
	for !at.IsZero() && n > 1 && !h.snapshots[n-1].written.Add(time.Millisecond).Before(at) {
		n--
	}
	s, skipped, err := h.base(ctx, n)
	if err != nil {
		return nil, err
	}
	last, err := h.lastEntry(ctx, max(s.Seq, h.newest().seq))
	if err != nil {
		return nil, err
	}
	err = h.replay(ctx, s, last, func(e *entry) bool { return at.IsZero() || !e.Time.After(at) || !e.Point })
	if isDamage(err) && !at.IsZero() && !s.Time.Before(at) {
		return s, nil // the damaged entry is newer than the requested point
	}
	if isDamage(err) && !s.Time.IsZero() {
		err = fmt.Errorf("%w; the last point before it is at %s", err, FormatTime(s.Time))
	}
	if err != nil {
		return nil, errors.Join(skipped, err)
	}
	return s, nil
}

// head lists the history, and returns the state after its newest entry. It starts again if a concurrent
// clean-up has removed an object that it needed.
func (c *client) head(ctx context.Context) (h history, s *State, err error) {
	if h, err = c.listHistory(ctx); err != nil {
		return h, nil, err
	}
	for {
		if s, err = h.state(ctx, time.Time{}); !isDamage(err) {
			return h, s, err
		}
		now, listErr := c.listHistory(ctx)
		if listErr != nil || now.newest().seq <= h.newest().seq {
			return h, nil, cmp.Or(listErr, err)
		}
		h = now
	}
}

func (h history) newest() snapshotRef {
	if len(h.snapshots) == 0 {
		return snapshotRef{}
	}
	return h.snapshots[len(h.snapshots)-1]
}

// oldest returns the time of the first point that can be restored, or zero.
func (h history) oldest(ctx context.Context, last int64) (time.Time, error) {
	s, _, err := h.base(ctx, min(1, len(h.snapshots)))
	if err == nil && s.Time.IsZero() {
		err = h.replay(ctx, s, last, func(*entry) bool { return s.Time.IsZero() })
	}
	if err != nil {
		return time.Time{}, err
	}
	return s.Time, nil
}

// FormatTime formats the time of a point with full precision, so that a restore to that time finds the point.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// Point is a state that can be restored.
type Point struct {
	*State
	// Head is the state after the newest entry. It is nil if damage makes that state unreadable.
	Head *State
	// Oldest is the time of the oldest restorable point, or zero if damage makes that point unreadable.
	Oldest time.Time

	client *client
}

// Find returns the newest point whose time is <= at. If `at` is zero, it returns the newest point of
// all.
func Find(ctx context.Context, store remote.Store, timeout time.Duration, at time.Time) (*Point, error) {
	h, head, err := newClient(store, timeout).head(ctx)
	p := &Point{Head: head, client: h.client}
	if err != nil && (at.IsZero() || !isDamage(err)) {
		return nil, h.withAdvice(err, err)
	}
	p.State = p.Head
	if p.Head == nil || !at.IsZero() && at.Before(p.Head.Time) {
		p.State, err = h.state(ctx, at)
		if err != nil {
			return nil, err
		}
	}
	if p.Head != nil && p.Head.Time.IsZero() {
		p.State, err = h.readVersion1(ctx)
		if err != nil {
			return nil, err
		}
		p.Head, p.Oldest = p.State, p.Time
	} else {
		p.Oldest, err = h.oldest(ctx, max(p.Seq, p.headSeq()))
		if err != nil && !isDamage(err) {
			return nil, err
		}
	}
	if p.Time.IsZero() || !at.IsZero() && p.Time.After(at) {
		return nil, fmt.Errorf("%w at %s: the oldest point is at %s", ErrNoPoint, FormatTime(at), FormatTime(p.Oldest))
	}
	return p, nil
}

func (p *Point) headSeq() int64 {
	if p.Head == nil {
		return 0
	}
	return p.Head.Seq
}
