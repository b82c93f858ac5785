package roster

import (
	"cmp"
	"slices"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/refetch"
)

// IsLost reports whether the list has the partition as lost.
func (r *Roster) IsLost(name Name) bool { return r.Get(name).State == partitionlist.Lost }

// RecordLost lists partitions as lost.
func (r *Roster) RecordLost(names []string) error { return r.recordAs(partitionlist.Lost, names) }

// RecordLostElsewhere lists a partition as lost, if the list has never had it.
func (r *Roster) RecordLostElsewhere(name Name, topicID [16]byte) error {
	if r.dir.Has(name) || r.Get(name) != (partitionlist.Entry{}) && r.Get(name).State != partitionlist.Unlisted {
		return nil
	}
	return r.record([]string{name.String()}, func(string, partitionlist.Entry) partitionlist.Entry {
		return partitionlist.Entry{State: partitionlist.Lost, TopicID: topicID}
	})
}

// AllLost returns the partitions that the list has as lost, by rising number. That includes those that a repair
// is giving up.
func (r *Roster) AllLost() (lost []Name) {
	for _, name := range r.list.Names(partitionlist.Lost) {
		if p, isPartition := parse(name); isPartition {
			lost = append(lost, p)
		}
	}
	slices.SortStableFunc(lost, func(a, b Name) int { return cmp.Compare(a.N, b.N) })
	return lost
}

// ListedAsLost returns the numbers of a topic's partitions in AllLost.
func (r *Roster) ListedAsLost(topic string) (numbers []int32) {
	for _, p := range r.AllLost() {
		if p.Topic == topic {
			numbers = append(numbers, p.N)
		}
	}
	return numbers
}

// Lost is like ListedAsLost, without the partitions that the Dir has.
func (r *Roster) Lost(topic string) (numbers []int32) {
	for _, n := range r.ListedAsLost(topic) {
		if !r.dir.Has(Name{topic, n}) {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// LostTopicID returns the id that the lost partitions of a topic had, or zero.
func (r *Roster) LostTopicID(topic string) (id [16]byte) {
	for _, n := range r.Lost(topic) {
		id = cmp.Or(id, r.Get(Name{topic, n}).TopicID)
	}
	return id
}

// Missing returns the partitions that have no directory and were not deleted, with their checkpointed offsets, or -1.
// It unlists the lost partitions that a broker has deleted. `present` are the partitions of the Dir, and `broker` may
// be nil.
func (r *Roster) Missing(present []Name, broker *brokermeta.Metadata) ([]checkpoint.OffsetEntry, error) {
	missing, err := checkpoint.MissingPartitions(r.fsys, r.path)
	if err != nil {
		return nil, err
	}
	if !r.brokers { // a broker creates partitions without updating the list
		missing = slices.DeleteFunc(missing, func(p checkpoint.OffsetEntry) bool { return r.Get(Name{p.Topic, p.Partition}).WasDeleted() })
	}
	checkpointed := map[Name]bool{}
	for _, p := range missing {
		checkpointed[Name{p.Topic, p.Partition}] = true
	}
	var deleted []string
	for _, name := range r.list.Names(partitionlist.Lost) {
		switch p, isPartition := parse(name); {
		case !isPartition, checkpointed[p], r.exists(name):
		case broker != nil && broker.Topic(p.Topic) == nil && !slices.ContainsFunc(present, r.isUntouched):
			deleted = append(deleted, name)
		default:
			missing = append(missing, checkpoint.OffsetEntry{Topic: p.Topic, Partition: p.N, Offset: -1})
		}
	}
	return missing, r.recordAs(partitionlist.Unlisted, deleted)
}

// isRecreated reports whether the partition's directory was created in the place of a lost one.
func (r *Roster) isRecreated(name Name) bool { return r.exists(name.String(), layout.RecreatedName) }

// HasReturned reports whether a lost directory was put back after the partition was created again. Its offsets
// have other records than those that the groups have read since.
func (r *Roster) HasReturned(name Name) (bool, error) {
	if r.readOnly || r.Get(name).State != partitionlist.Recreated || r.isRecreated(name) {
		return false, nil
	}
	if r.copied { // the log is compared with its copy, and a fetch does not bring the marker
		return false, nil
	}
	vacant, err := refetch.IsVacant(r.fsys, r.file(name.String()))
	return err == nil && !vacant, err
}
