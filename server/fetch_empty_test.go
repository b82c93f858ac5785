package server_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// appendShape appends a batch for each word of shape, in which "." is a record and "x" an offset without one. The word
// "|" begins a segment, and "_" is an offset without a batch, as release 0.9.0 left it after an erasure.
// The values are long enough for a response to be sent from the file.
func appendShape(t *testing.T, log *seglog.Log, shape string) {
	for word := range strings.FieldsSeq(shape) {
		if word == "|" {
			testkit.Roll(t, log)
			continue
		}
		base, last := log.Offsets().End, len(word)-1
		if word == "_" {
			_, err := log.AppendReplicated(testkit.PlainBatch(t, base+2, base+2), nil)
			require.NoError(t, err)
			require.NoError(t, log.TruncateTo(base+1))
			require.Equal(t, base+1, log.Offsets().End)
			continue
		}
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: base})
		for i, kind := range word {
			if kind == '.' {
				require.NoError(t, b.AppendAt(base+int64(i), record.Record{Value: []byte(large), Timestamp: time.Now().UnixMilli()}))
			}
		}
		encoded := record.AppendEmptyBatch(nil, record.BatchHeader{BaseOffset: base, LastOffsetDelta: int32(last), ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		if b.Len() > 0 {
			require.NoError(t, b.SetLastOffset(base+int64(last)))
			var err error
			encoded, err = b.Build()
			require.NoError(t, err)
		}
		_, err := log.AppendReplicated(encoded, nil)
		require.NoError(t, err)
	}
}

// baseOffsets returns the first offset of each batch.
func baseOffsets(t *testing.T, batches []byte) (bases []int64) {
	for len(batches) > 0 {
		b, err := record.Parse(batches)
		require.NoError(t, err)
		require.NoError(t, b.Verify(nil))
		bases, batches = append(bases, b.BaseOffset()), batches[b.Size():]
	}
	return bases
}

func TestAFetchHasARecordIfOneFollowsAndNoAdjacentEmptyBatches(t *testing.T) {
	for _, c := range []struct {
		shape    string
		offset   int64
		maxBytes int32
		want     []int64
	}{
		{". x | .", 1, math.MaxInt32, []int64{2}},
		{"x | x x | xx | . .", 0, math.MaxInt32, []int64{5, 6}},
		{"x x x . .", 0, 1, []int64{3}},
		{"x .", 0, 100, []int64{1}},
		{". x x x . x .", 0, math.MaxInt32, []int64{0, 3, 4, 5, 6}},
		{". x x x", 0, math.MaxInt32, []int64{0, 3}},
		{".xx | .", 1, math.MaxInt32, []int64{3}},
		{".x.x | .", 1, math.MaxInt32, []int64{0}},
		{".x x | .", 1, math.MaxInt32, []int64{3}},
		{". x | x x", 1, math.MaxInt32, []int64{3}}, // a client needs a batch to reach the log end
		{".xx", 1, math.MaxInt32, []int64{2}},
		{". _ x _ .", 1, math.MaxInt32, []int64{4}},
	} {
		t.Run(fmt.Sprint(c.shape, " from ", c.offset), func(t *testing.T) {
			b, client := start(t)
			appendShape(t, logOf(t, b.Dir()), c.shape)
			req := fetchRequest(c.offset)
			req.Topics[0].Partitions[0].PartitionMaxBytes = c.maxBytes
			got := client.fetch(req)
			require.Zero(t, got.ErrorCode)
			require.Equal(t, c.want, baseOffsets(t, got.RecordBatches))
		})
	}
}

// kafka-go goes back to offset 1 if a response with only an empty batch comes before its deadline.
func TestAFetchWaitsForARecordAfterEmptyBatches(t *testing.T) {
	b, c := start(t)
	appendShape(t, logOf(t, b.Dir()), ". x")
	req := fetchRequest(1)
	req.MaxWaitMillis = 20
	began := time.Now()
	require.Equal(t, []int64{1}, baseOffsets(t, c.fetch(req).RecordBatches))
	require.Greater(t, time.Since(began), 21*time.Millisecond)

	result := poll(t, b, fetchRequest(1))
	appendShape(t, logOf(t, b.Dir()), "| .")
	require.Equal(t, []int64{2}, baseOffsets(t, result()[0].RecordBatches))
}

// librdkafka doubles its fetch size after a response with neither a record nor a control batch. With read_committed,
// aiokafka needs a record in each control batch. kafka-go delivers control records, unless they lie below its offset.
func TestAFetchAtAnErasedTailGetsAControlBatchThatEndsAtTheLogEnd(t *testing.T) {
	for shape, offset := range map[string]int64{". x": 1, ". xxx": 2, ". x | xx x": 1, ".xx": 1, "xx": 1, ". _": 1, ". x _ _": 1} {
		t.Run(shape, func(t *testing.T) {
			b, c := start(t)
			log := logOf(t, b.Dir())
			appendShape(t, log, shape)
			for isolation, want := range [][]int64{nil, {offset - 1}} {
				req := fetchRequest(offset)
				req.IsolationLevel = int8(isolation)
				got := c.fetch(req).RecordBatches
				blank, err := record.Parse(got)
				require.NoError(t, err)
				require.NoError(t, blank.Check())
				require.Len(t, got, blank.Size())
				require.True(t, blank.IsControl())
				require.EqualValues(t, record.NoProducerID, blank.ProducerID())
				require.Equal(t, log.Offsets().End, blank.NextOffset())
				var offsets []int64
				for r, err := range blank.Records(nil) {
					require.NoError(t, err)
					require.Len(t, r.Value, 6, "Sarama 1.27 reads a version and an epoch from it")
					offsets = append(offsets, r.Offset)
				}
				require.Equal(t, want, offsets)
			}
		})
	}
}

func TestFranzGoPassesAPartitionThatIsEmptyFromOffsetZero(t *testing.T) {
	for _, shape := range []string{"x", "xx | x", "_"} {
		b, c := start(t)
		log := logOf(t, b.Dir())
		appendShape(t, log, shape)
		for isolation, level := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
			req := fetchRequest(0)
			req.IsolationLevel = int8(isolation)
			got := c.fetch(req)
			read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{IsolationLevel: level}, &got, kgo.DefaultDecompressor(), nil)
			require.NoError(t, read.Err)
			require.Empty(t, read.Records)
			require.Equal(t, log.Offsets().End, next)
		}
	}
}
