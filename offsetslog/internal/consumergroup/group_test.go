package consumergroup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// join adds a member. Each topic has 12 partitions.
func join(g *Group, assignor string, topics ...string) *Member {
	m := g.Admit(fmt.Sprint(len(g.Members)), "")
	m.Assignor = assignor
	g.Subscribe(m, topics)
	g.Refresh(m, func(name string) Topic { return Topic{name, [16]byte{name[0]}, 12} })
	return m
}

func TestUniformMovesPartitionsOnlyToTheNewMember(t *testing.T) {
	g := New()
	for n := 1; n <= 40; n++ {
		before := g.Clone()
		require.Len(t, join(g, "", "a", "b", "c").Target, 36/n)
		for id, old := range before.Members {
			require.True(t, g.Members[id].Target.Within(old.Target))
			require.Contains(t, []int{36 / n, 36/n + 1}, len(g.Members[id].Target))
		}
	}
}

func TestUniformEvensOutDifferentSubscriptions(t *testing.T) {
	g := New()
	join(g, "", "a", "b")
	only := join(g, "", "a").Target.ByTopic()
	require.Len(t, only, 1)
	require.Equal(t, [16]byte{'a'}, only[0].TopicID)
	require.Len(t, only[0].Partitions, 12)
}

func TestRangeKeepsEqualNumbersTogether(t *testing.T) {
	g := New()
	join(g, Range, "a", "b")
	join(g, Uniform, "a", "b")
	last := []int32{8, 9, 10, 11}
	require.Equal(t, []TopicPartitions{{[16]byte{'a'}, last}, {[16]byte{'b'}, last}}, join(g, Range, "a", "b").Target.ByTopic())
}

func FuzzReplay(f *testing.F) {
	g := New()
	m := join(g, Range, "a")
	m.Classic = &Classic{time.Second, []Protocol{{"range", []byte{1}}}}
	g.Reconcile(m, Set{}, time.Time{})
	for _, r := range g.Diff(New(), time.Time{}) {
		f.Add(r.KeyType, r.Value)
		f.Add(r.KeyType, r.Value[:len(r.Value)/2])
	}
	fault := func(_, field string, _ int, _ string) error { return errors.New(field) }
	f.Fuzz(func(t *testing.T, keyType int16, value []byte) {
		first, second := New(), New()
		first.Replay(Record{keyType, "m", value}, fault)
		for _, r := range first.Diff(second, time.Time{}) {
			require.NoError(t, second.Replay(r, fault))
		}
		require.Empty(t, second.Diff(first, time.Time{}))
	})
}
