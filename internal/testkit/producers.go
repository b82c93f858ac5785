package testkit

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/stretchr/testify/require"
)

// Producer is an idempotent producer that tracks its own sequence numbers.
type Producer struct {
	T     TB
	Log   *seglog.Log
	ID    int64
	Epoch int16
	Seq   int32
	Txn   bool
}

// Send appends a batch of n records.
func (w *Producer) Send(n int) seglog.AppendResult {
	w.T.Helper()
	at, err := w.Try(n, w.Seq)
	require.NoError(w.T, err)
	require.False(w.T, at.Duplicate)
	w.Seq = record.IncrementSequence(w.Seq, int32(n))
	return at
}

func (w *Producer) Try(n int, seq int32) (seglog.AppendResult, error) {
	return w.Log.Append(Recent(n), &seglog.AppendOptions{Producer: &seglog.Producer{ID: w.ID, Epoch: w.Epoch, Sequence: seq, Transactional: w.Txn}})
}

func (w *Producer) End(result seglog.TransactionResult) seglog.AppendResult {
	w.T.Helper()
	at, err := w.Log.EndTransaction(seglog.Producer{ID: w.ID, Epoch: w.Epoch}, result, nil)
	require.NoError(w.T, err)
	return at
}

// Recent returns n records that get the current time as their timestamp. Producer tests need recent
// timestamps, because a log expires producers that have been idle for a day.
func Recent(n int) []seglog.Record {
	records := make([]seglog.Record, n)
	for i := range records {
		records[i].Value = fmt.Appendf(nil, "record %d", i)
	}
	return records
}

func Plain(t TB, l *seglog.Log, n int) {
	t.Helper()
	_, err := l.Append(Recent(n), nil)
	require.NoError(t, err)
}

func Stable(t TB, l *seglog.Log) int64 {
	t.Helper()
	at, err := l.LastStableOffset()
	require.NoError(t, err)
	return at
}

// Hangs reports whether err ends a read at a transaction from before the open. That must be the oldest open one.
func Hangs(t TB, l *seglog.Log, err error) bool {
	t.Helper()
	var hanging *seglog.HangingTransactionError
	if !errors.As(err, &hanging) {
		return false
	}
	require.Equal(t, max(hanging.FirstOffset, l.Offsets().Start), Stable(t, l))
	return true
}

// Committed returns the offsets of the committed records. It reads them with Log.Records and with
// ReadCommitted, and requires the two results to agree.
func Committed(t TB, l *seglog.Log) []int64 {
	t.Helper()
	offsets := []int64{}
	for r, err := range l.Records(t.Context(), l.Offsets().Start, nil) {
		if Hangs(t, l, err) {
			break
		}
		require.NoError(t, err)
		offsets = append(offsets, r.Offset)
	}
	require.Equal(t, offsets, ReadCommitted(t, l, l.Offsets().Start))
	return offsets
}

func SnapshotsOf(t TB, dir string) []int64 {
	t.Helper()
	list, err := producerstate.List(vfs.OS, dir)
	require.NoError(t, err)
	return list
}

// ReadCommitted returns the offsets that a read_committed Kafka consumer would see. Like the consumer,
// it reads whole batches and filters them with the list of aborted transactions (Fetcher.java,
// CompletedFetch.java). It takes the offsets from the records, because a batch may span offsets that have none.
func ReadCommitted(t TB, l *seglog.Log, from int64) []int64 {
	t.Helper()
	offsets := []int64{}
	for next := from; ; {
		res, err := l.Read(next, 300, &seglog.ReadOptions{KeepAborted: true})
		require.NoError(t, err)
		if len(res.Batches) == 0 {
			return offsets
		}
		aborted := slices.SortedFunc(slices.Values(res.Aborted), func(a, b seglog.AbortedTransaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
		leaveOut := map[int64]bool{}
		var position int64
		for rest := res.Batches; len(rest) > 0; {
			b, err := record.Parse(rest)
			require.NoError(t, err)
			rest, position = rest[b.Size():], b.NextOffset()
			for len(aborted) > 0 && aborted[0].FirstOffset <= b.LastOffset() {
				leaveOut[aborted[0].ProducerID] = true
				aborted = aborted[1:]
			}
			if b.IsControl() {
				for r, err := range b.Records(new(record.Iterator)) {
					require.NoError(t, err)
					if kind, _, err := record.ParseControl(r.Key); err == nil && kind == record.Abort {
						delete(leaveOut, b.ProducerID())
					}
				}
				continue
			}
			if b.IsTransactional() && leaveOut[b.ProducerID()] {
				continue
			}
			for r, err := range b.Records(new(record.Iterator)) {
				require.NoError(t, err)
				if r.Offset >= from {
					offsets = append(offsets, r.Offset)
				}
			}
		}
		require.Equal(t, position, res.NextOffset, "a consumer continues after the last batch")
		require.Greater(t, res.NextOffset, next)
		next = res.NextOffset
	}
}
