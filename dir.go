package seglog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/condition"
	"github.com/seglog/seglog/internal/deletions"
	"github.com/seglog/seglog/internal/handles"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/scrub"
	"github.com/seglog/seglog/internal/topicconfig"
	"github.com/seglog/seglog/internal/upkeep"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/segment"
)

// This file has opening, listing and closing a Dir, and the choice of a partition for a key.

// Dir is a log directory: the partitions of many topics, laid out as a Kafka broker's.
// It opens its logs on demand, limits their open files, maintains them and closes them.
// All methods may be called from any goroutine.
//
//   - Get a log: [Dir.EnsurePartition], [Dir.Partition], [Dir.CreatePartition], [Dir.Load].
//   - Change many partitions at once: [Dir.CreatePartitions], [Dir.DeletePartitions].
//   - List: [Dir.Topics], [Dir.Partitions], [Dir.Leftovers], [Dir.Refresh].
//   - Read settings: [Dir.TopicOptions], [Dir.TopicProperties], [Dir.TopicSettings].
//   - Change settings: [Dir.AlterTopic] and [Dir.SetTopicOptions] until Close,
//     [Dir.StoreTopicSettings] permanently.
//   - Make smaller: [Dir.DeletePartition], [Dir.Maintain], [Dir.Clean].
//   - Operate: [Dir.Stats], [Dir.CleanerStats], [Dir.CheckFiles], [Dir.CheckSpace],
//     [Dir.HealthProblems], [Dir.KeepSynced], [Dir.Close].
//   - Find damage: [Dir.Scrub], [Dir.Damage], [Dir.ScrubStats].
//   - Repair one partition: [Dir.Repair], [Dir.Reindex].
//   - Back up: [Dir.Backup], [Dir.BackupTo], [Dir.Ship], [Dir.RemoteStats].
//
// These methods are hooks for the coordinators of groups and transactions, and for the server. An
// application does not need them: [Dir.KeepOffsets], [Dir.KeepOffsetsInBulk], [Dir.Incarnation],
// [Dir.Revision], [Dir.RememberedLimit], [Dir.ReportingLogger].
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
	}
	// ending makes Close run only once, and stores its result in err.
	ending struct {
		sync.Once
		err error
	}

	checkpoints  checkpoints
	maintenance  maintenance
	cleaner      *Cleaner
	scrubber     *scrub.Scrubber
	conditions   condition.Board
	topics       *topicconfig.Set[Options]
	journal      *journal.Journal // nil if the Dir uses none
	deletions    *deletions.List
	reserve      *upkeep.Reserve // nil without DirOptions.ReserveBytes
	serial       atomic.Int64    // the serial number of the newest partition
	phaseChanges atomic.Int64    // counts the calls of partition.setPhase

	places   *segment.Places
	open     handles.Dir
	unsynced syncQueue
	remote   dirShipping

	lock        io.Closer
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

// OpenDir opens a log directory, and creates it if needed. The directory may belong to a stopped
// Kafka broker, which can use it again after Close. ErrLocked means that a broker, another Dir or a
// Log is writing there; with DirOptions.ReadOnly you can open the directory anyway.
//
// OpenDir only lists the partitions, so its duration does not depend on the size of the logs. The
// exception is Remote.Sync, with which it first uploads all that the store lacks. After a crash the
// logs are recovered in the background, or on first use. A log that cannot be opened is set aside
// (taken offline), and the other logs keep working.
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
	if path, err = vfs.Abs(opts.FS, filepath.Clean(path)); err != nil {
		return nil, err
	}
	d := &Dir{path: path, opts: opts, places: newPositionCache(opts.LookupBytes, opts.MaxOpenSegments), brokerEpoch: -1}
	d.mu.partitions, d.mu.perTopic, d.mu.perFolded = map[topicPartition]*partition{}, map[string]int{}, map[string]int{}
	d.conditions.Checked = isChecked
	vfs.OnShortage(d, func(d *Dir, flush bool) { d.open.GiveUp(flush) })
	d.unsynced.added = make(chan struct{}, 1)
	d.deletions = deletions.New(opts.FS, path)
	d.initMaintenance()
	d.scrubber = d.newScrubber()
	d.cleaner, err = d.newCleaner()
	if err != nil {
		return nil, err
	}
	d.running, d.stop = waiting.WithStop(context.Background())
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
	d.lock, err = opts.FS.Lock(d.file(layout.LockFileName), vfs.Exclusive)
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
	return logfiles.RefuseBackup(entries)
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
	if err := d.loadExpected(); err != nil {
		return err
	}
	if err := d.warnOfMissingPartitions(); err != nil {
		return err
	}
	if err := d.loadDeletions(); err != nil {
		return err
	}
	if err := d.adoptSettings(given); err != nil {
		return err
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

// list finds the partitions. Like Kafka, it follows symlinks to partitions on other disks. It
// leaves all other entries alone.
func (d *Dir) list() error {
	entries, err := d.opts.FS.ReadDir(d.path)
	if err != nil {
		return err
	}
	d.checkpoints.Lock()
	defer d.checkpoints.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, e := range entries {
		d.addEntryLocked(e)
	}
	return nil
}

// addEntryLocked registers one directory entry. The caller holds checkpoints and mu.
func (d *Dir) addEntryLocked(e fs.DirEntry) {
	if layout.ReservedDir(e.Name()) || !vfs.IsDir(d.opts.FS, d.path, e) {
		return
	}
	name, err := layout.ParseDir(e.Name())
	info := PartitionInfo{Topic: name.Topic, Partition: name.Partition, Name: e.Name(), Err: err}
	switch {
	case err != nil:
		info.State = PartitionUnknown
	case name.State == layout.Live:
		p := d.newPartition(topicPartition{name.Topic, name.Partition})
		d.checkpoints.applyTo(p)
		p.brokerClosed = d.wasClean
		d.mu.partitions[p.topicPartition] = p
		d.countLocked(p.topic, 1)
		return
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
	d.mu.others = append(d.mu.others, info)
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

// EnsurePartition returns the log of a partition, and creates it if there is none.
func (d *Dir) EnsurePartition(topic string, n int32) (*Log, error) {
	l, err := d.Partition(topic, n)
	if errors.Is(err, ErrNoPartition) {
		l, err = d.CreatePartition(topic, n, nil)
	}
	if errors.Is(err, ErrPartitionExists) { // another goroutine created the partition first
		return d.Partition(topic, n)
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
		d.mu.sorted = make([]*partition, 0, len(d.mu.partitions))
		for _, p := range d.mu.partitions {
			d.mu.sorted = append(d.mu.sorted, p)
		}
		slices.SortFunc(d.mu.sorted, func(a, b *partition) int { return a.compare(b.topicPartition) })
	}
	return d.mu.sorted
}

// Close stops maintenance, closes all logs, writes the checkpoints and releases the directory. If all
// logs closed cleanly, Close writes the clean-shutdown marker, so that the next broker or Dir needs
// no recovery. Calling Close again returns the result of the first call.
//
// Unless ManualMaintenance is set, Close first applies the retention limits that you have set
// explicitly, and opens logs to do so. It never applies the default retention of 7 days. Close also
// spends up to 5 seconds on compaction, of logs that this Dir appended to, that need compaction, and
// that are at most 256 MiB.
//
// With a remote store, Close uploads the remaining changes. ErrNotShipped means that this upload
// failed. The directory is still closed, and the upload resumes after the next OpenDir.
func (d *Dir) Close() error {
	d.ending.Do(func() { d.ending.err = d.closeOnce() })
	return d.ending.err
}

func (d *Dir) closeOnce() error {
	d.stop(ErrClosed)
	d.background.Wait()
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
	errs = append(errs, d.journal.Close(), d.writeCheckpoints(), d.noteSettings())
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
	entries, err := d.opts.FS.ReadDir(d.path)
	if err != nil {
		return nil, err
	}
	d.checkpoints.Lock() // open logs may reread the checkpoints concurrently
	defer d.checkpoints.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.mu.partitions
	clear(d.mu.perTopic)
	clear(d.mu.perFolded)
	d.mu.revision++
	d.mu.partitions, d.mu.others, d.mu.sorted = map[topicPartition]*partition{}, nil, nil
	for _, e := range entries {
		d.addEntryLocked(e)
	}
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

// CheckpointState returns the partition's checkpointed offsets. A writable Dir owns the checkpoint
// files, so it uses the values that it read in OpenDir. A read-only Dir rereads the files.
func (p *partition) CheckpointState() checkpoint.State {
	c := &p.dir.checkpoints
	if !p.dir.opts.ReadOnly {
		state := p.given
		// Use the current FirstDirty, so that a log that is closed and reopened keeps the progress of
		// compactions since OpenDir.
		state.FirstDirty = c.firstDirty(p)
		return state
	}
	c.Lock()
	defer c.Unlock()
	state := checkpoint.State{RecoveryPoint: logfiles.UnknownOffset}
	for _, f := range []*checkpoint.OffsetsFile{&c.recovery, &c.start, &c.cleaned} {
		f.ReadAgain()
	}
	if offset, ok := c.recovery.Find(p.topic, p.partition); ok {
		state.RecoveryPoint = offset
	}
	state.LogStartOffset, _ = c.start.Find(p.topic, p.partition)
	if state != (checkpoint.State{RecoveryPoint: logfiles.UnknownOffset}) {
		state.FirstDirty, _ = c.cleaned.Find(p.topic, p.partition)
	}
	return state
}

// PartitionState is the state of a subdirectory of a log directory.
type PartitionState int8

const (
	// PartitionLive is a partition that Dir.Partition returns.
	PartitionLive PartitionState = iota
	// PartitionSetAside is a partition that is offline because its log could not be opened.
	PartitionSetAside
	// PartitionDeleted is a partition that DeletePartition or a broker has deleted. Its files await
	// removal.
	PartitionDeleted
	// PartitionFuture is a future replica: a copy that a broker was moving here from another log
	// directory.
	PartitionFuture
	// PartitionStray is a partition that a broker marked as stray, because it belongs to no known
	// topic.
	PartitionStray
	// PartitionUnknown is a directory whose name is not a valid partition name.
	PartitionUnknown
)

func (s PartitionState) String() string {
	switch s {
	case PartitionLive:
		return "live"
	case PartitionSetAside:
		return "set aside"
	case PartitionDeleted:
		return "deleted"
	case PartitionFuture:
		return "future"
	case PartitionStray:
		return "stray"
	case PartitionUnknown:
		return "unknown"
	}
	return "PartitionState(?)"
}

// PartitionInfo describes a directory inside a log directory.
type PartitionInfo struct {
	// Topic and Partition are parsed from Name. For a deleted or stray partition, Topic may be
	// truncated.
	Topic     string
	Partition int32
	// Name is the name of the directory.
	Name  string
	State PartitionState
	// Open is true if this Dir has the partition's log open.
	Open bool
	// Err is the reason why the partition was set aside, or why its name is invalid.
	Err error
}

// Partitions lists the live and the set-aside partitions, sorted by topic and partition number.
func (d *Dir) Partitions() []PartitionInfo {
	all := d.all()
	infos := make([]PartitionInfo, len(all))
	for i, p := range all {
		info := PartitionInfo{Topic: p.topic, Partition: p.partition, Name: p.topicPartition.String()}
		l := p.log.Load()
		info.Open = l != nil && !l.closed()
		if aside := p.setAside.Load(); aside != nil {
			info.State, info.Err = PartitionSetAside, aside.err
		}
		infos[i] = info
	}
	return infos
}

// Leftovers lists the subdirectories that are not live partitions, sorted by name. Maintenance
// removes the directories of deleted partitions, and does not touch the other directories.
func (d *Dir) Leftovers() []PartitionInfo {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.SortedFunc(slices.Values(d.mu.others), func(a, b PartitionInfo) int { return strings.Compare(a.Name, b.Name) })
}

// warnOfMissingPartitions logs the partitions that the checkpoints list but that have no directory. The
// next checkpoints drop their lines, so that warning appears at one start only. It also logs a journal
// that is kept for such partitions, at every start.
func (d *Dir) warnOfMissingPartitions() error {
	missing, err := checkpoint.MissingPartitions(d.opts.FS, d.path)
	if err != nil {
		return err
	}
	for _, p := range missing {
		d.missingPartition(p, "directory").Raise(d.logger(), "the directory of a partition is missing, with all its records",
			"advice", "put it back; without a remote store, also restart", "topic", p.Topic, "partition", p.Partition, "checkpointed_offset", p.Offset)
	}
	missing, err = journal.KeptFor(d.opts.FS, d.path)
	for _, p := range missing {
		d.missingPartition(p, "journal").Raise(d.logger(), "the journal is kept for a missing partition, until one of that name exists; put the original back first, or discard the journal with logtool replay --yes",
			"topic", p.Topic, "partition", p.Partition)
	}
	return err
}

// missingPartition lasts until Close, or until the rest of the topic is deleted. A new partition of the same
// name does not end it, because any client may create one. If the Dir still expects the partition, the
// condition ends when that partition opens or is deleted.
func (d *Dir) missingPartition(p checkpoint.OffsetEntry, what string) condition.Condition {
	tp, hadOthers := topicPartition{p.Topic, p.Partition}, d.hasTopic(p.Topic)
	lasts := func() bool { return !hadOthers || d.hasTopic(p.Topic) }
	if expected, err := d.partition(tp); err == nil { // see addAbsent
		lasts = func() bool { return expected.log.Load() == nil && expected.phase.Load() != phaseAbsent }
	}
	return condition.Condition{Cause: condition.MissingPartition, Subject: what + " " + tp.String(), Lasts: lasts}
}

// Topics lists the topics that have a live or set-aside partition.
func (d *Dir) Topics() []string {
	var topics []string
	for _, p := range d.all() {
		if n := len(topics); n == 0 || topics[n-1] != p.topic {
			topics = append(topics, p.topic)
		}
	}
	return topics
}

// DirStats are the statistics of a Dir at one moment.
type DirStats struct {
	// Partitions counts the partitions that Dir.Partitions lists. Open counts the partitions whose
	// log is open, and SetAside counts the partitions whose log could not be opened.
	Partitions, Open, SetAside int
	// LateTransactions counts the open logs whose oldest transaction is late; see
	// DirEvents.LateTransaction. Kafka: PartitionsWithLateTransactionsCount.
	LateTransactions int
	// OpenSegments counts the segments of all logs whose files are open.
	OpenSegments int
	// Clean: the directory was shut down properly before it was opened.
	Clean bool
	// RestoredPartitions and RestoredAppends count what OpenDir put back from the journal, because the
	// segment files lacked it after a power cut.
	RestoredPartitions int
	RestoredAppends    int64
	// Findings are problems with the directory's own files, such as checkpoints and
	// meta.properties. Damaged lines are ignored.
	Findings []error
	// ToRemove counts the files of removed segments and the directories of deleted partitions that
	// await their delayed removal.
	ToRemove int
}

// Stats returns the directory's current statistics.
func (d *Dir) Stats() DirStats {
	all := d.all()
	st := DirStats{
		Partitions: len(all), OpenSegments: int(d.open.Count()), Clean: d.wasClean,
		Findings: slices.Clone(d.findings), ToRemove: d.maintenance.removals.Len(),
		RestoredPartitions: d.restored.partitions, RestoredAppends: d.restored.appends,
	}
	for _, p := range all {
		if l := p.log.Load(); l != nil && !l.closed() {
			st.Open++
			if l.hasLateTransaction() {
				st.LateTransactions++
			}
		}
		if p.setAside.Load() != nil {
			st.SetAside++
		}
	}
	return st
}

// LoadProgress is how far Dir.Load has come.
type LoadProgress struct {
	Done, Total int
	// Topic and Partition identify the log that Load has just tried to open. Err is the error from
	// opening that log, or nil.
	Topic     string
	Partition int32
	Err       error
}

// Load opens all partitions, RecoveryThreads at a time. It sets aside a partition that fails to open,
// and stops early only if ctx ends or the Dir is closed. If progress is not nil, Load calls it after
// each partition. The calls do not overlap.
func (d *Dir) Load(ctx context.Context, progress func(LoadProgress)) error {
	all := d.all()
	var mu sync.Mutex
	done := 0
	waiting.ForEach(d.opts.RecoveryThreads, len(all), func(i int) {
		if ctx.Err() != nil || d.running.Err() != nil {
			return
		}
		p := all[i]
		_, err := p.open()
		mu.Lock()
		defer mu.Unlock()
		done++
		if progress != nil {
			progress(LoadProgress{Done: done, Total: len(all), Topic: p.topic, Partition: p.partition, Err: err})
		}
	})
	if done == len(all) {
		return nil
	}
	err := waiting.Err(ctx)
	if err == nil {
		err = ErrClosed
	}
	return fmt.Errorf("load %d of %d partitions: %w", done, len(all), err)
}

// PartitionFor returns the partition, from 0 to partitions-1, that Kafka's Java producer chooses for
// a key: the key's murmur2 hash without its sign bit, modulo the number of partitions. It returns -1
// if partitions is not positive. Adding partitions to a topic moves most keys.
//
// A nil key is hashed like an empty key. Kafka's producers instead spread records without a key over
// all partitions, so you may choose any partition for such a record.
func PartitionFor(key []byte, partitions int32) int32 {
	if partitions <= 0 {
		return -1
	}
	return int32(murmur2(key)&math.MaxInt32) % partitions
}

// murmur2 is the 32-bit MurmurHash2 with Kafka's seed (Utils.murmur2).
func murmur2(data []byte) uint32 {
	const seed, m = 0x9747b28c, 0x5bd1e995
	h := seed ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		k := binary.LittleEndian.Uint32(data) * m
		h = (h * m) ^ ((k ^ k>>24) * m)
	}
	if len(data) > 0 {
		var tail [4]byte
		copy(tail[:], data)
		h = (h ^ binary.LittleEndian.Uint32(tail[:])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
