package recovery_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// killed returns the directory of a one-segment log that was never closed, and the start position of each
// batch followed by the file size.
func killed(t testing.TB, records ...seglog.Record) (dir string, positions []int64) {
	t.Helper()
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	testkit.AppendEach(t, l, records...)
	dir = testkit.Crash(t, l)
	for _, b := range testkit.BatchesOf(t, dir, 0) {
		positions = append(positions, b.Position)
	}
	return dir, append(positions, testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log")))
}

func TestATornTailIsCutBeforeTheFirstAppend(t *testing.T) {
	size := 0
	{
		_, p := killed(t, testkit.Many(3, 100)...)
		size = int(p[3] - p[2])
	}
	for _, n := range []int{1, 11, 12, 16, 17, 21, 60, 61, 62, size - 1} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			dir, positions := killed(t, testkit.Many(3, 100)...)
			path := testkit.SegmentFile(dir, 0, ".log")
			require.NoError(t, os.Truncate(path, positions[2]+int64(n)))

			l := testkit.OpenLog(t, dir, seglog.Options{})
			require.Equal(t, positions[2], testkit.FileSize(t, path), "the tail is still in the file")
			got := testkit.Stats(t, l)
			require.Equal(t, int64(2), got.End)
			require.False(t, got.Recovery.Clean)
			require.Len(t, got.Recovery.Cut, 1)
			cut := got.Recovery.Cut[0]
			require.Equal(t, filepath.Base(path), cut.File)
			require.Equal(t, positions[2], cut.Position)
			require.Equal(t, int64(n), cut.Bytes)
			require.Error(t, cut.Reason)

			testkit.AppendEach(t, l, testkit.One(500, "behind the cut"))
			twice := testkit.Crash(t, l)
			l = testkit.Reopen(t, l, seglog.Options{})
			for _, l := range []*seglog.Log{l, testkit.OpenLog(t, twice, seglog.Options{})} {
				require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
				all := testkit.ReadAll(t, l, 0)
				require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(all))
				require.Equal(t, "behind the cut", string(all[2].Value))
				testkit.CloseLog(t, l)
				testkit.RequireSound(t, l.Dir())
			}
		})
	}
}

// The clean-close state is not trusted if the file size has changed.
func TestACutTailIsRefusedAfterACleanClose(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 100)...)
	testkit.CloseLog(t, l)
	path := testkit.SegmentFile(l.Dir(), 0, ".log")
	require.NoError(t, os.Truncate(path, testkit.FileSize(t, path)-1))
	_, err := seglog.Open(l.Dir(), testkit.Quick)
	var missing *seglog.MissingEndError
	require.ErrorAs(t, err, &missing)
	require.Equal(t, seglog.MissingEndError{File: "00000000000000000000.log", End: 2, Want: 3}, *missing)
}

// A size field that is too large makes a durable batch look like a torn write. The checksum does not cover
// the size, so it still shows that the batch is complete.
func TestADurableBatchWithAWrongSizeIsNotATornTail(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(3, 100)...)
	testkit.CloseLog(t, l)
	batches := testkit.BatchesOf(t, l.Dir(), 0)
	testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
		b[batches[2].Position+9] ^= 1
		return b
	})
	before := testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
	_, err := seglog.Open(l.Dir(), testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.Equal(t, before, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log")))
	report, err := seglog.Verify(t.Context(), l.Dir(), seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Equal(t, "bad_size", report.Problems[0].Kind)
	require.Equal(t, seglog.Damage, report.Problems[0].Severity)
}

func TestZerosAfterTheLastBatchAreTruncated(t *testing.T) {
	for _, zeros := range []int{1, 5, 16, 17, 61, 4096, 1 << 20} {
		t.Run(fmt.Sprint(zeros), func(t *testing.T) {
			dir, positions := killed(t, testkit.Many(3, 100)...)
			path := testkit.SegmentFile(dir, 0, ".log")
			require.NoError(t, os.Truncate(path, positions[3]+int64(zeros)))

			before := testkit.Traces(t, dir)
			ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, ro, 0)))
			require.Equal(t, int64(3), ro.Offsets().End)
			testkit.CloseLog(t, ro)
			testkit.RequireUntouched(t, dir, before)

			l := testkit.OpenLog(t, dir, testkit.Quick)
			require.Equal(t, positions[3], testkit.FileSize(t, path))
			require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1)
			require.Equal(t, int64(zeros), testkit.Stats(t, l).Recovery.Cut[0].Bytes)
			require.Equal(t, int64(3), l.Offsets().End)
			require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		})
	}
}

func TestAFlippedBitInASealedSegmentAffectsOnlyItsBatch(t *testing.T) {
	effort.Slow(t)
	dir := testkit.SealedAndActive(t, 1000)
	path := testkit.SegmentFile(dir, 0, ".log")
	batches := testkit.BatchesOf(t, dir, 0)
	bad := batches[5]
	testkit.Edit(t, path, func(b []byte) []byte {
		b[bad.Position+int64(bad.Size())-3] ^= 0x10 // in the value
		return b
	})
	damaged := testkit.ReadFile(t, path)

	for _, readOnly := range []bool{false, true} {
		l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly, IndexIntervalBytes: 1})
		require.Empty(t, testkit.Stats(t, l).Recovery.Cut)

		_, err := l.Get(5)
		var damage *seglog.CorruptionError
		require.ErrorAs(t, err, &damage)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.Equal(t, filepath.Base(path), damage.File)
		require.Equal(t, bad.Position, damage.Position)
		require.Equal(t, int64(bad.Size()), damage.Length)
		require.Equal(t, [2]int64{5, 5}, [2]int64{damage.FirstOffset, damage.LastOffset})

		found, all := testkit.OffsetsFrom(t, l, 0)
		require.Equal(t, testkit.Spans(testkit.Span(0, 4), testkit.Span(6, 19)), found)
		require.Len(t, all, 1)
		for _, o := range found {
			_, err := l.Get(o)
			require.NoError(t, err)
		}
		var until []int64
		for r, err := range l.Records(t.Context(), 0, nil) {
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				break
			}
			until = append(until, r.Offset)
		}
		require.Equal(t, testkit.Span(0, 4), until, "without SkipDamaged, iteration must stop at the corrupt batch")
		testkit.CloseLog(t, l)
		require.Equal(t, damaged, testkit.ReadFile(t, path))
	}
}

func TestAnOversizedBatchLengthInSyncedDataIsReportedAsCorrupt(t *testing.T) {
	const batches = 1000
	build := func(t *testing.T) (dir string, position int64) {
		l := testkit.OpenSized(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
		testkit.AppendEach(t, l, testkit.Many(batches, 100)...)
		dir = testkit.Crash(t, l)
		position = testkit.BatchesOf(t, dir, 0)[10].Position
		testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[position+8:], 0x7fffffff)
			return b
		})
		return dir, position
	}
	t.Run("sealed and synced", func(t *testing.T) {
		dir, position := build(t)
		testkit.WriteLog(t, dir, batches, testkit.PlainBatch(t, batches, batches+4))
		testkit.RemoveState(t, dir)
		size := testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log"))

		for _, readOnly := range []bool{true, false} {
			l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly})
			require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
			require.Equal(t, int64(batches+5), l.Offsets().End)
			found, damage := testkit.OffsetsFrom(t, l, 0)
			require.NotEmpty(t, damage)
			require.Equal(t, position, damage[0].Position)
			require.Equal(t, size-position, damage[0].Length, "the damage must extend to the end of the file")
			require.ErrorIs(t, damage[0], seglog.ErrCorrupt)
			require.Equal(t, testkit.Span(0, 9), found[:10])
			require.Equal(t, testkit.Span(batches, batches+4), found[len(found)-5:])
			for _, o := range []int64{0, 9, batches, batches + 4} {
				_, err := l.Get(o)
				require.NoError(t, err)
			}
			_, err := l.Get(10)
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			testkit.CloseLog(t, l)
			require.Equal(t, size, testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log")))
		}
	})
	t.Run("active, and closed properly", func(t *testing.T) {
		l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
		testkit.AppendEach(t, l, testkit.Many(batches, 100)...)
		testkit.CloseLog(t, l)
		position := testkit.BatchesOf(t, l.Dir(), 0)[10].Position
		testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[position+8:], 0x7fffffff)
			return b
		})
		damaged := testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
		for _, readOnly := range []bool{true, false} {
			l := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: readOnly})
			require.True(t, testkit.Stats(t, l).Recovery.Clean)
			require.Equal(t, int64(batches), l.Offsets().End)
			found, damage := testkit.OffsetsFrom(t, l, 0)
			require.Equal(t, testkit.Spans(testkit.Span(0, 9), testkit.Span(11, batches-1)), found)
			require.Len(t, damage, 1)
			require.Equal(t, position, damage[0].Position)
			_, err := l.Get(10)
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			testkit.CloseLog(t, l)
			require.Equal(t, damaged, testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log")))
		}
	})
	t.Run("active and not synced", func(t *testing.T) {
		dir, position := build(t)
		l := testkit.OpenLog(t, dir, testkit.Quick)
		require.Equal(t, int64(10), l.Offsets().End)
		require.Equal(t, position, testkit.Stats(t, l).Recovery.Cut[0].Position)
		require.Equal(t, testkit.Span(0, 9), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	})
}

func TestInvalidBatchHeadersReturnErrorsWithoutLargeAllocations(t *testing.T) {
	length := func(v uint32) func([]byte) []byte {
		return func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[8:], v)
			return b
		}
	}
	count := func(v uint32) func([]byte) []byte {
		return func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[57:], v)
			return b
		}
	}
	tests := []struct {
		name   string
		change func([]byte) []byte
	}{
		{"length -2147483648", length(0x80000000)},
		{"length -12", length(0xfffffff4)},
		{"length 2147483640", length(0x7ffffff8)},
		{"length 2147483647", length(0x7fffffff)},
		{"length 0", length(0)},
		{"length 13", length(13)},
		{"length 48, less than a header", length(48)},
		{"count -1", count(0xffffffff)},
		{"count 2147483647", count(0x7fffffff)},
		{"count 0 with records", count(0)},
		{"count 5 without records", func(b []byte) []byte {
			b = b[:record.HeaderSize]
			return count(5)(length(uint32(len(b) - 12))(b))
		}},
		{"count one too high", count(4)},
		{"count one too low", count(2)},
		{"magic 3", func(b []byte) []byte { b[16] = 3; return b }},
		{"magic -1", func(b []byte) []byte { b[16] = 0xff; return b }},
		{"last offset delta -1", func(b []byte) []byte { binary.BigEndian.PutUint32(b[23:], 0xffffffff); return b }},
	}
	for _, tt := range tests {
		bad := testkit.SetCRC(tt.change(testkit.PlainBatch(t, 3, 5)))
		t.Run(tt.name+", sealed", func(t *testing.T) {
			dir := t.TempDir()
			path := testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 2), bad, testkit.PlainBatch(t, 6, 8))
			testkit.WriteLog(t, dir, 9, testkit.PlainBatch(t, 9, 11))
			for _, readOnly := range []bool{true, false} {
				l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly})
				var found []int64
				var damage []*seglog.CorruptionError
				testkit.RequireLittleMemory(t, func() {
					found, damage = testkit.OffsetsFrom(t, l, 0)
					if r, err := l.Get(4); err == nil { // its records may be intact
						require.Equal(t, int64(4), r.Offset)
					}
					_, _ = l.Read(0, 1<<20, nil)
					_, _, _ = l.OffsetForTime(4)
					_, _, _ = l.OffsetForTime(seglog.MaxTimestamp)
					_, _ = l.Segments()
				})
				require.NotEmpty(t, damage)
				require.Regexp(t, `position 103\b.* (size|record count|length|magic|last offset) `, damage[0].Error())
				require.Equal(t, filepath.Base(path), damage[0].File)
				require.Equal(t, int64(len(testkit.PlainBatch(t, 0, 2))), damage[0].Position)
				require.Equal(t, testkit.Span(0, 2), found[:3])
				require.Subset(t, found, testkit.Span(9, 11))
				testkit.CloseLog(t, l)
			}
		})
		t.Run(tt.name+", active", func(t *testing.T) {
			dir := t.TempDir()
			testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 2), bad)
			testkit.RequireLittleMemory(t, func() {
				ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
				found, _ := testkit.OffsetsFrom(t, ro, 0)
				require.Equal(t, testkit.Span(0, 2), found[:3])
				testkit.CloseLog(t, ro)
				l := testkit.OpenLog(t, dir, testkit.Quick)
				testkit.AppendEach(t, l, testkit.One(100, "on"))
				found, _ = testkit.OffsetsFrom(t, l, 0)
				require.Equal(t, testkit.Span(0, 2), found[:3])
				_, err := l.Get(l.Offsets().End - 1)
				require.NoError(t, err)
			})
		})
	}
}

// Flips a bit in each header byte. The checksum covers neither the base offset nor the leader epoch. A base
// offset outside the segment's range is still detected, but a smaller change may not be.
func TestAFlippedBitAnywhereLeavesTheOtherBatchesReadable(t *testing.T) {
	effort.Slow(t)
	for byteAt := range record.HeaderSize {
		if !effort.Tries(byteAt) {
			continue
		}
		bad := testkit.PlainBatch(t, 3, 5)
		bad[byteAt] ^= 0x40
		covered := byteAt >= 8 && byteAt < 12 || byteAt >= 16
		t.Run(fmt.Sprintf("byte %d, sealed", byteAt), func(t *testing.T) {
			dir := t.TempDir()
			first := testkit.PlainBatch(t, 0, 2)
			testkit.WriteLog(t, dir, 0, first, bad, testkit.PlainBatch(t, 6, 8))
			testkit.WriteLog(t, dir, 9, testkit.PlainBatch(t, 9, 9))
			l := testkit.OpenLog(t, dir, testkit.Quick)
			for _, o := range []int64{0, 1, 2, 9} {
				_, err := l.Get(o)
				require.NoError(t, err)
			}
			found, damage := testkit.OffsetsFrom(t, l, 0)
			require.Subset(t, found, testkit.Span(0, 2))
			if covered || byteAt < 4 {
				require.NotEmpty(t, damage)
				require.Equal(t, int64(len(first)), damage[0].Position)
				require.NotContains(t, found, int64(4))
				require.Contains(t, found, int64(9))
			}
			// If the length field is intact, the following batches can be read.
			if covered && byteAt >= 16 || byteAt < 4 {
				require.Equal(t, testkit.Spans(testkit.Span(0, 2), testkit.Span(6, 9)), found)
				for _, o := range found {
					_, err := l.Get(o)
					require.NoError(t, err)
				}
			}
		})
		t.Run(fmt.Sprintf("byte %d, active", byteAt), func(t *testing.T) {
			dir := t.TempDir()
			testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 2), bad)
			l := testkit.OpenLog(t, dir, testkit.Quick)
			found, _ := testkit.OffsetsFrom(t, l, 0)
			require.Subset(t, found, testkit.Span(0, 2))
			if covered {
				require.Equal(t, int64(3), l.Offsets().End)
				require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1)
			}
		})
	}
}

// With Follow and SkipDamaged, an iterator reports a corrupt batch once and then waits for new records.
func TestAFollowingIteratorSkipsACorruptBatchAndWaits(t *testing.T) {
	testkit.RequireNoLeak(t)
	for _, bad := range []int64{1, 2} { // in the middle, and at the end
		l := testkit.OpenLog(t, t.TempDir(), testkit.Dense)
		testkit.AppendEach(t, l, testkit.Many(3, 1)...)
		batch := testkit.BatchesOf(t, l.Dir(), 0)[bad]
		f, err := os.OpenFile(testkit.SegmentFile(l.Dir(), 0, ".log"), os.O_RDWR, 0)
		require.NoError(t, err)
		_, err = f.WriteAt([]byte("?"), batch.Position+70)
		require.NoError(t, err)
		require.NoError(t, f.Close())

		seen := make(chan int64)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for r, err := range l.Records(context.Background(), 0, &seglog.IterOptions{Follow: true, SkipDamaged: true}) {
				switch {
				case errors.Is(err, seglog.ErrClosed):
					return
				case err != nil:
					seen <- -1
				default:
					seen <- r.Offset
				}
			}
		}()
		var got []int64
		for range 3 {
			got = append(got, <-seen)
		}
		want := []int64{0, 1, 2}
		want[bad] = -1
		require.Equal(t, want, got)
		testkit.AppendEach(t, l, testkit.One(9, "on"))
		require.Equal(t, int64(3), <-seen)
		testkit.CloseLog(t, l)
		<-done
	}
}

func TestAnAppendClearsTheCleanCloseState(t *testing.T) {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(5, 100)...)
	l = testkit.Reopen(t, l, testkit.Quick)
	require.True(t, testkit.Stats(t, l).Recovery.Clean)
	testkit.AppendEach(t, l, testkit.Many(1, 200)...)

	// Kill the log, and corrupt the file without changing its size.
	dir := testkit.Crash(t, l)
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
		b[len(b)/6*5-2] ^= 1
		return b
	})
	// The batch was durable, so this cannot be a torn write. Open reports the corruption and truncates
	// nothing.
	_, err := seglog.Open(dir, testkit.Quick)
	var damage *seglog.CorruptionError
	require.ErrorAs(t, err, &damage)
	require.Equal(t, int64(4), damage.FirstOffset)
	ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	require.Equal(t, int64(6), ro.Offsets().End)
	_, err = ro.Get(4)
	require.ErrorAs(t, err, &damage)
}

// The recovery point comes from a broker's checkpoint.
func TestARecoveryPointPastTheLogEndIsClamped(t *testing.T) {
	broker := t.TempDir()
	dir := filepath.Join(broker, "orders-0")
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 49))
	testkit.WriteLog(t, dir, 50, testkit.PlainBatch(t, 50, 99))
	testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 500\n"))

	l := testkit.OpenSized(t, dir, testkit.Quick)
	require.Equal(t, int64(100), l.Offsets().End)
	// The next Open must scan unsynced appends below the checkpointed recovery point, and detect corruption
	// there.
	testkit.AppendEach(t, l, testkit.Many(5, 1000)...)
	after := testkit.Crash(t, l)
	testkit.Edit(t, testkit.SegmentFile(after, 50, ".log"), func(b []byte) []byte {
		b[len(b)-2] ^= 1
		return b
	})
	again := testkit.OpenLog(t, after, testkit.Quick)
	require.Equal(t, int64(104), again.Offsets().End)
	require.Len(t, testkit.Stats(t, again).Recovery.Cut, 1)
}

func TestRecoveryScansFromTheRecoveryPointOn(t *testing.T) {
	tests := []struct {
		point   int64
		scanned int
	}{{0, 4}, {50, 3}, {99, 3}, {100, 2}, {120, 2}, {150, 1}, {199, 1}, {1000, 1}}
	for _, tt := range tests {
		t.Run(fmt.Sprint(tt.point), func(t *testing.T) {
			broker := t.TempDir()
			dir := filepath.Join(broker, "orders-0")
			for base := int64(0); base < 200; base += 50 {
				testkit.WriteLog(t, dir, base, testkit.PlainBatch(t, base, base+49))
			}
			testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"),
				fmt.Appendf(nil, "0\n1\norders 0 %d\n", tt.point))
			l := testkit.OpenLog(t, dir, testkit.Quick)
			require.Equal(t, tt.scanned, testkit.Stats(t, l).Recovery.Scanned)
			require.Equal(t, testkit.Span(0, 199), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		})
	}
}

// The segments after the corruption are renamed to .cut files.
func TestCorruptionAfterTheRecoveryPointTruncatesTheLog(t *testing.T) {
	broker := t.TempDir()
	dir := filepath.Join(broker, "orders-0")
	for base := int64(0); base < 40; base += 10 {
		testkit.WriteLog(t, dir, base, testkit.PlainBatch(t, base, base+4), testkit.PlainBatch(t, base+5, base+9))
	}
	testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 10\n"))
	later := testkit.ReadFile(t, testkit.SegmentFile(dir, 20, ".log"))
	testkit.Edit(t, testkit.SegmentFile(dir, 10, ".log"), func(b []byte) []byte {
		b[len(b)-2] ^= 1
		return b
	})
	l := testkit.OpenLog(t, dir, testkit.Quick)
	st := testkit.Stats(t, l)
	require.Equal(t, int64(15), st.End)
	require.Equal(t, testkit.Span(0, 14), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.Len(t, st.Recovery.Cut, 1)
	require.ElementsMatch(t, []string{"00000000000000000020.log.cut", "00000000000000000030.log.cut"}, logsOnly(st.Recovery.SetAside))
	require.Equal(t, later, testkit.ReadFile(t, testkit.SegmentFile(dir, 20, ".log.cut")))
	testkit.AppendEach(t, l, testkit.Many(10, 500)...)
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, testkit.Span(0, 24), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

// A later recovery keeps earlier .cut files, even if it truncates at the same position or sets aside a
// segment with the same name.
func TestRecoveryNeverOverwritesACutFile(t *testing.T) {
	t.Run("truncated tails", func(t *testing.T) {
		dir := t.TempDir()
		kept := map[string][]byte{}
		for round := range 3 {
			l := testkit.OpenLog(t, dir, testkit.Quick)
			for i := l.Offsets().End; i < 10; i++ {
				testkit.AppendEach(t, l, testkit.One(100+i, fmt.Sprint("round ", round)))
			}
			testkit.CloseLog(t, l)
			testkit.RemoveState(t, dir) // simulates a crash with an unknown recovery point
			path := testkit.SegmentFile(dir, 0, ".log")
			bad := testkit.BatchesOf(t, dir, 0)[5].Position
			testkit.Edit(t, path, func(b []byte) []byte {
				b[bad+70] ^= 1
				return b
			})
			tail := testkit.ReadFile(t, path)[bad:]
			l = testkit.OpenLog(t, dir, testkit.Quick)
			aside := testkit.Stats(t, l).Recovery.SetAside
			require.Len(t, aside, 1)
			require.NotContains(t, kept, aside[0])
			kept[aside[0]] = tail
			testkit.CloseLog(t, l)
			for name, content := range kept {
				require.Equal(t, content, testkit.ReadFile(t, filepath.Join(dir, name)))
			}
		}
	})
	t.Run("whole segments", func(t *testing.T) {
		broker := t.TempDir()
		dir := filepath.Join(broker, "orders-0")
		testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 0\n"))
		for _, batch := range []int64{10, 11} {
			bad := testkit.PlainBatch(t, 0, 4)
			bad[len(bad)-2] ^= 1
			testkit.WriteLog(t, dir, 0, bad)
			testkit.WriteLog(t, dir, 10, testkit.PlainBatch(t, batch, 15))
			testkit.RemoveState(t, dir)
			testkit.CloseLog(t, testkit.OpenLog(t, dir, testkit.Quick))
		}
		require.Equal(t, testkit.PlainBatch(t, 10, 15), testkit.ReadFile(t, testkit.SegmentFile(dir, 10, ".log.cut")))
		require.Equal(t, testkit.PlainBatch(t, 11, 15), testkit.ReadFile(t, testkit.SegmentFile(dir, 10, ".log.2.cut")))
	})
}

func logsOnly(names []string) []string {
	var logs []string
	for _, n := range names {
		if strings.HasSuffix(n, ".log.cut") {
			logs = append(logs, n)
		}
	}
	return logs
}

func TestOneBadIndexDoesNotMakeOpeningReadTheWholeLog(t *testing.T) {
	opts := testkit.Dense
	opts.SegmentIndexBytes = 1000
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
	w := &testkit.Producer{T: t, Log: l, ID: 1}
	for base := int64(0); base < 200; base += 10 {
		w.Send(1)
		for _, r := range testkit.Many(9, 1001+base) {
			r.Value = testkit.Noise(4000)
			testkit.AppendEach(t, l, r)
		}
		if base < 190 {
			testkit.Roll(t, l)
			testkit.WaitForRecoveryPoint(t, l, base+10)
		}
	}
	require.NoError(t, l.Sync())
	dir := testkit.Crash(t, l)
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".index"), func(b []byte) []byte { return b[:13] })
	snapshots := testkit.SnapshotsOf(t, dir)
	require.Len(t, snapshots, 19)
	counted := &meter{FS: vfs.OS}
	opts.FS = counted
	again := testkit.OpenLog(t, dir, opts)
	require.Equal(t, 1, testkit.Stats(t, again).Recovery.Scanned)
	segment := testkit.FileSize(t, testkit.SegmentFile(dir, 0, ".log"))
	require.Less(t, counted.bytes.Load(), 3*segment, "Open reads one segment twice: to recover it and to rewrite it")
	r, err := again.Get(7)
	require.NoError(t, err)
	require.Equal(t, int64(1007), r.Timestamp)
	require.Less(t, counted.bytes.Load(), 6*segment, "Get reads one more segment to rebuild its index; mmapped bytes count too")
	require.Equal(t, snapshots, testkit.SnapshotsOf(t, dir))
	require.Equal(t, testkit.Span(0, 199), testkit.OffsetsOf(testkit.ReadAll(t, again, 0)))
}

func TestOpenScansNothingAfterACleanClose(t *testing.T) {
	tests := []struct {
		name  string
		leave func(t *testing.T, l *seglog.Log)
	}{
		{"empty", func(*testing.T, *seglog.Log) {}},
		{"with records", func(t *testing.T, l *seglog.Log) { testkit.AppendEach(t, l, testkit.Many(5, 1)...) }},
		{"rolled", func(t *testing.T, l *seglog.Log) {
			testkit.AppendEach(t, l, testkit.Many(5, 1)...)
			_, err := l.Roll()
			require.NoError(t, err)
		}},
		{"truncated", func(t *testing.T, l *seglog.Log) {
			testkit.AppendEach(t, l, testkit.Many(5, 1)...)
			require.NoError(t, l.TruncateTo(3))
		}},
		{"fully truncated", func(t *testing.T, l *seglog.Log) {
			testkit.AppendEach(t, l, testkit.Many(5, 1)...)
			require.NoError(t, l.TruncateFullyAndStartAt(77))
		}},
		{"log start advanced", func(t *testing.T, l *seglog.Log) {
			testkit.AppendEach(t, l, testkit.Many(5, 1)...)
			require.NoError(t, l.DeleteBefore(2))
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
			tt.leave(t, l)
			was := l.Offsets()
			l = testkit.Reopen(t, l, testkit.Quick)
			st := testkit.Stats(t, l)
			require.True(t, st.Recovery.Clean)
			require.Zero(t, st.Recovery.Scanned)
			require.Equal(t, seglog.Offsets{Start: was.Start, Durable: was.End, End: was.End}, st.Offsets)
		})
	}
}

// A log start offset inside a segment cannot be derived from the segment files, so the state file has a copy.
func TestTheLogStartSurvivesTheLossOfOneStateFile(t *testing.T) {
	corrupt := map[string]func(t *testing.T, path string){
		"lost": func(t *testing.T, path string) { require.NoError(t, os.Remove(path)) },
		"one bit": func(t *testing.T, path string) {
			testkit.Edit(t, path, func(b []byte) []byte { b[len(b)-3] ^= 1; return b })
		},
	}
	for how, corrupt := range corrupt {
		for _, name := range []string{"seglog.state", "seglog.state.copy"} {
			t.Run(name+", "+how, func(t *testing.T) {
				l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
				testkit.AppendEach(t, l, testkit.Many(10, 100)...)
				require.NoError(t, l.DeleteBefore(8))
				testkit.CloseLog(t, l)
				corrupt(t, filepath.Join(l.Dir(), name))
				for _, readOnly := range []bool{true, false} {
					l = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: readOnly})
					got := testkit.Stats(t, l)
					require.Equal(t, int64(8), got.Start)
					require.True(t, got.Recovery.Clean)
					require.False(t, got.Recovery.StateLost)
					testkit.CloseLog(t, l)
				}
				require.Equal(t, testkit.ReadFile(t, filepath.Join(l.Dir(), "seglog.state")), testkit.ReadFile(t, filepath.Join(l.Dir(), "seglog.state.copy")))
			})
		}
	}
}

// Recovery.StateLost is set when both state files are gone, unless the log is empty, never had them, or a
// broker's checkpoint has the log start offset.
func TestALostStateIsReported(t *testing.T) {
	build := func(t *testing.T, dir string) {
		l := testkit.OpenLog(t, dir, testkit.Quick)
		testkit.AppendEach(t, l, testkit.Many(10, 100)...)
		require.NoError(t, l.DeleteBefore(8))
		testkit.CloseLog(t, l)
		testkit.RemoveState(t, dir)
	}
	requireLost := func(t *testing.T, dir string, lost bool, start int64) {
		t.Helper()
		for _, readOnly := range []bool{true, false} {
			l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: readOnly})
			require.Equal(t, lost, testkit.Stats(t, l).Recovery.StateLost)
			require.Equal(t, start, l.Offsets().Start)
			testkit.CloseLog(t, l)
		}
		l := testkit.OpenLog(t, dir, testkit.Quick)
		require.False(t, testkit.Stats(t, l).Recovery.StateLost, "the loss must be reported only once")
		testkit.CloseLog(t, l)
	}
	t.Run("both are gone", func(t *testing.T) {
		dir := t.TempDir()
		build(t, dir)
		requireLost(t, dir, true, 8) // the manifest has the start too
	})
	t.Run("the manifest is gone too", func(t *testing.T) {
		dir := t.TempDir()
		build(t, dir)
		require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest")))
		requireLost(t, dir, true, 0)
	})
	t.Run("a broker's log never had a state file", func(t *testing.T) {
		dir := t.TempDir()
		testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 9))
		requireLost(t, dir, false, 0)
	})
	t.Run("the broker's checkpoint has the log start", func(t *testing.T) {
		broker := t.TempDir()
		dir := filepath.Join(broker, "orders-0")
		build(t, dir)
		require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest")))
		testkit.WriteFile(t, filepath.Join(broker, "log-start-offset-checkpoint"), []byte("0\n1\norders 0 7\n"))
		requireLost(t, dir, false, 7)
	})
	t.Run("an empty log", func(t *testing.T) {
		dir := t.TempDir()
		testkit.CloseLog(t, testkit.OpenLog(t, dir, testkit.Quick))
		testkit.RemoveState(t, dir)
		requireLost(t, dir, false, 0)
	})
}

// twentyInSegments creates a closed log of 20 durable records in small segments. It returns the directory and
// the base offset of the last segment.
func twentyInSegments(t *testing.T) (dir string, last int64) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{SegmentBytes: 300}) // three or four batches per segment
	testkit.AppendEach(t, l, testkit.Many(20, 100)...)
	all := testkit.Bases(t, l)
	testkit.CloseLog(t, l)
	return l.Dir(), all[len(all)-1]
}

func removeSegment(t *testing.T, dir string, base int64) {
	for _, kind := range []string{".log", ".index", ".timeindex"} {
		require.NoError(t, os.Remove(testkit.SegmentFile(dir, base, kind)))
	}
}

// If two batches have conflicting base offsets and either could be the corrupt one, readers get neither.
// Repair and Recover also drop both, so that no record is kept at a wrong offset.
func TestTwoBatchesWithConflictingOffsetsAreBothDropped(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	for _, offset := range []int64{5, 8, 14, 15, 21, 22, 32, 35} { // as after a compaction
		_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset}, testkit.At(offset, offset, fmt.Sprint(offset))), nil)
		require.NoError(t, err)
	}
	testkit.Roll(t, l)
	all := testkit.Bases(t, l)
	base := all[len(all)-2]
	testkit.CloseLog(t, l)
	moved := testkit.BatchesOf(t, l.Dir(), base)[4]
	require.Equal(t, int64(21), moved.BaseOffset())
	testkit.Edit(t, testkit.SegmentFile(l.Dir(), base, ".log"), func(b []byte) []byte { b[moved.Position+7] = 29; return b })
	requireRead := func(dir string) {
		t.Helper()
		l := testkit.OpenLog(t, dir, testkit.Quick)
		defer testkit.CloseLog(t, l)
		var found []int64
		for r, err := range l.Records(t.Context(), l.Offsets().Start, &seglog.IterOptions{SkipDamaged: true}) {
			if err == nil {
				require.Equal(t, fmt.Sprint(r.Offset), string(r.Value))
				found = append(found, r.Offset)
			}
		}
		require.Equal(t, []int64{5, 8, 14, 15, 32, 35}, found)
	}
	requireRead(l.Dir())
	fresh := filepath.Join(t.TempDir(), "fresh")
	_, err := seglog.Recover(t.Context(), l.Dir(), fresh, seglog.RecoverOptions{SkipBadBatches: true})
	require.NoError(t, err)
	requireRead(fresh)
	report, err := seglog.Repair(t.Context(), l.Dir(), seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	require.Len(t, report.Removed, 1, "adjacent batches are removed as one range")
	requireRead(l.Dir())
	testkit.RequireSound(t, l.Dir())
}

// After a failed fsync, data may exist only in the page cache. Repair marks it as durable, so it must rewrite
// it first.
func TestRepairRewritesDataLeftInThePageCacheByAFailedFsync(t *testing.T) {
	effort.Slow(t)
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS()}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(5, 0)...)
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.EIO)
	_, err = l.Append(testkit.Many(5, 5), nil)
	require.ErrorIs(t, err, seglog.ErrFailed)
	_ = l.Close()
	disk.Heal()
	require.NoError(t, disk.WriteFile("log/00000000000000000000.index", []byte("garbage!")))
	report, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: disk.FS(), Apply: true})
	require.NoError(t, err)
	require.True(t, report.Applied)
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Equal(t, int64(10), l.Offsets().Durable)
	testkit.AppendEach(t, l, testkit.Many(3, 10)...)
	for state := range disk.States(50, 1) {
		o := opts
		o.FS = state.FS()
		l, err := seglog.Open("log", o)
		require.NoError(t, err, "%s", state)
		require.Equal(t, int64(13), l.Offsets().End, "%s", state)
		require.NoError(t, l.Close())
	}
	require.NoError(t, l.Close())
}

// The log is fsynced before its start offset advances. Corruption in deleted records is therefore not a torn
// write, and must not truncate the records after it.
func TestCorruptionBelowTheLogStartLosesNoLiveRecords(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	testkit.AppendEach(t, l, testkit.Many(20, 100)...)
	require.NoError(t, l.DeleteBefore(10))
	testkit.AppendEach(t, l, testkit.Many(1, 120)...)
	dir := testkit.Crash(t, l)
	third := testkit.BatchesOf(t, dir, 0)[3].Position
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte { b[third+65] ^= 1; return b })
	before := testkit.Traces(t, dir)
	_, err := seglog.Open(dir, testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	testkit.RequireUntouched(t, dir, before)
	_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	again := testkit.OpenLog(t, dir, testkit.Quick)
	require.Equal(t, seglog.Offsets{Start: 10, Durable: 21, End: 21}, again.Offsets())
	require.Equal(t, testkit.Span(10, 20), testkit.OffsetsOf(testkit.ReadAll(t, again, 10)))
}

// Open must fail if durable records are missing at the end of the log, because it would reuse their offsets.
func TestALogWhoseEndIsMissingIsRefused(t *testing.T) {
	damageLog := map[string]func(t *testing.T) (dir string, end int64){
		"the last segment is gone": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			removeSegment(t, dir, last)
			return dir, last
		},
		"only the last .log file is gone": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			require.NoError(t, os.Remove(testkit.SegmentFile(dir, last, ".log")))
			return dir, last
		},
		"truncated between two batches": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			all := testkit.BatchesOf(t, dir, last)
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, last, ".log"), all[1].Position))
			return dir, all[1].BaseOffset()
		},
		"truncated inside a batch that was not the last": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			all := testkit.BatchesOf(t, dir, last)
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, last, ".log"), all[1].Position-1))
			return dir, last
		},
		"truncated inside a batch header": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, last, ".log"), 20))
			return dir, last
		},
		"the last segment ends in zeros": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			all := testkit.BatchesOf(t, dir, last)
			testkit.Edit(t, testkit.SegmentFile(dir, last, ".log"), func(b []byte) []byte { clear(b[all[1].Position:]); return b })
			return dir, all[1].BaseOffset()
		},
		"the last segment is empty": func(t *testing.T) (string, int64) {
			dir, last := twentyInSegments(t)
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, last, ".log"), 0))
			return dir, last
		},
		"the last segment of a killed process is gone": func(t *testing.T) (string, int64) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), seglog.Options{SegmentBytes: 2000})
			testkit.AppendEach(t, l, testkit.Many(100, 100)...)
			all := testkit.Bases(t, l)
			last := all[len(all)-1]
			testkit.WaitForRecoveryPoint(t, l, last+10) // a synced offset inside the active segment
			dir := testkit.Crash(t, l)
			removeSegment(t, dir, last)
			return dir, last
		},
	}
	for name, damageLog := range damageLog {
		t.Run(name, func(t *testing.T) {
			dir, end := damageLog(t)
			for range 2 {
				_, err := seglog.Open(dir, testkit.Quick)
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				var missing *seglog.MissingEndError
				require.ErrorAs(t, err, &missing)
				require.Equal(t, end, missing.End)
				require.Greater(t, missing.Want, end)
			}
			var missing *seglog.MissingEndError
			_, err := seglog.Open(dir, testkit.Quick)
			require.ErrorAs(t, err, &missing)
			want := missing.Want

			report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
			require.NoError(t, err)
			require.Positive(t, report.Damage, "%v", report.Problems) // index entries for the missing batches may add problems
			require.True(t, slices.ContainsFunc(report.Problems, func(p seglog.Problem) bool {
				return p.Kind == "missing_end" && p.Offset == end && p.Severity == seglog.Damage
			}), "%v", report.Problems)

			ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			remaining, _ := testkit.OffsetsFrom(t, ro, 0)
			require.Equal(t, testkit.Span(0, end-1), remaining, "the remaining records must be readable")
			testkit.CloseLog(t, ro)

			// First remedy: Recover copies the remaining records.
			fresh := filepath.Join(t.TempDir(), "fresh")
			_, err = seglog.Recover(t.Context(), dir, fresh, seglog.RecoverOptions{})
			require.NoError(t, err)
			l := testkit.OpenLog(t, fresh, testkit.Quick)
			require.Equal(t, testkit.Span(0, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
			testkit.CloseLog(t, l)

			// Second remedy: Repair accepts the loss. No offset is reused.
			repaired, err := seglog.Repair(t.Context(), dir, seglog.RepairOptions{})
			require.NoError(t, err)
			require.True(t, repaired.Needed())
			if len(repaired.Removed) == 0 { // otherwise the removed partial batch accounts for some offsets
				require.Equal(t, seglog.OffsetRange{First: end, Next: want}, repaired.Missing)
			}
			_, err = seglog.Open(dir, testkit.Quick)
			require.ErrorIs(t, err, seglog.ErrCorrupt, "a dry run must not repair the log")
			_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
			l = testkit.OpenLog(t, dir, testkit.Quick)
			require.Equal(t, want, l.Offsets().End)
			require.Equal(t, testkit.Span(0, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
			testkit.AppendEach(t, l, testkit.One(500, "on"))
			testkit.CloseLog(t, l)
			testkit.RequireSound(t, dir)
			repaired, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{})
			require.NoError(t, err)
			require.False(t, repaired.Needed())
		})
	}
}

// Truncation updates the expected log end offset, even if it splits a batch.
func TestTruncationIsNotMistakenForAMissingEnd(t *testing.T) {
	for name, cut := range map[string]func(l *seglog.Log) error{
		"to an offset":                     func(l *seglog.Log) error { return l.TruncateTo(7) },
		"inside a batch":                   func(l *seglog.Log) error { return l.TruncateTo(12) },
		"fully":                            func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(4) },
		"fully, to an offset past the end": func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(400) },
	} {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(10, 100)...)
			_, err := l.Append(testkit.Many(5, 200), nil)
			require.NoError(t, err)
			l = testkit.Reopen(t, l, testkit.Quick) // records the end as durable
			require.NoError(t, cut(l))
			want := l.Offsets()
			again := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
			testkit.WaitForTail(t, again)
			require.Equal(t, want, again.Offsets())
		})
	}
}

// The recovery point also advances between rolls, so corruption in data that a killed process had synced is
// not mistaken for a torn write.
func TestTheRecoveryPointAdvancesWithinASegment(t *testing.T) {
	opts := seglog.Options{SegmentBytes: 40_000}
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), opts)
	testkit.AppendEach(t, l, testkit.Many(300, 100)...)
	require.Len(t, testkit.Bases(t, l), 1)
	testkit.WaitForRecoveryPoint(t, l, 130) // after the first quarter of a segment
	dir := testkit.Crash(t, l)
	sound := testkit.CopyDir(t, dir, filepath.Join(t.TempDir(), "sound"))
	bad := testkit.BatchesOf(t, dir, 0)[100]
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
		b[bad.Position+70] ^= 1
		return b
	})
	_, err := seglog.Open(dir, opts)
	var damage *seglog.CorruptionError
	require.ErrorAs(t, err, &damage)
	require.Equal(t, int64(100), damage.FirstOffset)

	l = testkit.OpenLog(t, sound, opts)
	require.Equal(t, testkit.Span(0, 299), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
}

// The checksum does not cover the base offset. If corruption increases it, recovery must reject that batch
// and not only the ones after it. Otherwise its records would be returned at wrong offsets.
func TestRecoveryDetectsABaseOffsetThatIsTooHigh(t *testing.T) {
	l := testkit.OpenSized(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	dir := testkit.Crash(t, l)
	testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
		b[5*len(b)/10+7] |= 0x40 // offset 5 is 69 now
		return b
	})
	l = testkit.OpenLog(t, dir, testkit.Quick)
	require.Equal(t, int64(5), l.Offsets().End)
	require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	cut := testkit.Stats(t, l).Recovery.Cut
	require.Len(t, cut, 1)
	require.ErrorContains(t, cut[0].Reason, "base offset 69, but the next batch begins at 6")
	require.Len(t, testkit.Stats(t, l).Recovery.SetAside, 1, "the valid batches after it must be set aside")
}

// Legacy messages between magic 2 batches have no leader epoch, and do not end the current one.
func TestLeaderEpochsAreRebuiltAcrossLegacyMessages(t *testing.T) {
	batch := func(offset int64, epoch int32) []byte {
		return testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch}, testkit.At(offset, 1, "v"))
	}
	dir := t.TempDir()
	testkit.WriteLog(t, dir, 0, testkit.LegacyMessage(0, 0, 0, 0, nil, []byte("0")), batch(1, 3), testkit.LegacyMessage(1, 2, 5, 0, nil, []byte("2")),
		batch(3, 3), batch(4, 5))
	opts := testkit.Quick
	opts.Replicated = true
	for range 2 {
		l := testkit.OpenLog(t, dir, opts)
		require.Equal(t, int32(5), l.LeaderEpoch())
		require.Equal(t, seglog.EpochEnd{Epoch: 3, EndOffset: 4}, l.EndOffsetForEpoch(3))
		require.Equal(t, seglog.EpochEnd{Epoch: 5, EndOffset: 5}, l.EndOffsetForEpoch(5))
		_, err := l.SetHighWatermark(5)
		require.NoError(t, err)
		require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		testkit.CloseLog(t, l)
	}
}

// readAllFiles returns the content of each file in dir.
func readAllFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, e := range entries {
		if !e.IsDir() {
			all[e.Name()] = string(testkit.ReadFile(t, filepath.Join(dir, e.Name())))
		}
	}
	return all
}

// A failed Open leaves the indexes, leftover files, the clean-close state and the parent directory unchanged.
func TestARefusedOpenChangesNothing(t *testing.T) {
	flip := func(t *testing.T, dir string, base int64) {
		testkit.Edit(t, testkit.SegmentFile(dir, base, ".log"), func(b []byte) []byte {
			b[len(b)/2-2] ^= 1
			return b
		})
	}
	addLeftovers := func(t *testing.T, dir string) {
		for _, name := range []string{"00000000000000000001.log.deleted", "00000000000000000077.index", "00000000000000000000.log.cleaned"} {
			testkit.WriteFile(t, filepath.Join(dir, name), []byte("leftover"))
		}
	}
	tests := map[string]func(t *testing.T) (dir string, opts seglog.Options){
		"corrupt durable data after a kill": func(t *testing.T) (string, seglog.Options) {
			l := testkit.OpenSized(t, filepath.Join(t.TempDir(), "orders-0"), seglog.Options{SegmentBytes: 2000})
			testkit.AppendEach(t, l, testkit.Many(100, 100)...)
			all := testkit.Bases(t, l)
			testkit.WaitForRecoveryPoint(t, l, all[len(all)-1]+15) // above the middle of 25 records
			dir := testkit.Crash(t, l)
			flip(t, dir, all[len(all)-1])
			addLeftovers(t, dir)
			return dir, testkit.Quick
		},
		"corrupt data and a changed size after a close": func(t *testing.T) (string, seglog.Options) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(10, 100)...)
			testkit.CloseLog(t, l)
			flip(t, l.Dir(), 0)
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte { return append(b, 0) })
			return l.Dir(), testkit.Quick
		},
		"an offset that does not fit the segment": func(t *testing.T) (string, seglog.Options) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(10, 100)...)
			testkit.CloseLog(t, l)
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte {
				b[len(b)/2+1] ^= 1 // in the base offset of a batch
				return append(b, 0)
			})
			return l.Dir(), testkit.Quick
		},
		"a missing end": func(t *testing.T) (string, seglog.Options) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(10, 100)...)
			testkit.CloseLog(t, l)
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), func(b []byte) []byte { return b[:len(b)/2] })
			return l.Dir(), testkit.Quick
		},
		"damage in a directory that Kafka has written": func(t *testing.T) (string, seglog.Options) {
			broker := t.TempDir()
			dir := filepath.Join(broker, "orders-0")
			testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 9), testkit.PlainBatch(t, 10, 19), testkit.PlainBatch(t, 20, 29))
			testkit.WriteFile(t, filepath.Join(broker, "recovery-point-offset-checkpoint"), []byte("0\n1\norders 0 30\n"))
			testkit.WriteFile(t, filepath.Join(broker, ".kafka_cleanshutdown"), []byte(`{"version":0,"brokerEpoch":5}`))
			flip(t, dir, 0)
			return dir, testkit.Quick
		},
		"a truncation that RefuseCut forbids": func(t *testing.T) (string, seglog.Options) {
			dir := testkit.CopyDir(t, testkit.Kafka("4.3.1-killed", "flipped-0"), filepath.Join(t.TempDir(), "flipped-0"))
			return dir, seglog.Options{RefuseCut: true}
		},
	}
	for name, prepare := range tests {
		t.Run(name, func(t *testing.T) {
			dir, opts := prepare(t)
			testkit.WriteFile(t, filepath.Join(dir, "notes"), nil)
			before, around := readAllFiles(t, dir), readAllFiles(t, filepath.Dir(dir))
			for range 2 {
				_, err := seglog.Open(dir, opts)
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				require.Equal(t, before, readAllFiles(t, dir))
				parent := readAllFiles(t, filepath.Dir(dir))
				delete(parent, ".lock") // a broker's log directory always has this file
				require.Equal(t, around, parent)
			}
		})
	}
}

// With RefuseCut, Open fails instead of truncating valid batches that follow a corrupt one.
func TestRefuseCutKeepsGoodBatches(t *testing.T) {
	killed := testkit.Kafka("4.3.1-killed")
	dir := testkit.CopyDir(t, filepath.Join(killed, "flipped-0"), filepath.Join(t.TempDir(), "flipped-0"))
	_, err := seglog.Open(dir, seglog.Options{RefuseCut: true})
	var damage *seglog.CorruptionError
	require.ErrorAs(t, err, &damage)
	require.Equal(t, int64(15), damage.FirstOffset)
	l := testkit.OpenLog(t, dir, seglog.Options{})
	require.Len(t, testkit.Stats(t, l).Recovery.SetAside, 1)

	// A torn tail is still truncated.
	torn := testkit.CopyDir(t, filepath.Join(killed, "torn-0"), filepath.Join(t.TempDir(), "torn-0"))
	l = testkit.OpenLog(t, torn, seglog.Options{RefuseCut: true})
	require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1)
	require.Empty(t, testkit.Stats(t, l).Recovery.SetAside)
}

// Open does not clear the clean-close state, so a kill before the first append needs no recovery.
func TestAKillBeforeTheFirstAppendNeedsNoRecovery(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	require.NoError(t, l.Close())

	opened := testkit.OpenAhead(t, disk, testkit.Roomy)
	require.Len(t, testkit.ReadAll(t, opened.Log, 0), 100)
	recovery := testkit.Stats(t, testkit.OpenAhead(t, disk.Kill(), testkit.Roomy).Log).Recovery
	require.True(t, recovery.Clean)
	require.Zero(t, recovery.Scanned)

	opened.Fill(1)
	again := testkit.OpenAhead(t, disk.Kill(), testkit.Roomy)
	require.False(t, testkit.Stats(t, again.Log).Recovery.Clean)
	require.EqualValues(t, 101, again.Offsets().End)
}
