package seglog

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/upkeep"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// This file shares open files, the journal and disk space among the partitions, and keeps a reserve of that space.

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

const (
	// reserveCheckInterval is how often a Dir with a reserve looks at the free space while nobody appends.
	reserveCheckInterval = time.Second
	// leastFreeSpace is the free space below which the disk of a Dir without a reserve counts as full.
	leastFreeSpace = 1 << 20
	// newPartitionBytes is about the space that an empty partition takes.
	newPartitionBytes = 32 << 10
)

// openReserve opens the reserve, unless it is open. An existing reserve is opened before the first write.
// A new one is created later, so that a directory that is refused does not get the file.
func (d *Dir) openReserve(create bool) (err error) {
	if d.reserve != nil || d.opts.ReserveBytes == 0 {
		return nil
	}
	if _, err := d.opts.FS.Stat(d.file(layout.ReserveName)); !create && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	d.reserve, err = upkeep.OpenReserve(d.opts.FS, d.path, d.opts.ReserveBytes)
	return err
}

// CheckSpace returns an error that matches ErrNoSpace while the disk is full, and nil again when there is
// room. With DirOptions.ReserveBytes, the disk is full for as long as appends are refused. Without a
// reserve, it is full if less than 1 MiB is free.
func (d *Dir) CheckSpace() error {
	if d.begin() != nil { // the reserve belongs to the holder of the lock
		return nil
	}
	defer d.working.Done()
	if d.reserve != nil {
		return d.reserve.Check()
	}
	if free, err := d.opts.FS.FreeSpace(d.path); err == nil && free < leastFreeSpace {
		return fmt.Errorf("%w: %d bytes are free", ErrNoSpace, free)
	}
	return nil
}

// admitBytes refuses an ordinary write if the disk is full. The coordinators' topics may use the reserve.
func (p *partition) admitBytes(n int) error {
	if p.dir.reserve == nil || brokermeta.IsInternal(p.topic) {
		return nil
	}
	return p.dir.reserve.Admit(n)
}

// DrawOnReserve handles an append that failed for lack of space, and reports whether to try it once more.
// The second attempt is refused unless the append may use the reserve.
func (p *partition) DrawOnReserve(cause error) bool {
	if p.dir.reserve == nil || errors.Is(cause, upkeep.ErrReserved) {
		return false
	}
	p.dir.reserve.Draw()
	return true
}

// relieveDisk empties the cache and removes deleted data without its delay if the disk is full. It keeps
// some space free for the writes that may use the reserve.
func (d *Dir) relieveDisk() error {
	err := d.CheckSpace()
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	d.remote.cache.Empty()
	d.removeDeleted()
	d.reserve.Release()
	return nil
}
