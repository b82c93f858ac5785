package checker

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/txn"
)

// These tests script cases that the random schedules hit only about once in 2,000 faults.

func TestCommitIsShippedOnlyAfterItsLocalFsync(t *testing.T) {
	disk := faultfs.New(crashfs.New(crashfs.Options{}))
	node, err := embedded.Open(dataDir, func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Remote = disk, seglog.RemoteOptions{Store: simstore.New().Client(), Interval: time.Hour}
		o.Transactions.Partitions = 1
	})
	require.NoError(t, err)
	defer node.Close()
	_, err = node.Dir().EnsurePartition(ledger, 0)
	require.NoError(t, err)
	producer, err := node.Transactions().Init(t.Context(), teller, time.Minute)
	require.NoError(t, err)
	tx, err := producer.Begin(t.Context())
	require.NoError(t, err)
	_, err = tx.Append(t.Context(), ledger, 0, seglog.Record{Value: []byte("a")})
	require.NoError(t, err)

	var held, early atomic.Bool
	shipped := make(chan error, 1)
	disk.Do(faultfs.Op(faultfs.Sync), func(c faultfs.Call) error {
		if strings.Contains(c.Name, txn.Topic) && strings.HasSuffix(c.Name, ".log") && !held.Swap(true) {
			go func() { shipped <- node.Dir().Ship(t.Context()) }()
			time.Sleep(300 * time.Millisecond) // a shipment that does not wait for this fsync ends much sooner
			early.Store(len(shipped) > 0)
		}
		return nil
	})
	require.NoError(t, tx.Commit(t.Context()))
	require.True(t, held.Load())
	require.NoError(t, <-shipped)
	require.False(t, early.Load(), "the store had the commit before the disk")
}

func TestHalfCreatedPartitionOpensDuringAStoreOutage(t *testing.T) {
	disk, store := crashfs.New(crashfs.Options{}), simstore.New().Client()
	opts := seglog.DirOptions{FS: disk, Remote: seglog.RemoteOptions{Store: store, Timeout: 100 * time.Millisecond}}
	dir, err := seglog.OpenDir(dataDir, opts)
	require.NoError(t, err)
	_, err = dir.EnsurePartition(ledger, 0)
	require.NoError(t, err)
	require.NoError(t, dir.Ship(t.Context()))
	disk = disk.Kill()
	store.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
	_ = dir.Close() // it cannot reach the store
	require.NoError(t, disk.MkdirAll(dataDir+"/ledger-1", 0o755))

	opts.FS = disk
	for start := range 2 {
		dir, err = seglog.OpenDir(dataDir, opts)
		require.NoError(t, err)
		if start > 0 { // the first start does not use the partition
			_, err = dir.EnsurePartition(ledger, 1)
			require.NoError(t, err)
		}
		_ = dir.Close()
	}
}
