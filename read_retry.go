package seglog

import (
	"cmp"
	"errors"
	"io/fs"
	"math"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// This file has the retry of a read during which the log has changed.

// maxRetries is how many times in a row a reader retries the same error while the log keeps
// changing.
const maxRetries = 10

// retrying calls read until it succeeds, or fails with an error that no concurrent change explains.
func (l *Log) retrying(read func() error) error { return l.reader.Retrying(read) }

// retry returns nil if the read should be tried again. Otherwise it returns the error to report. The
// caller holds no lock and no segment.
func (l *Log) retry(a *reading.Attempt, err error) error {
	var lost *replay.UnlistedError
	if errors.As(err, &lost) {
		err = l.listAborted(lost.Segment)
	}
	if l.tiers.cache != nil {
		err = l.judgeRemote(a, err)
	}
	switch damaged := errors.Is(err, ErrCorrupt); {
	case errors.Is(err, errStale):
		err = nil
	case errors.Is(err, errErased):
		err = l.refreshAfterErasure()
	case errors.Is(err, segment.ErrRetired):
		err = l.awaitOtherSet(a.Set)
	case (damaged || errors.Is(err, ErrNoRecord)) && l.generation() != a.Generation:
		err = nil
	case l.opts.ReadOnly && (damaged || fileWentAway(err)):
		err = l.refreshAfter(a, err)
	}
	v := l.view.Load()
	a.Set, a.Generation = v.Set, v.Generation
	return err
}

// judgeRemote returns the error to report for a read of a log that has a store. It returns errStale if
// another attempt may find the damage gone.
func (l *Log) judgeRemote(a *reading.Attempt, err error) error {
	err = tier.Reported(err)
	var damage *CorruptionError
	if !errors.As(err, &damage) || a.Distrusted {
		return err
	}
	// Retention may have dropped the segment, and the clean-up its objects, since the read began.
	if l.tiers.cache.Distrust(damage) || errors.Is(err, remote.ErrNotFound) && damage.BaseOffset < l.logStart() {
		a.Distrusted = true
		return errStale
	}
	return err
}

// awaitOtherSet waits until set, which contains a retired segment, has been replaced. Taking the
// append lock is enough: code that retires a segment has either already published a new set, or holds
// the append lock until it has published the new set.
func (l *Log) awaitOtherSet(set *segmentset.Set) error {
	if l.set() == set {
		l.append.Lock()
		defer l.append.Unlock()
		if l.set() == set {
			return cmp.Or(l.failureLocked(), l.errClosed())
		}
	}
	if l.closed() {
		return l.errClosed()
	}
	return nil
}

// refreshAfter refreshes a read-only log after a failed read, if the log's files have changed. If the
// files are unchanged, it returns the original error, cause.
func (l *Log) refreshAfter(a *reading.Attempt, cause error) error {
	if text := cause.Error(); text != a.Cause {
		a.Cause, a.Retries = text, 0
	}
	var damage *CorruptionError
	concerns, limit := int64(math.MaxInt64), maxRetries
	if errors.As(cause, &damage) {
		concerns = damage.BaseOffset
	}
	var err error
	gone := errors.Is(cause, fs.ErrNotExist)
	if gone {
		limit *= maxRetries // a writer may replace the same segment repeatedly
	}
	a.Retries++
	switch {
	case a.Retries > limit:
		return cause
	case !gone:
		_, err = l.refreshIfChanged(concerns)
	case l.set() == a.Set:
		err = l.refreshing(true)
	}
	if err != nil {
		return errors.Join(cause, err)
	}
	if l.set() == a.Set {
		return cause
	}
	return nil
}

func (l *Log) currentFileSet() (now fileSet, err error) {
	if l.opts.ReadOnly {
		now.files, err = l.files.Stamps(l.set())
	}
	now.swaps, now.generation, now.start = l.view.Load().Swaps, l.generation(), l.logStart()
	return now, err
}

// same reports whether s differs from the earlier file set `before` only by appends.
func (s *fileSet) same(before *fileSet) bool {
	return s.swaps == before.swaps && s.generation == before.generation && s.start == before.start && s.files.Extends(before.files)
}

// refreshIfChanged refreshes a read-only log if its files have changed since the last check. The
// argument `concerns` is the base offset of a segment. Appends count as a change only if they can
// affect that segment.
func (l *Log) refreshIfChanged(concerns int64) (fileSet, error) {
	now, err := l.currentFileSet()
	if !l.opts.ReadOnly || err != nil {
		return now, err
	}
	if before := l.lastFileSet.Load(); before != nil && now.same(before) && !now.files.GrewAt(concerns, before.files) {
		return now, nil
	}
	if err := l.refreshing(true); err != nil {
		return now, err
	}
	now.generation, now.start = l.generation(), l.logStart()
	l.lastFileSet.Store(&now)
	return now, nil
}
