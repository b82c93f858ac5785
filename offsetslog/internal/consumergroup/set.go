package consumergroup

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// Partition identifies a partition by topic id and partition number.
type Partition struct {
	Topic [16]byte
	N     int32
}

// Set is a set of partitions. In Member.Assigned and Member.Revoking, each map value is the epoch at
// which the member received the partition (KIP-1251). In other sets the values are 0.
type Set map[Partition]int32

// Has reports whether p is in the set.
func (s Set) Has(p Partition) bool {
	_, ok := s[p]
	return ok
}

// Within reports whether s is a subset of `other`.
func (s Set) Within(other Set) bool {
	for p := range s {
		if !other.Has(p) {
			return false
		}
	}
	return true
}

// split divides s into the partitions that are in `other` and the partitions that are not.
func (s Set) split(other Set) (in, out Set) {
	in, out = Set{}, Set{}
	for p, epoch := range s {
		if other.Has(p) {
			in[p] = epoch
		} else {
			out[p] = epoch
		}
	}
	return in, out
}

// TopicPartitions lists partitions of one topic.
type TopicPartitions struct {
	TopicID    [16]byte
	Partitions []int32
}

// ByTopic returns the partitions grouped by topic, sorted by topic id and partition number.
func (s Set) ByTopic() (topics []TopicPartitions) {
	sorted := slices.SortedFunc(maps.Keys(s), func(a, b Partition) int {
		return cmp.Or(bytes.Compare(a.Topic[:], b.Topic[:]), cmp.Compare(a.N, b.N))
	})
	for i, p := range sorted {
		if i == 0 || p.Topic != sorted[i-1].Topic {
			topics = append(topics, TopicPartitions{TopicID: p.Topic})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, p.N)
	}
	return topics
}
