package append_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
)

func TestAppendBatchRecompressesOnlyOnRequest(t *testing.T) {
	effort.Slow(t)
	opts := testkit.Quick
	opts.Compression = record.Zstd
	l := testkit.OpenLog(t, t.TempDir(), opts)
	var want []seglog.Record
	for i, tt := range []struct {
		opts  *seglog.AppendOptions
		bytes int // of each of three values
		codec record.Codec
	}{
		{nil, 10, record.Gzip}, {&seglog.AppendOptions{}, 10, record.Gzip},
		{&seglog.AppendOptions{Recompress: true}, 10, record.Zstd}, {&seglog.AppendOptions{Recompress: true}, 4 << 20, record.Zstd},
	} {
		for range 3 {
			want = append(want, seglog.Record{Offset: int64(len(want)), Timestamp: int64(1 + len(want)), Value: make([]byte, tt.bytes)})
		}
		_, err := l.AppendBatch(testkit.BatchAt(t, record.BuilderOptions{Codec: record.Gzip, BaseOffset: int64(3 * i)}, want[3*i:]...), tt.opts)
		require.NoError(t, err)
		for b, err := range l.Batches(t.Context(), int64(3*i), nil) {
			require.NoError(t, err)
			require.Equal(t, tt.codec, b.Codec())
		}
	}
	got := testkit.ReadAll(t, l, 0)
	require.Len(t, got, len(want))
	for i := range want {
		testkit.RequireSame(t, want[i], got[i])
	}
}

func TestRecompressionEnforcesDecompressionLimits(t *testing.T) {
	for _, opts := range []seglog.Options{{MaxDecompressedBytes: 1000}, {MaxDecompressedRecordBytes: 1000}} {
		opts.Compression = record.Gzip
		l := testkit.OpenLog(t, t.TempDir(), opts)
		_, err := l.AppendBatch(testkit.BatchOfSize(t, 2000, 0, 1), &seglog.AppendOptions{Recompress: true})
		require.ErrorIs(t, err, seglog.ErrMessageTooLarge)
		require.Zero(t, l.Offsets().End)
	}
}
