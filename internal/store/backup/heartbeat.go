package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/remote"
)

// This file has the heartbeats with which a writer tells standbys that it is alive. A heartbeat is an object of
// its own, and not an entry. So it does not wait for a slow upload, and an idle history does not grow.
// Heartbeats decide only when a standby tries to claim. The conditional write of the claim decides who writes.

const (
	heartbeatsPrefix = "heartbeats/"
	// MissedHeartbeats is how many intervals a writer must be silent before a standby may replace it.
	MissedHeartbeats = 3
	// keptHeartbeats is how many heartbeats a writer keeps when it removes its old ones, and how often it does so.
	keptHeartbeats = 32
)

// heartbeatKey returns the key of heartbeat n of the writer whose claim is the entry `claim`.
func heartbeatKey(claim, n int64) string {
	return fmt.Sprintf("%s%0*d-%0*d", heartbeatsPrefix, seqDigits, claim, seqDigits, n)
}

// Beat is the header of a heartbeat.
type Beat struct {
	Seq int64 `json:"seq"` // the writer's newest entry
	// Failure asks the standbys for an offer, and Paused asks them to claim; see handover.go.
	Failure string `json:"failure,omitempty"`
	Paused  bool   `json:"paused,omitempty"`
}

// Heartbeat makes one Writer send heartbeats, from its claim until Stop. Its methods accept a nil receiver.
type Heartbeat struct {
	Interval time.Duration
	// Followed, if not nil, is the state that the directory is a checked copy of. The writer owns it, and claims
	// only the entry after it.
	Followed *State
	// Relieves says that the writer replaces one whose disk has failed.
	Relieves bool
	// CheckFile, if not nil, becomes TopFiles.Check.
	CheckFile func(path string) error
	// Hold asks the writer's last entry to keep the standbys waiting. Held says that the store has that entry.
	Hold, Held atomic.Bool
	// Claimed says that the store has the writer's claim.
	Claimed atomic.Bool

	writer        atomic.Pointer[Writer]
	head          atomic.Int64 // the writer's newest entry
	stop          func()       // nil unless heartbeats are sent
	running       sync.WaitGroup
	reads, writes *hedger

	mu struct {
		sync.Mutex
		confirmed time.Time // when the last write began that found no other writer
		err       error     // of the last heartbeat
		handover
	}
}

var errOverdue = errors.New("its heartbeats are overdue")

// Status reports whether no standby can have replaced the writer. If one can, err is the cause.
func (h *Heartbeat) Status() (confirmed bool, err error) {
	if h == nil || !h.Claimed.Load() {
		return false, nil
	}
	if err := h.writer.Load().Fenced(); err != nil {
		return false, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().Before(h.mu.pausedUntil) {
		return false, errPaused
	}
	if time.Since(h.mu.confirmed) < MissedHeartbeats*h.Interval {
		return true, nil
	}
	return false, cmp.Or(h.mu.err, errOverdue)
}

// StoreFailed reports whether a request of the writer has failed.
func (h *Heartbeat) StoreFailed() bool {
	w := h.writer.Load()
	return w != nil && w.failures.Load() > 0
}

// Stop ends the heartbeats. It must not be called during a claim.
func (h *Heartbeat) Stop() {
	if h != nil && h.stop != nil {
		h.stop()
		h.running.Wait()
		h.reads.wait()
		h.writes.wait()
		h.stop = nil
	}
}

// followed returns Followed, or nil.
func (h *Heartbeat) followed() *State {
	if h == nil {
		return nil
	}
	return h.Followed
}

// noteEntry records that the writer has added the last entry of s, with a request that began at the given time.
func (h *Heartbeat) noteEntry(s *State, began time.Time) {
	if h != nil {
		h.head.Store(s.Seq)
		h.Held.Store(s.Held)
		h.note(began, nil)
	}
}

func (h *Heartbeat) note(began time.Time, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.err = err
	if err == nil && began.After(h.mu.confirmed) {
		h.mu.confirmed = began
	}
}

// start begins the heartbeats of the claim that is the last entry of s.
func (h *Heartbeat) start(s *State, began time.Time) {
	if h == nil {
		return
	}
	h.Stop() // of a claim that the writer had to repeat
	h.noteEntry(s, began)
	h.Claimed.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	h.stop = cancel
	h.reads = newHedger(h.writer.Load().Store)
	h.writes = newHedger(h.writer.Load().Store)
	claim := s.Seq
	h.running.Go(func() { h.keepBeating(ctx, claim) })
	h.running.Go(func() { h.keepChecking(ctx) })
}

// keepBeating retries each heartbeat for one interval, and does not wait for it. So the first heartbeat after an outage
// is not delayed by a back-off or by a request that hangs.
func (h *Heartbeat) keepBeating(ctx context.Context, claim int64) {
	w := h.writer.Load()
	c := newClient(w.Store, MissedHeartbeats*h.Interval)
	c.patience = h.Interval
	old := &oldHeartbeats{client: c, claim: claim, next: 1}
	for n := int64(1); waiting.Sleep(ctx, h.Interval) == nil && w.Fenced() == nil; n++ {
		h.running.Go(func() {
			began := time.Now()
			err := h.send(ctx, c, claim, n)
			h.note(began, err)
			if err == nil && n%keptHeartbeats == 1 {
				h.mu.Lock()
				offers := h.mu.asked
				h.mu.Unlock()
				old.removeBefore(ctx, n-keptHeartbeats, offers)
			}
		})
	}
}

// send writes a heartbeat, unless another writer has the next entry. The clean-up keeps such an entry; see State.Fences.
func (h *Heartbeat) send(ctx context.Context, c *client, claim, n int64) error {
	w, head := h.writer.Load(), h.head.Load()
	var found [maxCopies]*entry
	winner, err := h.reads.race(ctx, 0, func(ctx context.Context, i int, _ func()) func() error {
		return func() (err error) {
			found[i], err = c.readEntry(ctx, head+1)
			return err
		}
	})
	next := found[winner]
	if err == nil && next.Writer != w.id {
		err = w.fenceBy(next)
		w.replaced(err)
	}
	if err != nil && !errors.Is(err, remote.ErrNotFound) {
		return err
	}
	b := h.describe(ctx, c, claim, n)
	b.Seq = head
	data, err := encodeHeader(b)
	if err == nil {
		err = c.createHedged(ctx, h.writes, heartbeatKey(claim, n), data)
	}
	if isExists(err) { // another copy of the request has succeeded
		return nil
	}
	return err
}

// oldHeartbeats removes the heartbeats that no standby reads any more. It computes the keys of the writer's own,
// because in a versioned bucket a listing would pass the markers of all that were ever deleted.
type oldHeartbeats struct {
	*client
	claim int64

	mu       sync.Mutex
	next     int64 // the writer's first heartbeat that is not removed
	listings int   // the attempts to list the heartbeats of earlier claims
	refused  bool  // the store refuses deletions
}

// removeBefore removes the writer's heartbeats below the number `end`, and those of earlier claims. After an error,
// the next call removes them.
func (o *oldHeartbeats) removeBefore(ctx context.Context, end int64, offers bool) {
	const maxListings = 3
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refused {
		return
	}
	end = min(end, o.next+remote.MaxDelete)
	var keys []string
	for n := o.next; n < end; n++ {
		keys = append(keys, heartbeatKey(o.claim, n))
		if offers {
			keys = append(keys, heartbeatKey(o.claim, n)+offerSuffix)
		}
	}
	err := o.delete(ctx, keys)
	if err == nil {
		o.next = max(o.next, end)
	}
	if err == nil && o.listings < maxListings {
		o.listings++
		if err = o.removeUpTo(ctx, heartbeatsPrefix, 0, o.claim-1, nil); err == nil {
			o.listings = maxListings
		}
	}
	o.refused = errors.Is(err, ErrDeletionRefused)
}
