package seglog

import (
	"fmt"

	"github.com/seglog/seglog/internal/engine/journal"
)

// This file shares open files, free space and the journal among the partitions.

// reclaimBatch is how many segments a Dir closes beyond what its limit requires, at most. The number
// is small, because a closed segment that is needed again costs a reopen, and perhaps a sync.
const reclaimBatch = 16

// closeExcessFiles closes idle segments if too many are open, and reports whether too many are still
// open. If the argument `wait` is true, it may sync logs and wait for another caller. In that case
// the caller must not hold a segment or any lock of a log.
//
// Idle segments are found as in a page cache's clock algorithm: a read sets a "used" bit in its
// segment without a lock, and this function clears the bit.
func (d *Dir) closeExcessFiles(wait bool) (tooMany bool) {
	limit := d.open.Limit(int64(d.opts.MaxOpenSegments))
	open := d.open.Count()
	if open <= limit {
		return false
	}
	if open > limit+limit/8 && wait {
		d.open.Closing.Lock()
	} else if !d.open.Closing.TryLock() {
		return open > limit+limit/8
	}
	defer d.open.Closing.Unlock()
	d.open.Reclaim(limit-min(limit/8, reclaimBatch), wait)
	return d.open.Count() > limit
}

// freeSpace immediately removes the cache of remote segments and the files of deleted data, ignoring the removal delay and rate limit.
// If there are no such files, it removes the segments that retention has kept only because they were
// not shipped yet. It reports whether it has removed anything.
func (d *Dir) freeSpace() (some bool) {
	cached := d.remote.cache.Empty()
	if d.removeDeleted() || cached {
		return true
	}
	for _, l := range d.logs {
		some = l.overtakeShipping() || some
	}
	return some && d.maintenance.removals.RemoveAllNow()
}

// removeDeleted immediately removes the files of deleted data, and reports whether there were any.
func (d *Dir) removeDeleted() (some bool) {
	for _, l := range d.logs {
		some = l.removeUnreadable() || some
	}
	return d.maintenance.removals.RemoveAllNow() || some
}

// restoredFromJournal counts what the replay in OpenDir has put back.
type restoredFromJournal struct {
	partitions int
	appends    int64
}

func (p *partition) emptyJournal() error {
	if p.dir.journal == nil {
		return journal.CheckNone(p.dir.opts.FS, p.dir.path)
	}
	return p.dir.journal.Empty()
}

// startJournal replays a journal left by a crash, even if the Dir uses none now. If the
// replay fails for a log, it is retried when that log is opened.
func (d *Dir) startJournal() error {
	logs, err := journal.Replay(d.opts.FS, d.path, false)
	for _, l := range logs {
		if l.Overtaken && l.Writes > 0 {
			d.findings = append(d.findings, fmt.Errorf("%s has lost %d appends: a broker loaded it without the journal", l.Dir, l.Writes))
		} else if l.Writes > 0 && l.Err == nil {
			d.restored.partitions++
			d.restored.appends += l.Writes
			d.logger().Info("restored records from the journal", "log", l.Dir, "appends", l.Writes, "bytes", l.Bytes)
			if l.Stranded > 0 {
				d.logger().Warn("cannot restore some appends from the journal", "log", l.Dir, "appends", l.Stranded, "cause", journal.StrandedCause)
			}
		}
	}
	// A broker refuses a directory with a journal, also after a kill. isBrokers covers every
	// meta.properties but that of Identity.
	if d.opts.Journal || d.opts.AutoJournal && d.opts.Identity == nil && !d.isBrokers() {
		d.journal = journal.New(d.opts.FS, d.path, d.opts.JournalBytes, !d.opts.Journal, d.logger(), func(err error) { _ = d.report("journal", err) })
	}
	return err
}
