package share

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/offsetslog"
)

func TestAMemberGetsAllOfATopicThatIsCreatedAfterItHasSubscribed(t *testing.T) {
	for name, between := range map[string]func(*world){
		"at once":         func(*world) {},
		"after Reconcile": func(w *world) { require.NoError(w.t, w.Reconcile(ctx)) },
		"after a restart": (*world).reopen,
	} {
		for _, topics := range [][]string{nil, {"jobs"}} { // a client may repeat its subscription
			t.Run(name, func(t *testing.T) {
				clocked(t, Settings{Lookback: Latest}, func(t *testing.T, w *world) {
					w.add(5)
					epoch := w.join("a").Member.Generation
					require.Empty(t, w.fetch("a", 5))
					require.NoError(t, w.dir.DeletePartition("jobs", 0))
					between(w)
					w.create("jobs", nil)
					w.add(2)
					between(w)
					_, err := w.beat("a", epoch, topics...)
					require.NoError(t, err)
					require.Equal(t, []Acquired{{0, 1, 1}}, w.fetch("a", 5))
				})
			})
		}
	}
}

func TestAGroupGetsAllOfATopicThatIsRecreatedWithoutAnID(t *testing.T) {
	for _, restart := range []bool{false, true} {
		clocked(t, Settings{Lookback: Latest}, func(t *testing.T, w *world) {
			recreate := func() {
				require.NoError(t, w.dir.DeletePartition("jobs", 0))
				_, err := w.dir.EnsurePartition("jobs", 0)
				require.NoError(t, err)
				w.add(3)
			}
			w.leave("a")
			recreate()
			w.join("b")
			require.Empty(t, w.fetch("b", 5))
			if restart { // as in a program without the server
				require.NoError(t, w.Close())
			}
			recreate()
			if restart {
				w.reopen()
			}
			require.Equal(t, []Acquired{{0, 2, 1}}, w.fetch("b", 5))
		})
	}
}

func TestLookbackDecidesForATopicThatIsOlderThanTheSubscription(t *testing.T) {
	w := newWorld(t, Settings{Lookback: Latest}, on(newDisk()))
	w.add(3)
	joined, err := w.beat("a", offsetslog.JoinEpoch, "other")
	require.NoError(t, err)
	_, err = w.beat("a", joined.Member.Generation, "other", "jobs")
	require.NoError(t, err)
	require.Empty(t, w.fetch("a", 5))
	w.add(1)
	require.Equal(t, []Acquired{{3, 3, 1}}, w.fetch("a", 5))
}

func TestAGroupGetsAllOfANewTopicThatAnotherMemberFindsFirst(t *testing.T) {
	clocked(t, Settings{Lookback: Latest}, func(t *testing.T, w *world) {
		w.join("a")
		require.NoError(t, w.dir.DeletePartition("jobs", 0))
		w.create("jobs", nil)
		w.add(2)
		w.join("b")
		require.Equal(t, []Acquired{{0, 1, 1}}, w.fetch("b", 5))
	})
}

func TestLookbackDecidesForMembersThatJoinTogether(t *testing.T) {
	for range 20 {
		w := newWorld(t, Settings{Lookback: Latest}, on(newDisk()))
		w.add(3)
		var joining sync.WaitGroup
		for _, member := range []string{"a", "b", "c", "d"} {
			joining.Go(func() {
				_, err := w.beat(member, offsetslog.JoinEpoch, "jobs")
				assert.NoError(t, err)
			})
		}
		joining.Wait()
		require.Empty(t, w.fetch("a", 5))
	}
}
