package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/dir/groupholds"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the state of a partition, its creation and opening, and the services that its log gets from the Dir.

type topicPartition struct {
	topic     string
	partition int32
}

func (tp topicPartition) compare(other topicPartition) int {
	return cmp.Or(strings.Compare(tp.topic, other.topic), cmp.Compare(tp.partition, other.partition))
}

func (tp topicPartition) String() string { return fmt.Sprintf("%s-%d", tp.topic, tp.partition) }

// partition is a live partition of a Dir, opened or not.
type partition struct {
	topicPartition
	dir  *Dir
	path string

	serial  int64
	phase   atomic.Int32             // see setPhase
	topicID atomic.Pointer[[16]byte] // nil until partition.metadata was read

	mu   sync.Mutex          // held while the log is opened, closed or deleted
	log  atomic.Pointer[Log] // the most recently opened log; written under mu
	gone bool                // deleted, or its creation failed; guarded by mu

	// online is not nil while a repair keeps the log closed, and is closed at the end of the repair. It is
	// guarded by mu.
	online chan struct{}

	// setAside holds the reason why the log cannot be opened, or nil. It is written under mu, or by
	// the repair that has taken the partition offline.
	setAside atomic.Pointer[setAside]

	checkpointed *checkpoints.Partition
	brokerClosed bool // the last writer shut down cleanly; guarded by mu

	rewinds rewound.Tracker

	groups groupholds.Holds

	unlisted  bool // it comes from lostPartition
	discarded bool // the partition was deleted while its directory was absent; set when the Dir is opened

	lastFlush time.Time // guarded by maintenance

	warnedLimit int64 // see warnOfLargeSegments; guarded by maintenance
}

func numbersOf(parts []*partition) []int32 {
	numbers := make([]int32, len(parts))
	for i, p := range parts {
		numbers[i] = p.partition
	}
	return numbers
}

type setAside struct {
	err error
	at  time.Time
}

// The phases of a partition, as a shipment sees them.
const phaseLive, phaseDeleting, phaseAbsent = shipment.Live, shipment.Deleting, shipment.Absent

// setPhase lets a backup capture the Dir without taking p.mu. A creation or deletion holds that lock
// while it removes committed offsets, which under RemoteOptions.Sync waits for a shipment.
func (p *partition) setPhase(phase int32) {
	p.phase.Store(phase)
	p.dir.phaseChanges.Add(1)
}

func (d *Dir) newPartition(tp topicPartition) *partition {
	p := &partition{topicPartition: tp, dir: d, path: d.file(tp.String()), serial: d.serial.Add(1)}
	p.checkpointed = checkpoints.NewPartition(tp.topic, tp.partition, p.checkpointedLog)
	p.groups.Partition = heldPartition{p}
	return p
}

// foundPartition returns a partition that is older than the Dir, with what the last writer has recorded of it.
func (d *Dir) foundPartition(tp topicPartition) *partition {
	p := d.newPartition(tp)
	p.brokerClosed = d.wasClean
	d.checkpoints.Fill(p.checkpointed)
	return p
}

// Partition returns the log of a partition, or ErrNoPartition. The first call opens the log, and
// later calls return the same *Log. You can keep using it until the Dir is closed, the partition is
// deleted, or Repair or Reindex closes it; see ErrOffline.
//
// A damaged log is set aside: every call returns the same error until you call Repair. After
// any other error, the next call tries to open the log again. To recover a log that returns
// ErrFailed, close the log and call Partition again.
func (d *Dir) Partition(topic string, n int32) (*Log, error) {
	return give(d.Hooks().Partition(topic, n))
}

// give records that a log goes to the program, so that an operator's command does not close it.
func give(l *Log, err error) (*Log, error) {
	if err == nil && !l.given.Load() {
		l.given.Store(true)
	}
	return l, err
}

// Partition is Dir.Partition for seglog's own code; see RefuseGiven.
func (d dirHooks) Partition(topic string, n int32) (*Log, error) {
	p, err := d.partition(topicPartition{topic, n})
	if err == nil {
		var l *Log
		if l, err = p.open(); err == nil {
			return l, nil
		}
	} else if errors.Is(err, ErrNoPartition) {
		err = d.noPartition(topicPartition{topic, n})
	}
	return nil, fmt.Errorf("partition %.300s-%d: %w", topic, n, err)
}

func (d *Dir) partition(tp topicPartition) (*partition, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.mu.closed {
		return nil, ErrClosed
	}
	if p := d.mu.partitions[tp]; p != nil {
		return p, nil
	}
	return nil, ErrNoPartition
}

// open returns the log, and opens it if needed.
func (p *partition) open() (*Log, error) {
	if l := p.log.Load(); l != nil && !l.closed() {
		return l, nil
	}
	if err := p.dir.begin(); err != nil {
		return nil, err
	}
	defer p.dir.working.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone {
		return nil, ErrNoPartition
	}
	return p.openLocked(p.dir.TopicOptions(p.topic))
}

func (p *partition) openLocked(opts Options) (*Log, error) {
	if l := p.log.Load(); l != nil && !l.closed() {
		return l, nil
	}
	if p.online != nil {
		return nil, ErrOffline
	}
	if aside := p.setAside.Load(); aside != nil && isDamage(aside.err) && !opts.ReadOnly {
		return nil, aside.err
	}
	if err := p.dir.roster.Check(p.forRoster()); err != nil {
		p.put(err)
		return nil, err
	}
	l, err := p.openLog(opts)
	p.brokerClosed = false // from now on the log's own state file decides
	if p.deletedMeanwhile(err) {
		return nil, fmt.Errorf("%w: %w", ErrNoPartition, err)
	}
	if err != nil {
		p.put(err)
		return nil, err
	}
	p.adopt(l)
	if p.dir.roster.IsOutdated(p.name()) {
		_ = p.dir.recordCreated([]*partition{p}, p.readTopicID()) // Close writes the entry too
	}
	p.dir.closeExcessFiles(true)
	p.dir.maintenance.flushMayBeDue(l.settings().FlushInterval)
	return l, nil
}

// adopt makes a reopened log the partition's log. It, Log.succeed and openLog pass state from one Log to the next.
// What must also outlive the process, such as a producer's recent batches, is in the log's files.
func (p *partition) adopt(l *Log) {
	if before, known := p.checkpointed.HighWatermark(); known && l.opts.Replicated && !l.opts.ReadOnly {
		// Restore the previous high watermark, as a broker does from its checkpoint.
		l.SetHighWatermark(min(before, l.writes.End()))
	}
	if earlier := p.log.Load(); earlier != nil {
		l.succeed(earlier)
	}
	p.setAside.Store(nil)
	p.log.Store(l)
}

// put sets the partition aside.
func (p *partition) put(cause error) {
	before := p.setAside.Swap(&setAside{cause, time.Now()})
	if before != nil && before.err.Error() == cause.Error() {
		return // already reported
	}
	condition.Covered.Error(p.dir.logger(), "partition set aside", "topic", p.topic, "partition", p.partition, "cause", cause)
	if f := p.dir.opts.Events.SetAside; f != nil {
		f(p.topic, p.partition, cause)
	}
}

// openForMaintenance returns the log, or nil if it cannot be opened. It returns no error, because the
// failure is reported when the partition is set aside. A set-aside partition is retried after
// retryAside. A damaged partition is never retried.
func (p *partition) openForMaintenance() *Log {
	if aside := p.setAside.Load(); aside != nil && (isDamage(aside.err) || time.Since(aside.at) < retryAside) {
		return nil
	}
	l, _ := p.open()
	return l
}

// isDamage reports whether err, from opening a log, is permanent, so that a retry would fail too.
func isDamage(err error) bool {
	return errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotALog)
}

func (d *Dir) drop(p *partition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.mu.partitions, p.topicPartition)
	d.countLocked(p.topic, -1)
}

func (d *Dir) countLocked(topic string, added int) {
	d.mu.perTopic[topic] += added
	if d.mu.perTopic[topic] == 0 {
		delete(d.mu.perTopic, topic)
	}
	folded := strings.ToLower(topic)
	d.mu.perFolded[folded] += added
	if d.mu.perFolded[folded] == 0 {
		delete(d.mu.perFolded, folded)
	}
	d.mu.sorted = nil
	d.mu.revision++
}

func (d *Dir) hasTopic(topic string) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.mu.perTopic[topic] > 0
}

const (
	// manyPartitions is the number of partitions from which a change of all of them shares its syncs.
	manyPartitions = 32
	// sharedWorkers is how many partitions are then changed at a time. unsharedWorkers is that number for a
	// file system that syncs each file by itself.
	sharedWorkers, unsharedWorkers = 1024, 16
	// workerFiles keeps the workers well within the limit of descriptors, of which each takes up to six.
	workerFiles = 32
	// workerAddressSpace is for a worker's two indexes, and for the stack and the C heap of a thread that waits for the disk.
	workerAddressSpace = 256 << 20
)

// forEach calls the function `do` for the partitions concurrently. If there are many, the syncs in their
// directories are shared, as are those of the directories in `also`.
func (d *Dir) forEach(parts []*partition, do func(p *partition) error, also ...string) []error {
	workers := d.opts.RecoveryThreads
	var group *vfs.SyncGroup
	if len(parts) >= manyPartitions && !d.opts.ReadOnly {
		most := unsharedWorkers
		if group = vfs.NewSyncGroup(d.opts.FS, d.path); group != nil {
			most = sharedWorkers
		}
		most = int(min(int64(most), vfs.AddressLimit()/workerAddressSpace))
		workers = max(workers, min(most, d.opts.MaxOpenSegments, vfs.FileLimit()/workerFiles))
	}
	defer group.Close()
	for _, dir := range also {
		defer group.Share(dir)()
	}
	errs := make([]error, len(parts))
	var left atomic.Int64
	left.Store(int64(len(parts)))
	group.AddWorkers(min(workers, len(parts)))
	waiting.ForEach(workers, len(parts), func(i int) {
		defer group.Share(parts[i].path)()
		if errs[i] = do(parts[i]); left.Add(-1) < int64(workers) {
			group.AddWorkers(-1)
		}
	})
	return errs
}

// Revision returns a counter that increases by one for each partition that is added or removed, and
// by more at a Refresh. While the counter is unchanged, you need not list the partitions again.
func (d dirHooks) Revision() int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.mu.revision
}

// openLog opens the partition's log, with the partition as its dirServices.
func (p *partition) openLog(opts Options) (*Log, error) {
	returned, err := p.dir.roster.HasReturned(p.name())
	if returned {
		err = p.dir.ledger().RecordLoss(p.String(), 0)
	}
	if returned && err == nil { // the checkpoints describe the log that had taken its place
		err = errors.Join(p.LowerEnd(0, 0), p.LowerStart(0))
	}
	if err != nil {
		return nil, err
	}
	l := newLog(p.path, opts)
	l.owner, l.files.Host = p, p
	l.places = p.dir.places
	l.opened.Join(&p.dir.open, p.onLog((*Log).park), p.onLog((*Log).giveUpFiles))
	p.dir.remote.attach(l)
	l.files.Ships, l.files.Thorough = p.dir.remote.ships, p.dir.remote.backsUp
	listed := p.dir.roster.Get(p.name())
	l.tiers.replaces = listed.Unshipped()
	l.files.Existed = !p.dir.roster.IsCopied() && (listed.Exists() || p.wasLost())
	l.live = p.dir.topics.Live(p.topic)
	// A program that opens the target of a link would not find the journal.
	if j := p.dir.journal; j != nil && (p.dir.opts.Journal || !logfiles.Linked(opts.FS, p.path)) {
		l.sync.journal = j.Stream(p.path, func() error { return l.syncTo(l.writes.End()) }, l.checkExists)
	}
	l, err = l.open()
	if err != nil {
		return nil, err
	}
	if err := p.announceRewinds(false); err != nil {
		return nil, errors.Join(err, l.close())
	}
	if err := p.rewinds.Attach(tracked{l}); err != nil {
		return nil, errors.Join(err, l.close())
	}
	if earlier := p.log.Load(); earlier != nil { // recovery may have shortened the log, but changes no record
		l.writes.SetShipped(min(earlier.writes.Shipped(), l.writes.End()))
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
func (p *partition) DirectoryLock() *vfs.HeldLock    { return p.dir.lock }
func (p *partition) BrokerClosed() bool              { return p.brokerClosed }
func (p *partition) IsBrokers() bool                 { return p.dir.roster.IsBrokers() }
func (p *partition) closeExcessFiles(wait bool) bool { return p.dir.closeExcessFiles(wait) }
func (p *partition) freeSpace() bool                 { return p.dir.freeSpace() }

func (p *partition) BrokerMetadata() *brokermeta.Metadata { return p.dir.metadata }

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

// removeDeletedPartitions ends the delay for the deleted partitions of all topics, since no erasure can name those. It
// returns the time of the last deletion.
func (p *partition) removeDeletedPartitions() (time.Time, error) {
	p.dir.mu.RLock()
	last := p.dir.mu.lastDeletion
	p.dir.mu.RUnlock()
	return last, p.dir.maintenance.removals.RemoveDirsNow()
}

func (p *partition) brokerMetadata() *brokermeta.Metadata { return p.dir.metadata }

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

// replicaChanged calls DirEvents.ReplicaChanged if the partition has replicas on other nodes, and
// returns the ids of those nodes.
func (p *partition) replicaChanged() []int32 {
	others := p.dir.metadata.OtherReplicas(p.topic, p.partition)
	if f := p.dir.opts.Events.ReplicaChanged; f != nil && len(others) > 0 {
		f(p.topic, p.partition, others)
	}
	return others
}

// CreateOptions are choices for CreatePartition. nil means none.
type CreateOptions struct {
	// TopicID is written to partition.metadata, unless it is zero. A broker in KRaft mode requires a
	// topic id, which must be the same in all partitions of a topic.
	TopicID [16]byte
}

// CreatePartition creates an empty partition and opens it. It returns ErrPartitionExists if the
// partition already exists. On success the new partition is durable.
//
// It refuses one of [Dir.LostPartitions], because its offsets would be used again.
func (d *Dir) CreatePartition(topic string, n int32, opts *CreateOptions) (*Log, error) {
	return give(d.Hooks().CreatePartition(topic, n, opts))
}

// CreatePartition is Dir.CreatePartition for seglog's own code; see RefuseGiven.
func (d dirHooks) CreatePartition(topic string, n int32, opts *CreateOptions) (*Log, error) {
	parts, err := d.create(topic, []int32{n}, opts)
	if err != nil {
		return nil, fmt.Errorf("create partition %.300s-%d: %w", topic, n, err)
	}
	return parts[0].log.Load(), nil
}

// CreatePartitions is like CreatePartition for several partitions of a topic. It is much faster for many
// partitions, because they share their syncs. If the Dir has one of the partitions already, nothing is
// created. After another error, or a crash, any of the partitions may exist.
func (d *Dir) CreatePartitions(topic string, partitions []int32, opts *CreateOptions) error {
	if _, err := d.create(topic, partitions, opts); err != nil {
		return fmt.Errorf("create partitions of %.300s: %w", topic, err)
	}
	return nil
}

func (d *Dir) create(topic string, numbers []int32, opts *CreateOptions) ([]*partition, error) {
	for _, n := range numbers {
		name, err := layout.Dir{Topic: topic, Partition: n}.Name()
		switch {
		case err != nil:
			return nil, err
		case d.opts.ReadOnly:
			return nil, ErrReadOnly
		case layout.ReservedDir(name):
			return nil, fmt.Errorf("%w: Kafka reserves the name", ErrPartitionExists)
		case d.roster.IsLost(topicPartition{topic, n}.name()):
			return nil, logfiles.AbsenceError(d.file(name))
		}
	}
	if err := d.begin(); err != nil {
		return nil, err
	}
	defer d.working.Done()
	id := cmp.Or(opts, &CreateOptions{}).TopicID
	if brokermeta.IsInternal(topic) {
		d.reserve.Release()
		id = cmp.Or(d.roster.LostTopicID(topic), id) // or the lost directories would be refused when they are put back
	}
	parts, err := d.register(topic, numbers, id)
	if err == nil {
		err = d.clearNames(topic, parts, id)
	}
	if err != nil {
		for _, p := range parts {
			p.abandonLocked()
			p.mu.Unlock()
		}
		return nil, err
	}
	var failed atomic.Pointer[error]
	d.forEach(parts, func(p *partition) error {
		defer p.mu.Unlock()
		if failed.Load() != nil {
			p.abandonLocked()
		} else if err := p.createLocked(); err != nil {
			failed.CompareAndSwap(nil, &err)
		}
		return nil
	}, d.path)
	recordErr := d.recordCreated(parts, id)
	if recordErr == nil && d.roster.IsBrokers() { // there the checkpoints tell a lost partition from a deleted one
		recordErr = d.writeCheckpoint(checkpoints.HighWatermark)
	}
	if err := failed.Load(); err != nil {
		return nil, *err
	}
	return parts, recordErr
}

// register adds absent partitions to the Dir. It returns them locked, also after an error.
func (d *Dir) register(topic string, numbers []int32, id [16]byte) (parts []*partition, err error) {
	ignoresCase := d.opts.FS.IgnoresCase(d.file(layout.LockFileName))
	for _, n := range numbers {
		p := d.newPartition(topicPartition{topic, n})
		p.topicID.Store(&id) // before anyone can list p
		p.setPhase(phaseAbsent)
		p.mu.Lock()
		if err := d.add(p, ignoresCase); err != nil {
			p.mu.Unlock()
			return parts, err
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// add registers p, so that no other goroutine creates it.
func (d *Dir) add(p *partition, ignoresCase bool) error {
	if !filepath.IsLocal(p.String()) { // Windows reserves device names, as in aux.events-0
		return &layout.NameError{Name: p.topic, Rule: layout.RuleTopicDevice}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.partitions[p.topicPartition] != nil {
		return ErrPartitionExists
	}
	if ignoresCase && d.mu.perFolded[strings.ToLower(p.topic)] > d.mu.perTopic[p.topic] {
		return &layout.NameError{Name: p.topic, Rule: layout.RuleTopicCase}
	}
	d.mu.partitions[p.topicPartition] = p
	d.countLocked(p.topic, 1)
	return nil
}

// clearNames ensures that new partitions inherit nothing from earlier partitions with their names. It may
// wait for a shipment, so all partitions must still be in phaseAbsent.
func (d *Dir) clearNames(topic string, parts []*partition, id [16]byte) error {
	for _, p := range parts {
		if _, err := d.opts.FS.Stat(p.path); err == nil {
			return cmp.Or(logfiles.RefuseDeleted(d.opts.FS, p.path), fmt.Errorf("%w: directory %s", ErrPartitionExists, p.path))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := d.roster.BeforeCreation(namesOf(parts), id); err != nil {
		return err
	}
	// Old checkpoint lines would be applied to the new partitions after a crash.
	if err := d.forget(parts); err != nil {
		return err
	}
	if err := d.rewindShareGroups(parts); err != nil {
		return err
	}
	return d.deletions.Creating(topic, numbersOf(parts))
}

// abandonLocked takes back the registration of a partition that has no directory.
func (p *partition) abandonLocked() {
	p.gone = true
	p.dir.drop(p)
}

func (p *partition) createLocked() error {
	l, err := p.createLog()
	if err == nil {
		p.log.Store(l)
		p.dir.closeExcessFiles(true)
		p.dir.maintenance.flushMayBeDue(l.settings().FlushInterval)
		return nil
	}
	err = errors.Join(err, vfs.RemoveTree(p.dir.opts.FS, p.path))
	if _, serr := p.dir.opts.FS.Stat(p.path); errors.Is(serr, fs.ErrNotExist) {
		p.abandonLocked()
	} else {
		p.put(err) // partly created: a later Partition call may complete it
	}
	return err
}

func (p *partition) createLog() (*Log, error) {
	fsys := p.dir.opts.FS
	p.setPhase(phaseLive)
	if err := p.admitBytes(newPartitionBytes); err != nil {
		return nil, err
	}
	first := p.dir.file(topicPartition{p.topic, 0}.String())
	if err := vfs.MakeDirectory(vfs.Like(fsys, first), p.path); err != nil {
		return nil, err
	}
	if id := *p.topicID.Load(); id != [16]byte{} {
		m := checkpoint.PartitionMetadata{TopicID: id}
		if err := checkpoint.WritePartitionMetadata(fsys, filepath.Join(p.path, layout.PartitionMetadataName), m); err != nil {
			return nil, err
		}
	}
	return p.openLog(p.dir.TopicOptions(p.topic))
}
