package rewrite

import (
	"errors"

	"github.com/seglog/seglog/segment"
)

// Failure is the error of a compaction. The zero value means none.
type Failure struct {
	Err        error
	generation int64
}

// Failed returns the Failure for an error that a compaction has just returned.
func (w *Rewriter) Failed(err error) Failure { return Failure{err, w.log.Look().Generation} }

// Remaining returns the error of f, or nil if that is damage which the log may no longer have: its
// segment was removed, or the log was truncated.
func (w *Rewriter) Remaining(f Failure) error {
	var damage *segment.CorruptionError
	if !errors.As(f.Err, &damage) {
		return f.Err
	}
	if v := w.log.Look(); v.Generation != f.generation || damage.BaseOffset < v.Set.First().Base() {
		return nil
	}
	return f.Err
}
