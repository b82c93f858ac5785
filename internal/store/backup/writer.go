package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Config says what a Writer ships, and where.
type Config struct {
	Store     remote.Store
	FS        vfs.FS
	Source    string // an absolute path
	Directory bool   // Source is a log directory, not one log
	Mode      Mode
	// Sync is true if the directory acknowledges a write only after the store has it.
	Sync bool
	// Urgent is true if appends wait for shipments. Slow writes are then hedged, and large ones split.
	Urgent bool
	// MinInterval is the shortest time between the starts of two shipments of a Shipper.
	MinInterval time.Duration
	// Window is how long a point stays restorable after a newer point has been written.
	Window time.Duration
	// WindowOmitted says that Window holds a default, because the user did not set it. In that case, a longer
	// window that an earlier writer has set stays in effect.
	WindowOmitted bool
	// Timeout is how long a request may stall, and how long a failing request is retried.
	Timeout time.Duration
	// Progress, if not nil, is called with the byte counts of large uploads. Calls do not overlap.
	Progress func(done, total int64)
	Logger   *slog.Logger
	// The field Needs, if not zero, names the history and the store that hold the directory's offloaded
	// segments. The writer refuses to claim any other history.
	Needs tier.Origin
	// Tier, if not nil, is called after each round of merging, so that it can tier the sealed segments that
	// the round has uploaded. Each Tidy that merges calls it at least once. Calls do not overlap.
	Tier func(context.Context)
	// LostIndexes, if not nil, is called with the key of a tiered segment if the store has lost that
	// segment's indexes object or manifest.
	LostIndexes func(key string)
	// Heartbeat is nil unless standbys may replace the writer. It needs a Shipper.
	Heartbeat *Heartbeat
}

// Writer adds entries to the history in a store. One goroutine calls Ship, a second goroutine may call
// Tidy, and any goroutine may call Preload.
type Writer struct {
	// Exceptions is set by Once.
	Exceptions

	Config
	*client
	id        string
	restoring bool // the directory is about to be restored, so it may take over any history
	// replaced is called if a heartbeat finds that the writer is fenced.
	replaced func(error)

	uploaded      atomic.Int64 // bytes of files
	claimedWindow atomic.Int64 // Claim.WindowMillis of the writer's claim
	fenced        atomic.Pointer[error]
	yielded       atomic.Int64                // the number of yield requests that were handled but not deleted
	origin        atomic.Pointer[tier.Origin] // nil before the claim

	position writerPosition

	tidying chan struct{} // a mutex; lock it before w.turn, never after; see whileTidying

	// turn is a mutex whose wait can be cancelled; see inTurn. It guards the fields below, and is held
	// while an entry is written.
	turn  chan struct{}
	state *State // nil before the claim
	// stateMu is held, in addition to w.turn, while w.state changes. Writer.Copy takes only stateMu, so it
	// does not have to wait for a request to the store.
	stateMu sync.Mutex
	// checked is true once checkEntries has succeeded.
	checked bool
	// shipped is true once a shipment has succeeded.
	shipped bool
	// outcomeUnknown is true while it is unknown whether the last attempt to write an entry has succeeded.
	outcomeUnknown bool
	// attempts counts the requests that have tried to create the next entry, number w.state.Seq+1.
	attempts int
	// freshness is the value of tie.Freshness in seglog.remote. freshnessTime is when the writer last tried
	// to increase the value, or else when it claimed the store.
	freshness     int64
	freshnessTime time.Time
	// local has the local files that w.state describes, keyed by folder and then by file name. If local is
	// nil, the next capture lists every file, and each file is compared with w.state.
	local    map[string]map[string]Source
	staged   map[fileKey]*staged
	preloads map[fileKey]*staged
	missing  map[string]bool  // objects that w.state uses but the store has lost
	unmerged map[fileKey]bool // sealed segments that have no object of their own yet
	tidy     tidying
	// removed is the number of the writer's last entry that has removed records. Purge has dealt with those up to the
	// entry `purged`.
	removed, purged int64
}

type fileKey struct{ dir, name string }

// NewWriter returns a writer that has made no request yet.
func NewWriter(c Config) *Writer {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Writer{
		Config: c, client: newClient(c.Store, c.Timeout), id: randomHex(historyBytes), turn: make(chan struct{}, 1), tidying: make(chan struct{}, 1),
		staged: map[fileKey]*staged{}, preloads: map[fileKey]*staged{}, unmerged: map[fileKey]bool{},
	}
}

// Uploaded is how many bytes of files the writer has stored.
func (w *Writer) Uploaded() int64 { return w.uploaded.Load() }

// Fenced returns nil while the writer may add entries. Once the writer is fenced, it never adds an entry
// again, and Fenced returns the reason.
func (w *Writer) Fenced() error {
	if err := w.fenced.Load(); err != nil {
		return *err
	}
	return nil
}

func (w *Writer) fence(err error) error {
	w.fenced.CompareAndSwap(nil, &err)
	return w.Fenced()
}

// fenceBy fences the writer, because another one has written the entry e.
func (w *Writer) fenceBy(e *entry) error {
	if e.Claim != nil {
		return w.fence(takenOverBy(*e.Claim))
	}
	return w.fence(fmt.Errorf("%w: it has written %s", ErrTakenOver, entryKey(e.Seq)))
}

// inTurn calls the function `do` while it holds the mutex w.turn. It returns an error without that call if
// ctx ends during the wait, or if the writer is fenced.
func (w *Writer) inTurn(ctx context.Context, do func() error) error {
	select {
	case w.turn <- struct{}{}:
	case <-ctx.Done():
		return waiting.Err(ctx)
	}
	defer func() { <-w.turn }()
	if err := w.Fenced(); err != nil {
		return err
	}
	return do()
}

// begin completes a successful claim. It makes s, the state after the claim's entry, the writer's state.
func (w *Writer) begin(ctx context.Context, s *State, h history) error {
	w.claimedWindow.Store(s.Claim.WindowMillis)
	if len(h.snapshots) == 0 && !s.salvaged { // every history begins with a snapshot
		s.UploadsFrom = s.Seq + 1
		ref, err := w.writeSnapshot(ctx, s)
		if err != nil {
			return err
		}
		h.snapshots = append(h.snapshots, ref)
	}
	if w.restoring && s.Seq-h.snapshots[len(h.snapshots)-1].seq > parallelHeaders {
		// Write a snapshot, so that the restore and the next claim need not each replay the same entries. The
		// error can be ignored, because both still work without the snapshot.
		s.UploadsFrom = s.Seq + 1
		_, _ = w.writeSnapshot(ctx, s)
	}
	if w.Mode != takeOver {
		sizes, err := w.listUploads(ctx)
		if err == nil {
			err = w.addUsedEntries(ctx, s, sizes, 0)
		}
		if err != nil {
			return err
		}
		w.noteMissing(s, sizes)
		w.skipYieldRequests(ctx, sizes)
	}
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	w.state, w.tidy.snapshots, w.attempts, w.freshnessTime = s, h.snapshots, 0, time.Now()
	w.tidy.claimed = s.Seq
	w.origin.Store(&tier.Origin{History: s.History, Store: w.Store.String()})
	return nil
}

// createEntry writes an entry with its payload. It returns the entry that the store has under the
// number e.Seq: either e itself, or another entry that was written first.
func (w *Writer) createEntry(ctx context.Context, e *entry, payload []piece) (*entry, error) {
	header, err := encodeHeader(e)
	if err != nil {
		return nil, err
	}
	key, size := entryKey(e.Seq), totalSize(payload)
	open := func(bool) (io.Reader, func()) {
		r := &pieceReader{pieces: payload}
		return io.MultiReader(bytes.NewReader(header), r), r.close
	}
	write := request{verb: "write", key: key, size: int64(len(header)) + size}
	err = w.do(ctx, write, func(ctx context.Context, alive func()) error {
		_, err := w.send(ctx, alive, w.hedger, write.size, func() (string, content) {
			w.attempts++
			return key, open
		})
		return err
	})
	if errors.Is(err, remote.ErrExists) {
		var other *entry
		if other, err = w.readEntry(ctx, e.Seq); err == nil && other.ID != e.ID {
			return other, nil
		}
		// If the ids match, an earlier attempt to write e has succeeded, but its response was lost or is late.
	}
	if err != nil {
		return nil, err
	}
	w.uploaded.Add(size)
	e.locate(key, int64(len(header)))
	return e, nil
}

// commit adds the entry e to the chain, and applies it to w.state.
//
// An earlier call of commit may have returned an error even though its entry reached the store. That entry
// then has the number that e needs. In that case commit applies the earlier entry instead of e, and returns
// ErrChanged, because e was computed from an outdated state.
func (w *Writer) commit(ctx context.Context, e *entry, payload []piece) error {
	if left := w.Heartbeat.pauseLeft(); left > 0 && !e.Closes {
		if err := waiting.Sleep(ctx, left); err != nil {
			return err
		}
	}
	e.History, e.Seq, e.Writer, e.ID = w.state.History, w.state.Seq+1, w.id, randomHex(8)
	if e.Time.IsZero() {
		e.Time = time.Now().UTC()
	}
	e.Freshness, w.outcomeUnknown = w.advanceFreshness(e.History, e.Closes), true
	e.Holds = e.Closes && w.Heartbeat != nil && w.Heartbeat.Hold.Load()
	e.Includes = w.shipsAgain(e)
	began := time.Now()
	stored, err := w.createEntry(ctx, e, payload)
	switch {
	case err != nil:
		return err
	case stored.Writer != w.id:
		return w.fenceBy(stored)
	}
	if w.attempts > 1 {
		if err := w.checkNotCleanedUp(ctx, e.Seq); err != nil {
			return err
		}
	}
	w.stateMu.Lock()
	err = w.state.apply(stored)
	w.stateMu.Unlock()
	if err != nil {
		return w.fence(&DamageError{entryKey(e.Seq), err})
	}
	w.outcomeUnknown, w.attempts = false, 0
	if stored.removesRecords() || w.state.Erased == stored.Seq {
		w.removed = stored.Seq
	}
	w.Heartbeat.noteEntry(w.state, began)
	_ = w.advancePosition(w.state, stored) // the earlier position stays valid, and the store has the entry
	if stored != e {
		w.compareAgain()
		return ErrChanged
	}
	return nil
}

// checkNotCleanedUp fences the writer if the store has a snapshot at or after the entry seq. Call it after a
// write of that entry has taken several attempts. It detects this sequence of events:
//
//  1. The first attempt succeeds, but the writer does not learn that.
//  2. Another writer claims the next number.
//  3. The other writer's clean-up removes the entry.
//  4. A later attempt creates the entry again, but no reader will apply it.
func (w *Writer) checkNotCleanedUp(ctx context.Context, seq int64) error {
	h, err := w.listHistoryFrom(ctx, seq)
	if err == nil && len(h.snapshots) > 0 && h.newest().seq >= seq {
		return w.fence(fmt.Errorf("%w: it has written %s", ErrTakenOver, h.newest().key))
	}
	return err
}

// compareAgain makes the next shipment compare every local file with w.state.
func (w *Writer) compareAgain() {
	w.local = nil
	clear(w.staged)
}

// resolveOutcome settles an entry write whose outcome is unknown. It does nothing unless w.outcomeUnknown is
// set.
//
// resolveOutcome tries to commit an empty entry under the same number as the earlier write. If the empty
// entry is stored, the earlier write can no longer take effect. If the earlier write has taken the number,
// commit applies the earlier entry.
func (w *Writer) resolveOutcome(ctx context.Context) error {
	if !w.outcomeUnknown {
		return nil
	}
	if err := w.commit(ctx, &entry{}, nil); !errors.Is(err, ErrChanged) {
		return err
	}
	return nil
}

// Once makes a one-time backup: it claims the store, ships one point and cleans up. It returns the state at
// that point. If the error matches ErrDeletionRefused, the point is nevertheless complete.
func (w *Writer) Once(ctx context.Context, live Live) (*State, error) {
	err := w.Ship(ctx, live, false)
	if err == nil {
		err = w.merge(ctx, true)
	}
	if err == nil {
		err = w.vacateErased(ctx)
	}
	if err == nil {
		err = w.inTurn(ctx, func() error { return w.commit(ctx, &entry{Closes: true}, nil) })
	}
	if err == nil {
		err = w.snapshot(ctx)
	}
	if err == nil {
		err = w.clean(ctx)
	}
	return w.state, err
}
