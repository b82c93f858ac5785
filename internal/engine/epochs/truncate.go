package epochs

import (
	"math"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file has what the removal or the loss of records does to the epochs.

// Raise raises the epoch of a log that may have lost records which readers have seen, to `least` or
// higher. By the new epoch readers detect the loss, and do not skip the records that reuse the offsets (KIP-320).
func (e *Epochs) Raise(least int32) error {
	served, err := e.log.Served()
	if err != nil || !e.logChooses(served) {
		return err
	}
	limit := e.log.Limit()
	if e.Current() >= limit {
		if served {
			condition.Notice.Warn(e.log.Logger(), "the leader epoch is not bumped after this crash, so that the original broker can still load the directory; "+
				"if records were lost in a power loss, running consumers may skip new ones", "epoch", e.Current())
		}
		return nil
	}
	if err := e.history.Advance(min(max(least, e.Current()+1), limit), e.log.End()); err != nil || !served {
		return err
	}
	return e.Save() // Kafka clients learn of an epoch before it has a record
}

// Pass raises the epoch of a restored log above the argument `seen`, which is the log's epoch in the newest restore
// point. It matters where no epoch floor applies: for a single log, and in a broker's directory.
func (e *Epochs) Pass(seen int32) error {
	least := int64(seen) + 1
	if e.files.Root() == "" { // the lost log may have begun more epochs
		least = int64(seen) + rewound.EpochStep
	}
	if least <= int64(e.Current()) || least > int64(e.log.Limit()) {
		return nil
	}
	return e.Raise(int32(least))
}

// NoteLoss records that the log has lost an unknown number of records from the offset `end` on.
func (e *Epochs) NoteLoss(end int64) error {
	return e.store(e.history.Owner, e.cutMarks(end, math.MaxInt64))
}

// ZeroEndAfter returns the EpochMarks.ZeroEnd of a truncation at the offset `end`. It changes nothing.
func (e *Epochs) ZeroEndAfter(end int64) int64 { return e.marksAfter(end, e.log.End()).ZeroEnd }

// NoteTruncation is called before the log ends at the offset `end`. The caller must write the result to the log's state.
func (e *Epochs) NoteTruncation(end int64) checkpoint.EpochMarks {
	e.history.Marks = e.cutMarks(end, e.log.End())
	return e.history.Marks
}

// cutMarks returns the marks of a log that is about to continue at the offset `end`. Readers may have seen
// the records below the offset `reached`.
func (e *Epochs) cutMarks(end, reached int64) checkpoint.EpochMarks {
	e.handshake.suspectEnd = min(e.handshake.suspectEnd, end)
	e.handshake.due.Store(false)
	return e.marksAfter(end, reached)
}

func (e *Epochs) marksAfter(end, reached int64) checkpoint.EpochMarks {
	marks := e.history.Marks
	marks.AutomaticEnd = min(marks.AutomaticEnd, end)
	if later, found := e.history.Next(0); found && later.StartOffset < e.log.End() {
		reached = later.StartOffset
	}
	if end < reached {
		marks.ZeroEnd = max(marks.ZeroEnd, reached)
	}
	return marks
}

// Cut drops the epochs that begin at the offset `end` or after it. It does not write the checkpoint.
func (e *Epochs) Cut(end int64) error { return e.history.Cut(end) }

// DropEmpty handles a truncation that removes no records. In a replica it still drops an epoch
// that begins at the log end. Such an empty epoch is left when a leader is replaced before it writes
// anything (UnifiedLog.truncateTo).
func (e *Epochs) DropEmpty() error {
	if !e.opts.Replicated {
		return nil
	}
	return e.history.Truncate(e.log.End())
}

// Restart forgets the epochs of a log that is now empty, and continues at the offset.
func (e *Epochs) Restart(offset int64) error {
	e.history.Clear()
	return e.Settle(offset, offset)
}

// DropBefore follows a rise of the log start. A list that begins below the log start is still correct, so the
// checkpoint is not rewritten until the list changes again.
func (e *Epochs) DropBefore(start int64) { e.history.TruncateFromStart(start) }
