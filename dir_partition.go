package seglog

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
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
	"github.com/seglog/seglog/internal/deletions"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
)

// This file has the life of a partition: creation, opening, deletion, and the services that its log gets from
// the Dir.

type topicPartition struct {
	topic     string
	partition int32
}

func (tp topicPartition) compare(other topicPartition) int {
	if c := strings.Compare(tp.topic, other.topic); c != 0 {
		return c
	}
	return int(int64(tp.partition) - int64(other.partition))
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

	// The fields `given` and highWatermark hold the checkpointed values from when the Dir was opened.
	// Once the log has been opened, the log's own state supersedes them.
	given         checkpoint.State
	highWatermark int64 // -1 if there is none
	brokerClosed  bool  // the last writer shut down cleanly; guarded by mu

	discarded bool // the partition was deleted while its directory was absent; set when the Dir is opened

	warned    bool      // the default retention warning was given; guarded by maintenance
	lastFlush time.Time // guarded by maintenance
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

// The phases of a partition, as a backup sees them.
const (
	phaseLive     int32 = iota
	phaseDeleting       // the log is closed or closing, and its directory is still in place
	phaseAbsent         // the directory is not created yet, or has been renamed for removal
)

// setPhase lets a backup capture the Dir without taking p.mu. A creation or deletion holds that lock
// while it removes committed offsets, which under RemoteOptions.Sync waits for a shipment.
func (p *partition) setPhase(phase int32) {
	p.phase.Store(phase)
	p.dir.phaseChanges.Add(1)
}

func (d *Dir) newPartition(tp topicPartition) *partition {
	return &partition{
		topicPartition: tp, dir: d, path: d.file(tp.String()), serial: d.serial.Add(1),
		given: checkpoint.State{RecoveryPoint: math.MaxInt64}, highWatermark: -1,
	}
}

// Partition returns the log of a partition, or ErrNoPartition. The first call opens the log, and
// later calls return the same *Log. You can keep using the log until the Dir is closed.
//
// A damaged log is set aside: every call returns the same error until you call Repair. After
// any other error, the next call tries to open the log again. To recover a log that returns
// ErrFailed, close the log and call Partition again.
func (d *Dir) Partition(topic string, n int32) (*Log, error) {
	p, err := d.partition(topicPartition{topic, n})
	if err == nil {
		var l *Log
		if l, err = p.open(); err == nil {
			return l, nil
		}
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
	if err := p.checkExpected(); err != nil {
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
	p.dir.closeExcessFiles(true)
	p.dir.maintenance.flushMayBeDue(l.settings().FlushInterval)
	return l, nil
}

// adopt makes a reopened log the partition's log. It is the one place where state passes from one Log to the next.
// What must also outlive the process, such as a producer's recent batches, is in the log's files.
func (p *partition) adopt(l *Log) {
	if before, known := highWatermark(p); known && l.opts.Replicated && !l.opts.ReadOnly {
		// Restore the previous high watermark, as a broker does from its checkpoint.
		l.SetHighWatermark(min(before, l.end.Load()))
	}
	if earlier := p.log.Load(); earlier != nil {
		l.holds = earlier.holds
		l.shipping.overtaken.Store(earlier.shipping.overtaken.Load())
		l.append.Lock()
		l.append.lastStamp = earlier.append.lastStamp
		l.append.Unlock()
		if l.end.Load() < earlier.end.Load() { // other records may get the offsets that callers wait for
			earlier.life.resumes.Store(false)
		}
		earlier.settled.Lock()
		l.settled.Lock()
		l.shipping.ordered = min(earlier.shipping.ordered, l.end.Load())
		l.settled.Unlock()
		earlier.life.next.Store(l)
		earlier.settled.Unlock()
		earlier.arrivals.announce()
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
	p.dir.logger().Error("partition set aside", "topic", p.topic, "partition", p.partition, "cause", cause)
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

// CreateOptions are choices for CreatePartition. nil means none.
type CreateOptions struct {
	// TopicID is written to partition.metadata, unless it is zero. A broker in KRaft mode requires a
	// topic id, which must be the same in all partitions of a topic.
	TopicID [16]byte
}

// CreatePartition creates an empty partition and opens it. It returns ErrPartitionExists if the
// partition already exists. On success the new partition is durable.
func (d *Dir) CreatePartition(topic string, n int32, opts *CreateOptions) (*Log, error) {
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
		}
	}
	if err := d.begin(); err != nil {
		return nil, err
	}
	defer d.working.Done()
	if brokermeta.IsInternal(topic) {
		d.reserve.Release()
	}
	parts, err := d.register(topic, numbers, cmp.Or(opts, &CreateOptions{}).TopicID)
	if err == nil {
		err = d.clearNames(topic, parts)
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
	recordErr := d.recordCreated(parts, cmp.Or(opts, &CreateOptions{}).TopicID)
	if err := failed.Load(); err != nil {
		return nil, *err
	}
	return parts, recordErr
}

// register adds absent partitions to the Dir. It returns them locked, also after an error.
func (d *Dir) register(topic string, numbers []int32, id [16]byte) (parts []*partition, err error) {
	ignoresCase := vfs.IgnoresCase(d.opts.FS, d.file(layout.LockFileName))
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
func (d *Dir) clearNames(topic string, parts []*partition) error {
	for _, p := range parts {
		if _, err := d.opts.FS.Stat(p.path); err == nil {
			return fmt.Errorf("%w: directory %s", ErrPartitionExists, p.path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := d.remote.expected.Flush(); err != nil { // the file may still have the ids of deleted partitions
		return err
	}
	// Old checkpoint lines would be applied to the new partitions after a crash.
	if err := d.forget(parts); err != nil {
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
	if err := vfs.MakeDirectory(fsys, p.path); err != nil {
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

// DeletePartition deletes a partition as Kafka does: it closes the log and renames the partition's
// directory. Maintenance removes that directory after DirOptions.Log.FileDeleteDelay
// (file.delete.delay.ms). A partition that was set aside can be deleted too. The offsets that
// consumer groups have committed for the partition in this Dir are removed.
func (d *Dir) DeletePartition(topic string, n int32) error {
	if err := d.delete(topic, []int32{n}); err != nil {
		return fmt.Errorf("delete partition %.300s-%d: %w", topic, n, err)
	}
	return nil
}

// DeletePartitions is like DeletePartition for several partitions of a topic. It is much faster for many
// partitions, because they share their syncs, and the checkpoints are written once. If one of the
// partitions does not exist, nothing is deleted. After another error, the partitions with the lowest
// numbers may remain. After a crash, any of the partitions may remain.
func (d *Dir) DeletePartitions(topic string, partitions []int32) error {
	if err := d.delete(topic, partitions); err != nil {
		return fmt.Errorf("delete partitions of %.300s: %w", topic, err)
	}
	return nil
}

func (d *Dir) delete(topic string, numbers []int32) error {
	var parts []*partition
	for _, n := range slices.Compact(slices.Sorted(slices.Values(numbers))) { // sorted for the lock order
		p, err := d.partition(topicPartition{topic, n})
		if err != nil {
			return err
		}
		parts = append(parts, p)
	}
	if d.opts.ReadOnly {
		return ErrReadOnly
	}
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	d.reserve.Release()
	for _, p := range parts {
		p.lockOnline()
		defer p.mu.Unlock()
		if p.gone {
			return ErrNoPartition
		}
		// A shipment must not wait for p.mu, because this call may wait for the shipment.
		p.setPhase(phaseDeleting)
		defer func() {
			if !p.gone {
				p.setPhase(phaseLive)
			}
		}()
	}
	if len(parts) == 0 {
		return nil
	}
	return d.deleteLocked(topic, parts)
}

func (d *Dir) deleteLocked(topic string, parts []*partition) error {
	d.forEach(parts, func(p *partition) error {
		if l := p.log.Load(); l != nil {
			l.close() // ignore the error: the data is about to be deleted
		}
		return nil
	})
	var leftovers []PartitionInfo
	kept := len(parts)
	relist, err := d.recordDeleted(parts)
	undo := func([]int32) {}
	if err == nil {
		undo, err = d.noteDeletion(topic, parts)
	}
	for err == nil && kept > 0 {
		var leftover PartitionInfo
		if leftover, err = parts[kept-1].renameLocked(); err != nil {
			undo(numbersOf(parts[:kept]))
		} else {
			leftovers, kept = append(leftovers, leftover), kept-1
		}
	}
	relist(parts[:kept])
	if len(leftovers) == 0 {
		return err
	}
	return errors.Join(err, d.finishDeletion(topic, parts[kept:], leftovers))
}

// renameLocked gives the partition's directory the name of a deleted partition.
func (p *partition) renameLocked() (PartitionInfo, error) {
	var id [16]byte
	rand.Read(id[:])
	name, err := layout.Dir{Topic: p.topic, Partition: p.partition, State: layout.Deleted, ID: hex.EncodeToString(id[:])}.Name()
	if err != nil {
		return PartitionInfo{}, err
	}
	if err := p.dir.opts.FS.Rename(p.path, p.dir.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return PartitionInfo{}, err
	}
	p.gone = true
	p.setPhase(phaseAbsent)
	return PartitionInfo{Topic: p.topic, Partition: p.partition, Name: name, State: PartitionDeleted}, nil
}

// finishDeletion makes the renames durable, and removes all that refers to the partitions.
func (d *Dir) finishDeletion(topic string, parts []*partition, leftovers []PartitionInfo) error {
	err := d.opts.FS.SyncDir(d.path)
	d.report(forgetOffsets, d.deletions.Deleted(topic, numbersOf(parts)))
	for _, p := range slices.Backward(parts) {
		d.drop(p)
	}
	d.mu.Lock()
	d.mu.doubtful = d.mu.doubtful || err != nil
	d.mu.others = append(d.mu.others, leftovers...)
	d.mu.Unlock()
	for _, leftover := range leftovers {
		d.maintenance.removals.AddDir(d.opts.Log.FileDeleteDelay, d.file(leftover.Name))
	}
	// Kafka rewrites the checkpoints now too.
	return errors.Join(err, d.forget(parts))
}

// Incarnation distinguishes a partition from earlier, deleted partitions with the same name.
type Incarnation struct {
	// TopicID is the id in partition.metadata, or zero.
	TopicID [16]byte
	// Serial changes when the partition is deleted and created again. Serial numbers are valid only
	// until the Dir is closed. Serial is 0 if the partition does not exist.
	Serial int64
	// DeletedAt is when an earlier partition of this name was deleted, in milliseconds since the Unix
	// epoch. It becomes 0 once the offsets committed to that partition have been removed. To find out
	// whether a commit preceded the deletion, use Outdates.
	DeletedAt int64

	deleted *deletions.Moment
}

// Outdates reports whether an offset commit was made to an earlier partition of this name. The
// arguments partition and offset locate the commit's record in __consumer_offsets, and timestamp is
// the commit time. Outdates compares offsets. It compares timestamps only if the directory has stored
// nothing but the time of the deletion.
func (in Incarnation) Outdates(partition int32, offset, timestamp int64) bool {
	return in.deleted.Follows(partition, offset, timestamp)
}

// Incarnation identifies a partition without opening its log.
func (d *Dir) Incarnation(topic string, n int32) Incarnation {
	in := Incarnation{deleted: d.deletions.At(deletions.Partition{Topic: topic, N: n})}
	if in.deleted != nil {
		in.DeletedAt = in.deleted.Time
	}
	if p, err := d.partition(topicPartition{topic, n}); err == nil {
		in.Serial, in.TopicID = p.serial, p.readTopicID()
	}
	return in
}

func (p *partition) readTopicID() [16]byte {
	if id := p.topicID.Load(); id != nil {
		return *id
	}
	m, err := checkpoint.ReadPartitionMetadata(p.dir.opts.FS, filepath.Join(p.path, layout.PartitionMetadataName))
	id := [16]byte(m.TopicID)
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, checkpoint.ErrCorrupt) {
		p.topicID.CompareAndSwap(nil, &id)
	}
	return id
}

// KeepOffsets registers a store of committed offsets with the Dir. A Dir
// has one store at a time; call the returned function to unregister the store.
//
// The Dir calls forget for each partition that it deletes. KeepOffsets also calls forget immediately
// for partitions that were deleted while no store was registered. If the argument `until` is
// math.MaxInt64, forget must remove all offsets of the partition. Otherwise `until` is
// Incarnation.DeletedAt, and forget must remove the commits for which Incarnation.Outdates is true.
// If forget fails, DirEvents.MaintenanceFailed gets the error, and the call is repeated when the next
// store registers.
func (d *Dir) KeepOffsets(forget func(topic string, partition int32, until int64) error) (release func()) {
	return d.KeepOffsetsInBulk(func(topic string, partitions []int32, until int64) error {
		var errs []error
		for _, n := range partitions {
			errs = append(errs, forget(topic, n, until))
		}
		return errors.Join(errs...)
	})
}

// KeepOffsetsInBulk is like KeepOffsets, but calls forget once for all the partitions of a topic that are
// deleted together. offsetslog.Open calls it.
func (d *Dir) KeepOffsetsInBulk(forget func(topic string, partitions []int32, until int64) error) (release func()) {
	if d.opts.ReadOnly {
		return func() {}
	}
	release, err := d.deletions.Attach(forget)
	d.report(forgetOffsets, err)
	return release
}

const forgetOffsets = "remove the committed offsets of a deleted partition"

func (d *Dir) has(p deletions.Partition) bool {
	_, err := d.partition(topicPartition{p.Topic, p.N})
	return err == nil
}

func (d *Dir) loadDeletions() error {
	d.deletions.Ends = d.offsetsEnds
	err := d.deletions.Load(d.has)
	if errors.Is(err, deletions.ErrDamaged) {
		d.findings = append(d.findings, err)
		return nil
	}
	return err
}

// offsetsEnds returns the log end of each partition of __consumer_offsets. It syncs those logs, so
// that no later commit can get an offset below the returned end. For a log that cannot be opened it
// returns math.MaxInt64, so all commits in that log count as older than the deletion.
func (d *Dir) offsetsEnds() deletions.Ends {
	ends := deletions.Ends{}
	for _, p := range d.all() {
		if p.topic != brokermeta.OffsetsTopic {
			continue
		}
		ends[p.partition] = math.MaxInt64
		if l, err := p.open(); err == nil {
			ends[p.partition] = l.end.Load()
			// The log reports a failure itself, and deleting must work on a full disk.
			_ = l.syncTo(ends[p.partition])
		}
	}
	return ends
}

// noteDeletion records the deletion before the partitions are renamed, so that their committed offsets
// cannot survive a crash. Call undo for the partitions that are not renamed.
func (d *Dir) noteDeletion(topic string, parts []*partition) (undo func(kept []int32), err error) {
	if topic == brokermeta.OffsetsTopic || !d.hasTopic(brokermeta.OffsetsTopic) {
		return func([]int32) {}, nil
	}
	return d.deletions.Deleting(topic, numbersOf(parts))
}

// Revision returns a counter that increases by one for each partition that is added or removed, and
// by more at a Refresh. While the counter is unchanged, you need not list the partitions again.
func (d *Dir) Revision() int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.mu.revision
}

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
