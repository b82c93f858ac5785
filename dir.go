package seglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/base/workers"
	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/handles"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/engine/upkeep"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// This file opens, refreshes and closes a Dir.

// Dir is a log directory: the partitions of many topics, laid out as a Kafka broker's.
// It opens its logs on demand, limits their open files, maintains them and closes them.
// All methods may be called from any goroutine.
//
//   - Get a log: [Dir.EnsurePartition], [Dir.Partition], [Dir.CreatePartition], [Dir.Load].
//   - Change many partitions at once: [Dir.CreatePartitions], [Dir.DeletePartitions].
//   - List: [Dir.Topics], [Dir.Partitions], [Dir.PartitionCounts], [Dir.Leftovers], [Dir.Refresh].
//   - Read settings: [Dir.TopicOptions], [Dir.TopicProperties], [Dir.TopicSettings].
//   - Change settings: [Dir.UpdateTopicSettings].
//   - Make smaller: [Dir.DeletePartition], [Dir.Maintain], [Dir.Clean].
//   - Keep until consumed: [Dir.RetentionGroups], [Dir.GroupHolds].
//   - Operate: [Dir.Stats], [Dir.CleanerStats], [Dir.CheckFiles], [Dir.CheckSpace],
//     [Dir.HealthProblems], [Dir.HealthWarnings], [Dir.KeepSynced], [Dir.Close].
//   - Find damage: [Dir.Scrub], [Dir.Damage], [Dir.ScrubStats].
//   - Repair one partition: [Dir.Repair], [Dir.Reindex].
//   - Back up: [Dir.Backup], [Dir.BackupTo], [Dir.Ship], [Dir.RemoteStats].
type Dir struct {
	path string
	opts DirOptions // resolved

	// Lock order: the lock for a maintenance step, topics, partition.mu, a log's own locks,
	// checkpoints, mu. The cleaner's semaphore is also taken before a log's locks, and is never held
	// together with the first three locks in this list. The holder of open.Closing may wait for the
	// lock of a log or of a segment, so do not hold such a lock while you wait for open.Closing.
	mu struct {
		sync.RWMutex
		partitions map[topicPartition]*partition
		sorted     []*partition   // cache of the sorted partitions; nil after a change
		perTopic   map[string]int // number of partitions per topic
		perFolded  map[string]int // like perTopic, but keyed by the lower-case topic
		revision   int64
		others     []PartitionInfo
		closed     bool
		// doubtful is set while the deletion of a partition is not known to be durable.
		doubtful bool
		// lastDeletion is when a partition was last renamed for its deletion.
		lastDeletion time.Time
	}
	// ending makes Close run only once, and stores its result in err.
	ending struct {
		sync.Once
		err error
	}

	checkpoints  *checkpoints.Files
	roster       *roster.Roster
	maintenance  maintenance
	cleaner      *Cleaner
	scrubber     *scrub.Scrubber
	conditions   condition.Board
	groups       retention.Groups
	topics       *topicconfig.Set[Options]
	journal      *journal.Journal // nil if the Dir uses none
	deletions    *deletions.List
	onRewind     atomic.Pointer[func(wait bool) error]
	willEnd      atomic.Pointer[func(topic string, n int32, t Transaction) bool]
	reserve      *upkeep.Reserve // nil without DirOptions.ReserveBytes
	serial       atomic.Int64    // the serial number of the newest partition
	phaseChanges atomic.Int64    // counts the calls of partition.setPhase

	places   *segment.Places
	open     handles.Dir
	unsynced syncQueue
	remote   dirShipping

	lock        *vfs.HeldLock
	wasClean    bool // the clean-shutdown marker existed at the open
	restored    restoredFromJournal
	brokerEpoch int64 // from that marker, or -1
	findings    []error
	metadata    *brokermeta.Metadata // nil unless the directory has a broker's metadata

	stop       context.CancelCauseFunc
	running    context.Context // cancelled by Close
	background sync.WaitGroup
	working    sync.WaitGroup // calls that Close waits for; see begin
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (d *Dir) Hooks() dirHooks { return dirHooks{d} }

type dirHooks struct{ *Dir }

// OpenDir opens a log directory, and creates it if needed. The directory may belong to a stopped
// Kafka broker, which can use it again after Close. ErrLocked means that a broker, another Dir or a
// Log is writing there; with DirOptions.ReadOnly you can open the directory anyway.
//
// OpenDir only lists the partitions, so its duration does not depend on the size of the logs. The
// exception is Remote.Sync, with which it first uploads all that the store lacks. After a crash the
// logs are recovered in the background, or on first use. A log that cannot be opened is set aside
// (taken offline), and the other logs keep working.
//
// An empty path is refused.
func OpenDir(path string, opts DirOptions) (*Dir, error) {
	d, err := openDir(path, opts)
	if err != nil {
		return nil, fmt.Errorf("open log directory %s: %w", path, err)
	}
	return d, nil
}

func openDir(path string, opts DirOptions) (*Dir, error) {
	given := opts
	opts, err := opts.resolve()
	if err != nil {
		return nil, err
	}
	if path, err = vfs.Abs(opts.FS, path); err != nil {
		return nil, err
	}
	d := &Dir{path: filepath.Clean(path), opts: opts, places: newPositionCache(opts.LookupBytes, opts.MaxOpenSegments), brokerEpoch: -1}
	d.mu.partitions, d.mu.perTopic, d.mu.perFolded = map[topicPartition]*partition{}, map[string]int{}, map[string]int{}
	d.conditions.Checked = isChecked
	d.reportHangs()
	d.groups.Moved, d.groups.SetIdle = d.groupMoved, d.setIdleGroups
	d.groups.Idle = func() map[string]int64 { return d.topics.IdleGroups() }
	vfs.OnShortage(d, func(d *Dir, s vfs.Shortage) { d.open.Relieve(s) })
	d.unsynced.added = make(chan struct{}, 1)
	d.checkpoints = checkpoints.New(opts.FS, path, opts.ReadOnly, d.checkpointedPartitions)
	d.roster = roster.New(opts.FS, path, opts.ReadOnly, rosterDir{d})
	d.deletions = deletions.New(opts.FS, path)
	d.initMaintenance()
	d.scrubber = d.newScrubber()
	d.cleaner, err = d.newCleaner()
	if err != nil {
		return nil, err
	}
	d.running, d.stop = waiting.WithStop(workers.InBackground(context.Background()))
	if opts.ReadOnly {
		if err := d.startReadOnly(); err != nil {
			return nil, err
		}
		return d, d.adoptSettings(given)
	}
	if err := vfs.MakeDirectory(opts.FS, d.path); err != nil {
		return nil, err
	}
	if err := d.checkDirectory(); err != nil {
		return nil, err
	}
	d.lock, err = vfs.Hold(opts.FS, d.file(layout.LockFileName))
	if err != nil {
		return nil, err
	}
	if err := d.start(given); err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	if err := d.remote.startShipping(); err != nil {
		_ = d.Close() // Close would only report the same error
		return nil, err
	}
	return d, nil
}

func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

func (d *Dir) exists(path string) bool {
	_, err := d.opts.FS.Stat(path)
	return err == nil
}

// checkDirectory returns an error if d.path is a partition directory or a backup.
func (d *Dir) checkDirectory() error {
	entries, err := d.opts.FS.ReadDir(d.path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.Kind == layout.Log && !e.IsDir() {
			return fmt.Errorf("%w: it holds the segment %q, so it is a partition directory; use Open, or move the segment's files away if they are stray", ErrNotALog, e.Name())
		}
	}
	return d.unlessReadsCopy(logfiles.RefuseBackup(entries))
}

// start reads the directory. It durably removes the clean-shutdown marker before any log is
// touched, so that the marker is absent after any later crash (KAFKA-10471).
func (d *Dir) start(given DirOptions) error {
	if err := d.openReserve(false); err != nil {
		return err
	}
	if err := d.linkStore(); err != nil {
		return err
	}
	if err := d.identify(); err != nil {
		return err
	}
	if err := d.openReserve(true); err != nil {
		return err
	}
	if err := d.readCleanMarker(); err != nil {
		return err
	}
	if !d.wasClean { // the directory is new, or its creation may have been interrupted
		if err := vfs.SyncParents(d.opts.FS, d.path); err != nil && !vfs.IsNoSpace(err) { // a Dir must open on a full disk
			return err
		}
	}
	if err := logfiles.RemoveCleanMarker(d.opts.FS, d.path); err != nil {
		return err
	}
	if err := d.startJournal(); err != nil {
		return err
	}
	if err := d.readCheckpoints(); err != nil {
		return err
	}
	if err := d.list(); err != nil {
		return err
	}
	if err := d.loadRoster(); err != nil {
		return err
	}
	if err := d.loadDeletions(); err != nil {
		return err
	}
	if err := d.adoptSettings(given); err != nil {
		return err
	}
	if err := d.warnOfMissingPartitions(); err != nil {
		return err
	}
	d.warnOfDeletedFolders()
	if err := d.forgetDeleted(); err != nil {
		return err
	}
	if !d.hasTopic(brokermeta.ShareTopic) { // that would open logs, so it waits for the next deletion
		d.roster.Prune()
	}
	d.startMaintenance()
	d.startScrubber()
	d.logger().Info("opened", "clean", d.wasClean, "partitions", len(d.mu.partitions))
	return nil
}

func (d *Dir) readCleanMarker() error {
	epoch, known, err := checkpoint.ReadCleanShutdown(d.opts.FS, d.file(layout.CleanShutdownName))
	switch {
	case err == nil:
		d.wasClean = true
		if known {
			d.brokerEpoch = epoch
		}
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return nil
}

// identify checks meta.properties against DirOptions.Identity, or writes the file if it is missing.
// Nothing else here depends on the file's content.
func (d *Dir) identify() error {
	path := d.file(layout.MetaPropertiesName)
	found, err := checkpoint.ReadMetaProperties(d.opts.FS, path)
	want := d.opts.Identity
	switch {
	case want == nil && (err == nil || errors.Is(err, fs.ErrNotExist)):
		return nil
	case want == nil && errors.Is(err, checkpoint.ErrCorrupt):
		d.findings = append(d.findings, err)
		return nil
	case errors.Is(err, fs.ErrNotExist) && d.opts.ReadOnly:
		return fmt.Errorf("%w: there is no meta.properties", ErrIdentity)
	case errors.Is(err, fs.ErrNotExist):
		return checkpoint.WriteMetaProperties(d.opts.FS, path, want.properties(), time.Now().UTC())
	case err != nil:
		return err
	}
	expected := want.properties()
	if expected.DirectoryID.IsZero() {
		expected.DirectoryID = found.DirectoryID
	}
	// In version 0, which old brokers wrote, both fields are optional
	// (MetaPropertiesEnsemble.verify).
	if reserved(found.DirectoryID) || found.ClusterID != "" && found.ClusterID != expected.ClusterID ||
		found.NodeID != checkpoint.NoNodeID && found.NodeID != expected.NodeID || found.DirectoryID != expected.DirectoryID {
		return fmt.Errorf("%w: meta.properties says cluster %q, node %d, directory %s", ErrIdentity, found.ClusterID, found.NodeID, found.DirectoryID)
	}
	return nil
}

// reserved reports whether id is one of the 100 ids that Kafka never assigns to a directory
// (DirectoryId.reserved). It returns false for the first of those ids, zero, which means
// "unassigned".
func reserved(id checkpoint.UUID) bool {
	last := len(id) - 1
	return !id.IsZero() && id[last] < 100 && checkpoint.UUID(append(make([]byte, last, len(id)), id[last])) == id
}

// list finds the partitions.
func (d *Dir) list() error {
	parts, others, err := d.readEntries()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.addListedLocked(parts, others)
	return err
}

func (d *Dir) addListedLocked(parts []*partition, others []PartitionInfo) {
	for _, p := range parts {
		d.mu.partitions[p.topicPartition] = p
		d.countLocked(p.topic, 1)
	}
	d.mu.others = others
}

// readEntries returns the live partitions and the other subdirectories. Like Kafka, it follows symlinks to
// partitions on other disks. It queues the directories of deleted partitions for removal.
func (d *Dir) readEntries() (parts []*partition, others []PartitionInfo, err error) {
	entries, err := d.opts.FS.ReadDir(d.path)
	if err != nil {
		return nil, nil, err
	}
	parse := logfiles.FolderParser(d.opts.FS, d.path)
	for _, e := range entries {
		if layout.ReservedDir(e.Name()) || !vfs.IsDir(d.opts.FS, d.path, e) {
			continue
		}
		name, err := parse(e.Name())
		info := PartitionInfo{Topic: name.Topic, Partition: name.Partition, Name: e.Name(), Err: err}
		switch {
		case err != nil:
			info.State = PartitionUnknown
		case name.State == layout.Live:
			parts = append(parts, d.foundPartition(topicPartition{name.Topic, name.Partition}))
			continue
		case name.State == layout.Deleted:
			info.State = PartitionDeleted
			if !d.opts.ReadOnly {
				d.maintenance.removals.AddDir(0, d.file(e.Name()))
			}
		case name.State == layout.Future:
			info.State = PartitionFuture
		default:
			info.State = PartitionStray
		}
		others = append(others, info)
	}
	return parts, others, nil
}

// Path returns the absolute path of the directory.
func (d *Dir) Path() string { return d.path }

// begin registers a call that Close must wait for; the caller must call d.working.Done when it
// finishes. begin returns ErrClosed if the Dir is closed.
func (d *Dir) begin() error {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.mu.closed {
		return ErrClosed
	}
	d.working.Add(1)
	return nil
}

// EnsurePartition returns the log of a partition, and creates it if there is none. It refuses one of
// [Dir.LostPartitions].
func (d *Dir) EnsurePartition(topic string, n int32) (*Log, error) {
	l, err := d.Partition(topic, n)
	if errors.Is(err, ErrNoPartition) {
		l, err = d.CreatePartition(topic, n, nil)
	}
	if errors.Is(err, ErrPartitionExists) { // another goroutine created the partition first
		if l, again := d.Partition(topic, n); !errors.Is(again, ErrNoPartition) { // or another folder has its name
			return l, again
		}
	}
	return l, err
}

// all returns the live partitions, sorted by topic and number. The caller must not change the
// slice.
func (d *Dir) all() []*partition {
	d.mu.RLock()
	sorted := d.mu.sorted
	d.mu.RUnlock()
	if sorted != nil {
		return sorted
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.sorted == nil {
		d.mu.sorted = slices.AppendSeq(make([]*partition, 0, len(d.mu.partitions)), maps.Values(d.mu.partitions))
		slices.SortFunc(d.mu.sorted, func(a, b *partition) int { return a.compare(b.topicPartition) })
	}
	return d.mu.sorted
}

// logs yields each partition that has been opened, with its latest log, which may be closed by now.
func (d *Dir) logs(yield func(*partition, *Log) bool) {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil && !yield(p, l) {
			return
		}
	}
}

// Close stops maintenance, closes all logs, writes the checkpoints and releases the directory. If all
// logs closed cleanly, Close writes the clean-shutdown marker, so that the next broker or Dir needs
// no recovery. Calling Close again returns the result of the first call.
//
// Unless ManualMaintenance is set, Close first applies the retention limits that you have set
// explicitly, and opens logs to do so. Close also
// spends up to 5 seconds on compaction, of logs that this Dir appended to, that need compaction, and
// that are at most 256 MiB. After a short run with appends, that includes other logs of up to 16 MiB.
//
// With a remote store, Close uploads the remaining changes. ErrNotShipped means that this upload
// failed. The directory is still closed, and the upload resumes after the next OpenDir. After a run of
// less than a minute, Close also spends up to Remote.Timeout on overdue offloading and clean-up.
func (d *Dir) Close() error {
	d.ending.Do(func() { d.ending.err = d.closeOnce() })
	return d.ending.err
}

func (d *Dir) closeOnce() error {
	d.stop(ErrClosed)
	d.background.Wait()
	if d.remote.Shipper != nil {
		d.remote.BeginClose()
	}
	d.finishMaintenance()
	d.stopShipping()
	d.mu.Lock()
	d.mu.closed = true
	d.mu.Unlock()
	d.working.Wait()
	d.reserve.Release()
	errs := d.closeLogs()
	d.remote.cache.Close()
	if d.opts.ReadOnly {
		return d.closed(errs)
	}
	errs = append(errs, d.journal.Close(), d.writeCheckpoints(), d.roster.RecordSettingsFiles())
	if errors.Join(errs...) == nil && d.isSound() {
		errs = append(errs, checkpoint.WriteCleanShutdown(d.opts.FS, d.file(layout.CleanShutdownName), d.brokerEpoch))
	}
	return d.closed(append(errs, d.finishShipping(), d.lock.Close()))
}

func (d *Dir) closed(errs []error) error {
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close log directory %s: %w", d.path, err)
	}
	return nil
}

func (d *Dir) closeLogs() []error {
	return d.forEach(d.all(), func(p *partition) error {
		p.mu.Lock()
		defer p.mu.Unlock()
		if l := p.log.Load(); l != nil {
			return l.close()
		}
		return nil
	})
}

// isSound reports whether every log was closed cleanly. A log that was never opened is unchanged,
// so it counts as clean if the directory had its clean-shutdown marker at the open.
func (d *Dir) isSound() bool {
	d.mu.RLock()
	doubtful := d.mu.doubtful
	d.mu.RUnlock()
	if doubtful {
		return false
	}
	for _, p := range d.all() {
		l := p.log.Load()
		if p.setAside.Load() != nil || l == nil && !d.wasClean || l != nil && !l.closedWell() {
			return false
		}
	}
	return true
}

// startReadOnly reads the directory and changes nothing. A missing checkpoint counts as empty.
func (d *Dir) startReadOnly() error {
	fi, err := d.opts.FS.Stat(d.path)
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return &fs.PathError{Op: "open", Path: d.path, Err: errors.New("not a directory")}
	}
	if err := d.checkDirectory(); err != nil {
		return err
	}
	if err := d.linkStore(); err != nil {
		return err
	}
	if err := d.identify(); err != nil {
		return err
	}
	if err := d.readCleanMarker(); err != nil {
		return err
	}
	if err := d.readCheckpoints(); err != nil {
		return err
	}
	if err := d.list(); err != nil {
		return err
	}
	return d.loadDeletions()
}

// Refresh lists the partitions of a read-only Dir again, and calls Log.Refresh on its open
// logs. It closes the logs of partitions that are gone. It continues after an error, and
// returns all errors joined.
func (d *Dir) Refresh() error {
	if !d.opts.ReadOnly {
		return fmt.Errorf("refresh: %w", &OptionError{Field: "ReadOnly", Value: "false", Want: "true"})
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("refresh: %w", err)
	}
	defer d.working.Done()
	errs := []error{d.listAndForget()}
	for _, p := range d.all() {
		p.setAside.Store(nil) // opening the partition may succeed now
		p.topicID.Store(nil)
		l := p.log.Load()
		if l == nil || l.closed() {
			continue
		}
		if err := l.Refresh(); p.deletedMeanwhile(err) {
			errs = append(errs, d.listAndForget())
		} else if err != nil && !errors.Is(err, ErrClosed) {
			errs = append(errs, fmt.Errorf("partition %s: %w", p.topicPartition, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("refresh log directory %s: %w", d.path, err)
	}
	return nil
}

// listAndForget lists the partitions again, and closes the logs of partitions that have been removed.
func (d *Dir) listAndForget() error {
	gone, err := d.listAgain()
	errs := []error{err, d.deletions.Load(d.has)}
	for _, p := range gone {
		errs = append(errs, p.forget())
	}
	return errors.Join(errs...)
}

// deletedMeanwhile reports whether err occurred because another process deleted the partition.
func (p *partition) deletedMeanwhile(err error) bool {
	if err == nil || !p.dir.opts.ReadOnly {
		return false
	}
	_, err = p.dir.opts.FS.Stat(p.path)
	return errors.Is(err, fs.ErrNotExist)
}

// listAgain replaces the list of partitions, and returns the partitions that have been removed. A
// partition that still exists keeps its *partition value.
func (d *Dir) listAgain() ([]*partition, error) {
	parts, others, err := d.readEntries()
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.mu.partitions
	clear(d.mu.perTopic)
	clear(d.mu.perFolded)
	d.mu.revision++
	d.mu.partitions, d.mu.sorted = map[topicPartition]*partition{}, nil
	d.addListedLocked(parts, others)
	var gone []*partition
	for tp, p := range before {
		if d.mu.partitions[tp] != nil {
			d.mu.partitions[tp] = p
		} else {
			gone = append(gone, p)
		}
	}
	return gone, nil
}

// forget closes the log of a partition that has been removed from the directory.
func (p *partition) forget() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone = true
	if l := p.log.Load(); l != nil {
		return l.close()
	}
	return nil
}
