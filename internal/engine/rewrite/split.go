package rewrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/segment"
)

// LockToCut prepares a truncation at offset, and returns with the log locked. The function `lock`
// must lock the log and abort the current run. The function mustSplit, which is called with the log
// locked, reports whether offset is inside a batch. Because a truncation removes only whole batches,
// LockToCut then unlocks the log, splits that batch, and tries again.
func (w *Rewriter) LockToCut(offset int64, lock func() (unlock func(), err error), mustSplit func() (bool, error)) (func(), error) {
	for hasTurn := false; ; hasTurn = true {
		unlock, err := lock()
		if err != nil {
			return nil, err
		}
		split, err := mustSplit()
		if err == nil && !split {
			return unlock, nil
		}
		if unlock(); err != nil {
			return nil, err
		}
		if !hasTurn { // hold w.turn until return, so that packing cannot rejoin the halves
			if err := w.takeTurn(context.Background()); err != nil {
				return nil, err
			}
			defer func() { <-w.turn }()
		}
		if err := w.split(offset); err != nil && !errors.Is(err, ErrAborted) && !errors.Is(err, segment.ErrRetired) {
			return nil, fmt.Errorf("split the batch at that offset: %w", err)
		}
	}
}

func (w *Rewriter) split(offset int64) error {
	return w.replace(offset, func(p *compaction.Packer) (compaction.Group, error) { return p.Split(w.life, 0, offset) })
}

// replace seals the segment that has offset, and swaps it for the result of rewrite. The caller holds w.turn.
func (w *Rewriter) replace(offset int64, rewrite func(*compaction.Packer) (compaction.Group, error)) error {
	if offset >= w.log.Look().Set.Active.Base() {
		if _, err := w.log.Roll(); err != nil {
			return err
		}
	}
	if err := w.prepare(); err != nil {
		return err
	}
	v := w.log.Look()
	next := v.Set.After(offset)
	if next == nil || offset < v.Start {
		return ErrAborted
	}
	if err := w.flushBelow(next.Base()); err != nil {
		return fmt.Errorf("flush the segment of that batch: %w", err)
	}
	r, err := w.newRound(v, offset, next.Base())
	if err != nil {
		return err
	}
	g, err := rewrite(&compaction.Packer{Round: r})
	if err != nil {
		return err
	}
	return w.swap(w.life, v.Generation, g, nil)
}

// flushBelow advances the recovery point to offset, a segment's base offset, or returns why it
// cannot.
func (w *Rewriter) flushBelow(offset int64) error {
	done := func() bool { return w.files.StateNow().RecoveryPoint >= offset }
	if done() {
		return nil
	}
	if err := w.log.FlushSealed(); err != nil || done() {
		return err
	}
	// FlushSealed ignores errors writing the state file, so write it again to get the error.
	return cmp.Or(w.files.ChangeState(func(*checkpoint.State) {}), errors.New("the recovery point did not advance past the segment"))
}

// Truncated lowers State.Joined and State.Packed to the new log end offset. If that fails, the only
// effect is that records appended later are treated as already packed.
func (w *Rewriter) Truncated(end int64) {
	if st := w.files.StateNow(); max(st.Joined, st.Packed) > end {
		_ = w.files.ChangeState(func(st *checkpoint.State) { st.Joined, st.Packed = min(st.Joined, end), min(st.Packed, end) })
	}
}
