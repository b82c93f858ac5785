package consumergroup

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// join adds a member. Each topic has 12 partitions.
func join(g *Group, assignor string, topics ...string) *Member {
	m := g.Admit(fmt.Sprint(len(g.Members)), "")
	m.Assignor = assignor
	g.Subscribe(m, topics)
	g.Refresh(m, func(name string) Topic { return Topic{name, [16]byte{name[0]}, 12} }, g.assigned.Add(assignmentInterval))
	return m
}

func TestUniformMovesPartitionsOnlyToTheNewMember(t *testing.T) {
	g := New()
	for n := 1; n <= 40; n++ {
		before := maps.Clone(g.Members)
		require.Len(t, join(g, "", "a", "b", "c").Target, 36/n)
		for id, old := range before {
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

func TestRangeGivesMemberSamePartitionsOfEachTopic(t *testing.T) {
	g := New()
	join(g, Range, "a", "b")
	join(g, Uniform, "a", "b")
	last := []int32{8, 9, 10, 11}
	require.Equal(t, []TopicPartitions{{[16]byte{'a'}, last}, {[16]byte{'b'}, last}}, join(g, Range, "a", "b").Target.ByTopic())
}

func TestJoinsCostTheSameInALargeGroup(t *testing.T) {
	for _, n := range []int{100, 1000} {
		g, now, edits := New(), time.Unix(1, 0), 0
		lookup := func(name string) Topic { return Topic{name, [16]byte{1}, int32(2 * n)} }
		beat := func(m *Member) {
			g.Subscribe(m, []string{"a"})
			g.Refresh(m, lookup, now)
			g.Reconcile(m, m.Assigned, now)
			edits += len(g.Commit())
		}
		for i := range n {
			g.Begin()
			beat(g.Admit(fmt.Sprint(i), ""))
		}
		now = now.Add(assignmentInterval)
		for i := range 3 * n { // to learn the target, to revoke, and to take over
			g.Begin()
			beat(g.Edit(fmt.Sprint(i % n)))
		}
		require.True(t, g.Reconciled())
		require.Len(t, g.holders, 2*n)
		for _, m := range g.Members {
			require.Len(t, m.Assigned, 2)
		}
		require.Equal(t, smallGroup+1, g.assignments)
		require.Less(t, edits, 5*n+smallGroup*smallGroup)
	}
}

func FuzzReplay(f *testing.F) {
	g := New()
	g.Begin()
	m := join(g, Range, "a")
	m.Classic = &Classic{time.Second, []Protocol{{"range", []byte{1}}}}
	g.Reconcile(m, Set{}, time.Time{})
	for _, r := range g.Records(time.Time{}) {
		f.Add(r.KeyType, r.Value)
		f.Add(r.KeyType, r.Value[:len(r.Value)/2])
	}
	f.Add(int16(patternKey), patternValue([]string{"a"}, time.Time{}))
	fault := func(_, field string, _ int, _ string) error { return errors.New(field) }
	f.Fuzz(func(t *testing.T, keyType int16, value []byte) {
		first, second := New(), New()
		first.Begin()
		first.patterns = maps.Clone(first.patterns) // Replay changes the map, which Begin shares with the earlier state
		first.Replay(Record{keyType, "m", value}, fault)
		for _, r := range first.Records(time.Time{}) {
			require.NoError(t, second.Replay(r, fault))
		}
		second.before, second.edited = first, first.Members
		require.Empty(t, second.Records(time.Time{}))
	})
}
