package offsetslog

import (
	"slices"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// Topics provides the topic metadata that a Store needs in order to assign partitions. The Store calls
// these methods from many goroutines while holding its locks, so an implementation must not call back
// into the Store.
type Topics interface {
	// Names lists all topics.
	Names() []string
	// Lookup returns a topic's id and partition count, or zero values if the topic does not exist.
	Lookup(name string) (id [16]byte, partitions int32)
	// Name returns the name of the topic with the given id, or "" if there is no such topic.
	Name(id [16]byte) string
}

// TopicPartitions lists partitions of one topic, which is identified by its id.
type TopicPartitions struct {
	TopicID    [16]byte
	Partitions []int32
}

func (s *Store) lookup(name string) consumergroup.Topic {
	id, n := s.opts.Topics.Lookup(name)
	return consumergroup.Topic{Name: name, ID: id, Partitions: n}
}

func (s *Store) byID(tp TopicPartition) consumergroup.Partition {
	return consumergroup.Partition{Topic: s.lookup(tp.Topic).ID, N: tp.Partition}
}

// byIDs converts topic names to topic ids. It omits the partitions of deleted topics.
func (s *Store) byIDs(tps []TopicPartition) consumergroup.Set {
	set := consumergroup.Set{}
	for _, tp := range tps {
		if p := s.byID(tp); p.Topic != [16]byte{} {
			set[p] = 0
		}
	}
	return set
}

// byNames converts topic ids to topic names. It omits the partitions of deleted topics.
func (s *Store) byNames(set consumergroup.Set) (tps []TopicPartition) {
	for _, t := range set.ByTopic() {
		if name := s.opts.Topics.Name(t.TopicID); name != "" {
			for _, n := range t.Partitions {
				tps = append(tps, TopicPartition{name, n})
			}
		}
	}
	slices.SortFunc(tps, comparePartitions)
	return tps
}

// setOf converts topics to a Set. The result is nil only if topics is nil.
func setOf(topics []TopicPartitions) consumergroup.Set {
	if topics == nil {
		return nil
	}
	set := consumergroup.Set{}
	for _, t := range topics {
		for _, n := range t.Partitions {
			set[consumergroup.Partition{Topic: t.TopicID, N: n}] = 0
		}
	}
	return set
}
