package seglog

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/logfiles"
)

// openLog opens the partition's log, with the partition as its dirServices.
func (p *partition) openLog(opts Options) (*Log, error) {
	l := newLog(p.path, opts)
	l.owner, l.files.Host = p, p
	l.places = p.dir.places
	l.opened.Join(&p.dir.open, p.onLog((*Log).park), p.onLog((*Log).giveUpFiles))
	p.dir.remote.attach(l)
	l.tiers.listed = p.dir.remote.expected.found
	l.tiers.replaces = p.dir.remote.expected.Get(p.String()).Unshipped()
	l.live = p.dir.topics.Live(p.topic)
	// A program that opens the target of a link would not find the journal.
	if j := p.dir.journal; j != nil && (p.dir.opts.Journal || !logfiles.Linked(opts.FS, p.path)) {
		l.sync.journal = j.Stream(p.path, func() error { return l.syncTo(l.end.Load()) })
	}
	l, err := l.open()
	if err != nil {
		return nil, err
	}
	if earlier := p.log.Load(); earlier != nil { // recovery may have shortened the log, but changes no record
		l.shipping.end.Store(min(earlier.shipping.end.Load(), l.end.Load()))
	}
	l.sync.queue = &p.dir.unsynced
	l.queueUnsynced() // a full disk can keep recovered records from being synced
	return l, nil
}

// onLog returns a function that calls closeFiles on the partition's current log.
func (p *partition) onLog(closeFiles func(l *Log, flush bool)) func(flush bool) {
	return func(flush bool) {
		if l := p.log.Load(); l != nil { // nil while the log is being opened for the first time
			closeFiles(l, flush)
		}
	}
}

func (p *partition) LogDirectory() string            { return p.dir.path }
func (p *partition) DirectoryLock() io.Closer        { return p.dir.lock }
func (p *partition) BrokerClosed() bool              { return p.brokerClosed }
func (p *partition) closeExcessFiles(wait bool) bool { return p.dir.closeExcessFiles(wait) }
func (p *partition) freeSpace() bool                 { return p.dir.freeSpace() }

func (p *partition) maintains() bool      { return !p.dir.opts.ManualMaintenance }
func (p *partition) limitsRemovals() bool { return p.dir.opts.RemovalBytesPerSecond > 0 }
func (p *partition) served() bool         { return p.dir.opts.Served }

func (p *partition) leaderEpochLimit() int32 {
	if p.dir.metadata == nil && !p.dir.isBrokers() {
		return math.MaxInt32
	}
	return p.dir.metadata.LeaderEpochLimit(p.topic, p.partition)
}

func (p *partition) removeLater(delay time.Duration, paths ...string) {
	p.dir.maintenance.removals.AddFiles(delay, paths...)
}

func (p *partition) compacted() {
	_ = p.dir.report("cleaner checkpoint", p.dir.writeCleaned())
}

func (p *partition) reportFailure(what string, err error) {
	_ = p.dir.report(what, fmt.Errorf("partition %s: %w", p.topicPartition, err))
}

func (p *partition) reportLate(t Transaction) {
	if f := p.dir.opts.Events.LateTransaction; f != nil {
		f(p.topic, p.partition, t)
	}
}

// closeLog implements Log.Close for a log in a Dir. The next Partition call reopens it.
func (p *partition) closeLog(l *Log) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return l.close()
}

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
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil {
			some = l.overtakeShipping() || some
		}
	}
	return some && d.maintenance.removals.RemoveAllNow()
}

// removeDeleted immediately removes the files of deleted data, and reports whether there were any.
func (d *Dir) removeDeleted() (some bool) {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil {
			some = l.removeUnreadable() || some
		}
	}
	return d.maintenance.removals.RemoveAllNow() || some
}

// restoredFromJournal counts what the replay in OpenDir has put back.
type restoredFromJournal struct {
	partitions int
	appends    int64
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

// replicaChanged calls DirEvents.ReplicaChanged if the partition has replicas on other nodes, and
// returns the ids of those nodes.
func (p *partition) replicaChanged() []int32 {
	others := p.dir.metadata.OtherReplicas(p.topic, p.partition)
	if f := p.dir.opts.Events.ReplicaChanged; f != nil && len(others) > 0 {
		f(p.topic, p.partition, others)
	}
	return others
}
