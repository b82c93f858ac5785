package append_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

func TestOneBadRecordInAnEncodedBatchIsFound(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompact, TimestampBeforeMax: time.Hour, MaxDecompressedRecordBytes: 100})
	now, hours, key := time.Now().UnixMilli(), (2 * time.Hour).Milliseconds(), []byte("k")
	send := func(codec record.Codec, middle seglog.Record) error {
		var b record.Builder
		b.Reset(record.BuilderOptions{Codec: codec})
		for _, r := range []seglog.Record{{Key: key, Timestamp: now}, middle, {Key: key, Timestamp: now}} {
			require.NoError(t, b.Append(r))
		}
		built, err := b.Build()
		require.NoError(t, err)
		_, err = l.AppendBatch(built, nil)
		return err
	}
	require.ErrorContains(t, send(record.None, seglog.Record{Timestamp: now}), "needs a key")
	require.ErrorIs(t, send(record.None, seglog.Record{Key: key, Timestamp: now - hours}), seglog.ErrInvalidTimestamp)
	require.ErrorIs(t, send(record.None, seglog.Record{Key: key, Timestamp: now + hours}), seglog.ErrInvalidTimestamp)
	large := seglog.Record{Key: make([]byte, 200), Timestamp: now}
	require.ErrorIs(t, send(record.LZ4, large), seglog.ErrMessageTooLarge)
	require.NoError(t, send(record.None, large))
}
