package seglog

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/refetch"
)

// This file has the lost partitions: those whose directory is absent without a deletion, and of which no store has a
// copy. The Dir does not have them, so that a program can create them again.

// isLost reports whether the list has the partition as lost.
func (d *Dir) isLost(tp topicPartition) bool {
	return d.remote.expected.Get(tp.String()).State == partitionlist.Lost
}

func (p *partition) wasLost() bool { return p.dir.isLost(p.topicPartition) }

// noPartition returns the error for a partition that the Dir does not have.
func (d *Dir) noPartition(tp topicPartition) error {
	if !d.isLost(tp) {
		return ErrNoPartition
	}
	return fmt.Errorf("%w: its directory is %w; put it back and restart, or create it again to give up its records",
		ErrNoPartition, partitionlist.ErrLost)
}

// absentPartitions returns the partitions that have no directory and were not deleted, with their checkpointed
// offsets, or -1.
func (d *Dir) absentPartitions() ([]checkpoint.OffsetEntry, error) {
	absent, err := checkpoint.MissingPartitions(d.opts.FS, d.path)
	if err != nil {
		return nil, err
	}
	if x := &d.remote.expected; !x.brokers { // a broker creates partitions without updating the list
		absent = slices.DeleteFunc(absent, func(p checkpoint.OffsetEntry) bool {
			return x.Get(topicPartition{p.Topic, p.Partition}.String()).WasDeleted()
		})
	}
	checkpointed := map[topicPartition]bool{}
	for _, p := range absent {
		checkpointed[topicPartition{p.Topic, p.Partition}] = true
	}
	var deleted []string
	for _, name := range d.remote.expected.Names(partitionlist.Lost) {
		dir, err := layout.ParseDir(name)
		topic := d.metadata.Topic(dir.Topic)
		switch {
		case err != nil, checkpointed[topicPartition{dir.Topic, dir.Partition}], d.exists(d.file(name)):
		case d.metadata != nil && topic == nil && !slices.ContainsFunc(d.all(), (*partition).isUntouched):
			deleted = append(deleted, name) // by a broker
		default:
			absent = append(absent, checkpoint.OffsetEntry{Topic: dir.Topic, Partition: dir.Partition, Offset: -1})
		}
	}
	return absent, d.recordAs(partitionlist.Unlisted, deleted)
}

// LostPartitions returns the sorted numbers of a topic's partitions that Partitions omits because their directories
// are absent, although nobody has deleted them. DeletePartitions accepts them.
func (d *Dir) LostPartitions(topic string) (lost []int32) {
	for _, name := range d.remote.expected.Names(partitionlist.Lost) {
		dir, _ := layout.ParseDir(name)
		if dir.Topic == topic && !d.has(deletions.Partition{Topic: topic, N: dir.Partition}) {
			lost = append(lost, dir.Partition)
		}
	}
	slices.Sort(lost)
	return lost
}

// lostTopicID returns the id that the lost partitions of a topic had, or zero.
func (d *Dir) lostTopicID(topic string) (id [16]byte) {
	for _, n := range d.LostPartitions(topic) {
		id = cmp.Or(id, d.remote.expected.Get(topicPartition{topic, n}.String()).TopicID)
	}
	return id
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
	for _, name := range d.remote.expected.Names(partitionlist.Lost) {
		dir, _ := layout.ParseDir(name)
		if dir.Topic == topic && !has(dir.Partition) && (whole || slices.Contains(numbers, dir.Partition)) {
			lost = append(lost, dir.Partition)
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
	if _, err := d.recordDeleted(parts); err != nil {
		undo(numbers)
		return err
	}
	d.report(forgetOffsets, d.deletions.Deleted(topic, numbers))
	return d.forget(parts)
}

// isUntouched reports whether seglog has written the partition, and no broker has loaded it since.
func (p *partition) isUntouched() bool {
	return p.dir.exists(filepath.Join(p.path, layout.UntouchedName))
}

// isRecreated reports whether the partition's directory was created in the place of a lost one.
func (p *partition) isRecreated() bool {
	return p.dir.exists(filepath.Join(p.path, layout.RecreatedName))
}

// rewindIfReturned handles a lost directory that is put back after the partition was created again. Its offsets
// have other records than those that the groups have read since.
func (p *partition) rewindIfReturned() error {
	d := p.dir
	if d.opts.ReadOnly || d.remote.expected.Get(p.String()).State != partitionlist.Recreated || p.isRecreated() {
		return nil
	}
	if d.remote.expected.copied { // the log is compared with its copy, and a fetch does not bring the marker
		return nil
	}
	if vacant, err := refetch.IsVacant(d.opts.FS, p.path); err != nil || vacant {
		return err
	}
	return d.ledger().RecordLoss(p.String(), 0)
}

// recordOpened brings the entry of an opened partition up to date. A crash may have interrupted its creation, or
// its directory may have been replaced.
func (p *partition) recordOpened() {
	d := p.dir
	e := d.remote.expected.Get(p.String())
	if !d.opts.ReadOnly && (!e.Exists() || p.isRecreated() != (e.State == partitionlist.Recreated)) {
		_ = d.recordCreated([]*partition{p}, p.readTopicID()) // Close writes the entry too
	}
}
