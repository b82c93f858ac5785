package read_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/segment"
)

func requireRightOrCorrupt(t *testing.T, l *seglog.Log, times []int64, what string) {
	t.Helper()
	for _, timestamp := range append(slices.Compact(slices.Sorted(slices.Values(times))), seglog.MaxTimestamp) {
		at, found, err := l.OffsetForTime(timestamp)
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			continue
		}
		if timestamp == seglog.MaxTimestamp {
			timestamp = slices.Max(times)
		}
		require.True(t, found, "%s, time %d", what, timestamp)
		want := slices.IndexFunc(times, func(other int64) bool { return other >= timestamp })
		require.EqualValues(t, want, at.Offset, "%s, time %d", what, timestamp)
	}
}

func TestAFlippedMaxTimestampGivesTheRightOffsetOrAnError(t *testing.T) {
	const secondLowestByte = 41
	for name, times := range map[string][]int64{
		"rising":    testkit.Span(1000, 1019),
		"runs":      slices.Concat(runOf(1000, 9), runOf(1001, 10), runOf(1002, 1)),
		"unordered": {901, 900, 909, 902, 903, 904, 905, 912, 906, 907, 908, 920, 910, 911, 913, 914, 930, 915, 916, 917},
	} {
		l := logOfTimes(t, seglog.Options{IndexIntervalBytes: 200, SegmentBytes: 740}, times)
		require.Equal(t, []int64{0, 10}, testkit.Bases(t, l))
		require.NoError(t, l.Close())
		for batch := range times {
			for _, bit := range []byte{1, 4} { // lowers or raises the timestamp
				dir := testkit.CopyDir(t, l.Dir(), t.TempDir())
				base := int64(batch / 10 * 10)
				testkit.Edit(t, testkit.SegmentFile(dir, base, ".log"), func(b []byte) []byte {
					b[startsOf(t, b)[batch%10]+secondLowestByte] ^= bit
					return b
				})
				check := func(opts seglog.Options) {
					opts.IndexIntervalBytes = 200
					damaged := testkit.OpenLog(t, dir, opts)
					requireRightOrCorrupt(t, damaged, times, fmt.Sprint(name, ", batch ", batch, ", bit ", bit))
					require.NoError(t, damaged.Close())
				}
				check(seglog.Options{ReadOnly: true})
				check(seglog.Options{LookupBytes: -1})
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, base, ".timeindex")))
				check(seglog.Options{ReadOnly: true})
				check(seglog.Options{})
				check(seglog.Options{ReadOnly: true})
			}
		}
	}
}

func TestARebuiltTimeIndexHidesNoDamagedBatch(t *testing.T) {
	times := []int64{901, 900, 919, 902, 903, 904, 905, 912, 906, 907, 908, 920, 910, 911, 913, 914, 930, 915, 916, 940}
	opts := seglog.Options{IndexIntervalBytes: 100, SegmentBytes: 740}
	l := logOfTimes(t, opts, times)
	require.Equal(t, []int64{0, 10}, testkit.Bases(t, l))
	require.NoError(t, l.Close())
	for name, damage := range map[string]func(batch []byte){
		"value":       func(b []byte) { b[len(b)-2] ^= 1 },
		"base offset": func(b []byte) { b[6] ^= 1 },
		"length":      func(b []byte) { b[9] ^= 1 },
		"zeros":       func(b []byte) { clear(b) },
	} {
		for _, batch := range []int{0, 2, 4, 7, 11, 16} {
			dir := testkit.CopyDir(t, l.Dir(), t.TempDir())
			base := int64(batch / 10 * 10)
			testkit.Edit(t, testkit.SegmentFile(dir, base, ".log"), func(b []byte) []byte {
				starts := startsOf(t, b)
				damage(b[starts[batch%10]:starts[batch%10+1]])
				return b
			})
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, base, ".timeindex")))
			for range 2 { // the second open finds the rebuilt index
				damaged := testkit.OpenLog(t, dir, opts)
				requireRightOrCorrupt(t, damaged, times, fmt.Sprint(name, ", batch ", batch))
				if name == "value" {
					_, _, err := damaged.OffsetForTime(940)
					require.NoError(t, err, "the time of batch %d is known", batch)
				}
				require.NoError(t, damaged.Close())
			}
		}
	}
}

func TestAppendsAfterARebuildHideNoDamagedBatch(t *testing.T) {
	defer func(old int64) { resume.Interval = old }(resume.Interval)
	resume.Interval = 300
	opts := seglog.Options{IndexIntervalBytes: 100}
	for _, c := range []struct{ second, damaged int64 }{{900, 743}, {909, 743}, {900, 967}} {
		for _, between := range []string{"nothing", "a close", "a kill"} {
			t.Run(fmt.Sprint(c, between), func(t *testing.T) {
				times := []int64{901, c.second, 999, 902, 903, 904}
				l := logOfTimes(t, opts, times)
				require.NoError(t, l.Close())
				testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
					const maxTimestamp = 35
					binary.BigEndian.PutUint64(b[startsOf(t, b)[2]+maxTimestamp:], uint64(c.damaged))
					return b
				})
				require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), 0, ".timeindex")))
				l = testkit.OpenLog(t, l.Dir(), opts)
				appendTimes := func(more []int64) {
					for _, timestamp := range more {
						testkit.AppendEach(t, l, testkit.One(timestamp, "value"))
					}
					times = append(times, more...)
				}
				switch between {
				case "a close":
					l = testkit.Reopen(t, l, opts)
				case "a kill":
					appendTimes(runOf(900, 20))
					l = testkit.Reopen(t, l, opts) // saves a resume point after the damage
					appendTimes(runOf(900, 1))
					l = testkit.OpenLog(t, testkit.CopyDir(t, l.Dir(), t.TempDir()), opts)
				}
				appendTimes(testkit.Span(905, 920))
				requireRightOrCorrupt(t, l, times, "after the appends")
				requireRightOrCorrupt(t, testkit.Reopen(t, l, opts), times, "after an open")
			})
		}
	}
}

func TestATimeIndexOfAnotherIntervalGivesTheRightOffsets(t *testing.T) {
	times := slices.Concat(runOf(10, 250), runOf(20, 1), runOf(10, 39), runOf(30, 60))
	closed := func(interval int) string {
		l := logOfTimes(t, seglog.Options{IndexIntervalBytes: interval}, times)
		require.NoError(t, l.Close())
		return l.Dir()
	}
	for _, intervals := range [][2]int{{100, 8000}, {8000, 100}, {1, 1 << 20}} {
		dir := closed(intervals[0])
		other := testkit.ReadFile(t, testkit.SegmentFile(closed(intervals[1]), 0, ".timeindex"))
		testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".timeindex"), other)
		for _, opts := range []seglog.Options{{ReadOnly: true}, {LookupBytes: -1}} {
			requireEveryTimeFound(t, testkit.OpenLog(t, dir, opts), times)
		}
		f, err := segment.OpenFile(testkit.SegmentFile(dir, 0, ".log"))
		require.NoError(t, err)
		r, err := f.GetByTime(20)
		require.NoError(t, err)
		require.EqualValues(t, 250, r.Offset)
		require.NoError(t, f.Close())
	}
}

func TestATimeIndexEntryThatNamesALaterBatchOfItsTimeHidesNoRecord(t *testing.T) {
	times := slices.Concat(runOf(10, 15), runOf(20, 1), runOf(10, 3), runOf(30, 30))
	l := logOfTimes(t, seglog.Options{IndexIntervalBytes: 1000}, times)
	require.NoError(t, l.Close())
	testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".timeindex"), func(b []byte) []byte {
		b[11] ^= 16 // from offset 0 to 16
		return b
	})
	requireEveryTimeFound(t, testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true}), times)
}

func TestATruncationEndsWhatALookupKnowsOfARun(t *testing.T) {
	times := slices.Concat(runOf(10, 2000), runOf(30, 1))
	l := logOfTimes(t, seglog.Options{LookupBytes: -1}, times)
	requireEveryTimeFound(t, l, times)
	require.NoError(t, l.TruncateTo(1500))
	times[1500] = 20
	for _, timestamp := range times[1500:] {
		testkit.AppendEach(t, l, testkit.One(timestamp, "value"))
	}
	requireEveryTimeFound(t, l, times)
}

// BenchmarkLookupByTimeInTheFiles measures look-ups without the position cache.
func BenchmarkLookupByTimeInTheFiles(b *testing.B) {
	const records = 100_000
	opts := seglog.Options{Sync: seglog.SyncNever, LookupBytes: -1}
	fill := func(b *testing.B, batch, run int64) *seglog.Log {
		l := testkit.OpenLog(b, b.TempDir(), opts)
		for offset := int64(0); offset <= records; offset += batch {
			r := seglog.Record{Timestamp: 1 + offset/run, Value: make([]byte, 100)}
			_, err := l.Append(slices.Repeat([]seglog.Record{r}, int(batch)), nil)
			require.NoError(b, err)
		}
		return l
	}
	find := func(b *testing.B, l *seglog.Log, timestamp int64) {
		if _, found, err := l.OffsetForTime(timestamp); !found {
			b.Fatal(timestamp, err)
		}
	}
	for _, batch := range []int64{1, 100} {
		b.Run(fmt.Sprint("batches of ", batch), func(b *testing.B) {
			l := fill(b, batch, 1)
			for i := int64(0); b.Loop(); i++ {
				find(b, l, i*7919%records)
			}
		})
	}
	b.Run("after a run", func(b *testing.B) {
		l := fill(b, 1, records)
		for b.Loop() {
			find(b, l, 2)
		}
	})
	b.Run("first after a run", func(b *testing.B) {
		l := fill(b, 1, records)
		for b.Loop() {
			b.StopTimer()
			l = testkit.Reopen(b, l, opts)
			b.StartTimer()
			find(b, l, 2)
		}
	})
}
