package share

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

func TestANamedGroupHoldsItsTopicFromItsStartOffset(t *testing.T) {
	clocked(t, fromStart, func(t *testing.T, w *world) {
		require.NoError(t, w.dir.StoreTopicSettings("jobs", map[string]string{"seglog.retention.groups": "g", "retention.ms": "1", "segment.bytes": "100"}))
		retains := func(start int64) {
			t.Helper()
			result, err := w.log("jobs").ApplyRetention(ctx)
			require.NoError(t, err)
			require.Equal(t, start, result.Start)
		}
		w.add(1, 1, 1, 1)
		pass(time.Second)
		retains(0)
		w.fetch("a", 4)
		w.ack("a", 0, 0, Accept)
		w.ack("a", 2, 3, Accept)
		retains(1)
		w.ack("a", 1, 1, Accept)
		w.leave("a")
		require.NoError(t, w.SetStarts(ctx, "g", []Start{{TopicPartition: offsetslog.TopicPartition{Topic: "jobs"}, Offset: 2}}))
		w.cutPower(0)
		retains(2)

		w.join("a")
		require.NoError(t, w.dir.StoreTopicSettings("jobs", map[string]string{"retention.ms": "1", "seglog.retention.groups": ""}))
		retains(4)
		require.Contains(t, fmt.Sprint(w.dir.HealthWarnings()), "group=g, topic=jobs, partition=0, first_offset=2, last_offset=3")
	})
}

func TestRecordsThatReachTheDeliveryLimitAreCountedAndLogged(t *testing.T) {
	clocked(t, Settings{Lookback: -1, DeliveryLimit: 1}, func(t *testing.T, w *world) {
		w.add(3)
		w.fetch("a", 3)
		w.ack("a", 0, 0, Reject)
		w.ack("a", 1, 2, Release)
		require.EqualValues(t, 2, w.GivenUp())
		require.Contains(t, fmt.Sprint(w.dir.HealthWarnings()), "delivery limit (group=g, topic=jobs, partition=0, first_offset=1, last_offset=2")
	})
}

func TestAGroupReleasesAnAbortedTransactionThatFillsTheLog(t *testing.T) {
	clocked(t, Settings{Lookback: -1}, func(t *testing.T, w *world) {
		require.NoError(t, w.dir.StoreTopicSettings("jobs", map[string]string{"seglog.retention.groups": "g"}))
		require.NoError(t, w.dir.SetTopicOptions("jobs", seglog.Options{MaxBytes: 8000, Sync: seglog.SyncNever}))
		log, job := w.log("jobs"), []seglog.Record{{Value: []byte("job")}}
		var err error
		for n := int32(0); err == nil && n < 1000; n++ {
			_, err = log.Append(job, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1, Sequence: n, Transactional: true}})
		}
		require.ErrorIs(t, err, seglog.ErrFull)
		_, err = log.EndTransaction(seglog.Producer{ID: 1}, seglog.Abort, nil)
		require.NoError(t, err)
		require.NoError(t, log.Sync()) // a share group reads only durable records
		r := w.request("a", 10)
		r.MaxWait = time.Second
		require.Empty(t, w.run(r))
		require.Equal(t, log.Offsets().End, log.Holds()[0].Offset)
		_, err = log.Append(job, nil)
		require.NoError(t, err)
	})
}
