package read_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/stretchr/testify/require"
)

func TestZeroPaddingInAnIndexIsIgnored(t *testing.T) {
	fresh := time.Now().Add(-time.Minute).UnixMilli()
	for _, padded := range [][]string{{".index", ".timeindex"}, {".index"}, {".timeindex"}} {
		for _, base := range []int64{0, 10} {
			for _, readOnly := range []bool{false, true} {
				t.Run(fmt.Sprintf("%v of segment %d, read-only %v", padded, base, readOnly), func(t *testing.T) {
					dir := testkit.SealedAndActive(t, fresh)
					index, timeIndex := testkit.SegmentFile(dir, base, ".index"), testkit.SegmentFile(dir, base, ".timeindex")
					wantIndex, wantTime := testkit.ReadFile(t, index), testkit.ReadFile(t, timeIndex)
					for _, suffix := range padded {
						size := map[string]int64{".index": 10485760, ".timeindex": 10485756}[suffix]
						require.NoError(t, os.Truncate(testkit.SegmentFile(dir, base, suffix), size))
					}

					opts := testkit.Dense
					opts.ReadOnly, opts.RetentionTime = readOnly, 7*24*time.Hour
					l := testkit.OpenLog(t, dir, opts)
					testkit.RequireTwenty(t, l, fresh)
					if readOnly {
						return
					}
					gone, err := l.ApplyRetention(t.Context())
					require.NoError(t, err)
					require.Zero(t, gone.Segments)
					testkit.CloseLog(t, l)
					require.Equal(t, wantIndex, testkit.ReadFile(t, index))
					require.Equal(t, wantTime, testkit.ReadFile(t, timeIndex))
				})
			}
		}
	}
}

func TestAnIndexEntryAtTheBaseOffsetIsValid(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{StartOffset: 2076})
	testkit.AppendEach(t, l, testkit.One(1000, "only"))
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.One(1001, "another"))
	testkit.CloseLog(t, l)
	writeIndex(t, dir, 2076, testkit.IndexEntry{Offset: 2076, Position: 0})
	writeIndex(t, dir, 2077, testkit.IndexEntry{Offset: 2077, Position: 0})
	testkit.Age(t, dir, time.Hour)
	before := testkit.Traces(t, dir)
	for range 3 {
		l = testkit.OpenLog(t, dir, seglog.Options{})
		require.True(t, testkit.Stats(t, l).Recovery.Clean)
		require.Equal(t, []int64{2076, 2077}, testkit.OffsetsOf(testkit.ReadAll(t, l, 2076)))
		require.Equal(t, int64(2076), testkit.OffsetForTime(t, l, 1000))
		testkit.CloseLog(t, l)
		testkit.RequireUntouched(t, dir, before)
	}
}

func TestACorruptIndexIsRebuiltWithoutChangingOtherFiles(t *testing.T) {
	tests := []struct {
		name   string
		suffix string
		change func([]byte) []byte
	}{
		{"index of 13 bytes", ".index", func(b []byte) []byte { return b[:13] }},
		{"index with a byte too many", ".index", func(b []byte) []byte { return append(b, 0) }},
		{"last entry of the index below base", ".index", func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[len(b)-8:], 0xffffffff)
			return b
		}},
		{"last entry of the index below the one before", ".index", func(b []byte) []byte {
			copy(b[len(b)-8:], b[:8])
			return b
		}},
		{"entries of the index out of order in the middle", ".index", func(b []byte) []byte {
			copy(b[16:24], b[32:40])
			return b
		}},
		{"zeros in the middle of the index", ".index", func(b []byte) []byte {
			clear(b[16:32])
			return b
		}},
		{"garbage from byte 5 of the index on", ".index", func(b []byte) []byte { return append(b[:5], testkit.Noise(len(b)-5)...) }},
		{"time index of 25 bytes", ".timeindex", func(b []byte) []byte { return b[:25] }},
		{"last timestamp below the first", ".timeindex", func(b []byte) []byte {
			binary.BigEndian.PutUint64(b[len(b)-12:], 1)
			return b
		}},
		{"last offset of the time index below base", ".timeindex", func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[len(b)-4:], 0xffffffff)
			return b
		}},
		{"entries of the time index out of order in the middle", ".timeindex", func(b []byte) []byte {
			copy(b[24:36], b[48:60])
			return b
		}},
		{"garbage from byte 5 of the time index on", ".timeindex", func(b []byte) []byte { return append(b[:5], testkit.Noise(len(b)-5)...) }},
		{"text in place of the index", ".index", func([]byte) []byte { return []byte("this is no index, it is text") }},
		{"text in place of the time index", ".timeindex", func([]byte) []byte { return []byte("this is no time index but text, 48 bytes of it..") }},
	}
	for _, tt := range tests {
		for _, base := range []int64{0, 10} {
			t.Run(fmt.Sprintf("%s, segment %d", tt.name, base), func(t *testing.T) {
				dir := testkit.SealedAndActive(t, 1000)
				path := testkit.SegmentFile(dir, base, tt.suffix)
				want := testkit.ReadFile(t, path)
				testkit.Edit(t, path, tt.change)
				damaged := testkit.Traces(t, dir)

				ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
				testkit.RequireTwenty(t, ro, 1000)
				testkit.CloseLog(t, ro)
				testkit.RequireUntouched(t, dir, damaged)

				l := testkit.OpenLog(t, dir, testkit.Dense)
				testkit.RequireTwenty(t, l, 1000)
				require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
				testkit.CloseLog(t, l)
				require.Equal(t, want, testkit.ReadFile(t, path))
				delete(damaged, filepath.Base(path))
				for name, was := range damaged {
					require.Equal(t, was.Data, string(testkit.ReadFile(t, filepath.Join(dir, name))), name)
				}
			})
		}
	}
}

// This log has no transactions. TestALostOrCorruptTransactionIndexIsRebuilt covers logs that have some.
func TestALogOpensWithACorruptTransactionIndex(t *testing.T) {
	dir := testkit.SealedAndActive(t, 1000)
	testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".txnindex"), make([]byte, 34+20))
	l := testkit.OpenLog(t, dir, testkit.Dense)
	testkit.RequireTwenty(t, l, 1000)
}

func TestLookupsWorkWithAMissingOrEmptyIndex(t *testing.T) {
	const batches = 500
	build := func(t *testing.T) string {
		dir := filepath.Join(t.TempDir(), "big-0")
		l := testkit.OpenLog(t, dir, testkit.Quick)
		for i := range int64(batches) {
			testkit.AppendEach(t, l, testkit.One(1000+i, string(testkit.Noise(4000))))
		}
		_, err := l.Roll()
		require.NoError(t, err)
		testkit.CloseLog(t, l)
		return dir
	}
	check := func(t *testing.T, l *seglog.Log) {
		for _, o := range []int64{0, 1, 250, batches - 2, batches - 1} {
			r, err := l.Get(o)
			require.NoError(t, err)
			require.Equal(t, 1000+o, r.Timestamp)
			require.Equal(t, o, testkit.OffsetForTime(t, l, 1000+o))
		}
		require.Equal(t, int64(-1), testkit.OffsetForTime(t, l, 1000+batches))
	}
	remove := func(suffixes ...string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			for _, s := range suffixes {
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, 0, s)))
			}
		}
	}
	empty := func(suffixes ...string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			for _, s := range suffixes {
				testkit.WriteFile(t, testkit.SegmentFile(dir, 0, s), nil)
			}
		}
	}
	tests := []struct {
		name    string
		corrupt func(t *testing.T, dir string)
		files   []string // the files that must be rebuilt
	}{
		{"no index", remove(".index"), []string{".index"}},
		{"no time index", remove(".timeindex"), []string{".timeindex"}},
		{"neither", remove(".index", ".timeindex"), []string{".index", ".timeindex"}},
		{"an index of 0 bytes", empty(".index"), nil},
		{"a time index of 0 bytes", empty(".timeindex"), nil},
		{"both of 0 bytes", empty(".index", ".timeindex"), nil},
		{"an empty active segment without indexes", func(t *testing.T, dir string) {
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, batches, ".index")))
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, batches, ".timeindex")))
		}, nil},
	}
	whole := build(t)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := testkit.CopyDir(t, whole, filepath.Join(t.TempDir(), "big-0"))
			tt.corrupt(t, dir)

			before := testkit.Traces(t, dir)
			ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			check(t, ro)
			testkit.CloseLog(t, ro)
			testkit.RequireUntouched(t, dir, before)

			l := testkit.OpenLog(t, dir, testkit.Quick)
			check(t, l)
			testkit.AppendEach(t, l, testkit.One(9000, "goes on"))
			require.Equal(t, int64(batches), testkit.OffsetForTime(t, l, 9000))
			testkit.CloseLog(t, l)
			for _, suffix := range tt.files {
				require.Equal(t, testkit.ReadFile(t, testkit.SegmentFile(whole, 0, suffix)), testkit.ReadFile(t, testkit.SegmentFile(dir, 0, suffix)), suffix)
			}
		})
	}
}

func TestOpenRemovesOrphanedIndexesOnlyFromItsOwnDirectory(t *testing.T) {
	elsewhere := t.TempDir()
	unrelated := filepath.Join(elsewhere, "00000000000000000500.index")
	testkit.WriteFile(t, unrelated, []byte("not yours"))
	t.Chdir(elsewhere)

	dir := testkit.SealedAndActive(t, 1000)
	orphans := []string{"00000000000000000500.index", "00000000000000000500.timeindex", "00000000000000000500.txnindex"}
	for _, name := range orphans {
		testkit.WriteFile(t, filepath.Join(dir, name), make([]byte, 24))
	}
	before := testkit.Traces(t, dir)
	ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	testkit.RequireTwenty(t, ro, 1000)
	testkit.CloseLog(t, ro)
	testkit.RequireUntouched(t, dir, before)

	l := testkit.OpenLog(t, dir, testkit.Quick)
	require.ElementsMatch(t, orphans, testkit.Stats(t, l).Recovery.Removed)
	testkit.RequireTwenty(t, l, 1000)
	for _, name := range orphans {
		require.NoFileExists(t, filepath.Join(dir, name))
	}
	require.Equal(t, "not yours", string(testkit.ReadFile(t, unrelated)))
}

func TestAnIndexEntryMayNameAnyOffsetOfItsBatch(t *testing.T) {
	batches := [][]byte{testkit.PlainBatch(t, 0, 9), testkit.PlainBatch(t, 10, 19), testkit.PlainBatch(t, 20, 29)}
	p, q := int64(len(batches[0])), int64(len(batches[0])+len(batches[1]))
	tests := []struct {
		name    string
		entries []testkit.IndexEntry
	}{
		{"last offsets, as Kafka writes them", []testkit.IndexEntry{{Offset: 19, Position: p}, {Offset: 29, Position: q}}},
		{"first offsets, as old versions wrote them", []testkit.IndexEntry{{Offset: 10, Position: p}, {Offset: 20, Position: q}}},
		{"offsets from the middle", []testkit.IndexEntry{{Offset: 14, Position: p}, {Offset: 22, Position: q}}},
		{"no entries", nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			testkit.WriteLog(t, dir, 0, batches...)
			testkit.WriteLog(t, dir, 30, testkit.PlainBatch(t, 30, 30))
			l := testkit.OpenLog(t, dir, testkit.Quick) // makes the indexes
			_ = testkit.Segments(t, l)
			testkit.CloseLog(t, l)
			writeIndex(t, dir, 0, tt.entries...)
			index := testkit.ReadFile(t, testkit.SegmentFile(dir, 0, ".index"))

			l = testkit.OpenLog(t, dir, testkit.Quick)
			for o := range int64(31) {
				r, err := l.Get(o)
				require.NoError(t, err)
				require.Equal(t, o, r.Offset)
				require.Equal(t, o, testkit.OffsetForTime(t, l, o))
			}
			testkit.CloseLog(t, l)
			require.Equal(t, index, testkit.ReadFile(t, testkit.SegmentFile(dir, 0, ".index")), "a valid index must not be rebuilt")
		})
	}
}

func TestTruncatingToAnEmptySegmentLeavesRoomInItsIndexes(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
	testkit.AppendEach(t, l, testkit.Many(10, 100)...)
	_, err := l.Roll()
	require.NoError(t, err)
	require.NoError(t, l.TruncateTo(0))
	testkit.AppendEach(t, l, testkit.Many(5, 100)...)
	all := testkit.Segments(t, l)
	require.Len(t, all, 1)
	require.Equal(t, 4, all[0].IndexEntries)
	require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}

func TestRollingAnEmptySegmentWithAnEmptyIndexIsANoOp(t *testing.T) {
	dir := t.TempDir()
	testkit.WriteLog(t, dir, 0)
	testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".index"), nil)
	l := testkit.OpenLog(t, dir, testkit.Quick)
	base, err := l.Roll()
	require.NoError(t, err)
	require.Zero(t, base)
	testkit.AppendEach(t, l, testkit.Many(3, 100)...)
	require.Equal(t, []int64{0}, testkit.Bases(t, l))
	require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}

// This holds even if the segment had old records before a truncation.
func TestAnEmptySegmentDoesNotRollByAge(t *testing.T) {
	aged := testkit.Quick
	aged.SegmentAge = time.Millisecond
	t.Run("with an existing index of 0 bytes", func(t *testing.T) {
		dir := t.TempDir()
		testkit.WriteLog(t, dir, 0)
		testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".index"), nil)
		l := testkit.OpenLog(t, dir, aged)
		testkit.AppendEach(t, l, testkit.One(100, "first"), testkit.One(101, "as young"))
		require.Equal(t, []int64{0}, testkit.Bases(t, l))
		testkit.AppendEach(t, l, testkit.One(1000, "later"))
		require.Equal(t, []int64{0, 2}, testkit.Bases(t, l))
		require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	})
	t.Run("truncated to nothing", func(t *testing.T) {
		l := testkit.OpenLog(t, t.TempDir(), aged)
		testkit.AppendEach(t, l, testkit.Many(2, 100)...)
		_, err := l.Roll()
		require.NoError(t, err)
		require.NoError(t, l.TruncateTo(0))
		testkit.AppendEach(t, l, testkit.One(5000, "again"))
		require.Equal(t, []int64{0}, testkit.Bases(t, l))
		require.Equal(t, testkit.Span(0, 0), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	})
}

func TestConcurrentFirstLookupsLeaveAValidIndex(t *testing.T) {
	whole := testkit.SealedAndActive(t, 1000)
	for round := range 10 * *testkit.RaceRounds {
		dir := testkit.CopyDir(t, whole, filepath.Join(t.TempDir(), "orders-0"))
		if round%2 == 1 { // it is rebuilt on first use
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, 0, ".index")))
		}
		l := testkit.OpenLog(t, dir, testkit.Dense)
		var wg sync.WaitGroup
		begin := make(chan struct{})
		for i := range int64(64) {
			wg.Go(func() {
				<-begin
				r, err := l.Get(i % 20)
				if err == nil && r.Timestamp != 1000+i%20 {
					err = fmt.Errorf("offset %d has timestamp %d", i%20, r.Timestamp)
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Go(func() {
			<-begin
			for _, r := range testkit.Many(10, 1020) {
				if _, err := l.Append([]seglog.Record{r}, nil); err != nil {
					t.Error(err)
				}
			}
		})
		close(begin)
		wg.Wait()
		testkit.CloseLog(t, l)
		testkit.RequireSound(t, dir)
		requireIndexesMatchRebuild(t, dir, 0, testkit.Dense)
	}
}

func TestIndexesWrittenByAppendsEqualRebuiltIndexes(t *testing.T) {
	tests := []struct {
		name     string
		interval int
		size     int
		batches  int64
		want     []testkit.IndexEntry
	}{
		{"an entry when more than the interval was written", 4096, 2000, 10,
			[]testkit.IndexEntry{{Offset: 3, Position: 6000}, {Offset: 6, Position: 12000}, {Offset: 9, Position: 18000}}},
		{"no entry at exactly the interval", 4000, 2000, 7, []testkit.IndexEntry{{Offset: 3, Position: 6000}, {Offset: 6, Position: 12000}}},
		{"an entry at one byte over the interval", 3999, 2000, 7, []testkit.IndexEntry{{Offset: 2, Position: 4000}, {Offset: 4, Position: 8000}, {Offset: 6, Position: 12000}}},
		{"Kafka's own example", 4096, 1500, 10, []testkit.IndexEntry{{Offset: 3, Position: 4500}, {Offset: 6, Position: 9000}, {Offset: 9, Position: 13500}}},
		{"each batch larger than the interval", 1, 100, 4, []testkit.IndexEntry{{Offset: 1, Position: 100}, {Offset: 2, Position: 200}, {Offset: 3, Position: 300}}},
		{"never the first batch", 1, 100, 1, []testkit.IndexEntry{}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			opts := seglog.Options{IndexIntervalBytes: tt.interval}
			l := testkit.OpenLog(t, dir, opts)
			for o := range tt.batches {
				_, err := l.AppendReplicated(testkit.BatchOfSize(t, tt.size, o, 100+o), nil)
				require.NoError(t, err)
			}
			testkit.CloseLog(t, l)
			require.Equal(t, tt.want, testkit.IndexEntries(t, dir, 0))
			wantTimes := []testkit.TimeEntry{}
			for _, e := range tt.want {
				wantTimes = append(wantTimes, testkit.TimeEntry{Timestamp: 100 + e.Offset, Offset: e.Offset})
			}
			if last := tt.batches - 1; len(wantTimes) == 0 || wantTimes[len(wantTimes)-1].Offset != last {
				wantTimes = append(wantTimes, testkit.TimeEntry{Timestamp: 100 + last, Offset: last}) // on closing
			}
			require.Equal(t, wantTimes, testkit.TimeEntries(t, dir, 0))
			testkit.RequireSound(t, dir)
			requireIndexesMatchRebuild(t, dir, 0, opts)
		})
	}
}

// The batches are appended in one call.
func TestEachBatchOfASetCanGetAnIndexEntry(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Dense)
	first := testkit.PlainBatch(t, 0, 0)
	_, err := l.AppendReplicated(first, nil)
	require.NoError(t, err)
	set := append(testkit.PlainBatch(t, 1, 4), testkit.PlainBatch(t, 5, 9)...)
	_, err = l.AppendReplicated(set, nil)
	require.NoError(t, err)
	testkit.CloseLog(t, l)
	third := int64(len(first) + len(testkit.PlainBatch(t, 1, 4)))
	require.Equal(t, []testkit.IndexEntry{{Offset: 4, Position: int64(len(first))}, {Offset: 9, Position: third}}, testkit.IndexEntries(t, dir, 0))
	require.Equal(t, []testkit.TimeEntry{{Timestamp: 4, Offset: 4}, {Timestamp: 9, Offset: 9}}, testkit.TimeEntries(t, dir, 0))
}

func TestAFullIndexRollsTheSegment(t *testing.T) {
	for _, indexBytes := range []int{24, 36, 100} {
		t.Run(fmt.Sprint(indexBytes), func(t *testing.T) {
			dir := t.TempDir()
			opts := testkit.Dense
			opts.SegmentIndexBytes = indexBytes
			l := testkit.OpenLog(t, dir, opts)
			next := int64(0)
			for next < 120 {
				testkit.AppendEach(t, l, testkit.One(next, "single"))
				set := append(testkit.PlainBatch(t, next+1, next+2), testkit.PlainBatch(t, next+3, next+3)...)
				_, err := l.AppendReplicated(set, nil)
				require.NoError(t, err)
				next += 4
			}
			require.Greater(t, len(testkit.Segments(t, l)), 2)
			for _, s := range testkit.Segments(t, l) {
				require.LessOrEqual(t, s.IndexEntries*8, indexBytes)
				require.LessOrEqual(t, s.TimeIndexEntries*12, indexBytes)
			}
			l = testkit.Reopen(t, l, opts)
			require.Equal(t, testkit.Span(0, next-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
			for o := range next {
				_, err := l.Get(o)
				require.NoError(t, err)
			}
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, dir)
		})
	}
}

// In Kafka's OffsetIndex, a scan from an entry's position reaches every offset at or above the entry's. An
// entry that breaks this rule must be ignored.
func TestAnIndexEntryWithAWrongPositionIsIgnored(t *testing.T) {
	batches := [][]byte{testkit.PlainBatch(t, 0, 9), testkit.PlainBatch(t, 10, 19), testkit.PlainBatch(t, 20, 29)}
	p, q := int64(len(batches[0])), int64(len(batches[0])+len(batches[1]))
	for _, tt := range []struct {
		name    string
		entries []testkit.IndexEntry
	}{
		{"into the middle of a batch", []testkit.IndexEntry{{Offset: 19, Position: p + 7}}},
		{"beyond the end of the log", []testkit.IndexEntry{{Offset: 19, Position: 1 << 20}}},
		{"past the batch of its offset", []testkit.IndexEntry{{Offset: 12, Position: q}}},
		{"at the very end", []testkit.IndexEntry{{Offset: 29, Position: q + int64(len(batches[2]))}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			testkit.WriteLog(t, dir, 0, batches...)
			testkit.WriteLog(t, dir, 30, testkit.PlainBatch(t, 30, 30))
			l := testkit.OpenLog(t, dir, testkit.Quick)
			_ = testkit.Segments(t, l)
			testkit.CloseLog(t, l)
			writeIndex(t, dir, 0, tt.entries...)
			for _, readOnly := range []bool{true, false} {
				l = testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly})
				for o := range int64(31) {
					r, err := l.Get(o)
					require.NoError(t, err)
					require.Equal(t, o, r.Offset)
				}
				testkit.CloseLog(t, l)
			}
		})
	}
}

// Very old brokers indexed the first offset of a batch. A truncation inside that batch must leave a valid
// index.
func TestTruncatingWithinABatchRemovesAnEntryOfItsFirstOffset(t *testing.T) {
	dir := t.TempDir()
	opts := testkit.Quick
	l := testkit.OpenLog(t, dir, opts)
	_, err := l.Append(testkit.Many(3, 1000), nil)
	require.NoError(t, err)
	_, err = l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 2000)...)
	testkit.CloseLog(t, l)
	writeIndex(t, dir, 0, testkit.IndexEntry{Offset: 0, Position: 0})
	l = testkit.OpenLog(t, dir, opts)
	_, err = l.Get(1)
	require.NoError(t, err)
	require.NoError(t, l.TruncateTo(2))
	require.EqualValues(t, 2, l.Offsets().End)
	testkit.AppendEach(t, l, testkit.One(3000, "next"))
	l = testkit.Reopen(t, l, opts)
	r, err := l.Get(2)
	require.NoError(t, err)
	require.Equal(t, "next", string(r.Value))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

func writeIndex(t testkit.TB, dir string, base int64, entries ...testkit.IndexEntry) {
	t.Helper()
	var data []byte
	for _, e := range entries {
		data = binary.BigEndian.AppendUint32(data, uint32(e.Offset-base))
		data = binary.BigEndian.AppendUint32(data, uint32(e.Position))
	}
	testkit.WriteFile(t, testkit.SegmentFile(dir, base, ".index"), data)
}

// requireIndexesMatchRebuild requires that rebuilding the indexes of a closed log's segment would produce
// identical files.
func requireIndexesMatchRebuild(t testing.TB, dir string, base int64, opts seglog.Options) {
	t.Helper()
	index, timeIndex := rebuilt(t, dir, base, opts)
	require.Equal(t, index, testkit.ReadFile(t, testkit.SegmentFile(dir, base, ".index")))
	require.Equal(t, timeIndex, testkit.ReadFile(t, testkit.SegmentFile(dir, base, ".timeindex")))
}

// rebuilt returns the indexes that seglog rebuilds for a segment. It copies the directory, removes the
// segment's index files from the copy, and opens the copy.
func rebuilt(t testing.TB, dir string, base int64, opts seglog.Options) (index, timeIndex []byte) {
	t.Helper()
	fresh := testkit.CopyDir(t, dir, filepath.Join(t.TempDir(), "rebuilt"))
	require.NoError(t, os.Remove(testkit.SegmentFile(fresh, base, ".index")))
	require.NoError(t, os.Remove(testkit.SegmentFile(fresh, base, ".timeindex")))
	l, err := seglog.Open(fresh, opts)
	require.NoError(t, err)
	_ = testkit.Segments(t, l) // opens every segment, which rebuilds missing indexes
	require.NoError(t, l.Close())
	return testkit.ReadFile(t, testkit.SegmentFile(fresh, base, ".index")), testkit.ReadFile(t, testkit.SegmentFile(fresh, base, ".timeindex"))
}
