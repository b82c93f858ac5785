package remote_test

import (
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// This file tests what callers and groups learn when shipments leave a log out.

func (n *shippingNode) failTruncation(offset int64) {
	synctest.Wait()
	n.disk.Fail(logtest.Calls{Name: "data/orders-0/*.log", Kind: logtest.Truncate, Nth: 1}, syscall.EIO)
	require.ErrorIs(n.t, n.orders.TruncateTo(offset), syscall.EIO)
	n.disk.Heal()
	synctest.Wait()
}

func (n *shippingNode) add(l *seglog.Log, records int) {
	_, err := l.Append(testkit.Many(records, time.Now().UnixMilli()), nil)
	require.NoError(n.t, err)
}

// storedKeys returns the keys that the newest point has in a partition.
func (n *shippingNode) storedKeys(partition string) (keys []string) {
	for _, r := range restored(n.t, n.store.Client(), time.Time{})[partition].Records {
		keys = append(keys, string(r.Key))
	}
	return keys
}

func TestShipAndEraseFailWhileTheStoreLacksTheirChanges(t *testing.T) {
	for name, leaveOut := range map[string]func(*shippingNode) (undo func()){
		"held back": func(n *shippingNode) func() {
			n.commit("orders", "payments")
			n.failTruncation(9)
			require.ErrorIs(n.t, n.orders.Ship(n.t.Context()), seglog.ErrNotShipped)
			return func() {
				require.ErrorIs(n.t, n.orders.Close(), syscall.EIO)
				testkit.Partition(n.t, n.Dir(), "orders", 0)
			}
		},
		"only the new records can be read": func(n *shippingNode) func() {
			n.disk.Fail(logtest.Calls{Name: "data/payments-0/leader-epoch-checkpoint", Kind: logtest.Read}, syscall.EIO)
			return n.disk.Heal
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newShippingNode(t, false)
				payments := testkit.Partition(t, n.Dir(), "payments", 0)
				_, err := payments.Append([]seglog.Record{{Key: []byte("alice"), Value: []byte("secret")}}, nil)
				require.NoError(t, err)
				testkit.Roll(t, payments)
				require.NoError(t, payments.Ship(t.Context()))
				undo := leaveOut(n)

				erase := &seglog.EraseOptions{Keys: [][]byte{[]byte("alice")}}
				_, err = payments.Erase(t.Context(), erase)
				require.Contains(t, n.storedKeys("payments-0"), "alice")
				require.ErrorIs(t, err, seglog.ErrNotShipped)
				require.ErrorIs(t, payments.Ship(t.Context()), seglog.ErrNotShipped)
				n.commit("payments") // writes go on

				undo()
				_, err = payments.Erase(t.Context(), erase)
				require.NoError(t, err)
				require.NotContains(t, n.storedKeys("payments-0"), "alice")
				require.NoError(t, payments.Ship(t.Context()))
			})
		})
	}
}

// The store has the log up to 12, the group has committed 18, and the truncation lowers that to 15.
func TestARestoredGroupSkipsNothingAfterAFailedTruncation(t *testing.T) {
	tp := offsetslog.TopicPartition{Topic: "orders"}
	for _, when := range []string{"committed before", "committed afterwards", "not lowered yet"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newShippingNode(t, false)
				n.add(n.orders, 3)
				n.add(n.orders, 3)
				c, err := n.NewConsumer("g")
				require.NoError(t, err)
				require.NoError(t, c.Assign(t.Context(), tp))
				require.NoError(t, c.SeekToBeginning(tp))
				for r, err := range c.Records(t.Context()) {
					require.NoError(t, err)
					if r.Offset == 17 {
						break
					}
				}
				if when != "committed afterwards" {
					require.NoError(t, c.CommitSync(t.Context(), nil))
				}
				if when == "not lowered yet" {
					n.disk.Fail(logtest.Calls{Name: "data/__consumer_offsets-0/*.log", Kind: logtest.Write}, syscall.ENOSPC)
					n.disk.Fail(logtest.Calls{Name: "data/orders-0/*.log", Kind: logtest.Truncate}, syscall.EIO)
					require.ErrorIs(t, n.orders.TruncateTo(15), syscall.EIO)
				} else {
					n.failTruncation(15)
				}
				if when == "committed afterwards" {
					require.NoError(t, c.CommitSync(t.Context(), nil))
				}
				require.NoError(t, n.Dir().Ship(t.Context()))

				disk := logtest.NewDisk(logtest.DiskOptions{})
				_, err = seglog.RestoreFrom(t.Context(), n.store.Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
				require.NoError(t, err)
				copied, err := embedded.Open("copy", func(o *embedded.Options) {
					o.Dir.FS, o.Dir.Log.SegmentIndexBytes, o.Dir.Logger = disk.FS(), 1024, slog.New(slog.DiscardHandler)
				})
				require.NoError(t, err)
				defer func() { require.NoError(t, copied.Close()) }()
				orders := testkit.Partition(t, copied.Dir(), "orders", 0)
				require.EqualValues(t, 12, orders.Offsets().End)
				n.add(orders, 20)
				c, err = copied.NewConsumer("g")
				require.NoError(t, err)
				committed, err := c.Committed(t.Context(), tp)
				require.NoError(t, err)
				require.EqualValues(t, 12, committed[0].Offset)
			})
		})
	}
}

// The upload has all of "orders", so nothing that depends on it is held back.
func TestAShipmentThatEndsAfterAFailedTruncationCounts(t *testing.T) {
	for _, waits := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newShippingNode(t, waits)
			n.commit("orders", "payments")
			resume := make(chan struct{})
			n.client.SetFaults(func(r simstore.Request) simstore.Fault {
				if r.Verb == "create" {
					<-resume
				}
				return simstore.None
			})
			var shipping sync.WaitGroup
			time.AfterFunc(time.Second, func() { close(resume) })
			shipping.Go(func() {
				_, _ = n.orders.Append(testkit.Many(1, 1), nil) // if it waits for the store, the truncation ends that
				assert.NoError(t, n.Dir().Ship(t.Context()))
			})
			n.failTruncation(9)
			shipping.Wait()

			require.ErrorIs(t, n.orders.Ship(t.Context()), seglog.ErrNotShipped)
			n.commit("payments")
			require.NoError(t, n.Dir().Ship(t.Context()))
			got := restored(t, n.store.Client(), time.Time{})
			require.EqualValues(t, 15, got["orders-0"].End)
			require.Len(t, got["payments-0"].Committed, 3)
		})
	}
}

func TestAHeldBackLogStaysSoWhenItIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newShippingNode(t, false)
		n.commit("orders", "payments")
		n.failTruncation(9)
		closed := testkit.Partition(t, n.Dir(), "payments", 0)
		require.ErrorIs(t, closed.Ship(t.Context()), seglog.ErrNotShipped)
		require.NoError(t, closed.Close())

		err := testkit.Partition(t, n.Dir(), "payments", 0).Ship(t.Context())
		require.ErrorIs(t, err, seglog.ErrNotShipped)
		require.ErrorContains(t, err, "orders-0", "the error names the partition to look at")
		require.ErrorIs(t, closed.Ship(t.Context()), seglog.ErrNotShipped)
		got := restored(t, n.store.Client(), time.Time{})
		require.EqualValues(t, 12, got["orders-0"].End)
		require.Len(t, got["payments-0"].Committed, 1)
	})
}
