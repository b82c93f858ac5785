package rewrite

import (
	"context"
	"errors"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Relabel rewrites the local segments that have batches of automatic leader epochs, if the state asks for that.
func (w *Rewriter) Relabel() error {
	if err := w.takeTurn(context.Background()); err != nil {
		return err
	}
	defer func() { <-w.turn }()
	for {
		if err := w.log.Writable(); err != nil {
			return err
		}
		if err := w.relabel(); !errors.Is(err, ErrAborted) && !errors.Is(err, segment.ErrRetired) {
			return err
		}
	}
}

func (w *Rewriter) relabel() error {
	v := w.log.Look()
	for s := range v.Set.Ascending() {
		if err := w.log.Acquire(s); err != nil {
			return err
		}
		marks := w.files.StateNow().Marks
		last := int64(-1)
		err := s.Headers(func(h record.Summary) {
			if marks.Relabeling && h.BaseOffset < marks.AutomaticEnd && h.LeaderEpoch > marks.Foreign {
				last = h.LastOffset
			}
		})
		s.Release()
		if err == nil && last >= v.Start {
			err = w.replace(last, func(p *compaction.Packer) (compaction.Group, error) {
				end := w.files.StateNow().Marks.AutomaticEnd // a truncation may have lowered it
				return p.LimitEpochs(w.life, 0, end, marks.Foreign)
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
