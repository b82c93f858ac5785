package seglog

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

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

	// setAside holds the reason why the log cannot be opened, or nil. It is written under mu.
	setAside atomic.Pointer[setAside]

	// The fields `given` and highWatermark hold the checkpointed values from when the Dir was opened.
	// Once the log has been opened, the log's own state supersedes them.
	given         checkpoint.State
	highWatermark int64 // -1 if there is none
	brokerClosed  bool  // the last writer shut down cleanly; guarded by mu

	warned    bool      // the default retention warning was given; guarded by maintenance
	lastFlush time.Time // guarded by maintenance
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
// A damaged log is set aside: every call returns the same error until you open the Dir again. After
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
	if aside := p.setAside.Load(); aside != nil && isDamage(aside.err) && !opts.ReadOnly {
		return nil, aside.err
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
	if before, known := highWatermark(p); known && opts.Replicated && !opts.ReadOnly {
		// Restore the previous high watermark, as a broker does from its checkpoint.
		l.SetHighWatermark(min(before, l.end.Load()))
	}
	p.setAside.Store(nil)
	p.log.Store(l)
	p.dir.closeExcessFiles(true)
	p.dir.maintenance.flushMayBeDue(l.settings().FlushInterval)
	return l, nil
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

// CreateOptions are choices for CreatePartition. nil means none.
type CreateOptions struct {
	// TopicID is written to partition.metadata, unless it is zero. A broker in KRaft mode requires a
	// topic id, which must be the same in all partitions of a topic.
	TopicID [16]byte
}

// CreatePartition creates an empty partition and opens it. It returns ErrPartitionExists if the
// partition already exists. On success the new partition is durable.
func (d *Dir) CreatePartition(topic string, n int32, opts *CreateOptions) (*Log, error) {
	l, err := d.create(topicPartition{topic, n}, opts)
	if err != nil {
		return nil, fmt.Errorf("create partition %.300s-%d: %w", topic, n, err)
	}
	return l, nil
}

func (d *Dir) create(tp topicPartition, opts *CreateOptions) (*Log, error) {
	if _, err := (layout.Dir{Topic: tp.topic, Partition: tp.partition}).Name(); err != nil {
		return nil, err
	}
	if d.opts.ReadOnly {
		return nil, ErrReadOnly
	}
	if layout.ReservedDir(tp.String()) {
		return nil, fmt.Errorf("%w: Kafka reserves the name", ErrPartitionExists)
	}
	if err := d.begin(); err != nil {
		return nil, err
	}
	defer d.working.Done()
	p, id := d.newPartition(tp), cmp.Or(opts, &CreateOptions{}).TopicID
	p.topicID.Store(&id) // before anyone can list p
	p.setPhase(phaseAbsent)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := d.add(p); err != nil {
		return nil, err
	}
	l, err := p.createLocked(opts)
	if err == nil {
		return l, nil
	}
	if _, serr := d.opts.FS.Stat(p.path); errors.Is(serr, fs.ErrNotExist) || errors.Is(err, ErrPartitionExists) {
		p.gone = true
		d.drop(p)
	} else {
		p.setPhase(phaseLive)
		p.put(err) // partly created: a later Partition call may complete it
	}
	return nil, err
}

// add registers p, so that no other goroutine creates it.
func (d *Dir) add(p *partition) error {
	if !filepath.IsLocal(p.String()) { // Windows reserves device names, as in aux.events-0
		return &layout.NameError{Name: p.topic, Rule: layout.RuleTopicDevice}
	}
	ignoresCase := vfs.IgnoresCase(d.opts.FS, d.file(layout.LockFileName))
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

func (d *Dir) drop(p *partition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.mu.partitions, p.topicPartition)
	d.countLocked(p.topic, -1)
}

func (d *Dir) countLocked(topic string, added int) {
	if d.mu.perTopic[topic] += added; d.mu.perTopic[topic] == 0 {
		delete(d.mu.perTopic, topic)
	}
	folded := strings.ToLower(topic)
	if d.mu.perFolded[folded] += added; d.mu.perFolded[folded] == 0 {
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

func (p *partition) createLocked(opts *CreateOptions) (*Log, error) {
	fsys := p.dir.opts.FS
	if _, err := fsys.Stat(p.path); err == nil {
		return nil, fmt.Errorf("%w: directory %s", ErrPartitionExists, p.path)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	// Drop the checkpoint lines of an earlier partition of this name. Otherwise they would be applied
	// to the new partition after a crash.
	if err := p.dir.forget(p.topicPartition); err != nil {
		return nil, err
	}
	if err := p.dir.deletions.Creating(p.key()); err != nil {
		return nil, err
	}
	p.setPhase(phaseLive)
	err := vfs.MakeDirectory(fsys, p.path)
	if err == nil && opts != nil && opts.TopicID != [16]byte{} {
		m := checkpoint.PartitionMetadata{TopicID: opts.TopicID}
		err = checkpoint.WritePartitionMetadata(fsys, filepath.Join(p.path, layout.PartitionMetadataName), m)
	}
	var l *Log
	if err == nil {
		l, err = p.openLog(p.dir.TopicOptions(p.topic))
	}
	if err != nil {
		return nil, errors.Join(err, vfs.RemoveTree(fsys, p.path))
	}
	p.log.Store(l)
	p.dir.closeExcessFiles(true)
	p.dir.maintenance.flushMayBeDue(l.settings().FlushInterval)
	return l, nil
}

// DeletePartition deletes a partition as Kafka does: it closes the log and renames the partition's
// directory. Maintenance removes that directory after DirOptions.Log.FileDeleteDelay
// (file.delete.delay.ms). A partition that was set aside can be deleted too. The offsets that
// consumer groups have committed for the partition in this Dir are removed.
func (d *Dir) DeletePartition(topic string, n int32) error {
	p, err := d.partition(topicPartition{topic, n})
	if err == nil {
		err = p.delete()
	}
	if err != nil {
		return fmt.Errorf("delete partition %.300s-%d: %w", topic, n, err)
	}
	return nil
}

func (p *partition) delete() error {
	d := p.dir
	if d.opts.ReadOnly {
		return ErrReadOnly
	}
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gone {
		return ErrNoPartition
	}
	p.setPhase(phaseDeleting)
	defer func() {
		if !p.gone {
			p.setPhase(phaseLive)
		}
	}()
	if l := p.log.Load(); l != nil {
		l.close() // ignore the error: the data is about to be deleted
	}
	var id [16]byte
	rand.Read(id[:])
	name, err := layout.Dir{Topic: p.topic, Partition: p.partition, State: layout.Deleted, ID: hex.EncodeToString(id[:])}.Name()
	if err != nil {
		return err
	}
	undo, err := p.noteDeletion()
	if err != nil {
		return err
	}
	if err := d.opts.FS.Rename(p.path, d.file(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		undo()
		return err
	}
	p.gone = true
	p.setPhase(phaseAbsent)
	err = d.opts.FS.SyncDir(d.path)
	d.report(forgetOffsets, d.deletions.Deleted(p.key()))
	d.drop(p)
	d.mu.Lock()
	d.mu.doubtful = d.mu.doubtful || err != nil
	d.mu.others = append(d.mu.others, PartitionInfo{Topic: p.topic, Partition: p.partition, Name: name, State: PartitionDeleted})
	d.mu.Unlock()
	d.maintenance.removals.AddDir(d.opts.Log.FileDeleteDelay, d.file(name))
	// Kafka rewrites the checkpoints now too.
	return errors.Join(err, d.forget(p.topicPartition))
}
