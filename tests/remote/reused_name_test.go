package remote_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// A shipment opens segments by name, after its capture. In these tests, another file has that name by then.

// pause blocks one file system call until it is resumed.
type pause struct {
	left             atomic.Int64 // the matching calls that are left until the pause, including the paused one
	reached, resumed chan struct{}
}

func newPause(fsys *faultfs.FS, m faultfs.Match) *pause {
	p := &pause{reached: make(chan struct{}), resumed: make(chan struct{})}
	fsys.Do(m, func(faultfs.Call) error {
		if p.left.Add(-1) == 0 {
			close(p.reached)
			<-p.resumed
		}
		return nil
	})
	return p
}

// startedWithFaults returns a Dir that ships only when it is asked to. The function returns its current file system.
func startedWithFaults(t *testing.T) (*world, func() *faultfs.FS) {
	var fsys *faultfs.FS
	w := started(t, func(o *seglog.DirOptions) {
		o.Remote.Interval = time.Hour
		fsys = faultfs.New(o.FS)
		o.FS = fsys
	})
	return w, func() *faultfs.FS { return fsys }
}

func TestAShipmentDoesNotTakeTheSegmentOfANewPartitionForThatOfTheDeletedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, fsys := startedWithFaults(t)
		testkit.AppendEach(t, w.log("plain", 0), testkit.One(1, "old"))
		w.ship()

		open := newPause(fsys(), faultfs.Op(faultfs.Open).Name("*.log"))
		shipped := make(chan error, 1)
		fsys().Do(faultfs.Op(faultfs.Rename).Name("plain-0").Nth(1), func(faultfs.Call) error {
			open.left.Store(1)
			go func() { shipped <- w.Ship(t.Context()) }() // it captures the closed log
			<-open.reached
			return nil
		})
		require.NoError(t, w.DeletePartition("plain", 0))
		l, err := w.CreatePartition("plain", 0, nil)
		require.NoError(t, err)
		testkit.AppendEach(t, l, testkit.One(1, "new"))
		close(open.resumed)
		require.NoError(t, <-shipped)

		w.ship()
		require.Equal(t, w.view(), restored(t, w.store.Client(), time.Time{}))
	})
}

// The first shipment after an open checks the batches of the last segment. A full truncation creates an empty
// segment of the same name before each open of that shipment in turn, and has not finished when the shipment reads it.
func TestAShipmentDoesNotTakeTheSegmentOfAFullTruncationForDamage(t *testing.T) {
	for nth, reached := int64(1), true; reached; nth++ {
		synctest.Test(t, func(t *testing.T) {
			w, fsys := startedWithFaults(t)
			w.log("plain", 0)
			require.NoError(t, w.Close())
			w.client.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
			require.NoError(t, w.open())
			l := w.log("plain", 0)
			testkit.AppendEach(t, l, testkit.One(1, "not shipped"))
			synctest.Wait()
			w.client.SetFaults(nil)

			open := newPause(fsys(), faultfs.Op(faultfs.Open).Name("*.log"))
			open.left.Store(nth)
			shipped := make(chan error, 1)
			go func() { shipped <- w.Ship(t.Context()) }()
			select {
			case <-open.reached:
			case err := <-shipped:
				reached = open.left.Swap(0) <= 0 // the store's clean-up also opens the file, and may have been paused
				close(open.resumed)
				require.NoError(t, err)
				require.True(t, reached || nth > 1)
				return
			}
			created, resumed := make(chan struct{}), make(chan struct{})
			pauseOnce := sync.OnceFunc(func() {
				close(created)
				<-resumed
			})
			fsys().Do(faultfs.Op(faultfs.SyncDir).Name("plain-0"), func(faultfs.Call) error {
				if data, err := w.disk.ReadFile("data/plain-0/00000000000000000000.log"); err == nil && len(data) == 0 {
					pauseOnce()
				}
				return nil
			})
			truncated := make(chan error, 1)
			go func() { truncated <- l.TruncateFullyAndStartAt(0) }()
			<-created
			close(open.resumed)
			synctest.Wait()
			close(resumed)
			require.NoError(t, <-truncated)
			require.NoError(t, <-shipped, "open %d", nth)

			testkit.AppendEach(t, l, testkit.One(1, "new"))
			w.ship()
			require.Equal(t, w.view(), restored(t, w.store.Client(), time.Time{}), "open %d", nth)
		})
	}
}
