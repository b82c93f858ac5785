package read_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/record"
)

// A bit is flipped in a batch's last offset delta, and compaction has removed the last record of the next
// batch. A Get for that record skips the corrupt batch, and must not loop back to it.
func TestGetDoesNotLoopAfterSkippingACorruptBatch(t *testing.T) {
	dir := testkit.CopyDir(t, testkit.Kafka("4.3.1", "compacted-txn-0"), filepath.Join(t.TempDir(), "compacted-txn-0"))
	name := testkit.SegmentFile(dir, 60, ".log")
	content := testkit.ReadFile(t, name)
	content[439+23] ^= 1
	testkit.WriteFile(t, name, content)
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	clean := testkit.OpenLog(t, testkit.Kafka("4.3.1", "compacted-txn-0"), seglog.Options{ReadOnly: true})
	for offset := l.Offsets().Start; offset < l.Offsets().End; offset++ {
		want, wantErr := clean.Get(offset)
		got, err := l.Get(offset)
		if errors.Is(err, seglog.ErrCorrupt) {
			continue
		}
		require.Equal(t, want, got, "offset %d", offset)
		require.Equal(t, wantErr, err, "offset %d", offset)
	}
}

// offsetLog creates a closed log with 20 single-record batches in a sealed segment, and one in the active
// segment.
func offsetLog(t *testing.T) (dir string, sealed []byte) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for i := range 20 {
		testkit.AppendEach(t, l, testkit.One(int64(100+i), fmt.Sprintf("v%02d", i)))
	}
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.One(120, "v20"))
	testkit.CloseLog(t, l)
	return l.Dir(), testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
}

// The checksum does not cover the base offset. Each read API reports one that conflicts with the neighbouring
// batches, and loses only that batch.
func TestEveryReadReportsACorruptBaseOffset(t *testing.T) {
	effort.Slow(t)
	dir, content := offsetLog(t)
	size := len(content) / 20
	for _, victim := range []int{0, 5, 19} {
		for bit := range 64 {
			bad := append([]byte(nil), content...)
			bad[victim*size+7-bit/8] ^= 1 << (bit % 8)
			testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".log"), bad)
			what := fmt.Sprintf("batch %d bit %d", victim, bit)
			l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			checkChanged(t, l, victim, victim*size, what)
			testkit.CloseLog(t, l)
		}
	}
}

func checkChanged(t *testing.T, l *seglog.Log, victim, position int, what string) {
	requireDamageAt := func(err error) {
		t.Helper()
		var damage *seglog.CorruptionError
		require.ErrorAs(t, err, &damage, what)
		require.Equal(t, "00000000000000000000.log", damage.File, what)
		require.Equal(t, int64(position), damage.Position, what)
		require.ErrorContains(t, err, "want", what)
	}
	skip := &seglog.IterOptions{SkipDamaged: true}
	var records, batches []int64
	reported := 0
	for r, err := range l.Records(t.Context(), 0, skip) {
		if err != nil {
			requireDamageAt(err)
			reported++
			continue
		}
		require.Equal(t, fmt.Sprintf("v%02d", r.Offset), string(r.Value), what)
		records = append(records, r.Offset)
	}
	for b, err := range l.Batches(t.Context(), 0, skip) {
		if err != nil {
			requireDamageAt(err)
			reported++
			continue
		}
		batches = append(batches, b.BaseOffset())
	}
	want := testkit.Spans(testkit.Span(0, int64(victim)-1), testkit.Span(int64(victim)+1, 20))
	require.Equal(t, want, records, what)
	require.Equal(t, want, batches, what)
	require.Equal(t, 2, reported, what)
	var buf []byte
	for offset := range int64(21) {
		r, grown, err := l.GetBuffer(offset, buf)
		buf = grown
		at, found, timeErr := l.OffsetForTime(100 + offset)
		res, readErr := l.Read(offset, 1, nil)
		if offset == int64(victim) {
			requireDamageAt(err)
			requireDamageAt(readErr)
			// The lookup by time may succeed if it read only batch headers.
			if timeErr == nil {
				require.Equal(t, seglog.TimestampOffset{Timestamp: 101 + offset, Offset: offset + 1}, at, what)
			}
			continue
		}
		require.NoError(t, err, what)
		require.Equal(t, fmt.Sprintf("v%02d", offset), string(r.Value), what)
		require.NoError(t, readErr, what)
		require.Equal(t, offset+1, res.NextOffset, what)
		if timeErr != nil {
			requireDamageAt(timeErr)
			continue
		}
		require.True(t, found, what)
		require.Equal(t, seglog.TimestampOffset{Timestamp: 100 + offset, Offset: offset}, at, what)
	}
	res, err := l.Read(0, 1<<20, nil)
	if victim == 0 {
		requireDamageAt(err)
		return
	}
	require.NoError(t, err, what)
	require.Equal(t, int64(victim), res.NextOffset, what)
	_, err = l.Read(res.NextOffset, 1<<20, nil)
	requireDamageAt(err)
}

// Compaction leaves offset gaps, and a batch that moves within one conflicts with neither neighbour.
func TestABaseOffsetChangedWithinAGapIsNotDetected(t *testing.T) {
	dir := t.TempDir()
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 0), testkit.PlainBatch(t, 9, 9), testkit.PlainBatch(t, 20, 20))
	testkit.WriteLog(t, dir, 30, testkit.PlainBatch(t, 30, 30))
	name := testkit.SegmentFile(dir, 0, ".log")
	content := testkit.ReadFile(t, name)
	content[len(testkit.PlainBatch(t, 0, 0))+7] ^= 1 // 9 becomes 8
	testkit.WriteFile(t, name, content)
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	found, damage := testkit.OffsetsFrom(t, l, 0)
	require.Equal(t, []int64{0, 8, 20, 30}, found)
	require.Empty(t, damage)
}

// Whatever bits are flipped, no read hangs, and none gives a record that is not what
// was appended under that offset.
func TestNoReadOfADamagedLogHangsOrReturnsAWrongRecord(t *testing.T) {
	effort.Slow(t)
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 2000, IndexIntervalBytes: 150})
	const end = 150
	value := func(offset int64) string { return fmt.Sprint("value of ", offset) }
	rd := rand.New(rand.NewPCG(1, 2))
	for l.Offsets().End < end {
		var records []seglog.Record
		for range 1 + rd.IntN(4) {
			records = append(records, testkit.One(1000, value(l.Offsets().End+int64(len(records)))))
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
	testkit.CloseLog(t, l)
	logs, err := filepath.Glob(filepath.Join(l.Dir(), "*.log"))
	require.NoError(t, err)
	require.Greater(t, len(logs), 3)
	logs = logs[:len(logs)-1] // the last segment has no successor to check its offsets against
	for seed := range level.Seeds(effort.Size(40, 300)) {
		rd := rand.New(rand.NewPCG(seed, 7))
		name := logs[rd.IntN(len(logs))]
		clean := testkit.ReadFile(t, name)
		bad := append([]byte(nil), clean...)
		for range 1 + rd.IntN(3) {
			bad[rd.IntN(len(bad))] ^= 1 << rd.IntN(8)
		}
		testkit.WriteFile(t, name, bad)
		readDamaged(t, l.Dir(), value, fmt.Sprint("seed ", seed))
		testkit.WriteFile(t, name, clean)
	}
}

func readDamaged(t *testing.T, dir string, value func(int64) string, what string) {
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	end := l.Offsets().End
	last, errs := int64(-1), 0
	for r, err := range l.Records(context.Background(), 0, &seglog.IterOptions{SkipDamaged: true}) {
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, what)
			errs++
			require.Less(t, int64(errs), end, what)
			continue
		}
		require.Greater(t, r.Offset, last, what)
		require.Equal(t, value(r.Offset), string(r.Value), what)
		last = r.Offset
	}
	require.Equal(t, end-1, last, what)
	for offset := range end {
		r, err := l.Get(offset)
		if err != nil {
			require.ErrorIs(t, err, seglog.ErrCorrupt, "%s offset %d", what, offset)
			continue
		}
		require.Equal(t, value(offset), string(r.Value), what)
	}
	testkit.CloseLog(t, l)
}

// A legacy wrapper's header has only its last offset.
func TestAnIterationCanEndInsideALegacyWrapper(t *testing.T) {
	dirs, err := filepath.Glob(testkit.Kafka("legacy", "*-0"))
	require.NoError(t, err)
	require.NotEmpty(t, dirs)
	for _, dir := range dirs {
		l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
		start, end := l.Offsets().Start, l.Offsets().End
		all := testkit.OffsetsOf(testkit.ReadAll(t, l, start))
		for to := start + 1; to <= end; to++ {
			var want, got []int64
			for _, offset := range all {
				if offset < to {
					want = append(want, offset)
				}
			}
			for r, err := range l.Records(t.Context(), start, &seglog.IterOptions{To: to}) {
				require.NoError(t, err)
				got = append(got, r.Offset)
			}
			require.Equal(t, want, got, "%s to %d", dir, to)
			var batches []int64
			for b, err := range l.Batches(t.Context(), start, &seglog.IterOptions{To: to}) {
				require.NoError(t, err)
				first, err := b.FirstOffset(nil)
				require.NoError(t, err)
				require.Less(t, first, to, "%s to %d", dir, to)
				batches = append(batches, b.LastOffset())
			}
			if len(want) > 0 {
				require.GreaterOrEqual(t, batches[len(batches)-1], want[len(want)-1], "%s to %d", dir, to)
			}
		}
	}
}

// A legacy wrapper stores the offset of its last record. If corruption lowers it, it may still be above the
// previous batch while the wrapper's first records overlap that batch.
func TestALegacyWrapperThatOverlapsThePreviousBatchIsCorrupt(t *testing.T) {
	dir := testkit.CopyDir(t, testkit.Kafka("legacy", "v1-gzip-0"), filepath.Join(t.TempDir(), "v1-gzip-0"))
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	name := testkit.SegmentFile(dir, 0, ".log")
	content := testkit.ReadFile(t, name)
	var second record.Batch
	pos := 0
	for {
		b, err := record.Parse(content[pos:])
		require.NoError(t, err)
		first, err := b.FirstOffset(nil)
		require.NoError(t, err)
		if pos > 0 && b.LastOffset() > first {
			second = b
			break
		}
		pos += b.Size()
	}
	first, err := second.FirstOffset(nil)
	require.NoError(t, err)
	binary.BigEndian.PutUint64(content[pos:], uint64(second.LastOffset()-1))
	testkit.CloseLog(t, l)
	testkit.WriteFile(t, name, content)
	require.NoError(t, os.RemoveAll(testkit.SegmentFile(dir, 0, ".index")))
	l = testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	found, damage := testkit.OffsetsFrom(t, l, 0)
	require.NotContains(t, found, first)
	require.NotEmpty(t, damage)
	require.Equal(t, int64(pos), damage[0].Position)
	_, err = l.Get(first)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
}

// A corrupt batch in the active segment of an unclosed log is not the log end if valid batches follow.
func TestAReadOnlyLogReadsPastACorruptBatch(t *testing.T) {
	l := testkit.OpenSized(t, filepath.Join(t.TempDir(), "orders-0"), seglog.Options{})
	testkit.AppendEach(t, l, testkit.Many(10, 100)...)
	size := testkit.FileSize(t, testkit.SegmentFile(l.Dir(), 0, ".log")) / 10
	flip := func(dir string) {
		testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
			b[5*size-2] ^= 1
			return b
		})
	}
	killed := testkit.Crash(t, l)
	flip(killed)
	flip(l.Dir())
	require.NoError(t, os.WriteFile(testkit.SegmentFile(killed, 0, ".log"), append(testkit.ReadFile(t, testkit.SegmentFile(killed, 0, ".log")), "torn"...), 0o644))
	for what, dir := range map[string]string{"with an open writer": l.Dir(), "after a crash, with a torn tail": killed} {
		t.Run(what, func(t *testing.T) {
			ro := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			for range 2 {
				require.Equal(t, int64(10), ro.Offsets().End)
				found, damage := testkit.OffsetsFrom(t, ro, 0)
				require.Equal(t, testkit.Spans(testkit.Span(0, 3), testkit.Span(5, 9)), found)
				require.Len(t, damage, 1)
				require.Equal(t, 4*size, damage[0].Position)
				_, err := ro.Get(4)
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				rec, err := ro.Get(8)
				require.NoError(t, err)
				require.Equal(t, "value 108", string(rec.Value))
				require.Equal(t, int64(9), testkit.OffsetForTime(t, ro, 109))

				r := testkit.Stats(t, ro).Recovery
				require.False(t, r.Clean)
				require.Len(t, r.Damaged, 1)
				require.ErrorAs(t, r.Damaged[0], new(*seglog.CorruptionError))
				require.NoError(t, ro.Refresh())
			}
		})
	}
	// The writer does not notice the corruption and keeps appending.
	ro := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	testkit.AppendEach(t, l, testkit.Many(5, 200)...)
	require.NoError(t, ro.Refresh())
	require.Equal(t, int64(15), ro.Offsets().End)
}

// The record values of a partially written batch may contain valid batches. They are not part of the log.
func TestBatchesEmbeddedInATornBatchAreNotRead(t *testing.T) {
	inside := string(testkit.PlainBatch(t, 50, 54)) + string(testkit.PlainBatch(t, 55, 59))
	whole := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 5}, testkit.At(5, 100, "begin"+inside+inside))
	for _, missing := range []int{1, 20, len(inside) - 10} {
		dir := t.TempDir()
		testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 4), whole[:len(whole)-missing])
		l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
		require.Equal(t, int64(5), l.Offsets().End)
		require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		require.Empty(t, testkit.Stats(t, l).Recovery.Damaged)
		testkit.CloseLog(t, l)

		testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 4), whole)
		l = testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
		require.Equal(t, testkit.Span(0, 5), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		testkit.CloseLog(t, l)
	}
}

// A batch whose size field is too large is not a torn write if the next batch starts at its real end.
func TestAReadOnlyLogReadsPastAnOversizedBatchLength(t *testing.T) {
	dir := t.TempDir()
	bad := testkit.PlainBatch(t, 5, 9)
	bad[8] |= 0x40
	testkit.WriteLog(t, dir, 0, testkit.PlainBatch(t, 0, 4), bad, testkit.PlainBatch(t, 10, 14), testkit.PlainBatch(t, 15, 19))
	l := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	found, damage := testkit.OffsetsFrom(t, l, 0)
	require.Equal(t, testkit.Spans(testkit.Span(0, 4), testkit.Span(10, 19)), found)
	require.Len(t, damage, 1)
}

// The log keeps the end offset that was recorded at its close.
func TestAReadOnlyLogReportsACorruptLastBatch(t *testing.T) {
	for name, corrupt := range map[string]func([]byte) []byte{
		"a flipped bit in a record": func(b []byte) []byte { b[len(b)-2] ^= 1; return b },
		"an overwritten header":     func(b []byte) []byte { copy(b[8*len(b)/9:], "nonsense, all of the header of the last one"); return b },
	} {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), testkit.Quick)
			testkit.AppendEach(t, l, testkit.Many(9, 100)...)
			testkit.CloseLog(t, l)
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 0, ".log"), corrupt)
			ro := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
			require.Equal(t, int64(9), ro.Offsets().End)
			found, damage := testkit.OffsetsFrom(t, ro, 0)
			require.Equal(t, testkit.Span(0, 7), found)
			require.Len(t, damage, 1)
			_, err := ro.Get(8)
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			require.NotEmpty(t, testkit.Stats(t, ro).Recovery.Damaged)
		})
	}
}
