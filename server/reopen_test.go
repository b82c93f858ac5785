package server_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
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
