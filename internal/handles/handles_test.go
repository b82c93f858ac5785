package handles

import (
	"slices"
	"testing"

	"github.com/seglog/seglog/segment"
	"github.com/stretchr/testify/require"
)

func TestCandidatesAreTheOpenSegmentsAndTheRestingInTurn(t *testing.T) {
	var l Log
	for base := range int64(100) {
		s := segment.Open("", base, segment.Options{})
		l.Track(s, true, false)
		l.Track(s, base >= 98, base < 3)
	}
	round := func() (bases []int64) {
		for s := range l.Candidates() {
			bases = append(bases, s.Base())
		}
		return bases
	}
	require.Equal(t, []int64{98, 0, 99, 1}, round())
	require.Equal(t, []int64{98, 2, 99, 0}, round())
}

func TestReclaimVisitsOnlyLogsWithOpenFiles(t *testing.T) {
	const unsynced = 97
	var d Dir
	var visited, asked []int
	for i := range 100 {
		l := new(Log)
		l.Join(&d, func(flush bool) {
			if visited = append(visited, i); flush || i != unsynced {
				l.Add(-1)
			}
		}, func(bool) { asked = append(asked, i) })
		if l.Add(1); i < unsynced {
			l.Add(-1)
		}
	}
	d.GiveUp(true)
	require.Equal(t, []int{unsynced, 98, 99}, asked)
	reclaim := func(target int64, flush bool) []int {
		visited = nil
		d.Reclaim(target, flush)
		return visited
	}
	require.Equal(t, []int{unsynced, 98}, reclaim(2, true))
	require.Equal(t, []int{99, unsynced, unsynced}, reclaim(0, false), "it goes on where it stopped")
	require.EqualValues(t, 1, d.Count())
	require.Equal(t, slices.Repeat([]int{unsynced}, 3), reclaim(0, true))
	require.Zero(t, d.Count())
}
