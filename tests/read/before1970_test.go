package read_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

var april1961 = time.Date(1961, 4, 12, 6, 7, 0, 0, time.UTC).UnixMilli()

// requireTimes compares the records of a log, and look-ups around each of their times, with a model.
func requireTimes(t *testing.T, l *seglog.Log, want []seglog.Record) {
	t.Helper()
	got := testkit.ReadAll(t, l, 0)
	require.Len(t, got, len(want))
	for i, r := range want {
		testkit.RequireSame(t, r, got[i])
	}
	for i := 0; i < len(want); i += 3 {
		for target := want[i].Timestamp - 1; target <= want[i].Timestamp+1; target++ {
			first := slices.IndexFunc(want, func(r seglog.Record) bool { return r.Timestamp >= target && r.Timestamp != record.NoTimestamp })
			at, found, err := l.OffsetAtOrAfter(time.UnixMilli(target))
			require.NoError(t, err)
			require.Equal(t, first >= 0, found, target)
			if found {
				require.Equal(t, seglog.TimestampOffset{Timestamp: want[first].Timestamp, Offset: want[first].Offset}, at, target)
			}
		}
	}
}

func TestRecordsBefore1970SurviveRecoveryCompactionAndPacking(t *testing.T) {
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 1961))
		opts := testkit.Compacted
		opts.IndexIntervalBytes, opts.Compression, opts.SegmentAge = 100, record.Codec(seed%2), math.MaxInt64
		l := testkit.OpenLog(t, t.TempDir(), opts)
		var model []seglog.Record
		for segment := range 6 { // even segments have only negative timestamps
			for range 12 {
				var records []seglog.Record
				for range 1 + random.IntN(3) {
					times := []int64{april1961 + int64(len(model)), -2, record.NoTimestamp, math.MinInt64 / 2, 1 + int64(len(model)), 1e12}
					r := seglog.Record{Offset: int64(len(model)), Timestamp: times[random.IntN(4+2*(segment%2))], Key: fmt.Append(nil, random.IntN(80))}
					if random.IntN(8) > 0 {
						r.Value = []byte("v")
					}
					model, records = append(model, r), append(records, r)
				}
				var err error
				switch random.IntN(3) {
				case 0:
					_, err = l.Append(records, nil)
				case 1:
					_, err = l.AppendBatch(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: records[0].Offset}, records...), nil)
				default:
					_, err = l.AppendLater(records)
				}
				require.NoError(t, err)
			}
			require.NoError(t, l.Flush())
			testkit.Roll(t, l)
		}
		requireTimes(t, l, model)
		require.Len(t, testkit.Bases(t, l), 7)
		requireTimes(t, testkit.OpenLog(t, testkit.Crash(t, l), opts), model)

		testkit.Compact(t, l, nil)
		all := slices.Clone(model)
		model = slices.DeleteFunc(model, func(r seglog.Record) bool {
			return slices.ContainsFunc(all[r.Offset+1:], func(later seglog.Record) bool { return string(later.Key) == string(r.Key) })
		})
		requireTimes(t, l, model)
		_, err := l.Pack(t.Context(), nil)
		require.NoError(t, err)
		l = testkit.Reopen(t, l, opts)
		requireTimes(t, l, model)
		testkit.CloseLog(t, l)
		report, err := seglog.Verify(t.Context(), l.Dir(), seglog.VerifyOptions{})
		require.NoError(t, err)
		require.Zero(t, report.Damage+report.Warnings, "%v", report.Problems)
	}
}

// As in Kafka, a batch of such records has no max timestamp, so rolling and retention use the wall clock.
func TestRecordsBefore1970DoNotRollOrExpireAtOnce(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, RetentionTime: time.Hour, SegmentAge: time.Hour})
	year := int64(365 * 24 * 3600_000)
	testkit.AppendEach(t, l, testkit.One(april1961, "a"), testkit.One(april1961+year, "b"))
	require.Equal(t, []int64{0}, testkit.Bases(t, l))
	testkit.Roll(t, l)
	removed, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Zero(t, removed.Segments)
	_, found, err := l.OffsetForTime(seglog.MaxTimestamp)
	require.NoError(t, err)
	require.False(t, found)
}

func TestTimestampBeforeMaxAppliesBefore1970(t *testing.T) {
	limit := time.Since(time.UnixMilli(april1961)) + time.Hour
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, TimestampBeforeMax: limit})
	for timestamp, want := range map[int64]error{april1961: nil, april1961 - 2*3600_000: seglog.ErrInvalidTimestamp, math.MinInt64: seglog.ErrInvalidTimestamp} {
		_, err := l.Append([]seglog.Record{testkit.One(timestamp, "a")}, nil)
		require.ErrorIs(t, err, want)
		_, err = l.AppendBatch(testkit.BatchAt(t, record.BuilderOptions{}, testkit.At(0, 5, "a"), testkit.At(1, timestamp, "b")), nil)
		require.ErrorIs(t, err, want)
	}
}
