package erase_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// This file tests the batches and timestamps that an erasure leaves, on which Kafka and its clients depend.

var year2037 = time.Date(2037, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

func shaped(t *testing.T, opts seglog.Options, shape string) *seglog.Log {
	l := testkit.OpenLog(t, t.TempDir(), opts)
	appendShape(t, l, shape)
	return l
}

// appendShape appends a batch for each word of shape. An "x" is a record of the victim from the year 2037, and
// a "." is another record, with the timestamp 1000 plus its offset. A batch that begins with a digit belongs to that
// producer. The word "|" begins a segment.
func appendShape(t *testing.T, l *seglog.Log, shape string) {
	sequences := map[int64]int32{}
	for word := range strings.FieldsSeq(shape) {
		if word == "|" {
			testkit.Roll(t, l)
			continue
		}
		kinds := strings.TrimLeft(word, "123456789")
		var o seglog.AppendOptions
		if kinds != word {
			id := int64(word[0] - '0')
			o.Producer = &seglog.Producer{ID: id, Sequence: sequences[id]}
			sequences[id] += int32(len(kinds))
		}
		var records []seglog.Record
		for i, kind := range kinds {
			offset := l.Offsets().End + int64(i)
			r := seglog.Record{Key: fmt.Append(nil, offset), Value: []byte(strings.Repeat("public", 10)), Timestamp: 1000 + offset}
			if kind == 'x' {
				r.Key, r.Timestamp = []byte(victim), year2037
			}
			records = append(records, r)
		}
		_, err := l.Append(records, &o)
		require.NoError(t, err)
	}
}

// unrolled are options with which only a "|" begins a segment.
var unrolled = seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096, SegmentAge: century, TimestampAfterMax: century, ProducerIDExpiration: century, RetentionTime: -1}

const century = 100 * 365 * 24 * time.Hour

// shapeOf describes each stored batch as "first-last:records@timestamp".
func shapeOf(t *testing.T, l *seglog.Log) string {
	var words []string
	for b, err := range l.Batches(t.Context(), seglog.FromStart, nil) {
		require.NoError(t, err)
		words = append(words, fmt.Sprintf("%d-%d:%d@%d", b.BaseOffset(), b.LastOffset(), b.Count(), b.MaxTimestamp()))
	}
	return strings.Join(words, " ")
}

func TestAnEmptyBatchStaysOnlyForAProducerAndWithoutItsTimestamp(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		shape  string
		codec  record.Codec
		want   string
		stalls []seglog.OffsetRange
		gap    bool
	}{
		{shape: ". x", want: "0-0:1@1000", gap: true},
		{shape: "x x . | x x | . x | .", want: "2-2:1@1002 5-5:1@1005 7-7:1@1007"},
		{shape: "x | x", gap: true},
		{shape: "x.x", want: "0-2:1@1001"},
		{shape: "x.x", codec: record.Gzip, want: "0-1:1@1001", gap: true},
		{shape: "1. 1x 1x 1.", want: "0-0:1@1000 3-3:1@1003"},
		{shape: "1. 1x 1xx .", want: "0-0:1@1000 2-3:0@1000 4-4:1@1004"},
		{shape: "1. 1x", want: "0-0:1@1000 1-1:0@1000", stalls: []seglog.OffsetRange{{First: 1, Next: 2}}},
		{shape: ". | 1x | .", want: "0-0:1@1000 1-1:0@-1 2-2:1@1002", stalls: []seglog.OffsetRange{{First: 1, Next: 2}}},
		{shape: ". 1x 2x .", want: "0-0:1@1000 1-1:0@1000 2-2:0@1000 3-3:1@1003", stalls: []seglog.OffsetRange{{First: 1, Next: 3}}},
		{shape: "1.x 1.x", codec: record.Zstd, want: "0-0:1@1000 2-3:1@1002", stalls: []seglog.OffsetRange{{First: 3, Next: 4}}},
	} {
		t.Run(fmt.Sprint(c.shape, " ", c.codec), func(t *testing.T) {
			opts := unrolled
			opts.Compression = c.codec
			l := shaped(t, opts, c.shape)
			end, producers := l.Offsets().End, sequencesOf(t, l)
			for _, o := range []*seglog.EraseOptions{dry(byKey(victim)), byKey(victim)} {
				res := erase(t, l, o)
				require.Equal(t, seglog.EraseClients{Stalls: c.stalls, EndsInGap: c.gap}, res.Clients)
				require.Equal(t, c.gap || c.stalls != nil, len(res.Clients.Notes()) > 0)
			}
			crashed := testkit.Crash(t, l)
			for _, l := range []*seglog.Log{testkit.OpenLog(t, crashed, opts), testkit.Reopen(t, l, opts)} {
				require.Equal(t, c.want, shapeOf(t, l))
				require.Equal(t, end, l.Offsets().End)
				require.ElementsMatch(t, producers, sequencesOf(t, l))
				require.Empty(t, testkit.Stats(t, l).Recovery.Missing)
				requireReadsToTheEnd(t, l)
				testkit.CloseLog(t, l)
				requireIntact(t, vfs.OS, l.Dir())
			}
		})
	}
}

func sequencesOf(t *testing.T, l *seglog.Log) (all []string) {
	producers, err := l.Producers()
	require.NoError(t, err)
	for _, p := range producers {
		all = append(all, fmt.Sprint(p.ID, ":", p.LastSequence))
	}
	return all
}

func TestARetryOfAnErasedBatchStaysADuplicate(t *testing.T) {
	t.Parallel()
	l := testkit.OpenLog(t, t.TempDir(), small)
	p := &testkit.Producer{T: t, Log: l, ID: 1}
	for range 4 {
		p.Send(1)
	}
	erase(t, l, byOffset(0, 1, 2, 3))
	crashed := testkit.Crash(t, l)
	for _, p.Log = range []*seglog.Log{testkit.OpenLog(t, crashed, small), testkit.Reopen(t, l, small)} {
		_, err := p.Log.ExpireProducers()
		require.NoError(t, err)
		for sequence := range int32(4) {
			again, err := p.Try(1, sequence)
			require.NoError(t, err)
			require.True(t, again.Duplicate)
		}
		next, err := p.Try(1, 4)
		require.NoError(t, err)
		require.False(t, next.Duplicate)
	}
}

func TestALaterErasureRemovesAnEmptyBatchThatIsNoLongerNeeded(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, ". . 1x")
	erase(t, l, byKey(victim))
	_, err := (&testkit.Producer{T: t, Log: l, ID: 1}).Try(1, 1)
	require.NoError(t, err)
	require.Empty(t, erase(t, l, byOffset(0)).Clients.Stalls)
	require.Regexp(t, `^1-1:1@1001 3-3:1@\d+$`, shapeOf(t, l))
}

// Kafka takes the modification time for the largest timestamp of a segment that has none. Its look-up by time
// searches only the first segment that is new enough.
func TestASegmentWithoutRecordsIsOlderThanAnyTimestamp(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "x | 1x | x . | .")
	erase(t, l, byKey(victim))
	for base, empty := range map[int64]bool{0: true, 1: true, 2: false} {
		info, err := os.Stat(testkit.SegmentFile(l.Dir(), base, ".log"))
		require.NoError(t, err)
		require.Equal(t, empty, info.ModTime().UnixMilli() < 0, "segment %d", base)
	}
	require.EqualValues(t, 3, testkit.OffsetForTime(t, l, 0))
}

func TestASegmentThatCompactionMergesWithAnErasedOneKeepsItsAge(t *testing.T) {
	t.Parallel()
	opts := unrolled
	opts.CleanupPolicy = seglog.CleanupCompact
	l := shaped(t, opts, ". | x | .")
	erase(t, l, byKey(victim))
	testkit.Compact(t, l, nil)
	require.Equal(t, []int64{0, 2}, testkit.Bases(t, l))
	info, err := os.Stat(testkit.SegmentFile(l.Dir(), 0, ".log"))
	require.NoError(t, err)
	require.WithinDuration(t, time.Now(), info.ModTime(), time.Hour)
}

func startAfterRetention(t *testing.T, l *seglog.Log) int64 {
	opts := unrolled
	opts.RetentionTime = time.Hour
	l = testkit.Reopen(t, l, opts)
	res, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Nil(t, res.HeldBy)
	return res.Start
}

func TestAnErasedTimestampDoesNotBlockRetention(t *testing.T) {
	t.Parallel()
	for shape, want := range map[string]int64{". x | .": 3, ".x | .": 3, ". 1x | .": 3, "x | . | .": 3, ". | 1x | .": 3, ". | x |": 2} {
		l := shaped(t, unrolled, shape)
		erase(t, l, byKey(victim))
		require.Equal(t, want, startAfterRetention(t, l), shape)
	}
}

// A consumer below the log start resets its position, by default to the end.
func TestErasingTheFirstSegmentDoesNotMoveTheLogStart(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "x | x |")
	testkit.Plain(t, l, 1)
	erase(t, l, byKey(victim))
	require.Zero(t, startAfterRetention(t, l))
}

// Release 0.8.0 left the erased timestamp in an empty batch.
func TestTheTimestampOfAnEmptyBatchDoesNotBlockRetention(t *testing.T) {
	t.Parallel()
	old := func(offset int64) []byte {
		return testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset}, testkit.At(offset, 1000+offset, "public"))
	}
	empty := func(offset int64) []byte {
		return record.AppendEmptyBatch(nil, record.BatchHeader{BaseOffset: offset, MaxTimestamp: year2037, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	}
	dir := filepath.Join(t.TempDir(), "t-0")
	require.NoError(t, os.Mkdir(dir, 0o755))
	testkit.WriteLog(t, dir, 0, old(0), empty(1))
	testkit.WriteLog(t, dir, 2, empty(2))
	testkit.WriteLog(t, dir, 3, old(3))
	testkit.WriteLog(t, dir, 4, empty(4), testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 5}, testkit.At(5, time.Now().UnixMilli(), "new")))
	l := testkit.OpenLog(t, dir, unrolled)
	require.EqualValues(t, 3, testkit.OffsetForTime(t, l, 1001))
	require.EqualValues(t, 4, startAfterRetention(t, l))
}

func TestATruncationAmongErasedOffsetsIsNoLoss(t *testing.T) {
	t.Parallel()
	for _, shape := range []string{"1. 1xxx 1.", "1. 1xx 1xx", "1. 1xx. 1.", "1. 1xxx", "1xx 1xx | 1xx 2xx ."} {
		for end := range int64(5) {
			for _, appends := range []bool{false, true} {
				l := shaped(t, unrolled, shape)
				erase(t, l, byKey(victim))
				require.NoError(t, l.TruncateTo(end))
				if appends {
					testkit.Plain(t, l, 1)
				}
				testkit.CloseLog(t, l)
				requireIntact(t, vfs.OS, l.Dir())
			}
		}
	}
}

func TestTheGapsOfAnErasureSurviveARestoreAndOffloading(t *testing.T) {
	t.Parallel()
	for _, tiered := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			store := simstore.New()
			opts := shipping(logtest.NewDisk(logtest.DiskOptions{}), store.Client())
			opts.Tiered, opts.SegmentAge, opts.TimestampAfterMax, opts.ProducerIDExpiration = tiered, century, century, century
			l := testkit.OpenLog(t, "log", opts)
			appendShape(t, l, "x | . x | 1x 1x | 2. 2x . | x x | . x")
			require.NoError(t, l.Ship(t.Context()))
			want, producers := stored(t, l, 0, 2, 3, 4, 6, 8, 9, 11), sequencesOf(t, l)
			erase(t, l, byKey(victim))

			disk := logtest.NewDisk(logtest.DiskOptions{})
			_, err := seglog.RestoreFrom(t.Context(), store.Clone().Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
			require.NoError(t, err)
			requireIntact(t, disk.FS(), "copy")
			info, err := disk.FS().Stat(testkit.SegmentFile("copy", 0, ".log"))
			require.NoError(t, err)
			require.Negative(t, info.ModTime().UnixMilli())
			restored := testkit.OpenLog(t, "copy", seglog.Options{FS: disk.FS(), ReadOnly: true})
			require.ElementsMatch(t, producers, sequencesOf(t, restored))

			if tiered {
				testkit.Pass(time.Minute)
				opts.LocalRetentionBytes, opts.Remote.Store = 1, store.Client()
				l = testkit.Reopen(t, l, opts)
				require.NoError(t, l.Offload(t.Context()))
				require.GreaterOrEqual(t, l.Tiers().LocalStart, int64(10))
			}
			for _, l := range []*seglog.Log{restored, l} {
				require.Equal(t, want, stored(t, l))
				require.EqualValues(t, 12, l.Offsets().End)
				require.EqualValues(t, 5, testkit.OffsetForTime(t, l, 1002))
				requireReadsToTheEnd(t, l)
			}
		})
	}
}

func requireReadsToTheEnd(t *testing.T, l *seglog.Log) {
	t.Helper()
	for next := int64(0); next < l.Offsets().End; {
		res, err := l.Read(next, 1, nil)
		require.NoError(t, err)
		require.Greater(t, res.NextOffset, next)
		next = res.NextOffset
	}
}
