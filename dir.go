package seglog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/deletions"
	"github.com/seglog/seglog/internal/handles"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/topicconfig"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/segment"
)

// Dir is a log directory: the partitions of many topics, laid out as a Kafka broker's.
// It opens its logs on demand, limits their open files, maintains them and closes them.
// All methods may be called from any goroutine.
//
//   - Get a log: [Dir.EnsurePartition], [Dir.Partition], [Dir.CreatePartition], [Dir.Load].
//   - List: [Dir.Topics], [Dir.Partitions], [Dir.Leftovers], [Dir.Refresh].
//   - Read settings: [Dir.TopicOptions], [Dir.TopicProperties], [Dir.TopicSettings].
//   - Change settings: [Dir.AlterTopic] and [Dir.SetTopicOptions] until Close,
//     [Dir.StoreTopicSettings] for good.
//   - Make smaller: [Dir.DeletePartition], [Dir.Maintain], [Dir.Clean].
//   - Operate: [Dir.Stats], [Dir.CleanerStats], [Dir.CheckFiles], [Dir.KeepSynced],
//     [Dir.Close].
//   - Outlive the disk: [Dir.Backup], [Dir.Ship], [Dir.RemoteStats].
type Dir struct {
	path string
	opts DirOptions // resolved

	// Lock order: a step of maintenance, topics, partition.mu, a log's own locks, checkpoints,
	// mu. The cleaner's turn also comes before a log's locks, and is never held together with
	// the first three. The holder of open.Closing may wait for a lock of a log or a segment, so
	// hold neither when you wait for it.
	mu struct {
		sync.RWMutex
		partitions map[topicPartition]*partition
		sorted     []*partition   // of partitions; nil after a change
		perTopic   map[string]int // counts partitions
		perFolded  map[string]int // the same, by the topic in lower case
		revision   int64
		others     []PartitionInfo
		closed     bool
		// doubtful is set while the deletion of a partition is not known to be durable.
		doubtful bool
	}
	// ending is the state of Close; err is its result.
	ending struct {
		sync.Once
		err error
	}

	checkpoints checkpoints
	maintenance maintenance
	cleaner     *Cleaner
	topics      *topicconfig.Set[Options]
	journal     *journal.Journal // nil without DirOptions.Journal
	deletions   *deletions.List
	serial      atomic.Int64 // of the newest partition

	places   *segment.Places
	open     handles.Dir
	unsynced syncQueue
	remote   dirShipping

	lock        io.Closer
	wasClean    bool  // the clean-shutdown marker existed at the open
	brokerEpoch int64 // from that marker, or -1
	findings    []error
	metadata    *brokermeta.Metadata // nil unless a broker has left it

	stop       context.CancelCauseFunc
	running    context.Context // ends with Close
	background sync.WaitGroup
	working    sync.WaitGroup // calls that Close waits for; see begin
}

// OpenDir opens a log directory, and creates it if needed. It may be that of a stopped
// Kafka broker, which can use it again after Close. ErrLocked means that a broker, another
// Dir or a Log is writing there; DirOptions.ReadOnly opens it anyway.
//
// OpenDir only lists the partitions, so the size of the logs does not matter. After a crash
// it recovers them in the background, or on first use. A log that cannot be opened is set
// aside, and the others work.
func OpenDir(path string, opts DirOptions) (*Dir, error) {
	d, err := openDir(path, opts)
	if err != nil {
		return nil, fmt.Errorf("open log directory %s: %w", path, err)
	}
	return d, nil
}

func openDir(path string, opts DirOptions) (*Dir, error) {
	given := opts.Log
	opts, err := opts.resolve()
	if err != nil {
		return nil, err
	}
	if path, err = vfs.Abs(opts.FS, filepath.Clean(path)); err != nil {
		return nil, err
	}
	d := &Dir{path: path, opts: opts, places: newPositionCache(opts.LookupBytes, opts.MaxOpenSegments), brokerEpoch: -1}
	d.mu.partitions, d.mu.perTopic, d.mu.perFolded = map[topicPartition]*partition{}, map[string]int{}, map[string]int{}
	vfs.OnShortage(d, func(d *Dir, flush bool) { d.open.GiveUp(flush) })
	d.unsynced.added = make(chan struct{}, 1)
	d.deletions = deletions.New(opts.FS, path)
	d.initMaintenance()
	if d.cleaner, err = d.newCleaner(); err != nil {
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
	if d.lock, err = opts.FS.Lock(d.file(layout.LockFileName), vfs.Exclusive); err != nil {
		return nil, err
	}
	if err := d.start(given); err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	if err := d.startShipping(); err != nil {
		_ = d.Close() // it meets the same error
		return nil, err
	}
	return d, nil
}

func (d *Dir) file(name string) string { return filepath.Join(d.path, name) }

// checkDirectory refuses the directory of a partition, and a backup.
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
func (d *Dir) start(given Options) error {
	if err := d.claimStore(); err != nil {
		return err
	}
	if err := d.identify(); err != nil {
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
	if err := d.loadDeletions(); err != nil {
		return err
	}
	if err := d.adoptSettings(given); err != nil {
		return err
	}
	d.startMaintenance()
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

// identify checks meta.properties against DirOptions.Identity, or writes it. Nothing else here
// depends on its content.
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

// reserved reports whether id is one of the 100 that Kafka never assigns to a directory
// (DirectoryId.reserved). The first of them means "unassigned".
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

// Path is the path of the directory, an absolute one.
func (d *Dir) Path() string { return d.path }

// begin returns an error after Close. Otherwise Close waits until the caller calls working.Done.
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
	if errors.Is(err, ErrPartitionExists) { // another goroutine was faster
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

// Close stops maintenance, closes all logs, writes the checkpoints and releases the
// directory. If all logs are sound it marks the shutdown as clean, so the next broker or Dir
// needs no recovery. Later calls return the result of the first.
//
// Unless ManualMaintenance is set, Close first applies the retention that you have set, and
// opens the logs for that. It never applies the default of 7 days. It also
// spends up to 5 seconds compacting logs of up to 256 MiB that were appended to and are due.
//
// With a remote store, Close ships the rest. ErrNotShipped means that this has failed: the directory
// is closed all the same, and the next OpenDir catches up.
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
	errs := d.closeLogs()
	if d.opts.ReadOnly {
		return d.closed(errs)
	}
	errs = append(errs, d.journal.Close(), d.writeCheckpoints())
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
	all := d.all()
	errs := make([]error, len(all))
	inParallel(d.opts.RecoveryThreads, len(all), func(i int) {
		p := all[i]
		p.mu.Lock()
		defer p.mu.Unlock()
		if l := p.log.Load(); l != nil {
			errs[i] = l.close()
		}
	})
	return errs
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

// inParallel calls do for 0 to n-1, a few at a time, and returns when all have
// returned.
func inParallel(limit, n int, do func(i int)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(limit, n) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(i)
			}
		})
	}
	wg.Wait()
}
