package rewrite

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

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
