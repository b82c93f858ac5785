package segmentset

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

func TestFirstReachingSkipsOlderSegmentsAndNoticesAChange(t *testing.T) {
	dir := t.TempDir()
	add := func(s *segment.Segment, offset, timestamp int64) {
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: offset})
		require.NoError(t, b.Append(record.Record{Timestamp: timestamp}))
		bytes, err := b.Build()
		require.NoError(t, err)
		require.NoError(t, s.Append(segment.Set{Bytes: bytes, LastOffset: offset, MaxTimestamp: timestamp, OffsetOfMaxTimestamp: offset}))
	}
	var all []*segment.Segment
	for i, timestamp := range []int64{100, 300, 200, 400, 50} {
		s, err := segment.Create(dir, int64(10*i), segment.Options{FS: vfs.OS})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, s.Retire()) })
		add(s, s.Base(), timestamp)
		all = append(all, s)
	}
	set := New(all)
	for timestamp, want := range map[int64]int64{0: 0, 100: 0, 101: 10, 200: 10, 301: 30, 401: 40} {
		require.Equal(t, want, FirstReaching(set, timestamp), "time %d", timestamp)
	}
	add(all[2], 21, 500)
	require.EqualValues(t, 20, FirstReaching(set, 301))
}
