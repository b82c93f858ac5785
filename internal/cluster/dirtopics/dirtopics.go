// Package dirtopics gives the topics of a directory the ids that a server gives them. The states of share
// groups name a topic by that id.
package dirtopics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/offsetslog"
)

// Topics implements offsetslog.Topics.
type Topics struct {
	ids    map[string][16]byte
	names  map[[16]byte]string
	counts map[string]int32
}

// Of returns the topics of all partitions of a directory.
func Of(partitions []offsetslog.TopicPartition, incarnation func(topic string, n int32) seglog.Incarnation) Topics {
	t := Topics{map[string][16]byte{}, map[[16]byte]string{}, map[string]int32{}}
	for _, tp := range partitions {
		t.ids[tp.Topic] = cmp.Or(t.ids[tp.Topic], incarnation(tp.Topic, tp.Partition).TopicID)
		t.counts[tp.Topic] = max(t.counts[tp.Topic], tp.Partition+1)
	}
	for _, name := range t.Names() {
		if id := t.ids[name]; id == [16]byte{} || t.names[id] != "" {
			t.ids[name] = checkpoint.TopicIDFor(name)
		}
		t.names[t.ids[name]] = name
	}
	return t
}

func (t Topics) Name(id [16]byte) string { return t.names[id] }

func (t Topics) Lookup(name string) ([16]byte, int32) { return t.ids[name], t.counts[name] }

func (t Topics) Names() []string { return slices.Sorted(maps.Keys(t.ids)) }
