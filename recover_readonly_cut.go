package seglog

import (
	"math"

	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
)

// This file finds the offset to which another process has truncated a read-only log.

// Revision returns a text that identifies a read-only log and its records below a position. A reader stores it with
// that position, and passes it to ReplacedSince after a restart. It is "" for a log that is open for writing.
func (l *Log) Revision(position int64) string {
	if !l.opts.ReadOnly {
		return ""
	}
	return revisions.Of(revised{l}, position)
}

// ReplacedSince returns the offset from which a read-only log may have other records than it had at a Revision, and
// whether it was deleted and created again. The offset is the log start if nothing shows where the change begins. It
// is math.MaxInt64 if nothing was replaced, or if the text is no revision.
func (l *Log) ReplacedSince(revision string) (offset int64, recreated bool) {
	return revisions.ReplacedSince(revised{l}, revision)
}

// TruncationWatch is for a reader that keeps a position between iterations. The zero value sees no truncation.
type TruncationWatch struct {
	log        *Log
	generation int64
}

// WatchTruncations returns a watch that begins now. It needs no release.
func (l *Log) WatchTruncations() TruncationWatch { return TruncationWatch{l, l.generation()} }

// Next returns the lowest offset to which the log was truncated since the previous call, or math.MaxInt64.
func (w *TruncationWatch) Next() int64 {
	if w.log == nil {
		return math.MaxInt64
	}
	v := w.log.view.Load()
	lowest := v.TruncatedSince(w.generation)
	w.generation = v.Generation
	return lowest
}

// cutBefore returns the offset of a truncation since the last refresh that the log end or the leader epochs show. If
// they show none, the result is >= the old log end. The caller holds the maintain lock.
func (l *Log) cutBefore(fresh *Log) int64 {
	end := fresh.writes.End()
	if start, found := l.epochs.NextIn(fresh.epochs); found {
		// The new epoch starts where the log ended after any truncation.
		return min(end, start)
	}
	return end
}

// reopenWithCut calls reopen. It also returns the lowest offset of the truncations in the manifest that l does not
// reflect, or math.MaxInt64. The caller holds the maintain lock.
func (l *Log) reopenWithCut() (fresh *Log, cut int64, err error) {
	cut, err = l.samples.FindCut(revised{l}, func() (_ revisions.Reopened, err error) {
		if fresh != nil {
			if err := fresh.retireAll(); err != nil {
				return revisions.Reopened{}, err
			}
		}
		fresh, err = l.reopen()
		if err != nil {
			return revisions.Reopened{}, err
		}
		return revisions.Reopened{Log: revised{fresh}, Cut: l.cutBefore(fresh)}, nil
	})
	return fresh, cut, err
}

// revised implements revisions.Log.
type revised struct{ *Log }

func (l revised) Truncations() int64             { return l.view.Load().Point.Truncations }
func (l revised) LocalSegments() *segmentset.Set { return l.set() }
func (l revised) Start() int64                   { return l.logStart() }
func (l revised) End() int64                     { return l.writes.End() }

func (l revised) Stored() (id int64, m *manifest.Manifest) {
	l.append.Lock()
	defer l.append.Unlock()
	return l.storedID, l.files.Manifest()
}

func (l revised) EndOfEpoch(epoch int32) (end int64, found bool) {
	shared := l.EndOffsetForEpoch(epoch)
	return shared.EndOffset, shared.Epoch >= 0
}
