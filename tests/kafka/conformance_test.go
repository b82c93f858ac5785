package kafka_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// Scenarios from Kafka's own tests that apply to a single log. tests/kafka/README.md explains the row
// numbers. Each group of tests starts with the name of the Kafka file that it comes from.

// LogLoaderTest.scala

// Conformance rows 163, 165
func TestIndexesAreRebuiltAfterAnUncleanStop(t *testing.T) {
	harm := map[string]func(t *testing.T, path string){
		"removed": func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) },
		"garbage": func(t *testing.T, path string) { testkit.WriteFile(t, path, testkit.Noise(1000)) },
		"emptied": func(t *testing.T, path string) { testkit.WriteFile(t, path, nil) },
		"padded": func(t *testing.T, path string) {
			require.NoError(t, os.Truncate(path, testkit.FileSize(t, path)+12*1000))
		},
	}
	opts := testkit.Dense
	opts.SegmentBytes = 1500
	for name, change := range harm {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
			testkit.AppendEach(t, l, testkit.Many(100, 1000)...)
			all := testkit.Bases(t, l)
			require.Greater(t, len(all), 3)
			dir := testkit.Crash(t, l)
			for _, base := range all {
				change(t, testkit.SegmentFile(dir, base, ".index"))
				change(t, testkit.SegmentFile(dir, base, ".timeindex"))
			}
			again := testkit.OpenLog(t, dir, opts)
			for o := range int64(100) {
				r, err := again.Get(o)
				require.NoError(t, err)
				require.Equal(t, 1000+o, r.Timestamp)
				require.Equal(t, o, testkit.OffsetForTime(t, again, 1000+o))
			}
			if name == "emptied" {
				return // an index without entries is a legal one
			}
			testkit.CloseLog(t, again)
			testkit.RequireSound(t, dir)
		})
	}
}

// Conformance row 164
func TestATimeIndexOfRecordsWithoutTimesIsEmpty(t *testing.T) {
	dir := t.TempDir()
	for base := int64(0); base < 20; base += 10 {
		var b []byte
		for o := base; o < base+10; o++ {
			b = append(b, testkit.LegacyMessage(0, o, 0, 0, nil, []byte("v"))...)
		}
		testkit.WriteLog(t, dir, base, b)
	}
	l := testkit.OpenLog(t, dir, testkit.Dense)
	require.Equal(t, testkit.Span(0, 19), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, 0))
	testkit.CloseLog(t, l)
	for _, base := range []int64{0, 10} {
		require.Zero(t, testkit.FileSize(t, testkit.SegmentFile(dir, base, ".timeindex")))
		require.Equal(t, int64(9*8), testkit.FileSize(t, testkit.SegmentFile(dir, base, ".index")))
	}
}

// Conformance row 167
func TestALogCanBeTruncatedRightAfterItWasOpened(t *testing.T) {
	opts := testkit.Dense
	opts.SegmentBytes = 300
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.Many(20, 1)...)
	require.Greater(t, len(testkit.Bases(t, l)), 2)
	l = testkit.Reopen(t, l, opts)
	require.NoError(t, l.TruncateTo(3))
	require.Len(t, testkit.Bases(t, l), 1)
	require.Equal(t, int64(3), l.Offsets().End)
	require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// Conformance row 169
func TestRecoveryTruncatesCorruptTail(t *testing.T) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Dense)
	for i := range int64(50) {
		_, err := l.Append(testkit.Many(int(1+i%3), 1+i), nil)
		require.NoError(t, err)
	}
	whole := testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
	want := testkit.ReadAll(t, l, 0)
	batches := testkit.BatchesOf(t, l.Dir(), 0)
	for _, from := range []int{0, 1, 7, 70, 500, 1111, len(whole) / 2, len(whole) - 100, len(whole) - 1, len(whole)} {
		t.Run(fmt.Sprint(from), func(t *testing.T) {
			dir := testkit.Crash(t, l)
			testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".log"), append(slices.Clone(whole[:from]), testkit.Noise(300)...))
			again := testkit.OpenLog(t, dir, testkit.Dense)
			next := int64(0)
			for _, b := range batches {
				if b.Position+int64(b.Size()) <= int64(from) {
					next = b.NextOffset()
				}
			}
			require.Equal(t, next, again.Offsets().End)
			got := testkit.ReadAll(t, again, 0)
			require.Equal(t, want[:next], got)
			testkit.AppendEach(t, again, testkit.One(5000, "on"))
			testkit.CloseLog(t, again)
			testkit.RequireSound(t, dir)
		})
	}
}

// Conformance row 170
func TestACleanCloseMovesTheRecoveryPointToTheEnd(t *testing.T) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	for range 4 {
		testkit.AppendEach(t, l, testkit.Many(5, 1)...)
		_, err := l.Roll()
		require.NoError(t, err)
	}
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Zero(t, testkit.Stats(t, l).Recovery.Scanned)
	testkit.AppendEach(t, l, testkit.Many(5, 1)...)
	again := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
	require.Equal(t, 1, testkit.Stats(t, again).Recovery.Scanned, "only the segment written since the clean close")
	require.Equal(t, int64(25), again.Offsets().End)
}

// Conformance rows 173 to 177: a crash at any point of a swap leaves either the old segments or the new ones.
func TestInterruptedSwapIsRolledBackOrCompleted(t *testing.T) {
	const (
		oldLog = iota
		deleted
		gone
	)
	const (
		absent = iota
		cleaned
		swap
		live
	)
	// Segments 0 and 10 were rewritten into new ones at 0 and 12, without the
	// odd offsets.
	type fate struct{ old0, old10, new0, new12 int }
	tests := []struct {
		name  string
		fate  fate
		isNew bool
	}{
		{"only cleaned files", fate{oldLog, oldLog, cleaned, cleaned}, false},
		{"one cleaned file", fate{oldLog, oldLog, absent, cleaned}, false},
		{"the last already renamed", fate{oldLog, oldLog, cleaned, swap}, false},
		{"all renamed, the old still there", fate{oldLog, oldLog, swap, swap}, true},
		{"one of the old deleted", fate{deleted, oldLog, swap, swap}, true},
		{"all of the old deleted", fate{deleted, deleted, swap, swap}, true},
		{"all of the old gone", fate{gone, gone, swap, swap}, true},
		{"the first already in place", fate{deleted, deleted, live, swap}, true},
		{"the first already in place, the old gone", fate{gone, gone, live, swap}, true},
		{"all in place", fate{deleted, deleted, live, live}, true},
	}
	evens := func(first, last int64) []seglog.Record {
		var records []seglog.Record
		for o := first; o <= last; o++ {
			if o%2 == 0 {
				records = append(records, testkit.At(o, o, fmt.Sprint("new ", o)))
			}
		}
		return records
	}
	put := func(t *testing.T, dir string, base int64, content []byte, suffix string) {
		for _, kind := range []string{".log", ".index", ".timeindex"} {
			data := content
			if kind != ".log" {
				data = nil
			}
			testkit.WriteFile(t, testkit.SegmentFile(dir, base, kind+suffix), data)
		}
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			for base, what := range map[int64]int{0: tt.fate.old0, 10: tt.fate.old10} {
				old := append(testkit.PlainBatch(t, base, base+5), testkit.PlainBatch(t, base+6, base+9)...)
				switch {
				case what == oldLog && base == 0 && tt.fate.new0 == live:
				case what == oldLog:
					put(t, dir, base, old, "")
				case what == deleted:
					put(t, dir, base, old, ".deleted")
				}
			}
			for base, what := range map[int64]int{0: tt.fate.new0, 12: tt.fate.new12} {
				last := int64(10)
				if base == 12 {
					last = 19
				}
				records := evens(base, last)
				b := record.NewBuilder(record.BuilderOptions{BaseOffset: base})
				for _, r := range records {
					require.NoError(t, b.AppendAt(r.Offset, r))
				}
				require.NoError(t, b.SetLastOffset(last))
				content, err := b.Build()
				require.NoError(t, err)
				switch what {
				case cleaned:
					put(t, dir, base, content, ".cleaned")
				case swap:
					put(t, dir, base, content, ".swap")
				case live:
					put(t, dir, base, content, "")
				}
			}
			put(t, dir, 20, testkit.PlainBatch(t, 20, 24), "")

			want := testkit.Span(0, 24)
			if tt.isNew {
				want = testkit.Spans(testkit.OffsetsOf(evens(0, 19)), testkit.Span(20, 24))
			}
			before := testkit.Traces(t, dir)
			for _, readOnly := range []bool{true, false} {
				l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly})
				got := testkit.ReadAll(t, l, 0)
				require.Equal(t, want, testkit.OffsetsOf(got))
				for _, r := range got {
					if tt.isNew && r.Offset < 20 {
						require.Equal(t, fmt.Sprint("new ", r.Offset), string(r.Value))
					} else {
						require.Equal(t, fmt.Sprint("value ", r.Offset), string(r.Value))
					}
				}
				require.Equal(t, int64(25), l.Offsets().End)
				require.Equal(t, int64(0), l.Offsets().Start)
				testkit.CloseLog(t, l)
				if readOnly {
					testkit.RequireUntouched(t, dir, before)
				}
			}
			for _, pattern := range []string{"*.cleaned", "*.swap", "*.deleted"} {
				left, err := filepath.Glob(filepath.Join(dir, pattern))
				require.NoError(t, err)
				require.Empty(t, left)
			}
		})
	}
}

// Conformance row 184
func TestLogEndingBelowStartOffsetRestartsAtStartOffset(t *testing.T) {
	broker := t.TempDir()
	dir := filepath.Join(broker, "orders-0")
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 0))
	testkit.WriteLog(t, dir, 1, testkit.Noise(200))
	testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 0\n"))
	testkit.WriteFile(t, filepath.Join(broker, "log-start-offset-checkpoint"), []byte("0\n1\norders 0 4\n"))
	l := testkit.OpenLog(t, dir, testkit.Quick)
	require.Equal(t, seglog.Offsets{Start: 4, Durable: 4, End: 4}, l.Offsets())
	require.Equal(t, []int64{4}, testkit.Bases(t, l))
	require.True(t, testkit.Stats(t, l).Recovery.Restarted)
	testkit.AppendEach(t, l, testkit.Many(2, 1)...)
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, []int64{4, 5}, testkit.OffsetsOf(testkit.ReadAll(t, l, 4)))
}

// Conformance row 189
func TestAnEmptyActiveSegmentWithoutIndexesLoads(t *testing.T) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Dense)
	testkit.AppendEach(t, l, testkit.Many(5, 1)...)
	_, err := l.Roll()
	require.NoError(t, err)
	require.NoError(t, l.Sync())
	require.FileExists(t, testkit.SegmentFile(l.Dir(), 5, ".index"), "conformance row 230")
	require.FileExists(t, testkit.SegmentFile(l.Dir(), 5, ".timeindex"), "conformance row 230")
	testkit.CloseLog(t, l)
	require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), 5, ".index")))
	require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), 5, ".timeindex")))
	l = testkit.OpenLog(t, l.Dir(), testkit.Dense)
	require.Equal(t, int64(5), l.Offsets().End)
	testkit.AppendEach(t, l, testkit.Many(5, 6)...)
	require.Equal(t, testkit.Span(0, 9), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// UnifiedLogTest.scala

// Conformance rows 196, 197, 198, 201. Uses the fake clock of synctest.
func TestSegmentsRollByAge(t *testing.T) {
	const age = time.Hour
	none := record.NoTimestamp
	type step struct {
		sleep     time.Duration
		timestamp int64 // of the record that is appended
		segments  int   // afterwards
	}
	tests := []struct {
		name  string
		steps []step
	}{
		{"an empty segment does not roll", []step{{2 * age, none, 1}}},
		{"by the clock without timestamps", []step{{0, none, 1}, {age, none, 1}, {time.Millisecond, none, 2}, {age, none, 2}, {time.Second, none, 3}}},
		{"not by the clock with timestamps", []step{{0, 1000, 1}, {10 * age, 1000, 1}, {10 * age, 999, 1}}},
		{"by the first timestamp", []step{{0, 1000, 1}, {0, 1000 + age.Milliseconds(), 1}, {0, 1000 + age.Milliseconds() + 1, 2},
			{0, 1000 + 2*age.Milliseconds() + 1, 2}, {0, 1000 + 2*age.Milliseconds() + 2, 3}}},
		{"an earlier timestamp does not roll", []step{{0, 10_000_000, 1}, {0, 1, 1}, {0, 10_000_000 + age.Milliseconds(), 1}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				opts := testkit.Quick
				opts.SegmentAge = age
				l, err := seglog.Open(dir, opts)
				require.NoError(t, err)
				for i, s := range tt.steps {
					time.Sleep(s.sleep) // on the test's own clock
					_, err := l.Append([]seglog.Record{testkit.One(s.timestamp, "r")}, nil)
					require.NoError(t, err)
					require.Len(t, testkit.Bases(t, l), s.segments, "step %d", i)
				}
				_, err = l.Append(nil, nil)
				require.Error(t, err)
				require.Len(t, testkit.Bases(t, l), tt.steps[len(tt.steps)-1].segments)
				require.NoError(t, l.Close())
			})
		})
	}
}

// Conformance row 197: a segment's age counts from its first batch, even after the log is reopened.
func TestTheAgeOfASegmentSurvivesReopening(t *testing.T) {
	opts := testkit.Quick
	opts.SegmentAge = time.Hour
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.One(1000, "a"))
	for _, unclean := range []bool{false, true} {
		if unclean {
			l = testkit.OpenLog(t, testkit.Crash(t, l), opts)
		} else {
			l = testkit.Reopen(t, l, opts)
		}
		testkit.AppendEach(t, l, testkit.One(1000+time.Hour.Milliseconds(), "b"))
		require.Len(t, testkit.Bases(t, l), 1)
	}
	testkit.AppendEach(t, l, testkit.One(1001+time.Hour.Milliseconds(), "c"))
	require.Len(t, testkit.Bases(t, l), 2)
}

// Conformance row 201
func TestJitterRollsEarlierAndNeverLater(t *testing.T) {
	const age, jitter = time.Hour, 20 * time.Minute
	opts := testkit.Quick
	opts.SegmentAge, opts.SegmentJitter = age, jitter
	early := 0
	for range 30 {
		l := testkit.OpenLog(t, t.TempDir(), opts)
		testkit.AppendEach(t, l, testkit.One(1000, "a"), testkit.One(1000+(age-jitter).Milliseconds(), "b"))
		require.Len(t, testkit.Bases(t, l), 1, "before segment.ms - segment.jitter.ms")
		testkit.AppendEach(t, l, testkit.One(1000+(age-jitter/2).Milliseconds(), "c"))
		early += len(testkit.Bases(t, l)) - 1
		testkit.AppendEach(t, l, testkit.One(1000+age.Milliseconds()+1, "d"))
		require.Len(t, testkit.Bases(t, l), 2, "after segment.ms")
		testkit.CloseLog(t, l)
	}
	require.NotZero(t, early)
	require.NotEqual(t, 30, early)
}

// Conformance row 199
func TestRollingAnEmptySegmentChangesNothing(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for range 3 {
		base, err := l.Roll()
		require.NoError(t, err)
		require.Zero(t, base)
	}
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	for range 3 {
		base, err := l.Roll()
		require.NoError(t, err)
		require.Equal(t, int64(3), base)
	}
	require.Equal(t, []int64{0, 3}, testkit.Bases(t, l))
}

// Conformance rows 202, 217
func TestSegmentsRollBySizeAndTheirIndexesAreTrimmed(t *testing.T) {
	dir := t.TempDir()
	size := 100
	opts := seglog.Options{SegmentBytes: int64(10 * size), IndexIntervalBytes: size - 1, Sync: seglog.SyncNever}
	l := testkit.OpenLog(t, dir, opts)
	for o := range int64(11) {
		_, err := l.AppendReplicated(testkit.BatchOfSize(t, size, o, 100+o), nil)
		require.NoError(t, err)
	}
	require.Equal(t, []int64{0, 10}, testkit.Bases(t, l))
	l = testkit.Reopen(t, l, opts)
	require.Equal(t, int64(9*8), testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".index")))
	require.Equal(t, int64(9*12), testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".timeindex")))
	require.NoError(t, l.TruncateTo(0))
	for o := range int64(10) {
		_, err := l.AppendReplicated(testkit.BatchOfSize(t, size, o, 100+o), nil)
		require.NoError(t, err)
	}
	require.Equal(t, []int64{0}, testkit.Bases(t, l), "there is room in the indexes again")
	require.Equal(t, 9, testkit.Segments(t, l)[0].IndexEntries)
}

// Conformance row 207
func TestReadingOutOfRange(t *testing.T) {
	opts := testkit.Quick
	opts.StartOffset = 1024
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.One(1, "42"))
	res, err := l.Read(1025, 1000, nil)
	require.NoError(t, err)
	require.Empty(t, res.Batches)
	for _, o := range []int64{0, 1023, 1026} {
		_, err := l.Read(o, 1000, nil)
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange)
	}
}

// Conformance row 209
func TestReadInOffsetGapReturnsNextRecord(t *testing.T) {
	opts := testkit.Dense
	opts.SegmentBytes = 1000
	l := testkit.OpenLog(t, t.TempDir(), opts)
	ids := testkit.Span(0, 49)
	for o := int64(50); o < 200; o += 7 {
		ids = append(ids, o)
	}
	for _, o := range ids {
		_, err := l.AppendReplicated(testkit.PlainBatch(t, o, o), nil)
		require.NoError(t, err)
	}
	for range 2 {
		for o := int64(0); o <= ids[len(ids)-1]; o++ {
			i, _ := slices.BinarySearch(ids, o)
			res, err := l.Read(o, 1, nil)
			require.NoError(t, err)
			b, err := record.Parse(res.Batches)
			require.NoError(t, err)
			require.Equal(t, ids[i], b.BaseOffset())
			for r, err := range l.Records(t.Context(), o, nil) {
				require.NoError(t, err)
				require.Equal(t, ids[i], r.Offset)
				break
			}
		}
		l = testkit.Reopen(t, l, opts)
	}
}

// Conformance row 216
func TestAFollowersTimeIndexHasAnEntryPerBatch(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
	for o := range int64(100) {
		_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: o}, testkit.At(o, 1000+o, "v")), nil)
		require.NoError(t, err)
	}
	s := testkit.Segments(t, l)[0]
	require.Equal(t, 99, s.TimeIndexEntries)
	require.Equal(t, int64(1099), s.MaxTimestamp)
}

// Conformance row 218
func TestTruncation(t *testing.T) {
	tests := []struct {
		name string
		do   func(l *seglog.Log) error
		want seglog.Offsets
	}{
		{"at the end", func(l *seglog.Log) error { return l.TruncateTo(10) }, seglog.Offsets{Durable: 10, End: 10}},
		{"beyond it", func(l *seglog.Log) error { return l.TruncateTo(11) }, seglog.Offsets{Durable: 10, End: 10}},
		{"in the middle", func(l *seglog.Log) error { return l.TruncateTo(5) }, seglog.Offsets{Durable: 5, End: 5}},
		{"to nothing", func(l *seglog.Log) error { return l.TruncateTo(0) }, seglog.Offsets{}},
		{"fully", func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(1) }, seglog.Offsets{Start: 1, Durable: 1, End: 1}},
		{"fully, beyond the end", func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(100) }, seglog.Offsets{Start: 100, Durable: 100, End: 100}},
		{"fully, and then below the first segment", func(l *seglog.Log) error {
			if err := l.TruncateFullyAndStartAt(100); err != nil {
				return err
			}
			return l.TruncateTo(50)
		}, seglog.Offsets{Start: 50, Durable: 50, End: 50}},
		{"below the log start", func(l *seglog.Log) error {
			if err := l.DeleteBefore(7); err != nil {
				return err
			}
			return l.TruncateTo(5)
		}, seglog.Offsets{Start: 5, Durable: 5, End: 5}},
	}
	for _, tt := range tests {
		for _, segmentBytes := range []int64{1 << 20, 300} {
			t.Run(fmt.Sprintf("%s, segments of %d", tt.name, segmentBytes), func(t *testing.T) {
				opts := testkit.Dense
				opts.SegmentBytes = segmentBytes
				l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
				testkit.AppendEach(t, l, testkit.Many(10, 1)...)
				require.NoError(t, l.Sync())
				require.NoError(t, tt.do(l))
				require.Equal(t, tt.want, l.Offsets())
				require.Equal(t, testkit.Span(tt.want.Start, tt.want.End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, tt.want.Start)))

				killed := testkit.OpenLog(t, testkit.Crash(t, l), opts)
				require.Equal(t, tt.want.Start, killed.Offsets().Start)
				require.Equal(t, tt.want.End, killed.Offsets().End)

				res, err := l.Append(testkit.Many(2, 100), nil)
				require.NoError(t, err)
				require.Equal(t, tt.want.End, res.BaseOffset)
				l = testkit.Reopen(t, l, opts)
				require.Equal(t, tt.want.Start, l.Offsets().Start)
				require.Equal(t, testkit.Span(tt.want.Start, tt.want.End+1), testkit.OffsetsOf(testkit.ReadAll(t, l, tt.want.Start)))
				testkit.CloseLog(t, l)
				testkit.RequireSound(t, l.Dir())
			})
		}
	}
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	require.ErrorIs(t, l.TruncateTo(-1), seglog.ErrOption)
	require.ErrorIs(t, l.TruncateFullyAndStartAt(-1), seglog.ErrOption)
}

// ForceTruncateTo removes the whole producer batch that contains the offset. The log then ends exactly at that
// offset.
func TestTruncationInsideABatchLeavesAGap(t *testing.T) {
	for _, codec := range []record.Codec{record.None, record.Zstd} {
		opts := testkit.Dense
		opts.Compression = codec
		l := testkit.OpenLog(t, t.TempDir(), opts)
		for i := range int64(4) {
			_, err := l.Append(testkit.Many(5, 1+i*5), &seglog.AppendOptions{Producer: &seglog.Producer{ID: i}})
			require.NoError(t, err)
		}
		require.NoError(t, l.ForceTruncateTo(12))
		require.Equal(t, int64(12), l.Offsets().End)
		require.Equal(t, testkit.Span(0, 9), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		_, err := l.Get(11)
		var gap *seglog.GapError
		require.ErrorAs(t, err, &gap)
		require.Equal(t, seglog.GapError{Offset: 11, Next: 12}, *gap)
		require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, 11))
		require.Equal(t, int64(9), testkit.OffsetForTime(t, l, seglog.MaxTimestamp))
		res, err := l.Append(testkit.Many(1, 50), nil)
		require.NoError(t, err)
		require.Equal(t, int64(12), res.BaseOffset)
		require.Equal(t, testkit.Spans(testkit.Span(0, 9), []int64{12}), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		l = testkit.Reopen(t, l, opts)
		require.Equal(t, testkit.Spans(testkit.Span(0, 9), []int64{12}), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	}
}

// An iterator past the truncation point fails with ErrTruncated. Any other continues, and never returns a
// truncated record.
func TestIterationsNoticeTruncation(t *testing.T) {
	for _, tt := range []struct {
		name    string
		to      int64
		refill  bool
		want    []int64
		isError bool
	}{
		{"far below", 2, false, testkit.Span(0, 4), true},
		{"at the next offset", 5, false, testkit.Span(0, 4), false},
		{"above", 8, false, testkit.Span(0, 7), false},
		{"at the next offset, and filled again", 5, true, testkit.Span(0, 9), false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
			testkit.AppendEach(t, l, testkit.Many(20, 1)...)
			var got []int64
			truncated := false
			for r, err := range l.Records(t.Context(), 0, nil) {
				if err != nil {
					require.True(t, tt.isError)
					require.ErrorIs(t, err, seglog.ErrTruncated)
					got = append(got, -1)
					break
				}
				if truncated && r.Offset >= tt.to {
					require.Equal(t, "fresh", string(r.Value), "offset %d", r.Offset)
				}
				got = append(got, r.Offset)
				if r.Offset == 4 {
					require.NoError(t, l.TruncateTo(tt.to))
					truncated = true
					if tt.refill {
						for range 5 {
							testkit.AppendEach(t, l, testkit.One(100, "fresh"))
						}
					}
				}
			}
			if tt.isError {
				tt.want = append(tt.want, -1)
			}
			if tt.refill { // the iteration may stop at the truncation point
				require.Subset(t, tt.want, got)
				require.Subset(t, got, testkit.Span(0, 4))
				return
			}
			require.Equal(t, tt.want, got)
		})
	}
}

// Conformance row 224
func TestTheLargestTimestampIsFoundAmongSegments(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.One(100, "a"), testkit.One(101, "b"), testkit.One(100, "c"))
	got, found, err := l.OffsetForTime(seglog.MaxTimestamp)
	require.NoError(t, err)
	require.True(t, found)
	require.Equal(t, seglog.TimestampOffset{Timestamp: 101, Offset: 1}, got)
}

// Conformance row 231
func TestTheRecoveryPointFollowsTheRolls(t *testing.T) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	for i := range int64(100) {
		testkit.AppendEach(t, l, testkit.One(1+i, "r"))
		_, err := l.Roll()
		require.NoError(t, err)
	}
	testkit.WaitForRecoveryPoint(t, l, 100)
	again := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
	require.LessOrEqual(t, testkit.Stats(t, again).Recovery.Scanned, 1)
	require.Equal(t, testkit.Span(0, 99), testkit.OffsetsOf(testkit.ReadAll(t, again, 0)))
}
