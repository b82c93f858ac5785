package seglog

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/deletions"
	"github.com/seglog/seglog/internal/layout"
)

// Incarnation distinguishes a partition from earlier ones of the same name.
type Incarnation struct {
	// TopicID is the id in partition.metadata, or zero.
	TopicID [16]byte
	// Serial changes when the partition is deleted and created again. It holds until the
	// Dir is closed. It is 0 if the partition does not exist.
	Serial int64
	// DeletedAt is when an earlier partition of this name was deleted, in milliseconds
	// since the epoch. It is 0 once the offsets committed to that partition are removed.
	// To order a commit and the deletion, use Outdates.
	DeletedAt int64

	deleted *deletions.Moment
}

// Outdates reports whether a commit was made to an earlier partition of this name. partition
// and offset locate its record in __consumer_offsets, and timestamp is its commit time. The
// offset decides, unless the directory has stored only the time of the deletion.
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

// KeepOffsets connects the store of committed offsets to the Dir. offsetslog.Open calls
// it. A Dir has one store at a time, until release is called.
//
// The Dir calls forget for each partition that it deletes, and at once for those that were
// deleted without a store. If until is math.MaxInt64, forget removes all offsets of the
// partition. Otherwise until is Incarnation.DeletedAt, and forget removes those that
// Incarnation.Outdates reports. If it fails, DirEvents.MaintenanceFailed gets the error
// and the next store is asked again.
func (d *Dir) KeepOffsets(forget func(topic string, partition int32, until int64) error) (release func()) {
	if d.opts.ReadOnly {
		return func() {}
	}
	release, err := d.deletions.Attach(forget)
	d.report(forgetOffsets, err)
	return release
}

const forgetOffsets = "remove the committed offsets of a deleted partition"

func (p *partition) key() deletions.Partition {
	return deletions.Partition{Topic: p.topic, N: p.partition}
}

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

// offsetsEnds syncs __consumer_offsets, so that no later commit gets an offset below the ends
// that it returns. Of a log that cannot be opened, all commits count as earlier.
func (d *Dir) offsetsEnds() deletions.Ends {
	ends := deletions.Ends{}
	for _, p := range d.all() {
		if p.topic != brokermeta.OffsetsTopic {
			continue
		}
		ends[p.partition] = math.MaxInt64
		if l, err := p.open(); err == nil {
			ends[p.partition] = l.end.Load()
			_ = l.syncTo(ends[p.partition]) // the log reports it, and deleting must work on a full disk
		}
	}
	return ends
}

// noteDeletion records the deletion before the partition is renamed, so that its committed offsets
// cannot survive a crash. Call undo if the rename fails.
func (p *partition) noteDeletion() (undo func(), err error) {
	if p.topic == brokermeta.OffsetsTopic || !p.dir.hasTopic(brokermeta.OffsetsTopic) {
		return func() {}, nil
	}
	return p.dir.deletions.Deleting(p.key())
}

// Revision rises by one for each partition that is added or removed, and by more at a
// Refresh. While it stays the same, you need not list the partitions again.
func (d *Dir) Revision() int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.mu.revision
}
