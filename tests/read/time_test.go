package read_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

func TestALookupByTimeFindsTheFirstRecordAtOrAfter(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for _, ts := range []int64{0, 5, math.MaxInt64} {
		require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, ts), "an empty log has no records")
	}
	require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
	testkit.AppendEach(t, l, testkit.One(2, "a"), testkit.One(4, "b"), testkit.One(6, "c"), testkit.One(8, "d"))
	for ts, want := range map[int64]int64{0: 0, 1: 0, 2: 0, 3: 1, 4: 1, 7: 3, 8: 3, 9: -1, math.MaxInt64: -1} {
		require.Equal(t, want, testkit.OffsetForTime(t, l, ts), "timestamp %d", ts)
	}
	require.Equal(t, int64(4), testkit.OffsetForTime(t, l, seglog.LatestTimestamp))
	require.Equal(t, int64(0), testkit.OffsetForTime(t, l, seglog.EarliestTimestamp))
	require.Equal(t, int64(3), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
	for _, ts := range []int64{-7, -8, math.MinInt64} {
		_, _, err := l.OffsetForTime(ts)
		require.ErrorIs(t, err, seglog.ErrOption, "timestamp %d is not a valid special value", ts)
	}
}

func TestALookupByTimeFindsTheLowestOffsetAmongUnorderedTimes(t *testing.T) {
	times := []int64{10, 5, 20, 15, 30}
	want := map[int64]int64{1: 0, 6: 0, 10: 0, 11: 2, 16: 2, 20: 2, 21: 4, 30: 4, 31: -1}
	tests := []struct {
		name  string
		build func(t *testing.T, l *seglog.Log)
	}{
		{"one segment", func(t *testing.T, l *seglog.Log) {
			for _, ts := range times {
				testkit.AppendEach(t, l, testkit.One(ts, "r"))
			}
		}},
		{"three segments", func(t *testing.T, l *seglog.Log) {
			for i, ts := range times {
				testkit.AppendEach(t, l, testkit.One(ts, "r"))
				if i == 1 || i == 3 {
					_, err := l.Roll()
					require.NoError(t, err)
				}
			}
		}},
		{"one batch", func(t *testing.T, l *seglog.Log) {
			var records []seglog.Record
			for _, ts := range times {
				records = append(records, testkit.One(ts, "r"))
			}
			_, err := l.Append(records, nil)
			require.NoError(t, err)
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
			tt.build(t, l)
			for range 2 {
				for ts, offset := range want {
					require.Equal(t, offset, testkit.OffsetForTime(t, l, ts), "timestamp %d", ts)
				}
				require.Equal(t, int64(4), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
				l = testkit.Reopen(t, l, testkit.Dense)
			}
		})
	}
}

// The largest timestamp is below the log start, and must not hide the records above the start.
func TestALookupByTimeLooksOnlyAtOrAboveTheLogStart(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
	testkit.AppendEach(t, l, testkit.One(10, "0"), testkit.One(90, "1"), testkit.One(20, "2"), testkit.One(30, "3"))
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.One(80, "4"), testkit.One(40, "5"))
	require.NoError(t, l.DeleteBefore(2))
	for ts, want := range map[int64]int64{0: 2, 20: 2, 25: 3, 31: 4, 80: 4, 81: -1} {
		require.Equal(t, want, testkit.OffsetForTime(t, l, ts), "timestamp %d", ts)
	}
	at, found, err := l.OffsetForTime(seglog.MaxTimestamp)
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, seglog.TimestampOffset{Timestamp: 80, Offset: 4}, at)
}

func TestMaxTimestampFindsTheExactRecordInABatch(t *testing.T) {
	times := func(ts ...int64) []seglog.Record {
		var records []seglog.Record
		for i, ts := range ts {
			records = append(records, testkit.At(int64(i), ts, "r"))
		}
		return records
	}
	tests := []struct {
		name    string
		opts    record.BuilderOptions
		records []seglog.Record
		want    seglog.TimestampOffset
		shallow int64 // the offset in the time index
	}{
		{"in the middle", record.BuilderOptions{}, times(1, 9, 3), seglog.TimestampOffset{Timestamp: 9, Offset: 1}, 2},
		{"in the middle, gzip", record.BuilderOptions{Codec: record.Gzip}, times(1, 9, 3), seglog.TimestampOffset{Timestamp: 9, Offset: 1}, 2},
		{"two that tie", record.BuilderOptions{}, times(9, 9, 3), seglog.TimestampOffset{Timestamp: 9, Offset: 0}, 2},
		{"two that tie, zstd", record.BuilderOptions{Codec: record.Zstd}, times(1, 9, 9), seglog.TimestampOffset{Timestamp: 9, Offset: 1}, 2},
		{"append time", record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: 9}, times(1, 9, 3), seglog.TimestampOffset{Timestamp: 9, Offset: 0}, 2},
		{"append time, lz4", record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: 9, Codec: record.LZ4}, times(1, 9, 3), seglog.TimestampOffset{Timestamp: 9, Offset: 0}, 2},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			l := testkit.OpenLog(t, dir, testkit.Dense)
			_, err := l.AppendReplicated(testkit.BatchAt(t, tt.opts, tt.records...), nil)
			require.NoError(t, err)
			for range 2 {
				got, found, err := l.OffsetForTime(seglog.MaxTimestamp)
				require.NoError(t, err)
				require.True(t, found)
				require.Equal(t, tt.want, got)
				l = testkit.Reopen(t, l, testkit.Dense)
			}
			testkit.CloseLog(t, l)
			require.Equal(t, []testkit.TimeEntry{{Timestamp: tt.want.Timestamp, Offset: tt.shallow}}, testkit.TimeEntries(t, dir, 0))
		})
	}
}

// The equal timestamps are in different batches and segments.
func TestMaxTimestampFindsTheFirstOfEqualTimestamps(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
	testkit.AppendEach(t, l, testkit.One(1, "0"), testkit.One(7, "1"), testkit.One(7, "2"))
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.One(7, "3"), testkit.One(5, "4"))
	for range 2 {
		require.Equal(t, int64(1), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
		l = testkit.Reopen(t, l, testkit.Dense)
	}
}

func TestASegmentWithoutTimestampsExpiresByItsModificationTime(t *testing.T) {
	build := func(t *testing.T) string {
		dir := t.TempDir()
		old := testkit.WriteLog(t, dir, 0,
			testkit.LegacyMessage(0, 0, 0, 0, []byte("k"), []byte("0")),
			testkit.LegacyMessage(0, 1, 0, 0, []byte("k"), []byte("1")))
		now := time.Now()
		require.NoError(t, os.Chtimes(old, now.Add(-3*testkit.Day), now.Add(-3*testkit.Day)))
		testkit.WriteLog(t, dir, 2,
			testkit.LegacyMessage(1, 2, now.UnixMilli()-60_000, 0, nil, []byte("2")),
			testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 3}, testkit.At(3, now.UnixMilli(), "3")))
		return dir
	}
	for _, tt := range []struct {
		keep  time.Duration
		start int64
	}{{testkit.Day, 2}, {7 * testkit.Day, 0}} {
		t.Run(fmt.Sprint(tt.keep), func(t *testing.T) {
			dir := build(t)
			path := testkit.SegmentFile(dir, 0, ".log")
			before, err := os.Stat(path)
			require.NoError(t, err)

			l := testkit.OpenLog(t, dir, seglog.Options{RetentionTime: tt.keep})
			all := testkit.ReadAll(t, l, 0)
			require.Equal(t, testkit.Span(0, 3), testkit.OffsetsOf(all))
			require.Equal(t, record.NoTimestamp, all[0].Timestamp)
			require.Equal(t, int64(2), testkit.OffsetForTime(t, l, 0), "records without a time are never found")
			require.Equal(t, int64(3), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
			infos := testkit.Segments(t, l)
			require.Equal(t, record.NoTimestamp, infos[0].MaxTimestamp)
			require.Zero(t, infos[0].TimeIndexEntries)
			l = testkit.Reopen(t, l, seglog.Options{RetentionTime: tt.keep})
			after, err := os.Stat(path)
			require.NoError(t, err)
			require.Equal(t, before.ModTime(), after.ModTime())

			gone, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			require.Equal(t, tt.start, gone.Start)
			require.Equal(t, testkit.Span(tt.start, 3), testkit.OffsetsOf(testkit.ReadAll(t, l, tt.start)))
		})
	}
}

func TestAFutureTimestampBlocksRetentionFromItsSegmentOn(t *testing.T) {
	now := time.Now()
	old, future := now.Add(-30*testkit.Day).UnixMilli(), now.AddDate(10, 0, 0).UnixMilli()
	var reported bytes.Buffer
	opts := seglog.Options{RetentionTime: 7 * testkit.Day, SegmentAge: 100 * 365 * testkit.Day, Sync: seglog.SyncNever, TimestampAfterMax: -1,
		Logger: slog.New(slog.NewTextHandler(&reported, nil))}
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for o := range int64(300) {
		ts := old + o
		if o == 150 {
			ts = future
		}
		if o == 100 || o == 200 {
			_, err := l.Roll()
			require.NoError(t, err)
		}
		testkit.AppendEach(t, l, testkit.One(ts, "r"))
	}
	for range 2 {
		gone, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Equal(t, int64(100), gone.Start)
		require.Equal(t, []int64{100, 200}, testkit.Bases(t, l))
		require.Equal(t, &seglog.TimestampOffset{Timestamp: future, Offset: 150}, gone.HeldBy)
	}
	require.Equal(t, 1, strings.Count(reported.String(), "a timestamp in the future"), "%s", &reported)
	require.Contains(t, reported.String(), "offset=150")

	// RetentionCapsTime caps the timestamp at the file's modification time, so the segment expires once the
	// file is old.
	opts.RetentionCapsTime = true
	l = testkit.Reopen(t, l, opts)
	gone, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Equal(t, seglog.RetentionResult{Start: 100}, gone)
	testkit.Age(t, l.Dir(), 8*testkit.Day)
	gone, err = l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Equal(t, int64(300), gone.Start)
	require.Equal(t, 2, gone.Segments)
	require.Nil(t, gone.HeldBy)
}

// Clock skew of less than an hour is not reported as a future timestamp.
func TestRetentionDoesNotReportASlightlyFutureTimestamp(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{RetentionTime: testkit.Day, Sync: seglog.SyncNever})
	testkit.AppendEach(t, l, testkit.One(time.Now().Add(50*time.Minute).UnixMilli(), "r"))
	gone, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Equal(t, seglog.RetentionResult{}, gone)
}

func TestAppendTimeOverridesTheTimesOfRecords(t *testing.T) {
	inner := append(testkit.LegacyMessage(1, 0, 10, 0, nil, []byte("a")), testkit.LegacyMessage(1, 1, 20, 0, nil, []byte("b"))...)
	tests := []struct {
		name  string
		bytes []byte
		n     int64
	}{
		{"magic 2", testkit.BatchAt(t, record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: 5000},
			testkit.At(0, 1000, "a"), testkit.At(1, 1010, "b"), testkit.At(2, 1020, "c")), 3},
		{"magic 2, snappy", testkit.BatchAt(t, record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: 5000, Codec: record.Snappy},
			testkit.At(0, 1000, "a"), testkit.At(1, 1010, "b"), testkit.At(2, 1020, "c")), 3},
		{"magic 1 wrapper", testkit.LegacyMessage(1, 1, 5000, 8|1, nil, testkit.Gzipped(t, inner)), 2},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			testkit.WriteLog(t, dir, 0, tt.bytes)
			l := testkit.OpenLog(t, dir, testkit.Quick)
			all := testkit.ReadAll(t, l, 0)
			require.Equal(t, testkit.Span(0, tt.n-1), testkit.OffsetsOf(all))
			for _, r := range all {
				require.Equal(t, int64(5000), r.Timestamp)
			}
			require.Equal(t, int64(0), testkit.OffsetForTime(t, l, 1001))
			require.Equal(t, int64(0), testkit.OffsetForTime(t, l, 5000))
			require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, 5001))
			require.Equal(t, int64(0), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
		})
	}
}

// With LogAppendTime, the log assigns the timestamps, and they never decrease.
func TestALogWithAppendTimeStampsEveryBatch(t *testing.T) {
	opts := testkit.Quick
	opts.TimestampType = record.LogAppendTime
	l := testkit.OpenLog(t, t.TempDir(), opts)
	before := time.Now().UnixMilli()
	first, err := l.Append([]seglog.Record{testkit.One(5, "a"), testkit.One(math.MaxInt64/2, "b")}, nil)
	require.NoError(t, err)
	second, err := l.AppendBatch(testkit.BatchAt(t, record.BuilderOptions{Codec: record.LZ4}, testkit.At(0, 7, "c"), testkit.At(1, 8, "d")), nil)
	require.NoError(t, err)
	after := time.Now().UnixMilli()
	require.LessOrEqual(t, before, first.Timestamp)
	require.LessOrEqual(t, first.Timestamp, second.Timestamp)
	require.LessOrEqual(t, second.Timestamp, after)
	all := testkit.ReadAll(t, l, 0)
	require.Equal(t, []int64{first.Timestamp, first.Timestamp, second.Timestamp, second.Timestamp},
		[]int64{all[0].Timestamp, all[1].Timestamp, all[2].Timestamp, all[3].Timestamp})
}

func TestMaxTimestampMatchesARecordDuringConcurrentAppends(t *testing.T) {
	testkit.RequireNoLeak(t)
	opts := testkit.Dense
	opts.SegmentBytes = 4000
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.One(1, "first"))
	var done atomic.Bool
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for last := int64(0); !done.Load(); {
				at, found, err := l.OffsetForTime(seglog.MaxTimestamp)
				if err != nil || !found {
					t.Errorf("newest timestamp: found %v, %v", found, err)
					return
				}
				r, err := l.Get(at.Offset)
				if err != nil || r.Timestamp != at.Timestamp || at.Timestamp < last {
					t.Errorf("newest is %+v, the record there has %d (%v), before it was %d", at, r.Timestamp, err, last)
					return
				}
				last = at.Timestamp
			}
		})
	}
	for i := range int64(1500) {
		testkit.AppendEach(t, l, testkit.One(2+i*3, "next"))
	}
	done.Store(true)
	readers.Wait()
}

// A time index that was truncated between two entries, or is an older copy, looks valid. It must neither hide
// records from lookups by time nor make a segment look old.
func TestATruncatedTimeIndexAffectsNeitherLookupsNorRetention(t *testing.T) {
	now := time.Now().UnixMilli()
	old := now - (48 * time.Hour).Milliseconds()
	opts := seglog.Options{IndexIntervalBytes: 300, RetentionTime: 24 * time.Hour, Sync: seglog.SyncNever}
	sound := t.TempDir()
	l := testkit.OpenLog(t, sound, opts)
	times := make([]int64, 80)
	for i := range times {
		times[i] = old + int64(i)
		if i >= 40 {
			times[i] = now + int64(i)
		}
		testkit.AppendEach(t, l, testkit.One(times[i], strings.Repeat("v", 100)))
	}
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.One(now+100, "active"))
	testkit.CloseLog(t, l)
	entries := len(testkit.ReadFile(t, testkit.SegmentFile(sound, 0, ".timeindex"))) / 12
	require.Greater(t, entries, 10)
	for kept := range entries {
		for _, readOnly := range []bool{false, true} {
			dir := testkit.CopyDir(t, sound, t.TempDir())
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".timeindex"), int64(12*kept)))
			opts.ReadOnly = readOnly
			l := testkit.OpenLog(t, dir, opts)
			for i, timestamp := range times {
				require.EqualValues(t, i, testkit.OffsetForTime(t, l, timestamp), "%d entries kept", kept)
			}
			if !readOnly {
				res, err := l.ApplyRetention(t.Context())
				require.NoError(t, err)
				require.Zero(t, res.Segments, "%d entries kept", kept)
			}
			testkit.CloseLog(t, l)
		}
	}
}
