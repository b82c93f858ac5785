package remote_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

func TestACrashWhileAPartitionIsCreatedAgainBringsNoOldRecordBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Remote.Interval = time.Hour })
		w.write(testkit.Create(t, w.Dir, "orders", 0), 30)
		w.ship()
		w.client.SetFaults(storeDown)
		require.NoError(t, w.DeletePartition("orders", 0))

		var mu sync.Mutex
		var crashes []*logtest.Disk
		w.disk.OnOp(func(logtest.Op) {
			mu.Lock()
			defer mu.Unlock()
			for disk := range w.disk.States(3, uint64(len(crashes))) {
				crashes = append(crashes, disk)
			}
		})
		testkit.Create(t, w.Dir, "orders", 0)
		w.disk.OnOp(nil)
		require.Greater(t, len(crashes), 10)

		for _, disk := range crashes {
			m := w.other()
			m.store = w.store.Clone()
			m.disk, m.client = disk, m.store.Client()
			require.NoError(t, m.open(), disk)
			l, err := m.EnsurePartition("orders", 0)
			require.NoError(t, err, disk)
			testkit.Plain(t, l, 1)
			m.ship()
			want := viewOf(t, m.Dir)
			require.Len(t, want["orders-0"].Records, 1, disk)
			require.Equal(t, want, restored(t, m.store.Client(), time.Time{}), disk)
			m.killProcess()
		}
	})
}
