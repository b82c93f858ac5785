package server_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
)

// prose compresses better at a higher level.
func prose(n int) (text []byte) {
	for random := rand.New(rand.NewPCG(1, 2)); len(text) < n; {
		text = fmt.Append(text, " order ", random.IntN(300), " of shop ", random.IntN(20))
	}
	return text[:n]
}

func TestATopicStoresBatchesInItsCodec(t *testing.T) {
	records := []record.Record{
		{Timestamp: 7, Key: []byte("k"), Value: prose(500), Headers: []record.Header{{Key: "h"}, {Key: "\xff", Value: []byte{}}}},
		{Timestamp: -275248380000, Value: []byte{}}, {Timestamp: record.NoTimestamp},
	}
	for _, target := range []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"} {
		for _, ofBroker := range []bool{false, true} {
			_, c := start(t, configured(t, "compression.type="+map[bool]string{false: "lz4", true: target}[ofBroker]))
			if !ofBroker {
				is(t, 0, c.alter("t", kmsg.IncrementalAlterConfigOpSet, "compression.type", target))
			}
			require.Contains(t, c.setting("t", "compression.type"), target)
			plain := ask(c, &kmsg.InitProducerIDRequest{Version: 1})
			id := "tx"
			inTxn := ask(c, &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: &id, TransactionTimeoutMillis: 60_000})
			var want []byte
			var end int64
			for source := range record.Zstd + 1 {
				codec, _ := record.ParseCodec(target)
				if target == "producer" {
					codec = source
				}
				sequence := int32(source) * int32(len(records))
				for _, o := range []record.BuilderOptions{
					{},
					{Producer: &record.Producer{ID: plain.ProducerID, Epoch: plain.ProducerEpoch, BaseSequence: sequence}},
					{Producer: &record.Producer{ID: inTxn.ProducerID, Epoch: inTxn.ProducerEpoch, BaseSequence: sequence}, Transactional: true},
				} {
					o.Codec = source
					req := produceRequest("t", 0, batchOf(o, records...))
					if req.Version = 12; o.Transactional {
						req.TransactionID = &id
					}
					for range map[bool]int{false: 1, true: 2}[o.Producer != nil] { // a retry is stored once
						result := ask(c, req).Topics[0].Partitions[0]
						is(t, []int64{0, end}, []int64{int64(result.ErrorCode), result.BaseOffset})
					}
					o.Codec, o.BaseOffset = codec, end
					want, end = append(want, batchOf(o, records...)...), end+int64(len(records))
				}
			}
			require.True(t, bytes.Equal(want, c.fetch(fetchRequest(0)).RecordBatches), target)
		}
	}
}

func TestRecompressionUsesTheLevelOfTheTopicOrTheBroker(t *testing.T) {
	text := record.Record{Timestamp: 1, Value: prose(100_000)}
	for codec, levels := range map[record.Codec][2]int{record.Gzip: {1, 9}, record.LZ4: {1, 17}, record.Zstd: {1, 19}} {
		key := fmt.Sprintf("compression.%v.level", codec)
		_, c := start(t, configured(t, fmt.Sprint(key, "=", levels[0])))
		is(t, 0, c.alter("t", kmsg.IncrementalAlterConfigOpSet, "compression.type", codec.String()))
		for offset, level := range levels {
			is(t, 0, c.produce("t", 0, batchOf(record.BuilderOptions{}, text)).ErrorCode)
			want := batchOf(record.BuilderOptions{Codec: codec, Level: level, BaseOffset: int64(offset)}, text)
			require.True(t, bytes.Equal(want, c.fetch(fetchRequest(int64(offset))).RecordBatches), "%v at level %d", codec, level)
			is(t, 0, c.alter("t", kmsg.IncrementalAlterConfigOpSet, key, fmt.Sprint(levels[1])))
		}
		// Another level of the same codec is no reason to recompress.
		sent := batchOf(record.BuilderOptions{Codec: codec, Level: levels[0], BaseOffset: 2}, text)
		is(t, 0, c.produce("t", 0, sent).ErrorCode)
		require.True(t, bytes.Equal(sent, c.fetch(fetchRequest(2)).RecordBatches))
	}
}

func TestTheSizeLimitAppliesBeforeAndAfterRecompression(t *testing.T) {
	zeros := record.Record{Timestamp: 1, Value: make([]byte, 2000)}
	plain, zipped := batchOf(record.BuilderOptions{}, zeros), batchOf(record.BuilderOptions{Codec: record.Gzip}, zeros)
	asSnappy := batchOf(record.BuilderOptions{Codec: record.Snappy}, zeros)
	for _, tt := range []struct {
		target string
		sent   []byte
		limit  int // the least that accepts it
	}{{"uncompressed", zipped, len(plain)}, {"gzip", plain, len(plain)}, {"snappy", zipped, len(asSnappy)}} {
		_, c := start(t, configured(t, "compression.type="+tt.target, fmt.Sprint("message.max.bytes=", tt.limit-1)))
		is(t, 10, c.produce("t", 0, tt.sent).ErrorCode) // MESSAGE_TOO_LARGE
		is(t, 0, c.alter("t", kmsg.IncrementalAlterConfigOpSet, "max.message.bytes", fmt.Sprint(tt.limit)))
		stored := c.produce("t", 0, tt.sent)
		is(t, []int64{0, 0}, []int64{int64(stored.ErrorCode), stored.BaseOffset})
	}
}

func TestARecompressedBatchGetsTheAppendTime(t *testing.T) {
	_, c := start(t, configured(t, "compression.type=gzip", "log.message.timestamp.type=LogAppendTime"))
	result := c.produce("t", 0, batchOf(record.BuilderOptions{}, record.Record{Timestamp: 5}))
	stored, err := record.Parse(c.fetch(fetchRequest(0)).RecordBatches)
	require.NoError(t, err)
	is(t, []any{record.Gzip, record.LogAppendTime, result.LogAppendTime}, []any{stored.Codec(), stored.TimestampType(), stored.MaxTimestamp()})
	require.Greater(t, result.LogAppendTime, int64(5))
}
