package workers

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

type numbered struct {
	begun        *int // guarded by the order of Begin
	began, twice int
}

func (n *numbered) Begin() {
	n.began = *n.begun
	*n.begun++
}

func (n *numbered) Run() { n.twice = 2 * n.began }

func TestJobsBeginAndAreReturnedInOrder(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	var q Queue
	begun := 0
	for i := range 2000 {
		for q.Len() < All.Depth() {
			q.Add(&numbered{begun: &begun})
		}
		q.Start()
		require.LessOrEqual(t, Running(), 3)
		require.Equal(t, 2*i, q.Take().(*numbered).twice)
	}
	left := 0
	q.Stop(func(Job) { left++ })
	require.Equal(t, All.Depth()-1, left)
	require.Zero(t, Running())
}

func TestWorkInTheBackgroundLeavesACoreFree(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for cores, want := range map[int]int{1: 0, 2: 0, 4: 2} {
		runtime.GOMAXPROCS(cores)
		synctest.Test(t, func(t *testing.T) {
			q := Queue{Share: ShareOf(InBackground(context.Background()))}
			for range 8 {
				q.Add(Func(func() { time.Sleep(time.Second) }))
			}
			q.Start()
			require.Equal(t, want, Running())
			q.Stop(func(Job) {})
		})
	}
}

func TestAQueueThatHasPausedLosesItsJobsToAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queues := make([]Queue, Leases()+1)
		for i := range queues {
			defer queues[i].Stop(func(Job) {})
			require.Equal(t, i < Leases(), queues[i].Lease())
			queues[i].Add(Func(func() {}))
		}
		time.Sleep(idleLease)
		require.True(t, queues[1].Lease())
		require.True(t, queues[Leases()].Lease())
		require.Nil(t, queues[0].Take())
		require.NotNil(t, queues[1].Take())
	})
}

func TestEachMakesEveryCallOnce(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for _, n := range []int{0, 1, 1000} {
		var sum atomic.Int64
		Each(n, func(i int) { sum.Add(int64(i + 1)) })
		require.EqualValues(t, n*(n+1)/2, sum.Load())
	}
}
