package offsetslog

import (
	"slices"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// Topics tells a Store which partitions it can assign. The Store calls it from many
// goroutines and under its locks, so it must not call the Store.
type Topics interface {
	// Names lists all topics.
	Names() []string
	// Lookup returns zeros for a topic that does not exist.
	Lookup(name string) (id [16]byte, partitions int32)
	// Name returns "" if no topic has the id.
	Name(id [16]byte) string
}

// TopicPartitions are some partitions of the topic with an id.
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

// byIDs leaves out the partitions of deleted topics.
func (s *Store) byIDs(tps []TopicPartition) consumergroup.Set {
	set := consumergroup.Set{}
	for _, tp := range tps {
		if p := s.byID(tp); p.Topic != [16]byte{} {
			set[p] = 0
		}
	}
	return set
}

// byNames leaves out the partitions of deleted topics.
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

// setOf keeps nil apart from empty.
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
