package remote_test

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
)

// withAutomaticEpoch returns a restored directory, whose log has a high epoch without records.
func withAutomaticEpoch(t *testing.T) (*world, *seglog.Log) {
	w := started(t, nil)
	w.write(w.log("orders", 0), 1)
	w.ship()
	w = w.other()
	require.NoError(t, w.takeOver())
	w.ship()
	synctest.Wait()
	l := w.log("orders", 0)
	require.Greater(t, l.LeaderEpoch(), int32(2))
	return w, l
}

func TestAShipmentDuringTheFirstSetLeaderEpochDoesNotBringTheAutomaticEpochBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := withAutomaticEpoch(t)
		var shipments int
		w.disk.OnOp(func(op logtest.Op) {
			if strings.Contains(op.Name, "leader-epoch-checkpoint") {
				shipments++
				w.ship()
			}
		})
		require.NoError(t, l.SetLeaderEpoch(2))
		w.disk.OnOp(nil)
		require.Positive(t, shipments)
		w.killProcess()
		require.NoError(t, w.open())
		require.EqualValues(t, 2, w.log("orders", 0).LeaderEpoch())
	})
}

func TestACrashDuringTheFirstSetLeaderEpochDoesNotFenceTheProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := withAutomaticEpoch(t)
		var disks []*logtest.Disk
		w.disk.OnCrash(4, 1, nil, func(c logtest.Crash) { disks = append(disks, c.Disk) })
		require.NoError(t, l.SetLeaderEpoch(2))
		w.disk.OnOp(nil)
		require.NotEmpty(t, disks)
		for i, disk := range disks {
			reopened, err := seglog.Open("data/orders-0", seglog.Options{FS: disk.FS()})
			require.NoError(t, err)
			err = reopened.SetLeaderEpoch(2)
			require.NoError(t, reopened.Close())
			require.NoError(t, err, "crash %d", i)
		}
	})
}

func TestAFullDiskDuringTheFirstSetLeaderEpochDoesNotFenceTheProgram(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l := withAutomaticEpoch(t)
		w.disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "leader-epoch-checkpoint*"}, syscall.ENOSPC)
		require.ErrorIs(t, l.SetLeaderEpoch(2), syscall.ENOSPC)
		w.killProcess()
		require.NoError(t, w.open())
		require.NoError(t, w.log("orders", 0).SetLeaderEpoch(2))
	})
}

func TestAnUnreadablePartitionDoesNotShipTheProgramsEpochAsAnAutomaticOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("orders", 0)
		w.write(l, 1)
		w.ship()
		end := l.Offsets().End
		w.disk.Fail(logtest.Calls{Kind: logtest.ReadDir, Name: "orders-0"}, syscall.EACCES)
		require.NoError(t, l.SetLeaderEpoch(5))
		w.write(l, 1)
		require.Error(t, l.Ship(t.Context()))
		other := w.other()
		require.NoError(t, other.takeOver())
		require.Equal(t, end, other.log("orders", 0).Offsets().End)
	})
}
