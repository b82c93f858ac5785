package seglog

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/deletions"
	"github.com/seglog/seglog/internal/layout"
)

// Incarnation tells a partition from earlier ones of the same name.
type Incarnation struct {
	// TopicID is the id in partition.metadata, or zero.
	TopicID [16]byte
	// Serial changes when the partition is deleted and created again. It holds until the
	// Dir is closed. It is 0 if the partition does not exist.
	Serial int64
	// DeletedAt is when an earlier partition of this name was deleted, in milliseconds
	// since the epoch. It is 0 once the offsets committed to that partition are removed.
	DeletedAt int64
}

// Incarnation identifies a partition without opening its log.
func (d *Dir) Incarnation(topic string, n int32) Incarnation {
	in := Incarnation{DeletedAt: d.deletions.At(deletions.Partition{Topic: topic, N: n})}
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
// deleted without a store. forget removes the offsets that were committed up to until, in
// milliseconds since the epoch. If it fails, DirEvents.MaintenanceFailed gets the error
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
	err := d.deletions.Load(d.has)
	if errors.Is(err, deletions.ErrDamaged) {
		d.findings = append(d.findings, err)
		return nil
	}
	return err
}

// noteDeletion comes before the partition is renamed, so that no crash leaves its
// committed offsets behind. undo is for a rename that fails.
func (p *partition) noteDeletion() (undo func(), err error) {
	const offsetsTopic = "__consumer_offsets"
	if p.topic == offsetsTopic || !p.dir.hasTopic(offsetsTopic) {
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
