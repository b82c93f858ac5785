package dir_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

var (
	tiersOn  = seglog.Options{RetentionTime: seglog.KeepForever, SegmentIndexBytes: 4096, Tiered: true, LocalRetentionBytes: 1}
	tiersOff = seglog.Options{RetentionTime: seglog.KeepForever, SegmentIndexBytes: 4096, RemoteDeleteOnDisable: true}
)

// offloadThree leaves the offsets 0 to 2 only in the store.
func offloadThree(t *testing.T, l *seglog.Log) {
	for range 3 {
		testkit.Plain(t, l, 1)
		testkit.Roll(t, l)
	}
	testkit.Plain(t, l, 1)
	require.NoError(t, l.Offload(t.Context()))
	require.EqualValues(t, 3, l.Tiers().LocalStart)
}

// requireKeptForAHold creates a hold, and checks that only its release lets the offloaded records go.
func requireKeptForAHold(t *testing.T, l *seglog.Log, then func()) {
	hold, err := l.Hold("reader", 0, 0)
	require.NoError(t, err)
	then()
	time.Sleep(time.Minute) // fake clock: rounds of retention and tiering run, and must delete nothing
	require.Len(t, testkit.ReadAll(t, l, 0), 4)
	hold.Release()
	time.Sleep(time.Minute) // fake clock: the next round of tiering deletes the offloaded records
	require.EqualValues(t, 3, l.Offsets().Start)
}

func TestOffloadedRecordsStayUntilAProgramHasCreatedItsHolds(t *testing.T) {
	for _, c := range []struct {
		name                     string
		pause, manual, offIsLate bool
		delay                    time.Duration
	}{
		{name: "before the first round of retention", delay: 20 * time.Second},
		{name: "during a pause", pause: true, delay: time.Minute},
		{name: "before Maintain", manual: true, delay: time.Minute},
		{name: "tiers are turned off during a pause", pause: true, offIsLate: true, delay: time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path, store := t.TempDir(), simstore.New()
				open := func(o seglog.Options) *seglog.Dir {
					return testkit.OpenDir(t, path, seglog.DirOptions{Log: o, ManualMaintenance: c.manual, Remote: seglog.RemoteOptions{Store: store.Client()}})
				}
				d := open(tiersOn)
				offloadThree(t, testkit.Create(t, d, "t", 0))
				require.NoError(t, d.Close())

				if c.offIsLate {
					d = open(tiersOn)
				} else {
					d = open(tiersOff)
				}
				resume := func() {}
				if c.pause {
					resume = d.PauseRetention()
				}
				l := testkit.Partition(t, d, "t", 0)
				if c.offIsLate {
					require.NoError(t, d.SetTopicOptions("t", tiersOff))
				}
				time.Sleep(c.delay) // fake clock: the program is slow to create its hold
				requireKeptForAHold(t, l, func() {
					resume()
					if c.manual {
						require.NoError(t, d.Maintain(t.Context()))
					}
				})
			})
		})
	}
}

// reopenWithTiersOff returns a standalone log whose offsets 0 to 2 are only in the store.
func reopenWithTiersOff(t *testing.T) *seglog.Log {
	path, store := t.TempDir(), simstore.New()
	open := func(o seglog.Options) *seglog.Log {
		o.Remote.Store = store.Client()
		return testkit.OpenLog(t, path, o)
	}
	l := open(tiersOn)
	offloadThree(t, l)
	require.NoError(t, l.Close())
	return open(tiersOff)
}

func TestAStandaloneLogLeavesTimeForHoldsAndThenDropsItsOffloadedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := reopenWithTiersOff(t)
		time.Sleep(20 * time.Second) // fake clock: the hold comes late, but within the 30 seconds
		requireKeptForAHold(t, l, func() {})
	})
}

func TestOffloadEndsTheWaitForHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := reopenWithTiersOff(t)
		require.NoError(t, l.Offload(t.Context()))
		require.EqualValues(t, 3, l.Offsets().Start)
	})
}
