package kafka_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// More scenarios from Kafka's own tests. tests/kafka/README.md explains the row numbers.

// Conformance row 193: the high watermark does not depend on where segments begin.
func TestTheHighWatermarkCrossesARoll(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	below := func() []int64 {
		offsets := []int64{}
		for r, err := range l.Records(t.Context(), 0, nil) {
			require.NoError(t, err)
			offsets = append(offsets, r.Offset)
		}
		return offsets
	}
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	_, err := l.SetHighWatermark(3)
	require.NoError(t, err)
	testkit.Roll(t, l)
	require.Equal(t, testkit.Span(0, 2), below())
	testkit.AppendEach(t, l, testkit.Many(3, 4)...)
	require.Equal(t, testkit.Span(0, 2), below())
	_, err = l.SetHighWatermark(5)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 4), below())
}

// Conformance rows 171, 172: compaction can leave offsets too far apart for one segment. A follower then rolls,
// and writes a producer snapshot at each base offset.
func TestAnOverCompactedLogRollsByOffset(t *testing.T) {
	const far = math.MaxInt32
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	send := func(offset int64, seq int32) {
		b := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset, Producer: &record.Producer{ID: 5, BaseSequence: seq}}, testkit.At(offset, time.Now().UnixMilli(), "v"))
		_, err := l.AppendReplicated(b, nil)
		require.NoError(t, err)
	}
	for i, offset := range []int64{0, far + 2, far + 3, far + 4} {
		send(offset, int32(i))
	}
	require.Equal(t, []int64{0, far + 2}, testkit.Bases(t, l))
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Contains(t, testkit.SnapshotsOf(t, l.Dir()), int64(far+2))
	require.Equal(t, []int64{0, far + 2, far + 3, far + 4}, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// Conformance rows 285, 286: the log updates the header of a client's batch, and does not re-encode the records.
func TestAppendBatchSetsTimestampInPlace(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd} {
		for _, stamp := range []record.TimestampType{record.CreateTime, record.LogAppendTime} {
			o := testkit.Quick
			o.TimestampType = stamp
			l := testkit.OpenLog(t, t.TempDir(), o)
			before := time.Now().UnixMilli()
			sent := testkit.BatchAt(t, record.BuilderOptions{Codec: codec}, testkit.At(0, 100, "a"), testkit.At(1, 300, "b"), testkit.At(2, 200, "c"))
			payload := string(sent[record.HeaderSize:])
			res, err := l.AppendBatch(sent, nil)
			require.NoError(t, err)
			b := testkit.BatchesOf(t, l.Dir(), 0)[0]
			require.Equal(t, payload, string(b.Bytes()[record.HeaderSize:]), "%v: records are stored as they came", codec)
			require.Equal(t, stamp, b.TimestampType())
			require.Equal(t, res.Timestamp, b.MaxTimestamp())
			want := []int64{100, 300, 200}
			if stamp == record.LogAppendTime {
				require.GreaterOrEqual(t, b.MaxTimestamp(), before)
				want = []int64{b.MaxTimestamp(), b.MaxTimestamp(), b.MaxTimestamp()}
			} else {
				require.Equal(t, int64(300), b.MaxTimestamp())
			}
			for i, r := range testkit.ReadAll(t, l, 0) {
				require.Equal(t, want[i], r.Timestamp)
			}
		}
	}
}

// Conformance row 292: a marker is not compressed, whatever the topic's codec is.
func TestMarkersAreNotCompressed(t *testing.T) {
	o := testkit.Quick
	o.Compression = record.Gzip
	l := testkit.OpenLog(t, t.TempDir(), o)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	w.Send(1)
	w.End(seglog.Commit)
	all := testkit.BatchesOf(t, l.Dir(), 0)
	require.Equal(t, record.Gzip, all[0].Codec())
	require.True(t, all[1].IsControl())
	require.Equal(t, record.None, all[1].Codec())
}

// Conformance rows 295, 297, 298: offsets start at the log end offset, and each batch keeps its producer's
// compression.
func TestOffsetsAreAssignedToBatchesOfEveryCodec(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd} {
		o := testkit.Quick
		o.StartOffset, o.Compression, o.CompressionLevel = 1234567, record.Gzip, 1
		l := testkit.OpenLog(t, t.TempDir(), o)
		b := testkit.BatchAt(t, record.BuilderOptions{Codec: codec}, testkit.At(0, 1, "a"), testkit.At(1, 2, "b"), testkit.At(2, 3, "c"))
		payload := string(b[record.HeaderSize:])
		res, err := l.AppendBatch(b, nil)
		require.NoError(t, err)
		require.Equal(t, [2]int64{1234567, 1234569}, [2]int64{res.BaseOffset, res.LastOffset})
		require.Equal(t, testkit.Span(1234567, 1234569), testkit.OffsetsOf(testkit.ReadAll(t, l, 1234567)))
		stored := testkit.BatchesOf(t, l.Dir(), 1234567)[0]
		require.Equal(t, codec, stored.Codec())
		require.Equal(t, payload, string(stored.Bytes()[record.HeaderSize:]))
	}
}
