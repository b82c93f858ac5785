package server_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

func (c *client) produceWith(acks int16, values ...string) {
	c.t.Helper()
	req := produceRequest("t", 0, batch(values...))
	if req.Acks = acks; acks == 0 {
		c.send(req)
		c.received++
		c.topic("t") // the produce has been handled when this is answered
		return
	}
	is(c.t, 0, ask(c, req).Topics[0].Partitions[0].ErrorCode)
}

func listRequest(timestamp int64, level int8) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: -1, IsolationLevel: level, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}},
	}}
}

func valuesIn(t *testing.T, batches []byte) (values []string) {
	for len(batches) > 0 {
		b, err := record.Parse(batches)
		require.NoError(t, err)
		var it record.Iterator
		require.NoError(t, it.Reset(b))
		for it.Next() {
			values = append(values, string(it.Record().Value))
		}
		require.NoError(t, it.Err())
		batches = batches[b.Size():]
	}
	return values
}

// unsyncedAppends are the ways to append "b" without waiting for the disk.
var unsyncedAppends = map[string]func(*client, *seglog.Log){
	"acks=1": func(c *client, _ *seglog.Log) { c.produceWith(1, "b") },
	"acks=0": func(c *client, _ *seglog.Log) { c.produceWith(0, "b") },
	"AppendAsync": func(c *client, log *seglog.Log) {
		_, err := log.AppendAsync([]seglog.Record{{Value: []byte("b")}})
		require.NoError(c.t, err)
	},
}

func TestConsumersSeeOnlyWhatIsOnDisk(t *testing.T) {
	for name, appendB := range unsyncedAppends {
		for level := range int8(2) {
			t.Run(fmt.Sprint(name, " isolation ", level), func(t *testing.T) {
				fsys := &gatedFS{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}
				b, c := startOn(t, fsys, seglog.SyncAlways)
				c.produceWith(-1, "a")
				fsys.gate.Lock()
				appendB(c, logOf(t, b.Dir()))
				req := fetchRequest(0)
				req.IsolationLevel = level
				got := c.fetch(req)
				earliest := ask(c, listRequest(seglog.EarliestTimestamp, level)).Topics[0].Partitions[0]
				next := fetchRequest(1)
				next.IsolationLevel, next.MaxWaitMillis = level, 50_000
				c.send(next)
				fsys.gate.Unlock()

				is(t, []string{"a"}, valuesIn(t, got.RecordBatches))
				is(t, []int64{1, 1, 0}, []int64{got.HighWatermark, got.LastStableOffset, earliest.Offset})
				got = receive[*kmsg.FetchResponse](c, next).Topics[0].Partitions[0] // no request has asked for a sync
				is(t, []string{"b"}, valuesIn(t, got.RecordBatches))
				is(t, 2, got.HighWatermark)
			})
		}
	}
}

func TestListOffsetsCountsAnAcknowledgedRecord(t *testing.T) {
	_, c := startOn(t, logtest.NewDisk(logtest.DiskOptions{}).FS(), seglog.SyncAlways)
	listed := func(timestamp int64, level int8) int64 {
		return ask(c, listRequest(timestamp, level)).Topics[0].Partitions[0].Offset
	}
	for n := range int64(60) {
		req := produceRequest("t", 0, batchOf(record.BuilderOptions{}, record.Record{Timestamp: 1000 + n}))
		req.Acks = 1
		ask(c, req)
		switch level := int8(n % 2); n % 3 {
		case 0:
			is(t, n+1, listed(seglog.LatestTimestamp, level))
		case 1:
			is(t, n, listed(1000+n, level))
		default:
			is(t, n, listed(-3, level)) // the record with the largest timestamp
		}
	}
}

func TestAfterAFailedSyncConsumersReadWhatIsOnDisk(t *testing.T) {
	fsys := &gatedFS{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}
	_, c := startOn(t, fsys, seglog.SyncAlways)
	c.produceWith(-1, "a")
	fsys.broken.Store(true)
	c.produceWith(1, "b")
	listed := ask(c, listRequest(seglog.LatestTimestamp, 0)).Topics[0].Partitions[0]
	is(t, []int64{0, 1}, []int64{int64(listed.ErrorCode), listed.Offset})
	is(t, []string{"a"}, valuesIn(t, c.fetch(fetchRequest(0)).RecordBatches))
	fsys.broken.Store(false)
	is(t, 0, c.deleteTopic("t"))
}

// reopeners use a directory between a crash and the next start of the server.
var reopeners = map[string]func(*logtest.Disk) error{
	"nobody": func(*logtest.Disk) error { return nil },
	"a Dir": func(disk *logtest.Disk) error {
		dir, err := seglog.OpenDir("/data", onDisk(disk.FS()))
		if err == nil {
			_, err = dir.Partition("t", 0)
			err = errors.Join(err, dir.Close())
		}
		return err
	},
	"a Log": func(disk *logtest.Disk) error {
		log, err := seglog.Open("/data/t-0", seglog.Options{FS: disk.FS(), SegmentIndexBytes: 1 << 10})
		if err == nil {
			err = log.Close()
		}
		return err
	},
	"Repair": func(disk *logtest.Disk) error {
		if err := disk.WriteFile("/data/t-0/00000000000000000000.index", []byte("damaged")); err != nil {
			return err
		}
		report, err := seglog.Repair(context.Background(), "/data/t-0", seglog.RepairOptions{FS: disk.FS(), Apply: true})
		if err == nil && !report.Applied {
			return errors.New("nothing was repaired")
		}
		return err
	},
}

func restartOn(t *testing.T, disk *logtest.Disk, policy seglog.SyncPolicy) (*servertest.Broker, *client) {
	b := servertest.New(t, servertest.WithDir("/data"), servertest.WithOptions(func(o *server.Options, d *seglog.DirOptions) {
		o.Sync, *d = policy, onDisk(disk.FS())
	}))
	return b, dial(t, b.Addr())
}

// The client follows KIP-320: it is fenced, asks where its epoch ended, and goes on from there.
func TestAConsumerSkipsNothingAfterAPowerCut(t *testing.T) {
	for name, reopen := range reopeners {
		for _, policy := range []seglog.SyncPolicy{seglog.SyncAlways, seglog.SyncNever} {
			t.Run(fmt.Sprint(name, " ", policy), func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				_, c := startOn(t, disk.FS(), policy)
				c.produceWith(-1, "a", "b")
				c.produceWith(1, "c", "d", "e")
				position := int64(len(valuesIn(t, c.fetch(fetchRequest(0)).RecordBatches)))
				truncations := 0
				for state := range disk.States(8, 1) {
					require.NoError(t, reopen(state))
					b, c := restartOn(t, state, policy)
					kept := logOf(t, b.Dir()).Offsets().End
					c.produceWith(-1, "1", "2", "3", "4")

					req := fetchRequest(position)
					p := &req.Topics[0].Partitions[0]
					p.CurrentLeaderEpoch = 0
					is(t, 74, c.fetch(req).ErrorCode)
					p.CurrentLeaderEpoch = c.topic("t").Partitions[0].LeaderEpoch
					require.True(t, p.CurrentLeaderEpoch == 1 || name == "Repair" && p.CurrentLeaderEpoch > 1, "a repair may raise the epoch further")
					end := ask(c, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
						{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: p.CurrentLeaderEpoch, LeaderEpoch: 0}}},
					}}).Topics[0].Partitions[0]
					is(t, []int64{0, kept}, []int64{int64(end.LeaderEpoch), end.EndOffset})
					if kept < position {
						truncations++
					}
					p.FetchOffset = kept
					is(t, []string{"1", "2", "3", "4"}, valuesIn(t, c.fetch(req).RecordBatches))

					b.Restart()
					is(t, p.CurrentLeaderEpoch, dial(t, b.Addr()).topic("t").Partitions[0].LeaderEpoch)
				}
				is(t, policy == seglog.SyncNever, truncations > 0)
			})
		}
	}
}

func TestEachCrashRaisesTheLeaderEpoch(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, c := startOn(t, disk.FS(), seglog.SyncNever)
	for epoch := range 4 {
		is(t, epoch, c.topic("t").Partitions[0].LeaderEpoch)
		if epoch != 1 {
			c.produceWith(1, "a")
		}
		disk = disk.Kill()
		_, c = restartOn(t, disk, seglog.SyncNever)
	}
}

func TestAServerRaisesTheLeaderEpochOfAProgramAfterACrash(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	crashAfterAppend := func() {
		dir, err := seglog.OpenDir("/data", onDisk(disk.FS()))
		require.NoError(t, err)
		log, err := dir.EnsurePartition("t", 0)
		require.NoError(t, err)
		_, err = log.Append(make([]seglog.Record, 1), &seglog.AppendOptions{LeaderEpoch: new(int32)})
		require.NoError(t, err)
		disk = disk.Kill()
		require.NoError(t, dir.Close())
	}
	crashAfterAppend()
	crashAfterAppend()
	_, c := restartOn(t, disk, seglog.SyncAlways)
	is(t, 1, c.topic("t").Partitions[0].LeaderEpoch)
}

func TestTheNewLeaderEpochOutlastsAFullDisk(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, c := startOn(t, disk.FS(), seglog.SyncAlways)
	c.produceWith(-1, "a")
	disk = disk.Kill()
	full := faultfs.New(disk.FS()).Fail(faultfs.Op(faultfs.Create).Name("leader-epoch-checkpoint*"), vfs.ErrNoSpace)
	for _, fsys := range []vfs.FS{full, disk.FS()} {
		dir, err := seglog.OpenDir("/data", onDisk(fsys))
		require.NoError(t, err)
		is(t, 1, logOf(t, dir).LeaderEpoch())
		require.NoError(t, dir.Close())
	}
	require.NotZero(t, full.Fired())
}
