package erase_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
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
// producer. The producers from 7 on are transactional, and words such as "7c" and "7a" commit and abort. The word "|"
// begins a segment, and "^" a leader epoch.
func appendShape(t *testing.T, l *seglog.Log, shape string) {
	sequences := map[int64]int32{}
	producers, err := l.Producers()
	require.NoError(t, err)
	for _, p := range producers {
		sequences[p.ID] = p.LastSequence + 1
	}
	for word := range strings.FieldsSeq(shape) {
		if word == "|" {
			testkit.Roll(t, l)
			continue
		} else if word == "^" {
			require.NoError(t, l.SetLeaderEpoch(l.LeaderEpoch()+1))
			continue
		}
		kinds := strings.TrimLeft(word, "123456789")
		var o seglog.AppendOptions
		if kinds != word {
			id := int64(word[0] - '0')
			o.Producer = &seglog.Producer{ID: id, Sequence: sequences[id], Transactional: id >= 7}
			if result, ends := map[string]seglog.TransactionResult{"c": seglog.Commit, "a": seglog.Abort}[kinds]; ends {
				_, err := l.EndTransaction(*o.Producer, result, nil)
				require.NoError(t, err)
				continue
			}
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

// appendAt appends a record after a gap.
func appendAt(t *testing.T, l *seglog.Log, offset int64, epoch int32) {
	b := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch}, testkit.At(offset, 1000, "public"))
	_, err := l.AppendReplicated(b, nil)
	require.NoError(t, err)
}

// unrolled are options with which only a "|" begins a segment.
var unrolled = seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096, SegmentAge: century, TimestampAfterMax: century, ProducerIDExpiration: century, RetentionTime: -1}

const century = 100 * 365 * 24 * time.Hour

// shapeOf describes each stored batch as "first-last:records@timestamp", and a marker as "marker". An empty batch with a
// producer ends in "/id". The word "|" begins a segment.
func shapeOf(t *testing.T, l *seglog.Log) string {
	var words []string
	bases := testkit.Bases(t, l)[1:]
	for b, err := range l.Batches(t.Context(), seglog.FromStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		require.NoError(t, err)
		for ; len(bases) > 0 && bases[0] <= b.BaseOffset(); bases = bases[1:] {
			words = append(words, "|")
		}
		word := fmt.Sprintf("%d-%d:%d@%d", b.BaseOffset(), b.LastOffset(), b.Count(), b.MaxTimestamp())
		if b.IsControl() {
			word = "marker"
		} else if b.Count() == 0 && b.HasProducerID() {
			word += fmt.Sprint("/", b.ProducerID())
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func ranges(bounds ...int64) (all []seglog.OffsetRange) {
	for pair := range slices.Chunk(bounds, 2) {
		all = append(all, seglog.OffsetRange{First: pair[0], Next: pair[1]})
	}
	return all
}

func TestOneEmptyBatchCoversEachRunOfErasedBatches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		shape  string // an erasure follows each part before a comma, and the end
		codec  record.Codec
		want   string
		stalls []seglog.OffsetRange // of the last erasure
	}{
		{shape: ". x xx", want: "0-0:1@1000 1-3:0@1000", stalls: ranges(1, 4)},
		{shape: "x x . x x .", want: "0-1:0@1001 2-2:1@1002 3-4:0@1002 5-5:1@1005"},
		{shape: "x.x", want: "0-2:1@1001"},
		{shape: "x.x", codec: record.Gzip, want: "0-2:1@1001", stalls: ranges(2, 3)},
		{shape: ".x x .", codec: record.Gzip, want: "0-1:1@1000 2-2:0@1000 3-3:1@1003"},

		{shape: "x | x", want: "0-1:0@0", stalls: ranges(0, 2)},
		{shape: "x | x | . | .", want: "0-1:0@1001 2-2:1@1002 | 3-3:1@1003"},
		{shape: ". | x | x .", want: "0-0:1@1000 | 1-2:0@1002 3-3:1@1003"},
		{shape: ". x | x | x | .", want: "0-0:1@1000 1-3:0@1000 | 4-4:1@1004", stalls: ranges(1, 4)},
		{shape: ". | x", want: "0-0:1@1000 | 1-1:0@0", stalls: ranges(1, 2)},
		{shape: ". x | x .", want: "0-0:1@1000 1-1:0@1000 | 2-2:0@1002 3-3:1@1003", stalls: ranges(1, 2)},

		{shape: ". x, x, x", want: "0-0:1@1000 1-3:0@1000", stalls: ranges(1, 4)},
		{shape: "x, x, x .", want: "0-2:0@1002 3-3:1@1003"},
		{shape: ". x ^ x x .", want: "0-0:1@1000 1-1:0@1000 2-3:0@1000 4-4:1@1004", stalls: ranges(1, 4)},

		{shape: "1. 1x 1x 1.", want: "0-0:1@1000 1-2:0@1000 3-3:1@1003"},
		{shape: "1. 1x x 1xx .", want: "0-0:1@1000 1-2:0@1000 3-4:0@1000/1 5-5:1@1005", stalls: ranges(1, 5)},
		{shape: ". x x 1x", want: "0-0:1@1000 1-2:0@1000 3-3:0@1000/1", stalls: ranges(1, 4)},
		{shape: ". 1x x .", want: "0-0:1@1000 1-1:0@1000/1 2-2:0@1000 3-3:1@1003", stalls: ranges(1, 3)},
		{shape: ". 1x 2x .", want: "0-0:1@1000 1-1:0@1000/1 2-2:0@1000/2 3-3:1@1003", stalls: ranges(1, 3)},
		{shape: ". 1x, 1x", want: "0-0:1@1000 1-1:0@1000 2-2:0@1000/1", stalls: ranges(1, 3)},
		{shape: ". 7x 7x 7a", want: "0-0:1@1000 1-2:0@1000/7 marker"},
		{shape: ". x 7x 7a", want: "0-0:1@1000 1-1:0@1000 2-2:0@1000/7 marker", stalls: ranges(1, 3)},
		{shape: ". x 7x 7. 7a", want: "0-0:1@1000 1-2:0@1000 3-3:1@1003 marker"},
	} {
		t.Run(fmt.Sprint(c.shape, " ", c.codec), func(t *testing.T) {
			opts := unrolled
			opts.Compression = c.codec
			l := shaped(t, opts, "")
			var res seglog.EraseResult
			var end int64
			var producers []string
			for part := range strings.SplitSeq(c.shape, ",") {
				appendShape(t, l, part)
				end, producers = l.Offsets().End, sequencesOf(t, l)
				res = eraseAsPlanned(t, l, byKey(victim))
			}
			require.Equal(t, seglog.EraseClients{Stalls: c.stalls}, res.Clients)
			require.Equal(t, c.stalls != nil, len(res.Clients.Notes()) > 0)
			crashed := testkit.Crash(t, l)
			for _, l := range []*seglog.Log{testkit.OpenLog(t, crashed, opts), testkit.Reopen(t, l, opts)} {
				require.Equal(t, c.want, shapeOf(t, l))
				require.Equal(t, end, l.Offsets().End)
				require.ElementsMatch(t, producers, sequencesOf(t, l))
				require.Empty(t, testkit.Stats(t, l).Recovery.Missing)
				testkit.CloseLog(t, l)
				requireIntact(t, vfs.OS, l.Dir())
			}
		})
	}
}

func TestAReplicaRecognizesARetryOfAnErasedLastBatch(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "1. 1x 1x")
	erase(t, l, byKey(victim))
	replica := testkit.OpenLog(t, t.TempDir(), seglog.Options{ManualEpochs: true})
	for replica.Offsets().End < l.Offsets().End {
		read, err := l.Read(replica.Offsets().End, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadLogEnd})
		require.NoError(t, err)
		_, err = replica.AppendReplicated(read.Batches, nil)
		require.NoError(t, err)
	}
	again, err := (&testkit.Producer{T: t, Log: replica, ID: 1}).Try(1, 2)
	require.NoError(t, err)
	require.True(t, again.Duplicate)
	require.EqualValues(t, 2, again.BaseOffset)
}

// eraseAsPlanned requires that an erasure has the result of its dry run.
func eraseAsPlanned(t *testing.T, l *seglog.Log, o *seglog.EraseOptions) seglog.EraseResult {
	t.Helper()
	planned := erase(t, l, dry(o))
	o.DryRun = false
	res := erase(t, l, o)
	planned.Elapsed = res.Elapsed
	require.Equal(t, planned, res)
	return res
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

func TestAnEmptyBatchLosesTheTimestampOfARecordThatIsErasedLater(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "1x . . 2x .")
	erase(t, l, byKey(victim))
	erase(t, l, byOffset(1, 2))
	require.Equal(t, "0-0:0@1003/1 1-2:0@1003 3-3:0@1003/2 4-4:1@1004", shapeOf(t, l))
}

// Retention uses the modification time for records without timestamps.
func TestAnErasureKeepsTheModificationTimeOfTheRecordsThatStay(t *testing.T) {
	t.Parallel()
	then := time.Now().Add(-time.Hour).Truncate(time.Second)
	for shape, base := range map[string]int64{"x |": 0, ".x | x | .": 0, ". x | x | .": 0, "x | . | .": 1} {
		l := shaped(t, unrolled, shape)
		require.NoError(t, l.Sync())
		l = testkit.Reopen(t, l, unrolled)
		require.NoError(t, os.Chtimes(testkit.SegmentFile(l.Dir(), base, ".log"), then, then))
		erase(t, l, byKey(victim))
		info, err := os.Stat(testkit.SegmentFile(l.Dir(), 0, ".log"))
		require.NoError(t, err)
		require.WithinDuration(t, then, info.ModTime(), 0, shape)
	}
}

// Kafka's cleaner once lost the log end in this way (KAFKA-17076).
func TestCompactionKeepsTheEmptyBatchAtTheLogEnd(t *testing.T) {
	t.Parallel()
	opts := unrolled
	opts.CleanupPolicy = seglog.CleanupCompact
	for _, shape := range []string{". x x", "x", ". | x . | x", ". 1x x", "7x 7c x"} {
		l := shaped(t, opts, shape)
		erase(t, l, byKey(victim))
		for _, o := range []*seglog.CompactOptions{nil, {Full: true, Active: true, DeleteRetention: -1}, {Full: true, MapBytes: 100}} {
			testkit.Compact(t, l, o)
			require.Empty(t, testkit.Gaps(t, l, l.Offsets().End-1), shape)
		}
	}
}

func TestADamagedNeighbourIsNotMerged(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "x | . . | .")
	testkit.CloseLog(t, l)
	testkit.Edit(t, testkit.SegmentFile(l.Dir(), 1, ".log"), func(b []byte) []byte { b[70] ^= 1; return b })
	l = testkit.OpenLog(t, l.Dir(), unrolled)
	require.EqualValues(t, 1, erase(t, l, byOffset(0)).Records)
	require.Equal(t, []int64{0, 1, 3}, testkit.Bases(t, l))
	requireGone(t, vfs.OS, l.Dir())
}

func TestSegmentsAreNotMergedBeyondTheOffsetsThatOneCanHave(t *testing.T) {
	t.Parallel()
	l := shaped(t, unrolled, "x |")
	appendAt(t, l, math.MaxInt32, 0)
	appendShape(t, l, "x | x")
	erase(t, l, &seglog.EraseOptions{Offsets: ranges(0, math.MaxInt64)})
	require.Empty(t, testkit.Gaps(t, l, math.MaxInt32))
	require.EqualValues(t, int64(math.MaxInt32)+3, testkit.Reopen(t, l, unrolled).Offsets().End)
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
	for _, appendsFirst := range []bool{false, true} {
		l := shaped(t, unrolled, "1x | 2x |")
		if appendsFirst {
			testkit.Plain(t, l, 1)
		}
		erase(t, l, byKey(victim))
		testkit.Plain(t, l, 1)
		require.Zero(t, startAfterRetention(t, l))
	}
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

func TestTheEmptyBatchesOfAnErasureSurviveARestoreAndOffloading(t *testing.T) {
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
			restored := testkit.OpenLog(t, "copy", seglog.Options{FS: disk.FS(), ReadOnly: true})
			require.ElementsMatch(t, producers, sequencesOf(t, restored))

			if tiered {
				testkit.Pass(time.Minute)
				opts.LocalRetentionBytes, opts.Remote.Store = 1, store.Client()
				l = testkit.Reopen(t, l, opts)
				require.NoError(t, l.Offload(t.Context()))
				require.GreaterOrEqual(t, l.Tiers().LocalStart, int64(8))
			}
			for _, l := range []*seglog.Log{restored, l} {
				require.Equal(t, want, stored(t, l))
				require.EqualValues(t, 12, l.Offsets().End)
				require.EqualValues(t, 5, testkit.OffsetForTime(t, l, 1002))
				require.Empty(t, testkit.Gaps(t, l, 0))
			}
		})
	}
}
