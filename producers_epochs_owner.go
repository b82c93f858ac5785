package seglog

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/leaderepoch"
)

// This file passes the choice of leader epochs between a log, its program and the log that it copies.

// handshake is what a log knows of its program's comparison with a leader (KIP-101). A comparison by an automatic
// epoch proves nothing, because the leader may have used that number for other records.
type handshake struct {
	misled  atomic.Bool // the program was told an automatic epoch
	due     atomic.Bool // a batch was refused for that reason, and the program has not asked again
	suspect OffsetRange // the records of automatic epochs that a leader's batch must not follow; guarded by append
}

// answered notes that the program has asked for an epoch.
func (h *handshake) answered(automatic bool) {
	if automatic && !h.misled.Load() {
		h.misled.Store(true)
	}
	if h.due.Load() {
		h.due.Store(false)
	}
}

// errRelabel asks retryWrite to call relabel.
var errRelabel = errors.New("batches have automatic leader epochs")

// epochsCanYield reports whether automatic epochs can be given up. Kafka's clients and brokers rely on them.
func (l *Log) epochsCanYield() (bool, error) {
	served, err := l.isServed()
	return !served && !l.opts.Replicated, err
}

// claimEpochLocked is fenceLocked for a call that changes the log. A program that names an epoch chooses the
// epochs from then on.
func (l *Log) claimEpochLocked(epoch *int32, newer bool) error {
	e := &l.epochs
	if epoch != nil && e.Marks.Relabeling {
		return errRelabel
	}
	if epoch == nil || e.Owner == checkpoint.EpochsByProgram {
		return l.fenceLocked(epoch, newer)
	}
	canYield, err := l.epochsCanYield()
	if err != nil {
		return err
	}
	if canYield && e.Owner == checkpoint.EpochsByLog && *epoch >= l.opts.LeaderEpoch {
		e.Withdraw(*epoch, l.writes.End())
		base := max(e.Marks.Foreign, l.opts.LeaderEpoch)
		validWithout := *epoch == base || (newer && *epoch > base)
		if validWithout && *epoch < e.Current() && l.epochLimit() == math.MaxInt32 {
			if err := l.yieldEpochsLocked(checkpoint.EpochsByProgram, true); err != nil {
				return err
			}
			return errRelabel
		}
	}
	if err := l.fenceLocked(epoch, newer); err != nil {
		return err
	}
	return l.setEpochOwnerLocked(checkpoint.EpochsByProgram, canYield)
}

// followSourceLocked prepares for batches that keep the epochs of another log, or refuses them. The argument `named`
// is AppendOptions.LeaderEpoch.
func (l *Log) followSourceLocked(starts leaderepoch.Starts, named *int32) error {
	e, end := &l.epochs, l.writes.End()
	if len(starts) == 0 {
		return l.fenceLocked(named, true)
	}
	if e.Owner == checkpoint.EpochsByLog || (end > 0 && end <= e.Marks.AutomaticEnd && !e.Marks.Relabeling) {
		if err := l.endAutomaticEpochsLocked(starts[0].Epoch); err != nil {
			return err
		}
	}
	if e.Marks.Relabeling {
		return errRelabel
	}
	const cause = "%w: the log has begun epochs by itself, and the batches' log may have other records in epoch %d; %s (Options.ManualEpochs prevents this)"
	switch suspect := l.handshake.suspect; {
	case starts[0].Epoch <= e.Marks.Foreign:
	case suspect.First < end && end <= suspect.Next:
		return fmt.Errorf(cause, ErrFencedLeaderEpoch, starts[0].Epoch, "compare the epochs again, and truncate where the two logs diverge")
	case l.handshake.due.Load():
		return fmt.Errorf(cause, ErrFencedLeaderEpoch, starts[0].Epoch, "call LeaderEpoch and compare the epochs again")
	}
	return l.fenceLocked(named, true)
}

// endAutomaticEpochsLocked runs before the first batch of another log, which has the epoch `next`.
func (l *Log) endAutomaticEpochsLocked(next int32) error {
	e, end := &l.epochs, l.writes.End()
	owner := e.Owner
	if owner == checkpoint.EpochsByLog {
		owner = checkpoint.EpochsBySource
	}
	canYield, err := l.epochsCanYield()
	if err != nil {
		return err
	}
	last, hasRecords := e.EpochForOffset(end - 1)
	misled := hasRecords && l.handshake.misled.Load()
	automatic := e.IsAutomatic(last, end-1) && l.epochLimit() == math.MaxInt32
	switch {
	case !canYield:
	case automatic && next <= e.Marks.Foreign: // the other log knows of no later epoch
		return l.yieldEpochsLocked(owner, false)
	case automatic:
		first, _ := e.Next(e.Marks.Foreign)
		l.handshake.suspect = OffsetRange{First: first.StartOffset, Next: end}
		return l.yieldEpochsLocked(owner, true)
	case misled && next > last:
		l.handshake.due.Store(true)
		return l.yieldEpochsLocked(owner, false)
	case e.Owner == checkpoint.EpochsByLog:
		e.Withdraw(next, end)
	}
	l.handshake.misled.Store(false)
	return l.setEpochOwnerLocked(owner, canYield)
}

// yieldEpochsLocked leaves the epochs as they would be if the log had begun none. With `relabel`, the batches are
// to be changed too.
func (l *Log) yieldEpochsLocked(owner checkpoint.EpochOwner, relabel bool) error {
	e, end := &l.epochs, l.writes.End()
	byLog := e.Owner == checkpoint.EpochsByLog
	if byLog {
		e.TruncateFromEnd(end)
	}
	marks := e.Marks
	marks.AutomaticEnd = end
	marks.Relabeling = relabel
	if err := l.storeEpochMarksLocked(owner, marks); err != nil {
		return err
	}
	l.handshake.misled.Store(false)
	e.MergeAutomatic()
	if byLog {
		e.Withdraw(max(marks.Foreign, l.opts.LeaderEpoch), end)
	}
	return e.Truncate(end)
}

// relabel completes yieldEpochsLocked. The caller holds no lock.
func (l *Log) relabel() error {
	if err := l.rewriter.Relabel(); err != nil {
		return fmt.Errorf("rewrite the batches of the epochs that the log has begun by itself: %w", err)
	}
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.epochs.Begin(l.epochs.Current(), l.writes.End()); err != nil { // it writes the checkpoint
		return err
	}
	marks := l.epochs.Marks
	marks.AutomaticEnd = 0
	marks.Relabeling = false
	return l.storeEpochMarksLocked(l.epochs.Owner, marks)
}

// setEpochOwnerLocked changes the owner, and keeps the epochs. With `canYield`, it records which ones are automatic.
func (l *Log) setEpochOwnerLocked(owner checkpoint.EpochOwner, canYield bool) error {
	e := &l.epochs
	marks := e.Marks
	switch {
	case owner == checkpoint.EpochsByLog:
		marks.Foreign = e.Current()
		marks.AutomaticEnd = 0
	case canYield && e.IsAutomatic(e.Current(), l.writes.End()):
		marks.AutomaticEnd = l.writes.End()
	}
	return l.storeEpochMarksLocked(owner, marks)
}

func (l *Log) storeEpochMarksLocked(owner checkpoint.EpochOwner, marks checkpoint.EpochMarks) error {
	if owner == l.epochs.Owner && marks == l.epochs.Marks {
		return nil
	}
	if err := l.files.BeforeWrite(); err != nil {
		return err
	}
	if l.epochs.Owner == checkpoint.EpochsByLog && owner != checkpoint.EpochsByLog {
		// After a crash, a withdrawn epoch that is still in the file would look like one of the new owner.
		if err := l.epochs.SaveOrRemove(); err != nil {
			return err
		}
	}
	err := l.files.ChangeState(func(st *checkpoint.State) {
		st.Epochs = owner
		st.Marks = marks
	})
	if err != nil {
		return err
	}
	l.epochs.Owner = owner
	l.epochs.Marks = marks
	return nil
}

// programEpochLocked returns the number by which a follower knows the epoch that ends at `end`. If the program
// chooses the epochs, the follower may have an epoch of its own with the number of an automatic one.
func (l *Log) programEpochLocked(epoch int32, end int64) int32 {
	e := &l.epochs
	last, _ := e.EpochForOffset(end - 1)
	if e.Owner == checkpoint.EpochsByProgram && epoch == last && epoch < e.Current() && e.IsAutomatic(epoch, end-1) {
		return e.Marks.Foreign
	}
	return epoch
}

// cutEpochMarksLocked returns the marks of a log that is about to continue at the offset `end`. Readers may have seen
// the records below the offset `reached`.
func (l *Log) cutEpochMarksLocked(end, reached int64) checkpoint.EpochMarks {
	l.handshake.suspect.Next = min(l.handshake.suspect.Next, end)
	l.handshake.due.Store(false)
	marks := l.epochs.Marks
	marks.AutomaticEnd = min(marks.AutomaticEnd, end)
	if later, found := l.epochs.Next(0); found && later.StartOffset < l.writes.End() {
		reached = later.StartOffset
	}
	if end < reached {
		marks.ZeroEnd = max(marks.ZeroEnd, reached)
	}
	return marks
}
