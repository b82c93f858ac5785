package handles

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog/internal/vfs"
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
	d.Relieve(vfs.Shortage{Descriptors: true, MaySync: true})
	require.Equal(t, []int{unsynced, 98, 99}, asked)
	d.Reclaim(0, false)
	require.ElementsMatch(t, []int{unsynced, unsynced, 98, 99}, visited)
	require.EqualValues(t, 1, d.Count())
	visited = nil
	d.Reclaim(0, true)
	require.Equal(t, slices.Repeat([]int{unsynced}, 3), visited)
	require.Zero(t, d.Count())
}

func TestAShortageLowersTheLimitForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var d Dir
		var l Log
		l.Join(&d, func(bool) {}, func(bool) { l.Add(-l.Count()) })
		l.Add(400)
		require.EqualValues(t, 1000, d.Limit(1000))
		d.Relieve(vfs.Shortage{Descriptors: true})
		d.Relieve(vfs.Shortage{Descriptors: true, MaySync: true})
		require.EqualValues(t, 300, d.Limit(1000))
		time.Sleep(61 * time.Second) // of the test's clock
		d.Limit(1000)
		require.EqualValues(t, 1000, d.Limit(1000))
	})
}

func TestTheDefaultLimitOfADirectory(t *testing.T) {
	for _, c := range []struct{ descriptors, mappings, want int }{
		{64, 65530, 8}, {1024, 65530, 128}, {4096, 65530, 512}, {20_000, 65530, 5301},
		{1 << 20, 65530, 8190}, {1 << 20, 1 << 20, 32_768}, {1 << 20, 1000, 1024},
	} {
		require.Equal(t, c.want, dirLimit(c.descriptors, c.mappings), "%+v", c)
	}
}
