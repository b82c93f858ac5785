package recovery_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
)

// Recovery buffers up to 2^18 producer batches in memory, and rereads a segment that has more.
func TestRecoveryRebuildsProducerStateWhenItsBufferOverflows(t *testing.T) {
	effort.Slow(t)
	const batches = 1<<18 + 1
	var data []byte
	var b record.Builder
	for i := range int32(batches) {
		b.Reset(record.BuilderOptions{BaseOffset: int64(i), Transactional: true, Producer: &record.Producer{ID: 7, Epoch: 1, BaseSequence: i}})
		require.NoError(t, b.Append(seglog.Record{Timestamp: 5}))
		batch, err := b.Build()
		require.NoError(t, err)
		data = append(data, batch...)
	}
	dir := t.TempDir()
	testkit.WriteLog(t, dir, 0, data, testkit.Marker(t, batches, 7, record.Abort), testkit.PlainBatch(t, batches+1, batches+1))
	l := testkit.OpenLog(t, dir, testkit.Quick)
	producers, err := l.Producers()
	require.NoError(t, err)
	require.Len(t, producers, 1)
	require.Equal(t, int32(batches-1), producers[0].LastSequence)
	require.Equal(t, []int64{batches + 1}, testkit.ReadCommitted(t, l, batches-5))
}
