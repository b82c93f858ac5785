package rewrite

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// LockToCut returns the result of lock, which locks the log and aborts the present run, at a
// moment when offset is not inside a packed batch. A truncation removes whole batches, and
// must not take records with it that were appended apart.
func (w *Rewriter) LockToCut(offset int64, lock func() (unlock func(), err error)) (func(), error) {
	unlock, err := lock()
	if err != nil || offset >= w.files.StateNow().Joined {
		return unlock, err
	}
	unlock()
	if err := w.takeTurn(context.Background()); err != nil {
		return nil, err
	}
	defer func() { <-w.turn }()
	for {
		switch err := w.split(offset); {
		case err == nil:
			return lock()
		case !errors.Is(err, ErrAborted) && !errors.Is(err, segment.ErrRetired):
			return nil, fmt.Errorf("split a packed batch: %w", err)
		}
	}
}

func (w *Rewriter) split(offset int64) error {
	if inside, err := w.insideBatch(offset); !inside {
		return err
	}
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
	if w.files.StateNow().RecoveryPoint < next.Base() {
		return errors.New("its segment cannot be flushed; the disk may be full")
	}
	r, err := w.newRound(v, offset, next.Base())
	if err != nil {
		return err
	}
	g, err := (&compaction.Packer{Round: r}).Split(w.life, 0, offset)
	if err != nil {
		return err
	}
	return w.swap(w.life, v.Generation, g, nil)
}

// insideBatch reports whether a batch has offsets on both sides of offset. Nothing can be
// saved of a damaged one.
func (w *Rewriter) insideBatch(offset int64) (bool, error) {
	if v := w.log.Look(); offset <= v.Start || offset >= v.End {
		return false, nil
	}
	for b, err := range w.log.Stored(w.life, offset, offset+1) {
		if errors.Is(err, segment.ErrCorrupt) {
			break
		}
		return err == nil && b.Magic() == record.MagicV2 && b.BaseOffset() < offset, err
	}
	return false, nil
}

// Truncated notes that the log ends at end. If that fails, later records only count as packed.
func (w *Rewriter) Truncated(end int64) {
	if st := w.files.StateNow(); max(st.Joined, st.Packed) > end {
		_ = w.files.ChangeState(func(st *checkpoint.State) { st.Joined, st.Packed = min(st.Joined, end), min(st.Packed, end) })
	}
}
