package seglog

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// This file gives shipments and backups access to a log. Package shipment decides what they take.

// shippedLog implements shipment.Log.
type shippedLog struct{ *Log }

func (l shippedLog) Files() *logfiles.Dir        { return l.files }
func (l shippedLog) View() *view                 { return l.view.Load() }
func (l shippedLog) IsClosed() bool              { return l.closed() }
func (l shippedLog) IsSuperseded() bool          { return l.life.next.Load() != nil || l.life.deleted.Load() }
func (l shippedLog) HasFailed() bool             { return l.settledNow().failed }
func (l shippedLog) KnownGaps(end int64) int64   { return l.knownGaps(end) }
func (l shippedLog) Observe()                    { l.observe() }
func (l shippedLog) Freeze()                     { l.settled.Lock() }
func (l shippedLog) Thaw()                       { l.settled.Unlock() }
func (l shippedLog) Synced() int64               { return l.safeOffset() }
func (l shippedLog) SyncTo(offset int64) error   { return l.commitLocally(offset) }
func (l shippedLog) SyncAll() error              { return l.syncTo(l.writes.End()) }
func (l shippedLog) LeaveOut(cause error)        { l.leaveOut(cause) }
func (l shippedLog) Lacking(cause error)         { l.noteLacking(cause) }
func (l shippedLog) IsAwaited(offset int64) bool { return l.isAwaited(offset) }

func (l shippedLog) Traits() shipment.Traits {
	return shipment.Traits{ReadOnly: l.opts.ReadOnly, WaitsForStore: l.shipping.sync, Replaces: l.tiers.replaces, Compared: l.tiers.compared}
}

func (l shippedLog) OpenRemote(list *tier.List, s *tier.Segment) vfs.File {
	return l.tiers.cache.Open(tier.Access{Closed: l.life.stop, Scan: tier.ScanBytes, Until: s.Next}, list, s)
}

func (l shippedLog) State() (shipment.State, error) {
	if err := l.Refusal(); err != nil { // the next capture leaves the log out
		return shipment.State{}, fmt.Errorf("%w: %v", backup.ErrChanged, err)
	}
	s := &l.settled
	// Tiering changes the view without the append lock. The newer view fits, except during a roll or a truncation.
	if now := l.view.Load(); now.Set.Active == s.view.Set.Active && now.Generation == s.view.Generation {
		s.view = now
	}
	state := shipment.State{
		View: s.view, End: s.end, HighWatermark: s.end, ActiveSize: s.activeSize, Epochs: s.epochs,
		Queued: s.queued, Recent: s.recent, SyncFirst: s.syncFirst, Producers: s.producers, Transactional: s.transactional,
		Overtaken: l.shipping.overtaken.Load(), Closed: s.closed, Failed: s.failed,
	}
	if l.opts.Replicated {
		state.HighWatermark = min(l.watermark.Load(), s.end)
	}
	return state, s.sizeErr
}

func (l shippedLog) Shipped(state backup.Log, v *view, overtaken bool) {
	if overtaken && l.logStart() <= state.End {
		l.shipping.overtaken.Store(false)
	}
	if m := l.files.Manifest(); len(m.Changes) > 0 && m.Shipped < state.Change {
		l.files.Note(manifest.Shipped(state.Change))
	}
	l.tiers.NoteRecorded(v.Remote)
	l.noteShipped(state.End, v.Generation)
}

func (l shippedLog) Refusal() error {
	if err := l.shipping.refused.Load(); err != nil {
		return *err
	}
	return nil
}

// noteRefusal stops the shipments of a log that the gate has refused, and returns the reason. If the open has
// compared the log with its copy, another open would not help, so the conflict is recorded for an operator.
func (l *Log) noteRefusal(r *backup.RefusedError) error {
	err := error(&doubtError{fmt.Errorf("the remote store refuses the log: %w; open it again, or run %s", r, scrub.RepairCommand(l.files.Path))})
	if l.tiers.compared && r.Damage == nil {
		err = errors.Join(err, l.files.RecordChange(manifest.Conflict, r.Offsets.First, r.Offsets.Next))
	}
	l.withhold(err)
	return err
}
