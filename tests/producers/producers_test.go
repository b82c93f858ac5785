package producers_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A conformance row is a scenario from Kafka's own tests; see tests/kafka/README.md. These rows do
// not apply here: 195 and 222 (no Raft leader, no appends of magic 1); 246 (the broker does verification);
// 256 (files are removed immediately); 279, 280, 284, 294, 296 to 300 (AppendBatch takes one batch of magic 2
// and never converts). Rows 262 to 273 are tested in leaderepoch, 123 to 160 in producerstate, and 237 in
// compaction.

func readTxnIndex(t testkit.TB, dir string, base int64) []txnindex.Entry {
	t.Helper()
	x, err := txnindex.OpenReadOnly(testkit.SegmentFile(dir, base, ".txnindex"), base, txnindex.Options{})
	require.NoError(t, err)
	defer x.Close()
	entries := []txnindex.Entry{}
	for e, err := range x.All() {
		require.NoError(t, err)
		entries = append(entries, e)
	}
	return entries
}

// A batch that is sent again is stored once, as long as it is one of the last five of its producer.
// Conformance row 211.
func TestABatchThatIsSentAgainIsStoredOnce(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1}
	var sent []seglog.AppendResult
	for range 6 {
		sent = append(sent, w.Send(1))
	}
	sent = append(sent, w.Send(3))
	for _, row := range []struct {
		name  string
		seq   int32
		n     int
		again int // index of the batch that it duplicates, or -1 if it is rejected
	}{
		{"the last batch", 6, 3, 6},
		{"part of the last batch", 7, 2, -1},
		{"the fifth from the end", 2, 1, 2},
		{"the sixth from the end", 1, 1, -1},
		{"a gap in the sequence", 10, 1, -1},
		{"longer than the last batch", 6, 4, -1},
	} {
		t.Run(row.name, func(t *testing.T) {
			at, err := w.Try(row.n, row.seq)
			require.Equal(t, int64(9), l.Offsets().End)
			if row.again < 0 {
				require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence)
				var why *seglog.ProducerError
				require.ErrorAs(t, err, &why)
				require.Equal(t, int64(9), why.Expected)
				return
			}
			require.NoError(t, err)
			want := sent[row.again]
			want.Duplicate = true
			require.Equal(t, want, at)
		})
	}
}

// Sequence numbers wrap to 0 after 2147483647.
func TestSequencesWrap(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.Plain(t, l, 1) // a new log would require the first sequence to be 0
	w := &testkit.Producer{T: t, Log: l, ID: 1, Seq: math.MaxInt32}
	w.Send(1)
	_, err := w.Try(1, 1)
	require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence)
	require.Equal(t, int32(0), w.Seq)
	w.Send(1)
	w.ID, w.Seq = 2, math.MaxInt32-1
	w.Send(4)
	require.Equal(t, int32(2), w.Seq)
	w.Send(1)
	for _, seq := range []int32{-1, -math.MaxInt32} {
		_, err = w.Try(1, seq)
		require.ErrorIs(t, err, seglog.ErrInvalidBatch)
	}
}

// A producer or coordinator with an old epoch can no longer write. Conformance rows 212, 241, 240.
func TestStaleProducersAndCoordinatorsAreFenced(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	old := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	old.Send(1)
	fresh := &testkit.Producer{T: t, Log: l, ID: 1, Epoch: 1, Txn: true}
	_, err := fresh.Try(1, 1)
	require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence, "a new epoch must start at sequence 0")
	fresh.Send(1)
	_, err = old.Try(1, 1)
	require.ErrorIs(t, err, seglog.ErrInvalidProducerEpoch)
	_, err = l.EndTransaction(seglog.Producer{ID: 1, Epoch: 0}, seglog.Commit, nil)
	require.ErrorIs(t, err, seglog.ErrInvalidProducerEpoch)
	for _, row := range []struct {
		coordinator int32
		err         error
	}{{1, nil}, {2, nil}, {1, seglog.ErrCoordinatorFenced}} {
		_, err = l.EndTransaction(seglog.Producer{ID: 1, Epoch: 1}, seglog.Abort, &seglog.AppendOptions{CoordinatorEpoch: row.coordinator})
		require.ErrorIs(t, err, row.err)
	}
	l = testkit.Reopen(t, l, testkit.Quick) // the fencing survives a reopen (conformance row 151)
	_, err = l.EndTransaction(seglog.Producer{ID: 1, Epoch: 1}, seglog.Abort, &seglog.AppendOptions{CoordinatorEpoch: 1})
	require.ErrorIs(t, err, seglog.ErrCoordinatorFenced)
}

// Also covers the producer fields that AppendBatch validates. Conformance rows 132, 293, 291.
func TestInvalidProducerBatchesAreRejected(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	w.Send(1)
	w.Txn = false
	_, err := w.Try(1, 1)
	require.ErrorIs(t, err, seglog.ErrInvalidTxnState)
	batch := func(p record.Producer) []byte {
		return testkit.BatchAt(t, record.BuilderOptions{Producer: &p}, testkit.At(0, time.Now().UnixMilli(), "v"))
	}
	for name, b := range map[string][]byte{
		"a negative sequence": edited(batch(record.Producer{ID: 2}), func(b []byte) { binary.BigEndian.PutUint32(b[53:], math.MaxUint32) }),
		"a negative epoch":    edited(batch(record.Producer{ID: 2}), func(b []byte) { binary.BigEndian.PutUint16(b[51:], math.MaxUint16) }),
		"a marker":            testkit.Marker(t, 0, 2, record.Abort),
	} {
		_, err := l.AppendBatch(b, nil)
		require.ErrorIs(t, err, seglog.ErrInvalidBatch, name)
		require.Equal(t, "INVALID_RECORD", seglog.KafkaErrorOf(err).Name, name)
	}
	for _, p := range []seglog.Producer{{ID: -1}, {ID: 1, Epoch: -1}} {
		_, err = l.EndTransaction(p, seglog.Commit, nil)
		require.ErrorIs(t, err, seglog.ErrInvalidBatch)
	}
	_, err = l.EndTransaction(seglog.Producer{ID: 1}, seglog.TransactionResult(7), nil)
	require.ErrorIs(t, err, seglog.ErrInvalidBatch)
	require.Equal(t, int64(1), l.Offsets().End)
}

func edited(b []byte, change func([]byte)) []byte {
	change(b)
	return testkit.SetCRC(b)
}

// Only the log may set the LogAppendTime attribute. Conformance rows 287, 288.
func TestAClientBatchMarkedLogAppendTimeIsRejected(t *testing.T) {
	for _, stamp := range []record.TimestampType{record.CreateTime, record.LogAppendTime} {
		o := testkit.Quick
		o.TimestampType = stamp
		l := testkit.OpenLog(t, t.TempDir(), o)
		b := testkit.BatchAt(t, record.BuilderOptions{TimestampType: record.LogAppendTime, LogAppendTime: -1}, testkit.At(0, -1, "v"))
		_, err := l.AppendBatch(b, nil)
		require.ErrorIs(t, err, seglog.ErrInvalidTimestamp, "%v", stamp)
	}
}

// Each record is validated, and one invalid record rejects the whole batch. Conformance rows 289, 290, 205.
func TestARejectedBatchReportsEachInvalidRecord(t *testing.T) {
	now := time.Now().UnixMilli()
	o := seglog.Options{Sync: seglog.SyncNever, TimestampBeforeMax: 24 * time.Hour, TimestampAfterMax: time.Hour, CleanupPolicy: seglog.CleanupCompact}
	l := testkit.OpenLog(t, t.TempDir(), o)
	key := []byte("k")
	_, err := l.Append([]seglog.Record{{Key: key, Timestamp: now}, {Timestamp: now}, {Key: key, Timestamp: now - 25*3600*1000}, {Key: key, Timestamp: now + 2*3600*1000}}, nil)
	var broken *seglog.RecordsError
	require.ErrorAs(t, err, &broken)
	require.Len(t, broken.Records, 3)
	require.Equal(t, "INVALID_TIMESTAMP", seglog.KafkaErrorOf(err).Name)
	_, err = l.Append([]seglog.Record{{Key: key}, {}}, nil)
	require.ErrorAs(t, err, &broken)
	require.Equal(t, 1, broken.Records[0].Index)
	require.Equal(t, "INVALID_RECORD", seglog.KafkaErrorOf(err).Name)
	require.Zero(t, l.Offsets().End)
	_, err = l.Append([]seglog.Record{{Key: []byte{}}}, nil)
	require.NoError(t, err, "an empty key is a valid key")

	// The records of an encoded, compressed batch are validated too. Conformance row 205.
	batch := func(keys ...[]byte) []byte {
		records := make([]record.Record, len(keys))
		for i, key := range keys {
			records[i] = record.Record{Offset: int64(i), Key: key, Timestamp: now}
		}
		return testkit.BatchAt(t, record.BuilderOptions{Codec: record.Gzip}, records...)
	}
	end := l.Offsets().End
	for index, b := range [][]byte{batch(nil, key), batch(key, nil)} {
		_, err = l.AppendBatch(b, nil)
		require.ErrorAs(t, err, &broken)
		require.Len(t, broken.Records, 1)
		require.Equal(t, index, broken.Records[0].Index)
		require.Equal(t, "INVALID_RECORD", seglog.KafkaErrorOf(err).Name)
	}
	require.Equal(t, end, l.Offsets().End)
	_, err = l.AppendBatch(batch([]byte{}, key), nil)
	require.NoError(t, err)
}

// The last stable offset advances only when the high watermark passes the marker. Conformance rows 238, 194.
func TestATransactionBlocksReadersUntilItsMarkerIsReplicated(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	require.Zero(t, l.HighWatermark())
	w.Send(3)
	testkit.Plain(t, l, 1)
	raise := func(to, want int64) {
		at, err := l.SetHighWatermark(to)
		require.NoError(t, err)
		require.Equal(t, want, at)
	}
	raise(1, 1)
	require.Equal(t, int64(0), testkit.Stable(t, l))
	raise(100, 4)
	require.Equal(t, int64(0), testkit.Stable(t, l))
	w.End(seglog.Commit)
	require.Equal(t, int64(0), testkit.Stable(t, l), "the marker is not replicated")
	l = testkit.Reopen(t, l, o)
	require.EqualValues(t, 4, l.HighWatermark())
	require.Equal(t, int64(0), testkit.Stable(t, l))
	require.ErrorIs(t, l.TruncateTo(3), seglog.ErrCommitted)
	raise(5, 5)
	require.Equal(t, int64(5), testkit.Stable(t, l))
	require.Equal(t, testkit.Span(0, 3), testkit.Committed(t, l))
	require.NoError(t, l.ForceTruncateTo(3))
	require.Equal(t, int64(3), l.HighWatermark())
	require.NoError(t, l.TruncateFullyAndStartAt(4))
	require.Equal(t, int64(4), l.HighWatermark())
	require.ErrorIs(t, l.DeleteBefore(5), seglog.ErrOffsetOutOfRange) // conformance row 260
}

// A transaction whose marker is above the high watermark stays undecided after a truncation, because a later
// truncation may remove the marker.
func TestTruncationKeepsUnreplicatedTransactionsUndecided(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	w.Send(2)
	w.End(seglog.Abort)
	testkit.Plain(t, l, 2)
	require.NoError(t, l.TruncateTo(4))
	_, err := l.SetHighWatermark(2)
	require.NoError(t, err)
	require.Equal(t, int64(0), testkit.Stable(t, l))
	require.Empty(t, testkit.Committed(t, l))
	require.NoError(t, l.TruncateTo(2)) // removes the abort marker; the transaction then commits
	w.End(seglog.Commit)
	_, err = l.SetHighWatermark(3)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 1), testkit.Committed(t, l))
}

// The transaction index is the same after appending, replicating and recovering. Conformance rows 239, 182,
// 183.
func TestAbortedTransactionsAreIndexed(t *testing.T) {
	build := func(l *seglog.Log) {
		one, two, three, four := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 2, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 3, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 4, Txn: true}
		one.Send(5)             // 0
		testkit.Plain(t, l, 3)  // 5
		two.Send(6)             // 8
		testkit.Plain(t, l, 15) // 14
		one.End(seglog.Abort)   // 29
		testkit.Plain(t, l, 6)  // 30
		three.Send(3)           // 36
		four.Send(2)            // 39
		testkit.Plain(t, l, 10) // 41
		two.Send(9)             // 51
		testkit.Plain(t, l, 14) // 60
		two.End(seglog.Abort)   // 74
		three.End(seglog.Commit)
		testkit.Plain(t, l, 13)
		four.End(seglog.Commit)
	}
	want := []txnindex.Entry{{ProducerID: 1, FirstOffset: 0, LastOffset: 29, LastStableOffset: 8}, {ProducerID: 2, FirstOffset: 8, LastOffset: 74, LastStableOffset: 36}}
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	build(l)
	require.Equal(t, want, readTxnIndex(t, l.Dir(), 0))
	seen := testkit.Committed(t, l)
	whole, err := l.Read(0, math.MaxInt32, &seglog.ReadOptions{Isolation: seglog.ReadLogEnd})
	require.NoError(t, err)

	follower := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	_, err = follower.AppendReplicated(whole.Batches, nil)
	require.NoError(t, err)
	require.Equal(t, want, readTxnIndex(t, follower.Dir(), 0))
	require.Equal(t, seen, testkit.Committed(t, follower))

	killed := testkit.Crash(t, l)
	require.NoError(t, os.Remove(testkit.SegmentFile(killed, 0, ".txnindex")))
	recovered := testkit.OpenLog(t, killed, testkit.Quick)
	require.Equal(t, want, readTxnIndex(t, killed, 0))
	require.Equal(t, seen, testkit.Committed(t, recovered))
}

// Transactions span several segments, and one producer has several transactions. Conformance row 244.
func TestAbortedTransactionsAreSkippedAcrossSegments(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.Plain(t, l, 1)
	one, two := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 2, Txn: true}
	one.Send(1) // 1
	one.End(seglog.Commit)
	testkit.Roll(t, l)
	one.Send(1) // 3, aborted
	two.Send(1) // 4
	testkit.Roll(t, l)
	one.End(seglog.Abort)
	one.Send(1) // 6
	testkit.Roll(t, l)
	one.End(seglog.Commit)
	two.End(seglog.Commit)
	require.Equal(t, []int64{0, 1, 4, 6}, testkit.Committed(t, l))
	res, err := l.Read(1, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadCommitted})
	require.NoError(t, err)
	require.Empty(t, res.Aborted, "its segment has no aborted records")
	res, err = l.Read(3, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadCommitted})
	require.NoError(t, err)
	require.Equal(t, []seglog.AbortedTransaction{{ProducerID: 1, FirstOffset: 3}}, res.Aborted)
	for r, err := range l.Records(t.Context(), 3, &seglog.IterOptions{Isolation: seglog.ReadCommitted, Control: true}) {
		require.NoError(t, err)
		require.NotEqual(t, int64(3), r.Offset)
	}
}

// A reader that waits for a transaction in a segment that was sealed meanwhile gets all
// of it when the transaction ends.
func TestAReaderThatWaitsInASealedSegmentMissesNothing(t *testing.T) {
	for name, opts := range map[string]seglog.IterOptions{
		"for a transaction":         {Isolation: seglog.ReadCommitted},
		"for the high watermark":    {},
		"for records to be durable": {Isolation: seglog.ReadLogEnd, Durable: true},
	} {
		t.Run(name, func(t *testing.T) {
			o := testkit.Quick
			o.Replicated = true
			l := testkit.OpenLog(t, t.TempDir(), o)
			testkit.Plain(t, l, 1)
			require.NoError(t, l.Sync())
			_, err := l.SetHighWatermark(1)
			require.NoError(t, err)
			w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			opts.Follow = true
			var got []int64
			var ending sync.WaitGroup // the goroutine may still run after the reader is done
			for r, err := range l.Records(ctx, 0, &opts) {
				require.NoError(t, err)
				got = append(got, r.Offset)
				if r.Offset == 0 {
					w.Send(2)
					testkit.Plain(t, l, 1)
					testkit.Roll(t, l)
					testkit.Plain(t, l, 1)
					ending.Go(func() {
						_, err := l.EndTransaction(seglog.Producer{ID: 1}, seglog.Commit, nil)
						if err == nil {
							err = l.Sync()
						}
						if err == nil {
							_, err = l.SetHighWatermark(6)
						}
						if err != nil {
							panic(err)
						}
					})
				}
				if r.Offset == 4 {
					break
				}
			}
			ending.Wait()
			require.Equal(t, testkit.Span(0, 4), got)
		})
	}
}

// Conformance rows 232, 233.
func TestSnapshotsAreCreatedAndRemovedWithTheirSegments(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1}
	for base := int64(1); base <= 3; base++ {
		w.Send(1)
		testkit.Roll(t, l)
		testkit.WaitForRecoveryPoint(t, l, base)
	}
	require.Equal(t, testkit.Span(1, 3), testkit.SnapshotsOf(t, l.Dir()))
	require.NoError(t, l.TruncateTo(2))
	require.Equal(t, testkit.Span(1, 2), testkit.SnapshotsOf(t, l.Dir()))
	testkit.DeleteBefore(t, l, 2)
	require.Equal(t, []int64{2}, testkit.SnapshotsOf(t, l.Dir()), "the snapshots of deleted segments must be removed")
	w.Seq = 2
	w.Send(1) // the producer continues after its records are deleted (conformance row 236)
	require.NoError(t, l.TruncateTo(0))
	require.Empty(t, testkit.SnapshotsOf(t, l.Dir()))
	producers, err := l.Producers()
	require.NoError(t, err)
	require.Empty(t, producers)
	require.Equal(t, seglog.Offsets{}, l.Offsets())
}

// After an unclean shutdown, recovery rereads the segments from the recovery point on and rebuilds their
// snapshots. Lost transaction indexes are rebuilt wherever the recovery point is. Conformance rows 191, 182,
// 183.
func TestRecoveryRebuildsSnapshotsAndTransactionIndexes(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	one, two := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 2, Txn: true}
	for base := int64(0); base < 30; base += 5 {
		one.Send(2)
		two.Send(1)
		one.End(seglog.Abort)
		testkit.Plain(t, l, 1)
		if base < 25 {
			testkit.Roll(t, l)
			testkit.WaitForRecoveryPoint(t, l, base+5)
		}
	}
	two.End(seglog.Abort)
	want := map[int64][]txnindex.Entry{}
	for base := int64(0); base < 30; base += 5 {
		want[base] = readTxnIndex(t, l.Dir(), base)
		require.Len(t, want[base], 1+int(base/25))
	}
	seen := testkit.Committed(t, l)
	infos, err := l.Producers()
	require.NoError(t, err)
	for _, point := range []int64{0, 12, 25} {
		for _, lost := range []string{"none", "*.snapshot", "*.txnindex", "*.[st][nx]*"} {
			t.Run(fmt.Sprintf("recovery point %d, lost %s", point, lost), func(t *testing.T) {
				dir := testkit.Crash(t, l)
				files := checkpoint.StateFiles{FS: vfs.OS, Dir: dir}
				state, err := files.Read()
				require.NoError(t, err)
				state.RecoveryPoint, state.DurableEnd = point, point
				require.NoError(t, files.Write(state))
				matches, err := filepath.Glob(filepath.Join(dir, lost))
				require.NoError(t, err)
				for _, path := range matches {
					require.NoError(t, os.Remove(path))
				}
				recovered := testkit.OpenLog(t, dir, testkit.Quick)
				again, err := recovered.Producers()
				require.NoError(t, err)
				require.Equal(t, infos, again)
				require.Equal(t, seen, testkit.Committed(t, recovered))
				for base, list := range want {
					require.Equal(t, list, readTxnIndex(t, dir, base), "segment %d", base)
				}
				for base := point / 5 * 5; base < 30; base += 5 {
					if base > 0 {
						require.Contains(t, testkit.SnapshotsOf(t, dir), base)
					}
				}
				testkit.CloseLog(t, recovered)
				require.Contains(t, testkit.SnapshotsOf(t, dir), int64(31))
				testkit.RequireSound(t, dir)
			})
		}
	}
}

// A snapshot is stray if its offset is neither a segment's base offset nor the log end offset. Conformance
// rows 185, 186.
func TestOpenRemovesStraySnapshots(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1}
	for base := int64(1); base <= 2; base++ {
		w.Send(1)
		testkit.Roll(t, l)
		testkit.WaitForRecoveryPoint(t, l, base)
	}
	w.Send(2)
	testkit.CloseLog(t, l)
	require.Equal(t, []int64{1, 2, 4}, testkit.SnapshotsOf(t, l.Dir()))
	for _, stray := range []int64{3, 42} {
		testkit.WriteFile(t, testkit.SegmentFile(l.Dir(), stray, ".snapshot"), testkit.ReadFile(t, testkit.SegmentFile(l.Dir(), 4, ".snapshot")))
		l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
		require.NotContains(t, testkit.SnapshotsOf(t, l.Dir()), stray)
		producers, err := l.Producers()
		require.NoError(t, err)
		require.Equal(t, int32(3), producers[0].LastSequence)
		testkit.CloseLog(t, l)
		require.Equal(t, []int64{1, 2, 4}, testkit.SnapshotsOf(t, l.Dir()))
	}
	empty := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.CloseLog(t, empty)
	testkit.WriteFile(t, testkit.SegmentFile(empty.Dir(), 42, ".snapshot"), producerstate.Append(nil, []producerstate.Entry{{ProducerID: 7, LastSequence: 5, LastOffset: 41, CurrentTxnFirstOffset: -1, Timestamp: time.Now().UnixMilli()}}))
	empty = testkit.OpenLog(t, empty.Dir(), testkit.Quick)
	require.Empty(t, testkit.SnapshotsOf(t, empty.Dir()))
	producers, err := empty.Producers()
	require.NoError(t, err)
	require.Empty(t, producers)
	require.Equal(t, seglog.Offsets{}, empty.Offsets())
}

// Conformance row 152.
func TestACorruptSnapshotIsNotUsed(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":                func([]byte) []byte { return nil },
		"half":                 func(b []byte) []byte { return b[:len(b)/2] },
		"a flipped bit":        func(b []byte) []byte { b[20] ^= 1; return b },
		"another version":      func(b []byte) []byte { b[1] = 9; return b },
		"zeros":                func(b []byte) []byte { clear(b); return b },
		"a count of a million": func(b []byte) []byte { binary.BigEndian.PutUint32(b[6:], 1_000_000); return b },
	} {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
			w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
			w.Send(1)
			testkit.Roll(t, l)
			testkit.WaitForRecoveryPoint(t, l, 1)
			w.Send(2)
			testkit.CloseLog(t, l)
			testkit.Edit(t, testkit.SegmentFile(l.Dir(), 3, ".snapshot"), damage)
			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			require.Len(t, testkit.Stats(t, l).Recovery.Damaged, 1)
			require.Equal(t, []int64{1}, testkit.SnapshotsOf(t, l.Dir()))
			producers, err := l.Producers()
			require.NoError(t, err)
			require.Len(t, producers, 1)
			require.Equal(t, int32(2), producers[0].LastSequence)
			require.Equal(t, int64(0), testkit.Stable(t, l))
			w.Log = l
			at, err := w.Try(2, 1)
			require.NoError(t, err)
			require.True(t, at.Duplicate)
		})
	}
}

// Producer state is rebuilt from the batches, with or without the state file.
func TestProducerStateIsRebuiltWhenSnapshotsAreLost(t *testing.T) {
	for _, state := range []bool{true, false} {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
		w.Send(1)
		testkit.Roll(t, l)
		testkit.WaitForRecoveryPoint(t, l, 1)
		testkit.Plain(t, l, 1)
		testkit.CloseLog(t, l)
		for range 2 { // the second round loses the rebuilt snapshots
			for _, offset := range testkit.SnapshotsOf(t, l.Dir()) {
				require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), offset, ".snapshot")))
			}
			if !state {
				testkit.RemoveState(t, l.Dir())
			}
			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			w.Log = l
			require.Equal(t, int64(0), testkit.Stable(t, l))
			at, err := w.Try(1, 0)
			require.NoError(t, err)
			require.True(t, at.Duplicate)
			testkit.CloseLog(t, l)
		}
	}
}

// A producer's state is kept after its records are deleted. Conformance rows 187, 188.
func TestAProducerOutlivesItsRecords(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	one, two := &testkit.Producer{T: t, Log: l, ID: 1}, &testkit.Producer{T: t, Log: l, ID: 2}
	one.Send(1)
	two.Send(1)
	require.NoError(t, l.DeleteBefore(1)) // within the segment
	killed := testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
	producers, err := killed.Producers()
	require.NoError(t, err)
	require.Len(t, producers, 2)

	testkit.Roll(t, l)
	testkit.WaitForRecoveryPoint(t, l, 2)
	two.Send(1)
	require.NoError(t, l.DeleteBefore(2))
	one.Send(1)
	l = testkit.Reopen(t, l, testkit.Quick)
	one.Log, two.Log = l, l
	one.Send(1)
	testkit.CloseLog(t, l)
	for _, offset := range testkit.SnapshotsOf(t, l.Dir()) {
		require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), offset, ".snapshot")))
	}
	one.Log = testkit.OpenLog(t, l.Dir(), testkit.Quick)
	one.Seq = 20
	_, err = one.Try(1, 20)
	require.ErrorIs(t, err, seglog.ErrOutOfOrderSequence, "the log still has some of its records")
	one.ID = 3
	one.Send(1) // an unknown producer may start at any sequence
}

// The log start offset moves past the first offset of an open transaction. Conformance rows 242, 247.
func TestTheLastStableOffsetIsNeverBelowTheLogStart(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	w.Send(1)
	testkit.Plain(t, l, 7)
	require.NoError(t, l.DeleteBefore(5))
	require.Equal(t, int64(5), testkit.Stable(t, l))
	testkit.Roll(t, l)
	testkit.Plain(t, l, 1)
	require.NoError(t, l.DeleteBefore(8))
	require.Equal(t, int64(8), testkit.Stable(t, l))
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, int64(8), testkit.Stable(t, l))
	require.NoError(t, l.TruncateFullyAndStartAt(2))
	require.Equal(t, int64(2), testkit.Stable(t, l))
	open, err := l.Transactions()
	require.NoError(t, err)
	require.Empty(t, open)
}

// A hanging transaction blocks read-committed readers until it is aborted.
func TestAHangingTransactionCanBeFoundAndAborted(t *testing.T) {
	synctest.Test(t, findAndAbortAHangingTransaction)
}

func findAndAbortAHangingTransaction(t *testing.T) {
	reported := make(chan seglog.Transaction, 10)
	o := testkit.Quick
	o.TransactionMaxTimeout = time.Millisecond
	o.Events.LateTransaction = func(t seglog.Transaction) { reported <- t }
	l := testkit.OpenLog(t, t.TempDir(), o)
	testkit.Plain(t, l, 10)
	then := time.Now().Add(-6 * time.Minute).UnixMilli()
	_, err := l.Append([]seglog.Record{{Timestamp: then}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 9, Epoch: 3, Transactional: true}})
	require.NoError(t, err)
	other := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	for range 5 {
		other.Send(1)
		other.End(seglog.Commit)
	}
	testkit.Maintain(4 * time.Minute)
	require.Empty(t, reported, "its record is old, but it was appended four minutes ago")
	testkit.Maintain(3 * time.Minute)
	want := seglog.Transaction{ProducerID: 9, ProducerEpoch: 3, FirstOffset: 10, Started: then, LastWrite: then}
	require.Equal(t, want, <-reported)
	require.Equal(t, int64(10), testkit.Stable(t, l))
	open, err := l.Transactions()
	require.NoError(t, err)
	require.Equal(t, []seglog.Transaction{want}, open)
	require.Equal(t, &want, testkit.Stats(t, l).OldestTransaction)
	at, err := l.AbortTransaction(9, nil)
	require.NoError(t, err)
	require.Equal(t, l.Offsets().End, testkit.Stable(t, l))
	require.Equal(t, []txnindex.Entry{{ProducerID: 9, FirstOffset: 10, LastOffset: at.BaseOffset, LastStableOffset: at.BaseOffset + 1}}, readTxnIndex(t, l.Dir(), 0))
	for _, id := range []int64{9, 1, 77} { // already aborted, already committed, unknown
		_, err = l.AbortTransaction(id, nil)
		require.ErrorIs(t, err, seglog.ErrNoTransaction)
	}
	require.Empty(t, reported, "the transaction must be reported only once")

	// AbortTransaction uses the latest coordinator epoch.
	coordinator := &seglog.AppendOptions{CoordinatorEpoch: 5}
	_, err = l.EndTransaction(seglog.Producer{ID: 1}, seglog.Commit, coordinator)
	require.NoError(t, err)
	other.Send(1)
	_, err = l.AbortTransaction(1, nil)
	require.NoError(t, err)
}

// With LogAppendTime, markers get the append time like all other batches.
func TestMarkersUseTheTimestampTypeOfTheLog(t *testing.T) {
	for _, want := range []record.TimestampType{record.CreateTime, record.LogAppendTime} {
		o := testkit.Quick
		o.TimestampType = want
		l := testkit.OpenLog(t, t.TempDir(), o)
		w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
		w.Send(1)
		w.End(seglog.Commit)
		w.Send(1)
		_, err := l.AbortTransaction(1, nil)
		require.NoError(t, err)
		testkit.CloseLog(t, l)
		before := int64(0)
		for _, b := range testkit.BatchesOf(t, l.Dir(), 0) {
			require.Equal(t, want, b.TimestampType(), "batch at %d", b.BaseOffset())
			if want == record.LogAppendTime {
				require.GreaterOrEqual(t, b.MaxTimestamp(), before)
			}
			before = b.MaxTimestamp()
		}
		testkit.RequireSound(t, l.Dir())
	}
}

// Events.LateTransaction is called exactly once, even if nothing is appended.
func TestAnIdleStandaloneLogReportsAHangingTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reported := make(chan int64, 10)
		o := testkit.Quick
		o.Events.LateTransaction = func(tx seglog.Transaction) { reported <- tx.ProducerID }
		l := testkit.OpenLog(t, t.TempDir(), o)
		_, err := l.Append([]seglog.Record{{Value: []byte("v")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 7, Transactional: true}})
		require.NoError(t, err)
		testkit.Maintain(19 * time.Minute)
		require.Empty(t, reported)
		testkit.Maintain(2 * time.Minute)
		require.Equal(t, int64(7), <-reported)
		testkit.Maintain(time.Hour)
		require.Empty(t, reported)
		testkit.CloseLog(t, l)
	})
}

func TestMarkersWithoutDataCreateNoTransactionIndex(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	for range 500 {
		w := &testkit.Producer{T: t, Log: l, ID: 3}
		w.End(seglog.Abort)
		w.End(seglog.Commit)
	}
	require.NoFileExists(t, testkit.SegmentFile(l.Dir(), 0, ".txnindex"))
	require.Equal(t, int64(1000), testkit.Stable(t, l))
	producers, err := l.Producers()
	require.NoError(t, err)
	require.Len(t, producers, 1)
}

// A partition copied out of a broker's log directory has no recovery point, so Open must rebuild its
// transaction indexes immediately. A broker treats a missing index as empty, and would return aborted
// records.
func TestOpeningABrokersLogPreservesItsTransactionIndexes(t *testing.T) {
	dir := testkit.CopyDir(t, testkit.Kafka("4.3.1/txn-0"), filepath.Join(t.TempDir(), "txn-0"))
	lists := func() map[string]string {
		paths, err := filepath.Glob(filepath.Join(dir, "*.txnindex"))
		require.NoError(t, err)
		found := map[string]string{}
		for _, path := range paths {
			if b := testkit.ReadFile(t, path); len(b) > 0 {
				found[filepath.Base(path)] = string(b)
			}
		}
		return found
	}
	want := lists()
	require.Greater(t, len(want), 3)
	for range 2 {
		testkit.CloseLog(t, testkit.OpenLog(t, dir, testkit.Quick))
		require.Equal(t, want, lists())
		testkit.RequireSound(t, dir)
	}
}

// Aborted records stay hidden if the transaction index of a sealed segment is lost or corrupt.
func TestALostOrCorruptTransactionIndexIsRebuilt(t *testing.T) {
	damages := map[string]func([]byte) []byte{
		"missing":                  func([]byte) []byte { return nil },
		"partial extra entry":      func(b []byte) []byte { return append(b, b[:20]...) },
		"zeros":                    func([]byte) []byte { return make([]byte, 34+20) },
		"another version":          func(b []byte) []byte { b[1] = 7; return b },
		"offset below the segment": func(b []byte) []byte { binary.BigEndian.PutUint64(b[18:], 0); return b },
		"descending order":         func(b []byte) []byte { return append(b[34:68:68], b[:34]...) },
		"truncated last entry":     func(b []byte) []byte { return b[:len(b)-1] },
	}
	build := func(t *testing.T) (*seglog.Log, []int64) {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		one, two := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}, &testkit.Producer{T: t, Log: l, ID: 2, Txn: true}
		testkit.Plain(t, l, 1)
		one.Send(2)
		two.Send(1)
		testkit.Roll(t, l) // at 4
		testkit.WaitForRecoveryPoint(t, l, 4)
		one.End(seglog.Abort)
		two.End(seglog.Abort)
		two.Send(2)
		two.End(seglog.Commit)
		testkit.Roll(t, l) // at 9
		testkit.WaitForRecoveryPoint(t, l, 9)
		testkit.Plain(t, l, 1)
		return l, []int64{0, 6, 7, 9}
	}
	for name, damage := range damages {
		t.Run(name, func(t *testing.T) {
			l, want := build(t)
			require.Equal(t, want, testkit.Committed(t, l))
			good := readTxnIndex(t, l.Dir(), 4)
			require.Len(t, good, 2)
			testkit.CloseLog(t, l)
			path := testkit.SegmentFile(l.Dir(), 4, ".txnindex")
			if b := damage(testkit.ReadFile(t, path)); b == nil {
				require.NoError(t, os.Remove(path))
			} else {
				testkit.WriteFile(t, path, b)
			}
			o := testkit.Quick
			o.ReadOnly = true
			before := testkit.Traces(t, l.Dir())
			ro := testkit.OpenLog(t, l.Dir(), o)
			require.Equal(t, want, testkit.Committed(t, ro))
			testkit.CloseLog(t, ro)
			testkit.RequireUntouched(t, l.Dir(), before)
			l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
			require.Equal(t, want, testkit.Committed(t, l))
			require.Equal(t, good, readTxnIndex(t, l.Dir(), 4), "the rebuilt index must be written to disk")
		})
	}
	t.Run("missing in the active segment", func(t *testing.T) {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
		w.Send(1)
		w.End(seglog.Abort)
		testkit.CloseLog(t, l)
		require.NoError(t, os.Remove(testkit.SegmentFile(l.Dir(), 0, ".txnindex")))
		l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
		w.Log = l
		w.Send(1)
		w.End(seglog.Abort)
		testkit.Plain(t, l, 1)
		require.Equal(t, []int64{4}, testkit.Committed(t, l))
		w.Send(1)
		w.End(seglog.Abort)
		require.Len(t, readTxnIndex(t, l.Dir(), 0), 3)
		require.Equal(t, []int64{4}, testkit.Committed(t, l))
	})
	t.Run("missing in all segments, as in an older log", func(t *testing.T) {
		l, want := build(t)
		testkit.CloseLog(t, l)
		lists, err := filepath.Glob(filepath.Join(l.Dir(), "*.txnindex"))
		require.NoError(t, err)
		for _, path := range lists {
			require.NoError(t, os.Remove(path))
		}
		l = testkit.OpenLog(t, l.Dir(), testkit.Quick)
		require.Equal(t, want, testkit.Committed(t, l))
	})
	t.Run("a log without transactions has none", func(t *testing.T) {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		w := &testkit.Producer{T: t, Log: l, ID: 1}
		for range 3 {
			w.Send(1)
			testkit.Plain(t, l, 1)
			testkit.Roll(t, l)
		}
		require.Equal(t, testkit.Span(0, 5), testkit.Committed(t, l))
		testkit.CloseLog(t, l)
		lists, err := filepath.Glob(filepath.Join(l.Dir(), "*.txnindex"))
		require.NoError(t, err)
		require.Empty(t, lists)
	})
}

// Conformance row 243.
func TestAnAbortIsNotAppendedIfItsIndexWriteFails(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	w.Send(10)
	path := testkit.SegmentFile(l.Dir(), 0, ".txnindex")
	require.NoError(t, os.Mkdir(path, 0o755))
	_, err := l.EndTransaction(seglog.Producer{ID: 1}, seglog.Abort, nil)
	require.Error(t, err)
	require.NotErrorIs(t, err, seglog.ErrFailed)
	require.Equal(t, int64(10), l.Offsets().End)
	require.Equal(t, int64(0), testkit.Stable(t, l))
	require.NoError(t, os.Remove(path))
	w.End(seglog.Abort)
	require.Equal(t, int64(11), testkit.Stable(t, l))
	require.Empty(t, testkit.Committed(t, l))
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Empty(t, testkit.Committed(t, l))
}

// A follower accepts the leader's batches unchanged. Conformance rows 210, 141.
func TestAppendReplicatedSkipsProducerValidation(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	var set []byte
	for i, seq := range []int32{0, 3, 0, 3} {
		set = append(set, testkit.BatchAt(t, record.BuilderOptions{BaseOffset: int64(i), Producer: &record.Producer{ID: 1, BaseSequence: seq}}, testkit.At(int64(i), time.Now().UnixMilli(), "v"))...)
	}
	_, err := l.AppendReplicated(set, nil)
	require.NoError(t, err)
	require.Equal(t, int64(4), l.Offsets().End)
	producers, err := l.Producers()
	require.NoError(t, err)
	require.Equal(t, int32(3), producers[0].LastSequence)
	// Replication and recovery both accept a marker with an older coordinator epoch. Conformance row 190.
	for i, epoch := range []int32{2, 1} {
		b, err := record.AppendEndTxnMarker(nil, record.EndTxnBatch{Offset: int64(4 + i), ProducerID: 1, Timestamp: time.Now().UnixMilli(), Marker: record.EndTxnMarker{Type: record.Abort, CoordinatorEpoch: epoch}})
		require.NoError(t, err)
		_, err = l.AppendReplicated(b, nil)
		require.NoError(t, err)
	}
	testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick)
}

// Covers empty control batches, and control types other than commit and abort. Conformance row 153.
func TestOtherControlBatchesDoNotEndATransaction(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 5, Txn: true}
	w.Send(1)
	base := int64(1)
	for _, kind := range []int16{2, 3, 4, 5, 6, 99} {
		for _, version := range []int16{0, 5} {
			key := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(version)), uint16(kind))
			_, err := l.AppendReplicated(controlBatch(t, base, key), nil)
			require.NoError(t, err)
			base++
		}
	}
	_, err := l.AppendReplicated(controlBatch(t, base, []byte{0, 0, 0}), nil) // the key is too short
	require.NoError(t, err)
	_, err = l.AppendReplicated(record.AppendEmptyBatch(nil, record.BatchHeader{BaseOffset: base + 1, Attributes: 0x30, ProducerID: 5, BaseSequence: -1, BaseTimestamp: -1, MaxTimestamp: -1}), nil)
	require.NoError(t, err)
	require.Equal(t, int64(0), testkit.Stable(t, l))
	for _, l := range []*seglog.Log{testkit.OpenLog(t, testkit.Crash(t, l), testkit.Quick), testkit.Reopen(t, l, testkit.Quick)} {
		require.Equal(t, int64(0), testkit.Stable(t, l))
		require.Equal(t, []int64{0}, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	}
}

func controlBatch(t testkit.TB, base int64, key []byte) []byte {
	t.Helper()
	b := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: base, Transactional: true, Producer: &record.Producer{ID: 5, BaseSequence: 0}}, seglog.Record{Offset: base, Timestamp: 20, Key: key, Value: make([]byte, 6)})
	return edited(b, func(b []byte) {
		b[22] |= 0x20
		binary.BigEndian.PutUint32(b[53:], math.MaxUint32)
	})
}

func TestIdleProducersExpireUnlessTheyHaveAnOpenTransaction(t *testing.T) {
	o := testkit.Quick
	o.ProducerIDExpiration = time.Hour
	l := testkit.OpenLog(t, t.TempDir(), o)
	testkit.Plain(t, l, 1)
	long := time.Now().Add(-2 * time.Hour).UnixMilli()
	for id := range int64(2500) {
		_, err := l.Append([]seglog.Record{{Timestamp: long}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: id, Transactional: id == 7}})
		require.NoError(t, err)
	}
	w := &testkit.Producer{T: t, Log: l, ID: 5000}
	w.Send(1)
	n, err := l.ExpireProducers()
	require.NoError(t, err)
	require.Equal(t, 2499, n)
	producers, err := l.Producers()
	require.NoError(t, err)
	require.Len(t, producers, 2)
	w.ID, w.Seq = 3, 40
	w.Send(1) // an expired producer may start at any sequence (conformance row 147)
}

// Conformance rows 220, 219, 258, 259, 221.
func TestTruncationAndDeleteBeforeUpdateLeaderEpochs(t *testing.T) {
	build := func(t *testing.T) *seglog.Log {
		o := testkit.Quick
		o.Replicated = true
		l := testkit.OpenLog(t, t.TempDir(), o)
		for epoch, n := range []int{10, 6, 4} {
			require.NoError(t, l.SetLeaderEpoch(int32(epoch)))
			testkit.Plain(t, l, n)
			testkit.Roll(t, l)
		}
		return l
	}
	for to, entries := range map[int64]string{20: "0\n3\n0 0\n1 10\n2 16\n", 11: "0\n2\n0 0\n1 10\n", 10: "0\n1\n0 0\n", 0: "0\n0\n"} {
		l := build(t)
		require.NoError(t, l.TruncateTo(to))
		testkit.CloseLog(t, l)
		require.Equal(t, entries, string(testkit.ReadFile(t, filepath.Join(l.Dir(), layout.LeaderEpochCheckpointName))), "truncated to %d", to)
	}
	l := build(t)
	_, err := l.SetHighWatermark(20)
	require.NoError(t, err)
	require.NoError(t, l.DeleteBefore(12))
	require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: 12}, l.EndOffsetForEpoch(0))
	require.Equal(t, seglog.EpochEnd{Epoch: 1, EndOffset: 16}, l.EndOffsetForEpoch(1))
	require.Equal(t, seglog.EpochEnd{Epoch: 2, EndOffset: 20}, l.EndOffsetForEpoch(2))
	require.Equal(t, seglog.EpochEnd{Epoch: -1, EndOffset: -1}, l.EndOffsetForEpoch(3))
	for b, err := range l.Batches(t.Context(), 16, nil) {
		require.NoError(t, err)
		require.Equal(t, int32(2), b.LeaderEpoch())
	}
	require.ErrorIs(t, l.SetLeaderEpoch(1), seglog.ErrFencedLeaderEpoch)
	stale, early := int32(1), int32(3)
	_, err = l.Append(testkit.Recent(1), &seglog.AppendOptions{LeaderEpoch: &stale})
	require.ErrorIs(t, err, seglog.ErrFencedLeaderEpoch)
	_, err = l.Append(testkit.Recent(1), &seglog.AppendOptions{LeaderEpoch: &early})
	require.ErrorIs(t, err, seglog.ErrUnknownLeaderEpoch)
	next := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 20, LeaderEpoch: 1}, testkit.At(20, 1, "v"))
	_, err = l.AppendReplicated(next, &seglog.AppendOptions{LeaderEpoch: &stale})
	require.ErrorIs(t, err, seglog.ErrFencedLeaderEpoch, "a late batch from an earlier leader must be rejected")
	require.Equal(t, int64(20), l.Offsets().End)
	_, err = l.AppendReplicated(next, &seglog.AppendOptions{LeaderEpoch: &early})
	require.NoError(t, err, "a follower accepts an epoch that is newer than its own")
}

// Conformance rows 258, 259.
func TestDeletingSegmentsRemovesTheirLeaderEpochs(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	for _, row := range []struct {
		epochs []int64 // start offset of each epoch
		ends   []int64 // end offset of each segment
		start  int64
		want   string
	}{
		{[]int64{0, 5, 10}, []int64{5, 10, 15}, 5, "0\n2\n1 5\n2 10\n"},
		{[]int64{0, 7, 10}, []int64{5, 10, 15}, 5, "0\n3\n0 5\n1 7\n2 10\n"},
		{[]int64{0, 40, 90}, []int64{50, 100}, 100, "0\n1\n2 100\n"},
	} {
		l := testkit.OpenLog(t, t.TempDir(), o)
		for epoch, segment := 0, 0; l.Offsets().End < row.ends[len(row.ends)-1]; {
			if epoch < len(row.epochs) && l.Offsets().End == row.epochs[epoch] {
				require.NoError(t, l.SetLeaderEpoch(int32(epoch)))
				epoch++
			}
			testkit.Plain(t, l, 1)
			if l.Offsets().End == row.ends[segment] {
				testkit.Roll(t, l)
				segment++
			}
		}
		_, err := l.SetHighWatermark(row.start)
		require.NoError(t, err)
		require.NoError(t, l.DeleteBefore(row.start))
		testkit.Plain(t, l, 1) // so that the last epoch has a record
		testkit.CloseLog(t, l)
		require.Equal(t, row.want, string(testkit.ReadFile(t, filepath.Join(l.Dir(), layout.LeaderEpochCheckpointName))))
	}
}

// Conformance row 180.
func TestLostLeaderEpochsAreRebuiltFromTheBatches(t *testing.T) {
	for _, content := range []string{"", "0\n", "0\n3\n0 0\n1 1\n", "1\n0\n", "\x00\x00\x00\x00", "missing"} {
		l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
		for epoch := range int32(3) {
			require.NoError(t, l.SetLeaderEpoch(epoch))
			testkit.Plain(t, l, 2)
		}
		for _, dir := range []string{testkit.Crash(t, l), func() string { testkit.CloseLog(t, l); return l.Dir() }()} {
			path := filepath.Join(dir, layout.LeaderEpochCheckpointName)
			if content == "missing" {
				require.NoError(t, os.Remove(path))
			} else {
				testkit.WriteFile(t, path, []byte(content))
			}
			ro := testkit.Quick
			ro.ReadOnly = true
			before := testkit.Traces(t, dir)
			testkit.CloseLog(t, testkit.OpenLog(t, dir, ro))
			testkit.RequireUntouched(t, dir, before)
			l := testkit.OpenLog(t, dir, testkit.Quick)
			aside := filepath.Join(dir, layout.LeaderEpochCheckpointName+".cut")
			if content == "" || content == "0\n" || content == "missing" { // no entries to set aside
				require.NoFileExists(t, aside)
			} else {
				require.Equal(t, content, string(testkit.ReadFile(t, aside)))
				require.Contains(t, testkit.Stats(t, l).Recovery.SetAside, filepath.Base(aside))
			}
			require.Equal(t, int32(2), l.LeaderEpoch(), "%q", content)
			require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: 2}, l.EndOffsetForEpoch(0), "%q", content)
			require.Equal(t, seglog.EpochEnd{Epoch: 1, EndOffset: 4}, l.EndOffsetForEpoch(1), "%q", content)
		}
	}
}

// A former leader started an epoch but wrote nothing in it. As a follower, it accepts the new leader's
// batches of an older epoch.
func TestReplicationDropsANewerEpochWithoutRecords(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	batch := func(offset int64, epoch int32) []byte {
		return testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch}, testkit.At(offset, 1, "v"))
	}
	_, err := l.AppendReplicated(batch(0, 5), nil)
	require.NoError(t, err)
	require.NoError(t, l.SetLeaderEpoch(7))
	_, err = l.AppendReplicated(batch(1, 5), nil)
	require.NoError(t, err)
	require.Equal(t, seglog.EpochEnd{Epoch: 5, EndOffset: 2}, l.EndOffsetForEpoch(5))
	require.Equal(t, seglog.EpochEnd{Epoch: 4, EndOffset: 0}, l.EndOffsetForEpoch(4))
	require.Equal(t, seglog.EpochEnd{Epoch: -1, EndOffset: -1}, l.EndOffsetForEpoch(6))
}

// A follower also drops such an epoch when it truncates to its log end offset or past it. Conformance row
// 219.
func TestTruncatingToTheEndDropsAnEpochWithoutRecords(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 27, LeaderEpoch: 19}, testkit.At(27, 1, "v"), testkit.At(28, 1, "v")), nil)
	require.NoError(t, err)
	for beyond, epoch := range []int32{20, 24} {
		require.NoError(t, l.SetLeaderEpoch(epoch))
		require.NotEqual(t, "0\n1\n19 27\n", string(testkit.ReadFile(t, filepath.Join(l.Dir(), layout.LeaderEpochCheckpointName))))
		require.NoError(t, l.TruncateTo(29+int64(beyond)))
		require.Equal(t, "0\n1\n19 27\n", string(testkit.ReadFile(t, filepath.Join(l.Dir(), layout.LeaderEpochCheckpointName))))
		require.Equal(t, seglog.EpochEnd{Epoch: -1, EndOffset: -1}, l.EndOffsetForEpoch(20))
		require.Equal(t, int64(29), l.Offsets().End)
	}
	alone := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	require.NoError(t, alone.SetLeaderEpoch(3))
	require.NoError(t, alone.TruncateTo(0))
	require.Equal(t, seglog.EpochEnd{Epoch: 3, EndOffset: 0}, alone.EndOffsetForEpoch(3), "an unreplicated log keeps its epoch to fence its writers")
}

// A follower whose records were all deleted restarts in its leader's epoch. The deleted records are still in
// the segment file, and recovery must ignore their epochs.
func TestRecoveryIgnoresTheEpochsOfDeletedRecords(t *testing.T) {
	o := testkit.Quick
	o.Replicated = true
	l := testkit.OpenLog(t, t.TempDir(), o)
	replicate := func(offset int64, epoch int32) {
		_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch}, testkit.At(offset, 1, "v")), nil)
		require.NoError(t, err)
	}
	replicate(0, 2)
	_, err := l.SetHighWatermark(1)
	require.NoError(t, err)
	require.NoError(t, l.DeleteBefore(1))
	l = testkit.Reopen(t, l, o)
	require.Zero(t, l.LeaderEpoch())
	replicate(1, 0)
	replicate(2, 1)
	dir := testkit.Crash(t, l)
	for _, index := range []string{layout.OffsetIndexName(0), layout.TimeIndexName(0)} {
		require.NoError(t, os.Remove(filepath.Join(dir, index)))
	}
	for range 2 {
		l = testkit.OpenLog(t, dir, o)
		require.Equal(t, int32(1), l.LeaderEpoch())
		require.Equal(t, seglog.EpochEnd{Epoch: 0, EndOffset: 2}, l.EndOffsetForEpoch(0))
		require.Equal(t, seglog.EpochEnd{Epoch: 1, EndOffset: 3}, l.EndOffsetForEpoch(1))
		testkit.CloseLog(t, l)
		require.NoError(t, os.Remove(filepath.Join(dir, layout.LeaderEpochCheckpointName)))
	}
}

// Retention removes nothing above the high watermark, and nothing with CleanupNone. Conformance rows 248,
// 249, 252, 254.
func TestRetentionStopsAtTheHighWatermark(t *testing.T) {
	o := testkit.Quick
	o.Replicated, o.RetentionTime = true, time.Millisecond
	l := testkit.OpenLog(t, t.TempDir(), o)
	for range 10 {
		_, err := l.Append([]seglog.Record{{Timestamp: 1}, {Timestamp: 1}}, nil)
		require.NoError(t, err)
		testkit.Roll(t, l)
	}
	for watermark := range int64(21) {
		_, err := l.SetHighWatermark(watermark)
		require.NoError(t, err)
		res, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
		require.Equal(t, watermark/2*2, res.Start)
	}
	require.Equal(t, int64(20), l.Offsets().End)
	o.CleanupPolicy = seglog.CleanupNone
	l = testkit.OpenLog(t, t.TempDir(), o)
	_, err := l.Append([]seglog.Record{{Timestamp: 1, Key: []byte("k")}}, nil)
	require.NoError(t, err)
	_, err = l.SetHighWatermark(1)
	require.NoError(t, err)
	res, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Zero(t, res.Segments)
}

// A read-only log knows which records are committed, whichever snapshots and indexes the running writer has
// written so far.
func TestAReadOnlyLogShowsNothingUncommitted(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
	o := testkit.Quick
	o.ReadOnly = true
	ro := testkit.OpenLog(t, l.Dir(), o)
	require.Empty(t, testkit.Committed(t, ro))
	testkit.Plain(t, l, 1)
	w.Send(2)
	requireCommitted := func(want []int64) {
		t.Helper()
		require.NoError(t, ro.Refresh())
		require.Equal(t, want, testkit.Committed(t, ro))
		again := testkit.OpenLog(t, l.Dir(), o)
		require.Equal(t, want, testkit.Committed(t, again))
	}
	requireCommitted([]int64{0})
	testkit.Roll(t, l)
	requireCommitted([]int64{0})
	w.End(seglog.Abort)
	testkit.Plain(t, l, 1)
	requireCommitted([]int64{0, 4})
	testkit.Roll(t, l)
	w.Send(1)
	requireCommitted([]int64{0, 4})
	w.End(seglog.Commit)
	requireCommitted([]int64{0, 4, 5})
	require.NoError(t, l.DeleteBefore(5))
	requireCommitted([]int64{5})
	_, err := ro.EndTransaction(seglog.Producer{ID: 1}, seglog.Commit, nil)
	require.ErrorIs(t, err, seglog.ErrReadOnly)
	_, err = ro.AbortTransaction(1, nil)
	require.True(t, errors.Is(err, seglog.ErrReadOnly))
}
