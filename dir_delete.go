package seglog

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/seglog/seglog/internal/layout"
)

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
