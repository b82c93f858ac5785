// Package tiering decides which sealed segments of a log get a remote copy, and which of them then lose their local
// files. It works in rounds, which the log's shipper starts. Package tier describes and reads the copies.
//
//	tiering.go  the rounds, and what they need of a log
//	copy.go     adding sealed segments to the list
//	offload.go  local retention
//	list.go     dropping an obsolete list, and rebuilding lost indexes
package tiering

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

const (
	// maxSegments and maxBytes limit one round of a log, so that other logs get their turn.
	maxSegments, maxBytes = 256, 4 << 30
	// Parallel is how many logs are tiered at a time, and how many segments of each log.
	Parallel = 8
	// pause is how many intervals pass before a log that has not changed checks its local limits
	// again, or repeats work that has failed.
	pause = 10
	// maxOffloadRepeats is how many rounds of Offload in a row may end because a file or an object has changed.
	maxOffloadRepeats = 16
)

// Settings are the options of a log that tiering follows.
type Settings struct {
	Tiered      bool
	Offloads    bool // sealed segments are copied, and local retention applies
	DropsRemote bool // the remote segments are to be deleted
	Pack        bool
	// Identity is a comparable value that changes with any option of the log.
	Identity any
}

// Log is the log whose segments are tiered.
type Log interface {
	shipment.Log

	FS() vfs.FS
	Shipper() *backup.Shipper
	Cache() *tier.Cache
	Settings() Settings
	Logger() *slog.Logger
	IsWritable() bool
	// IsErasing is true while no segment may be tiered or offloaded.
	IsErasing() bool
	LastStable() int64
	FlushSealed()
	ReadGroupPositions()
	// NotifyDamaged reports damage, and returns the error for the caller.
	NotifyDamaged(error) error

	// The next three methods return what the remote copy of a segment has besides its records.
	Epochs() []leaderepoch.Entry
	AbortedIn(*segment.Segment) ([]segment.AbortedTxn, error)
	SnapshotAt(base int64) ([]byte, error)

	// Maintaining calls a function with the maintain lock held, if the log may change its files. Only such a
	// function calls the remaining methods.
	Maintaining(func(*reading.View) error) error
	// PastLocalRetention returns the oldest segments that exceed the local limits.
	PastLocalRetention(context.Context) ([]retention.Segment, error)
	// HoldsOffloaded reports whether groups or holds need an offloaded record, or may still come to need one.
	HoldsOffloaded() (bool, error)
	// SaveRemote writes and publishes a list that has all offloaded segments.
	SaveRemote(*tier.List) error
	// OffloadBelow makes readers use the remote copies below an offset, and removes the local files.
	OffloadBelow(local int64) error
	// RemoveOffloaded removes the local copies of the offloaded segments.
	RemoveOffloaded() error
	// DeleteBelow moves the log start, whatever the holds need.
	DeleteBelow(start int64) error
	// FailIfUnknown fails the log if a change may or may not be on disk, and returns the error for the caller.
	FailIfUnknown(error) error
}

// Tierer runs the rounds of one log.
type Tierer struct {
	Log      Log
	Interval time.Duration // of the shipments

	recorded atomic.Pointer[tier.List] // the list in the store's newest point
	failed   atomic.Pointer[error]     // why the last round has failed
	asked    atomic.Bool               // the next round must not skip anything
	// outdated is the latest backup.ErrChanged. That is no failure, but its round must be repeated.
	outdated atomic.Pointer[error]

	// Only Run uses the remaining fields. They say what its earlier rounds have seen.
	checked    time.Time
	settings   any
	planned    *tier.List
	plannedFor *segment.Segment
}

// NoteRecorded takes the list that the store's newest point has.
func (t *Tierer) NoteRecorded(list *tier.List) { t.recorded.Store(list) }

// NoteFailure makes a later round repeat work that has failed outside a round.
func (t *Tierer) NoteFailure(err error) { t.failed.Store(&err) }

// Failure returns why the last round has failed, or nil.
func (t *Tierer) Failure() error {
	if err := t.failed.Load(); err != nil {
		return *err
	}
	return nil
}

// HasWork reports whether Run may have work to do, or an earlier error to clear.
func (t *Tierer) HasWork() bool {
	return t.Log.Settings().Tiered || t.Log.View().Remote != nil || t.failed.Load() != nil
}

// Run runs one round of tiering. `folder` is the log's path in the store. The shipper calls it, from
// one goroutine at a time.
func (t *Tierer) Run(ctx context.Context, folder string) {
	if !t.Log.IsWritable() || ctx.Err() != nil || !t.HasWork() {
		return
	}
	due := t.asked.Swap(false) || time.Since(t.checked) >= pause*t.Interval || t.settings != t.Log.Settings().Identity
	if t.failed.Load() != nil && !due {
		return
	}
	if due {
		t.checked, t.settings = time.Now(), t.Log.Settings().Identity
	}
	err := t.round(ctx, folder, due)
	if err == nil {
		t.failed.Store(nil)
	} else if errors.Is(err, backup.ErrChanged) {
		t.outdated.Store(&err)
	} else if ctx.Err() == nil && !t.Log.IsClosed() {
		t.checked = time.Now()
		if before := t.failed.Swap(&err); before == nil || (*before).Error() != err.Error() {
			condition.Covered.Error(t.Log.Logger(), "cannot tier segments", "cause", err)
		}
	}
}

func (t *Tierer) round(ctx context.Context, folder string, due bool) error {
	origin := t.Log.Shipper().Origin()
	if origin.History == "" {
		return nil
	}
	if due && t.Log.Settings().DropsRemote && t.Log.View().Offloads() {
		t.Log.ReadGroupPositions()
	}
	// Offloading goes on after an error, because it may free the space that the list needs.
	err := t.reconcileRemote(origin)
	err = errors.Join(err, t.rebuildIndexes(ctx))
	before := t.Log.View()
	if !t.Log.Settings().Offloads || before.Remote != nil && before.Remote.History != origin.History {
		return err
	}
	if due || t.planned != t.recorded.Load() || t.plannedFor != t.Log.View().Set.Active {
		t.planned, t.plannedFor = t.recorded.Load(), t.Log.View().Set.Active
		err = errors.Join(err, t.applyLocalRetention(ctx))
	}
	if due || t.Log.View().Local != before.Local { // before appends have used up the freed space
		t.keepSpare()
	}
	return errors.Join(err, t.copySealed(ctx, folder, origin))
}

// PrepareOffload reports whether sealed segments exceed the local limits, and makes them ready for the next round
// of tiering. That round, or Close, reports the errors.
func (t *Tierer) PrepareOffload() (overdue bool) {
	if !t.Log.Settings().Offloads {
		return false
	}
	_ = t.Log.Maintaining(func(*reading.View) error {
		past, err := t.Log.PastLocalRetention(context.Background())
		overdue = len(past) > 0 && !past[0].Active
		return err
	})
	if overdue {
		t.Log.FlushSealed()
		t.asked.Store(true)
	}
	return overdue
}

// CatchUp has the shipper run rounds until the segments that are sealed now are tiered, as far as they may be.
func (t *Tierer) CatchUp(ctx context.Context) (err error) {
	// Repeat until two rounds in a row have had nothing to tier. The first of them may have found an object
	// lost, which the second then replaces.
	for target, idle, repeats := t.Log.View().Set.Active.Base(), 0, 0; err == nil && idle < 2; {
		before, outdated := t.Log.View(), t.outdated.Load()
		err = t.Log.Shipper().Wait(ctx)
		earlier := t.failed.Load() // the store may have been away then
		if err == nil {
			t.asked.Store(true)
			err = t.Log.Shipper().TierNow(ctx)
		}
		if failed := t.failed.Load(); err == nil && failed != nil && failed != earlier {
			err = *failed
		}
		switch idle++; {
		case err != nil || before.Remote.End() >= target:
		case t.Log.View().Remote != before.Remote:
			idle, repeats = 0, 0
		case t.outdated.Load() != outdated:
			if idle, repeats = 0, repeats+1; repeats == maxOffloadRepeats {
				err = fmt.Errorf("%d attempts to upload a segment have failed, because it or its objects in the store keep changing: %w",
					repeats, *t.outdated.Load())
			}
		}
	}
	return err
}
