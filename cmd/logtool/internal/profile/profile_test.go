package profile

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/record"
)

func TestManyKeysAndTimesFitInFixedMemory(t *testing.T) {
	b, err := record.Parse(record.AppendEmptyBatch(nil, record.BatchHeader{}))
	require.NoError(t, err)
	const n = 100_000
	p := New("t", false)
	for i := range int64(n) {
		key := strconv.AppendInt(nil, i, 10)
		switch {
		case i%100 == 0:
			key = []byte("early")
		case i%100 == 1 && i > n/2:
			key = []byte("later")
		}
		p.Record(b, &record.Record{Key: key, Value: []byte("value"), Timestamp: i * minuteMs})
	}
	require.LessOrEqual(t, len(p.heavy.counters), countedKeys)
	all := New("", false)
	all.Merge(p)
	s := all.Summary()
	require.Equal(t, p.Summary(), s)
	require.InEpsilon(t, n-1500+2, s.DistinctKeys, 0.02)
	require.Equal(t, Key{Topic: "t", Key: "early", Bytes: 10_000, Records: 1000, Exact: true}, s.HeaviestKeys[0])
	require.Equal(t, Key{Topic: "t", Key: "later", Bytes: 5000, Records: 500}, s.HeaviestKeys[1])
	require.Equal(t, []Bucket{{From: 4, To: 7, Count: n}}, s.ValueBytes)
	require.EqualValues(t, 256, s.PeriodMinutes)
	require.Len(t, s.Timeline, n/256+1)
	for _, period := range s.Timeline[:n/256] {
		require.EqualValues(t, 256, period.Records)
	}
}
