package seglog

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file deletes partitions, and tells a partition from an earlier one of the same name.

// DeletePartition deletes a partition as Kafka does: it closes the log and renames the partition's
// directory. Maintenance removes that directory after DirOptions.Log.FileDeleteDelay
// (file.delete.delay.ms). A partition that was set aside, or whose directory is absent, can be
// deleted too. The offsets that consumer groups have committed for the partition in this Dir are removed.
// If the directory or a segment is a symbolic link, its target stays, and is logged. If a copy of the directory
// comes back, it does not open, and is one of [Dir.Leftovers].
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
	numbers = slices.Compact(slices.Sorted(slices.Values(numbers))) // sorted for the lock order
	lost := d.lostAmong(topic, numbers)
	for _, n := range numbers {
		if slices.Contains(lost, n) {
			continue
		}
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
	defer d.topics.Release(topic) // after the partitions are unlocked
	d.reserve.Release()
	d.roster.Prune()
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
	if err := d.deleteLost(topic, lost); err != nil || len(parts) == 0 {
		return err
	}
	return d.deleteLocked(topic, parts)
}

// lostAmong returns the lost partitions that a deletion of the given partitions includes. The deletion of all that
// the Dir has of a topic includes all its lost partitions.
func (d *Dir) lostAmong(topic string, numbers []int32) (lost []int32) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	has := func(n int32) bool { return d.mu.partitions[topicPartition{topic, n}] != nil }
	present := 0
	for _, n := range numbers {
		if has(n) {
			present++
		}
	}
	whole := present > 0 && present == d.mu.perTopic[topic]
	for _, n := range d.roster.ListedAsLost(topic) {
		if !has(n) && (whole || slices.Contains(numbers, n)) {
			lost = append(lost, n)
		}
	}
	return lost
}

// deleteLost records the deletion of lost partitions, and removes their committed offsets.
func (d *Dir) deleteLost(topic string, numbers []int32) error {
	if len(numbers) == 0 {
		return nil
	}
	parts := make([]*partition, len(numbers))
	for i, n := range numbers {
		parts[i] = d.newPartition(topicPartition{topic, n})
	}
	undo, err := d.noteDeletion(topic, parts)
	if err != nil {
		return err
	}
	if _, err := d.roster.RecordDeleted(namesOf(parts)); err != nil {
		undo(numbers)
		return err
	}
	d.mu.Lock()
	d.mu.revision++ // PartitionCounts may have changed
	d.mu.Unlock()
	d.report(forgetOffsets, d.deletions.Deleted(topic, numbers))
	return errors.Join(d.recordRemoved(parts, nil), d.forget(parts))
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
	relist, err := d.roster.RecordDeleted(namesOf(parts))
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
	relist(namesOf(parts[:kept]))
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
	if kept := logfiles.LinkTargets(p.dir.opts.FS, p.dir.file(name)); len(kept) > 0 {
		condition.Notice.Warn(p.dir.logger(), "a deleted partition has symbolic links, whose targets keep its records",
			"topic", p.topic, "partition", p.partition, "targets", kept)
	}
	if l := p.log.Load(); l != nil {
		l.life.deleted.Store(true)
	}
	p.gone = true
	p.setPhase(phaseAbsent)
	return PartitionInfo{Topic: p.topic, Partition: p.partition, Name: name, State: PartitionDeleted}, nil
}

// finishDeletion makes the renames durable, and removes all that refers to the partitions.
func (d *Dir) finishDeletion(topic string, parts []*partition, leftovers []PartitionInfo) error {
	err := d.opts.FS.SyncDir(d.path)
	var recordErr error
	if err == nil {
		recordErr = d.recordRemoved(parts, leftovers)
	}
	d.report(forgetOffsets, d.deletions.Deleted(topic, numbersOf(parts)))
	for _, p := range slices.Backward(parts) {
		d.drop(p)
	}
	d.mu.Lock()
	d.mu.doubtful = d.mu.doubtful || err != nil
	d.mu.others = append(d.mu.others, leftovers...)
	d.mu.lastDeletion = time.Now()
	d.mu.Unlock()
	for _, leftover := range leftovers {
		d.maintenance.removals.AddDir(d.opts.Log.FileDeleteDelay, d.file(leftover.Name))
	}
	// Kafka rewrites the checkpoints now too.
	return errors.Join(err, recordErr, d.forget(parts))
}

// forgetDeleted removes the checkpoints' lines of the partitions whose deletion a crash has interrupted. It must
// precede the removal of their renamed directories, after which those lines would show a loss.
func (d *Dir) forgetDeleted() error {
	var parts []*partition
	for _, name := range d.roster.Deleted() {
		parts = append(parts, d.newPartition(topicPartition{name.Topic, name.N}))
	}
	if len(parts) == 0 {
		return nil
	}
	if err := d.forget(parts); !vfs.IsNoSpace(err) { // a Dir must open on a full disk
		return err
	}
	return nil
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
// The Dir calls forget once for the partitions of a topic that it deletes together. It also calls forget immediately
// for partitions that were deleted while no store was registered. If the argument `until` is
// math.MaxInt64, forget must remove all offsets of the partition. Otherwise `until` is
// Incarnation.DeletedAt, and forget must remove the commits for which Incarnation.Outdates is true.
// If forget fails, DirEvents.MaintenanceFailed gets the error, and the call is repeated when the next
// store registers.
func (d dirHooks) KeepOffsets(forget func(topic string, partitions []int32, until int64) error) (release func()) {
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
			ends[p.partition] = l.writes.End()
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
