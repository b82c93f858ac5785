package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file creates partitions.

// CreateOptions are choices for CreatePartition. nil means none.
type CreateOptions struct {
	// TopicID is written to partition.metadata, unless it is zero. A broker in KRaft mode requires a
	// topic id, which must be the same in all partitions of a topic.
	TopicID [16]byte
}

// CreatePartition creates an empty partition and opens it. It returns ErrPartitionExists if the
// partition already exists. On success the new partition is durable.
//
// If the directory of a partition of this name was removed without DeletePartition, groups and transactions are
// reset as after a loss of all its records.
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
	id := cmp.Or(opts, &CreateOptions{}).TopicID
	if brokermeta.IsInternal(topic) {
		d.reserve.Release()
		id = cmp.Or(d.roster.LostTopicID(topic), id) // or the lost directories would be refused when they are put back
	}
	parts, err := d.register(topic, numbers, id)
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
	if err := d.roster.Flush(); err != nil { // the file may still have the ids of deleted partitions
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
