package read_test

import (
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/testkit"
)

// logOfTimes opens a log with one batch for each timestamp.
func logOfTimes(t *testing.T, opts seglog.Options, times []int64) *seglog.Log {
	opts.Sync = seglog.SyncNever
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for _, timestamp := range times {
		testkit.AppendEach(t, l, testkit.One(timestamp, "value"))
	}
	return l
}

func runOf(timestamp int64, n int) []int64 { return slices.Repeat([]int64{timestamp}, n) }

func TestALookupByTimeSkipsARunOfEqualTimestamps(t *testing.T) {
	const run = 20_000
	for name, times := range map[string][]int64{
		"at the end":         slices.Concat(runOf(1000, run), runOf(2000, 1)),
		"between runs":       slices.Concat(runOf(500, 99), runOf(1000, run), runOf(2000, 500), runOf(3000, 500)),
		"without timestamps": slices.Concat(runOf(-1, run), runOf(2000, 500)),
	} {
		requireShort := func(l *seglog.Log, intervals int64) {
			for _, timestamp := range []int64{1001, 2000} {
				steps, err := trace.OffsetForTime(l, timestamp)
				require.NoError(t, err)
				require.EqualValues(t, slices.Index(times, 2000), steps[len(steps)-1].Offset, name)
				batches := int64(0)
				for _, s := range steps {
					batches += s.Count
				}
				require.LessOrEqual(t, batches, intervals*60, name)
			}
		}
		l := logOfTimes(t, seglog.Options{LookupBytes: -1}, times)
		requireShort(l, 3)
		requireShort(testkit.OpenBeside(t, l, seglog.Options{}), 7) // the position cache reads up to four more
		testkit.Roll(t, l)
		testkit.DeleteBefore(t, l, 1000)
		requireShort(l, 3)
	}
}

func requireEveryTimeFound(t *testing.T, l *seglog.Log, times []int64) {
	t.Helper()
	for _, timestamp := range slices.Compact(slices.Sorted(slices.Values(times))) {
		want := slices.IndexFunc(times, func(other int64) bool { return other >= timestamp })
		require.EqualValues(t, want, testkit.OffsetForTime(t, l, timestamp), "time %d", timestamp)
	}
}

func TestNoFlippedIndexBitHidesARecordAmongEqualTimestamps(t *testing.T) {
	times := slices.Concat(runOf(10, 70), runOf(20, 1), runOf(10, 60), runOf(20, 70), runOf(25, 1), runOf(30, 90), runOf(40, 40))
	l := logOfTimes(t, seglog.Options{IndexIntervalBytes: 1000}, times)
	testkit.Roll(t, l)
	require.NoError(t, l.Close())
	for _, suffix := range []string{".timeindex", ".index"} {
		path := testkit.SegmentFile(l.Dir(), 0, suffix)
		whole := testkit.ReadFile(t, path)
		for bit := range 8 * len(whole) {
			flipped := slices.Clone(whole)
			flipped[bit/8] ^= 1 << (bit % 8)
			testkit.WriteFile(t, path, flipped)
			damaged := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true, LookupBytes: -1})
			requireEveryTimeFound(t, damaged, times)
			require.NoError(t, damaged.Close())
		}
		testkit.WriteFile(t, path, whole)
	}
}

func TestALookupByTimeFindsNewerRecordsAmongEqualTimestamps(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 30 {
		var times []int64
		for base := int64(10); base < 100; base += 10 {
			times = slices.Concat(times, runOf(base, random.IntN(200)), runOf(base+5, random.IntN(2)), runOf(base, random.IntN(20)))
		}
		l := logOfTimes(t, seglog.Options{LookupBytes: -1, IndexIntervalBytes: 1 + random.IntN(4000)}, times)
		requireEveryTimeFound(t, l, times)

		// A lost index is rebuilt with another interval.
		testkit.Roll(t, l)
		require.NoError(t, l.Close())
		require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), 0, ".index")))
		requireEveryTimeFound(t, testkit.OpenLog(t, l.Dir(), seglog.Options{LookupBytes: -1, IndexIntervalBytes: 1}), times)
	}
}
