package dir_test

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// All sleeps in this file use the synctest clock.

const reserveBytes = 1 << 20

// reserved is a Dir with a reserve, its groups and its transactions, on a disk of 3 MiB.
type reserved struct {
	*seglog.Dir
	t            *testing.T
	disk         *logtest.Disk
	groups       *offsetslog.Store
	transactions *txn.Coordinator
}

func openReserved(t *testing.T, disk *logtest.Disk) *reserved {
	disk.SetCapacity(3 << 20)
	d, err := seglog.OpenDir("logs", seglog.DirOptions{FS: disk.FS(), ReserveBytes: reserveBytes,
		Log: seglog.Options{SegmentBytes: 50_000, SegmentIndexBytes: 256, RetentionTime: -1, AheadBytes: -1}})
	require.NoError(t, err)
	r := &reserved{Dir: d, t: t, disk: disk}
	r.groups, err = offsetslog.Open(d, offsetslog.Options{Partitions: 2})
	require.NoError(t, err)
	r.transactions, err = txn.Open(d, r.groups, txn.Options{Partitions: 1})
	require.NoError(t, err)
	t.Cleanup(r.close)
	return r
}

func (r *reserved) close() {
	require.NoError(r.t, errors.Join(r.transactions.Close(), r.groups.Close(), r.Close()))
}

func (r *reserved) append() error {
	l, err := r.EnsurePartition("bulk", 0)
	if err == nil {
		_, err = l.Append([]seglog.Record{{Value: testkit.Noise(5000)}}, nil)
	}
	return err
}

// fillDisk uses up all free space, as another program might.
func (r *reserved) fillDisk(name string) {
	f, err := r.disk.FS().OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	require.NoError(r.t, err)
	free, err := r.disk.FS().FreeSpace("logs")
	require.NoError(r.t, err)
	require.NoError(r.t, errors.Join(f.Preallocate(free), f.Close()))
}

// requireOnlyAppendsRefused uses a new group each time.
func (r *reserved) requireOnlyAppendsRefused(group string) {
	t := r.t
	require.ErrorIs(t, r.append(), seglog.ErrNoSpace)
	require.ErrorIs(t, r.CheckSpace(), seglog.ErrNoSpace)
	_, err := r.CreatePartition("new", 0, nil)
	require.ErrorIs(t, err, seglog.ErrNoSpace)
	commit := []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "bulk"}, Offset: 1}}
	require.NoError(t, r.groups.Commit(t.Context(), offsetslog.CommitRequest{Group: group, Offsets: commit}))
	require.NoError(t, r.StoreTopicSettings("bulk", map[string]string{"segment.ms": "100000000"}))
	require.NoError(t, r.Maintain(t.Context()))
	require.ErrorIs(t, r.append(), seglog.ErrNoSpace)
}

func TestReserveKeepsEverythingExceptAppendsWorking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
		require.NoError(t, r.CheckSpace())
		appended := 0
		for r.append() == nil {
			appended++
		}
		free, err := r.disk.FS().FreeSpace("logs")
		require.NoError(t, err)
		require.InDelta(t, reserveBytes/4, free, reserveBytes/8, "appends stop near the margin")
		r.fillDisk("a")
		r.requireOnlyAppendsRefused("first") // this creates __consumer_offsets

		r.close()
		r.fillDisk("b")
		r = openReserved(t, r.disk)
		r.requireOnlyAppendsRefused("second")
		require.Len(t, testkit.ReadAll(t, testkit.Partition(t, r.Dir, "bulk", 0), 0), appended)

		require.NoError(t, r.StoreTopicSettings("bulk", map[string]string{"retention.bytes": "100000"}))
		time.Sleep(time.Second) // far less than the interval of retention, or the delay of a removal
		require.NoError(t, r.CheckSpace())
		require.NoError(t, r.append())
		info, err := r.disk.FS().Stat("logs/seglog.reserve")
		require.NoError(t, err)
		require.EqualValues(t, reserveBytes, info.Size())
	})
}

func TestRetentionDoesNotRunEarlyWhileThereIsSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
		for range 30 {
			require.NoError(t, r.append())
		}
		require.NoError(t, r.StoreTopicSettings("bulk", map[string]string{"retention.ms": "1"}))
		time.Sleep(10 * time.Second)
		require.Zero(t, testkit.Partition(t, r.Dir, "bulk", 0).Offsets().Start)
	})
}

// An offset commit is the first write to hit the full disk.
func TestOffsetCommitUsesTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
		require.NoError(t, r.append())
		commit := []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "bulk"}, Offset: 1}}
		commit[0].Metadata = strings.Repeat("m", 4096) // so that each commit needs a block
		for _, name := range []string{"a", "b", "c"} {
			require.NoError(t, r.groups.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: commit}))
			r.fillDisk(name)
		}
		for _, name := range []string{"a", "b", "c"} {
			require.ErrorIs(t, r.append(), seglog.ErrNoSpace)
			require.NoError(t, r.disk.FS().Remove(name))
		}
		time.Sleep(time.Second)
		require.NoError(t, r.append())
	})
}

// A quota fails writes although the file system has free space.
func TestExhaustedQuotaIsTreatedAsAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
		require.NoError(t, r.append())
		r.disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*.log"}, errors.Join(seglog.ErrNoSpace, syscall.EIO))
		r.disk.Fail(logtest.Calls{Kind: logtest.Preallocate}, errors.Join(seglog.ErrNoSpace, syscall.EIO))
		require.ErrorIs(t, r.append(), seglog.ErrNoSpace)
		time.Sleep(5 * time.Second)
		require.ErrorIs(t, r.CheckSpace(), seglog.ErrNoSpace)
		r.disk.Heal()
		time.Sleep(2 * time.Second)
		require.NoError(t, r.CheckSpace())
		require.NoError(t, r.append())
	})
}

func TestOnlyANegativeReserveRemovesTheFile(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	for _, bytes := range []int64{reserveBytes, 0, -1} {
		d, err := seglog.OpenDir("logs", seglog.DirOptions{FS: disk.FS(), ReserveBytes: bytes})
		require.NoError(t, err)
		require.NoError(t, d.Close())
		_, err = disk.FS().Stat("logs/seglog.reserve")
		require.Equal(t, bytes < 0, errors.Is(err, os.ErrNotExist), "ReserveBytes %d", bytes)
	}
}

func TestTransactionMarkersUseTheReserve(t *testing.T) {
	for name, write := range map[string]func(*seglog.Log) (seglog.AppendResult, error){
		"EndTransaction": func(l *seglog.Log) (seglog.AppendResult, error) {
			return l.EndTransaction(seglog.Producer{ID: 7}, seglog.Abort, nil)
		},
		"AbortTransaction": func(l *seglog.Log) (seglog.AppendResult, error) { return l.AbortTransaction(7, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
				l := testkit.Create(t, r.Dir, "bulk", 0)
				(&testkit.Producer{T: t, Log: l, ID: 7, Txn: true}).Send(1)
				testkit.Roll(t, l) // so that the write needs a block
				synctest.Wait()
				r.fillDisk("a")
				_, err := write(l)
				require.NoError(t, err)
			})
		})
	}
}

func TestAppendMethodsUseTheReserveOnlyForInternalTopics(t *testing.T) {
	records := []seglog.Record{{Key: []byte("key"), Value: testkit.Noise(5000)}}
	var b record.Builder
	b.Reset(record.BuilderOptions{})
	require.NoError(t, b.Append(records[0]))
	batch, err := b.Build()
	require.NoError(t, err)
	for name, write := range map[string]func(*seglog.Log) error{
		"Append": func(l *seglog.Log) error {
			_, err := l.Append(records, nil)
			return err
		},
		"AppendReplicated": func(l *seglog.Log) error {
			_, err := l.AppendReplicated(batch, nil)
			return err
		},
		"AppendLater": func(l *seglog.Log) error {
			_, err := l.AppendLater(records)
			return errors.Join(err, l.Flush())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := openReserved(t, logtest.NewDisk(logtest.DiskOptions{}))
				ordinary := testkit.Create(t, r.Dir, "bulk", 0)
				internal := testkit.Create(t, r.Dir, "__share_group_state", 0)
				synctest.Wait()
				r.fillDisk("a")
				require.NoError(t, write(internal))
				require.ErrorIs(t, write(ordinary), seglog.ErrNoSpace)
			})
		})
	}
}
