package read_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/record"
)

// smallSegments returns a closed log of 20 sealed segments, with ten batches of one record in each.
func smallSegments(t *testing.T) string {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: 1})
	for i := range 200 {
		testkit.AppendEach(t, l, testkit.One(1, fmt.Sprintf("%020d", i)))
		if i%10 == 9 {
			_, err := l.Roll()
			require.NoError(t, err)
		}
	}
	testkit.CloseLog(t, l)
	return l.Dir()
}

func TestAScanLeavesSmallSegmentsClosed(t *testing.T) {
	disk := faultfs.New(vfs.OS)
	l := testkit.OpenLog(t, smallSegments(t), seglog.Options{FS: disk})
	calls := disk.Calls()
	all := testkit.ReadAll(t, l, 0)
	require.Len(t, all, 200)
	for i, r := range all {
		require.Equal(t, fmt.Sprintf("%020d", i), string(r.Value))
	}
	require.Less(t, int(disk.Calls()-calls), 20*6, "open, stat, read and close for most segments")
}

func TestAScanReportsDamageInAClosedSegment(t *testing.T) {
	for name, tt := range map[string]struct {
		damage   func(file []byte, batch int) []byte
		from, to int64 // the offsets that are lost
	}{
		"a value":                    {func(b []byte, n int) []byte { b[5*n-3] ^= 1; return b }, 54, 55},
		"a base offset":              {func(b []byte, n int) []byte { b[4*n+6] ^= 1; return b }, 54, 55},
		"a base offset, by a little": {func(b []byte, n int) []byte { b[4*n+7] = 57; return b }, 54, 55},
		"the last base offset":       {func(b []byte, n int) []byte { b[9*n+6] ^= 1; return b }, 59, 60},
		"truncated within a batch":   {func(b []byte, n int) []byte { return b[:7*n+9] }, 57, 60},
		"truncated at a batch's end": {func(b []byte, n int) []byte { return b[:7*n] }, 57, 60},
		"emptied":                    {func(b []byte, n int) []byte { return nil }, 50, 60},
	} {
		t.Run(name, func(t *testing.T) {
			dir := smallSegments(t)
			file, err := os.ReadFile(testkit.SegmentFile(dir, 50, ".log"))
			require.NoError(t, err)
			l := testkit.OpenLog(t, dir, seglog.Options{}) // first, because Open refuses a truncated segment
			require.NoError(t, os.WriteFile(testkit.SegmentFile(dir, 50, ".log"), tt.damage(file, len(file)/10), 0o644))
			next, reported := int64(0), false
			for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{SkipDamaged: true}) {
				if err != nil {
					require.ErrorIs(t, err, seglog.ErrCorrupt)
					require.True(t, next == tt.from || reported && next == tt.to, "an error at offset %d", next)
					next, reported = tt.to, true
					continue
				}
				require.Equal(t, next, r.Offset)
				require.Equal(t, fmt.Sprintf("%020d", next), string(r.Value))
				next++
			}
			require.True(t, reported)
			require.EqualValues(t, 200, next)
		})
	}
}

// Records has a fast path for batches of one record, which Batches does not have.
func TestRecordsAndBatchesReturnTheSameRecords(t *testing.T) {
	effort.Slow(t)
	random := rand.New(rand.NewPCG(1, 1))
	opts := seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 600_000}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for range 300 {
		set, _ := anyBatch(t, random, l.Offsets().End)
		_, err := l.AppendReplicated(set, nil)
		require.NoError(t, err)
		for range random.IntN(100) {
			r := seglog.Record{Timestamp: random.Int64N(1e12), Value: make([]byte, []int{0, 3, 50, 50, 200}[random.IntN(5)])}
			if random.IntN(200) == 0 {
				r.Value, r.Headers = make([]byte, 20_000), []record.Header{{Key: "h"}}
			}
			testkit.AppendEach(t, l, r)
		}
	}
	l = testkit.Reopen(t, l, opts)
	var want []seglog.Record
	for b, err := range l.Batches(t.Context(), 0, nil) {
		require.NoError(t, err)
		for r, err := range b.Records(nil) {
			require.NoError(t, err)
			want = append(want, r.Clone())
		}
	}
	for i := range 40 {
		from, to := 0, len(want)-1
		if i > 0 {
			from = random.IntN(len(want) - 300)
			to = from + 1 + random.IntN(299)
		}
		var got []seglog.Record
		for r, err := range l.Records(t.Context(), want[from].Offset, &seglog.IterOptions{To: want[to].Offset}) {
			require.NoError(t, err)
			got = append(got, r.Clone())
		}
		require.Equal(t, want[from:to], got)
	}
}

func TestAScanOfSingleRecordsStopsWhenItsContextIsCancelled(t *testing.T) {
	l := testkit.OpenLog(t, smallSegments(t), seglog.Options{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n := 0
	for _, err := range l.Records(ctx, 0, nil) {
		if n++; n == 3 {
			cancel()
		}
		require.Equal(t, n == 4, err != nil)
	}
	require.Equal(t, 4, n)
}
