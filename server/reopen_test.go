package server_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

func TestFiveRequestsInFlightOutlastAReindex(t *testing.T) {
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	request := func(sequence int32) *kmsg.ProduceRequest {
		o := record.BuilderOptions{Producer: &record.Producer{ID: 7, BaseSequence: sequence}}
		return produceRequest("t", 0, batchOf(o, record.Record{Timestamp: time.Now().UnixMilli()}))
	}
	s.away.Store(true)
	for sequence := range int32(5) {
		s.send(request(sequence))
	}
	eventually(t, func() bool { return logOf(t, s.dir).Offsets().End == 5 })
	_, err := s.dir.Reindex(t.Context(), "t", 0, seglog.ReindexOptions{})
	require.NoError(t, err)
	s.away.Store(false)
	for sequence := range int32(5) {
		got := receive[*kmsg.ProduceResponse](s.client, request(sequence)).Topics[0].Partitions[0]
		is(t, []int64{0, int64(sequence)}, []int64{int64(got.ErrorCode), got.BaseOffset})
	}
	for sequence := range int32(5) { // as if the answers were lost
		got := ask(s.client, request(sequence)).Topics[0].Partitions[0]
		is(t, []int64{0, int64(sequence)}, []int64{int64(got.ErrorCode), got.BaseOffset})
	}
	is(t, 5, s.successor(t).seen().records)
}

func TestABatchBehindOneThatMetAnOfflinePartitionIsRetriable(t *testing.T) {
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{})
	send := func(sequence int32) int16 { return s.sequenced(9, [16]byte{}, 0, sequence) }
	is(t, 0, send(0))
	var during int16
	_, err := s.dir.Reindex(t.Context(), "t", 0, seglog.ReindexOptions{Progress: func(int64, int64) { during = send(1) }})
	require.NoError(t, err)
	is(t, []int16{6, 6, 6, 0, 0, 45}, []int16{during, send(2), send(3), send(1), send(2), send(9)})
}

func TestRetriesAreRecognizedAfterARepair(t *testing.T) {
	effort.Slow(t)
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	is(t, 0, s.produce("t", 0, batch("to be damaged")).ErrorCode)
	log := logOf(t, s.dir)
	testkit.Roll(t, log)
	send := func(sequence int32) []int64 {
		o := record.BuilderOptions{Producer: &record.Producer{ID: 7, BaseSequence: sequence}}
		got := s.produce("t", 0, batchOf(o, record.Record{Timestamp: time.Now().UnixMilli()}))
		return []int64{int64(got.ErrorCode), got.BaseOffset}
	}
	for sequence := range int32(5) {
		is(t, []int64{0, 1 + int64(sequence)}, send(sequence))
	}
	f, err := os.OpenFile(filepath.Join(log.Dir(), "00000000000000000000.log"), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{'x'}, 70)
	require.NoError(t, errors.Join(err, f.Close()))
	_, err = s.dir.Repair(t.Context(), "t", 0, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	require.NotSame(t, log, logOf(t, s.dir))
	for sequence := range int32(6) {
		is(t, []int64{0, 1 + int64(sequence)}, send(sequence))
	}
	is(t, 7, logOf(t, s.successor(t).dir).Offsets().End)
}

func TestProducesGoOnBesideARemovedPartition(t *testing.T) {
	disk, store := logtest.NewDisk(logtest.DiskOptions{}), simstore.New() // Windows removes no directory with open files
	s := serveShippedOn(t, disk.FS(), "/data", store, seglog.RemoteOptions{Sync: true})
	is(t, 0, s.produce("t", 1, batch("kept")).ErrorCode)
	require.NoError(t, vfs.RemoveTree(disk.FS(), filepath.Join(s.dir.Path(), "t-1")))
	require.NotZero(t, s.produce("t", 1, batch("refused")).ErrorCode)
	p := s.transactor()
	is(t, []int16{0, 0, 0, 0}, []int16{s.produce("t", 0, batch("a")).ErrorCode, s.commit(1), p.append(12, 0), p.end(5, true).ErrorCode})
	require.Len(t, s.log.with("cannot ship a partition"), 1)
	next := s.successor(t)
	next.seen() // its ListOffsets waits for the marker, which the restored coordinator may repeat
	end := logOf(t, next.dir).Offsets().End
	require.Contains(t, []int64{3, 4}, end)
	is(t, seen{2, end, end, 1}, next.seen())
	is(t, 1, testkit.Partition(t, next.dir, "t", 1).Offsets().End)
}
