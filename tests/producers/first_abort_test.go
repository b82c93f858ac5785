package producers_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// A broker treats a missing .txnindex as empty, and would return the aborted records.
func TestAnAbortRebuildsAMissingTransactionIndex(t *testing.T) {
	for name, abort := range map[string]func(*seglog.Log) (seglog.AppendResult, error){
		"end": func(l *seglog.Log) (seglog.AppendResult, error) {
			return l.EndTransaction(seglog.Producer{ID: 7}, seglog.Abort, nil)
		},
		"abort": func(l *seglog.Log) (seglog.AppendResult, error) { return l.AbortTransaction(7, nil) },
		"replicated": func(l *seglog.Log) (seglog.AppendResult, error) {
			return l.AppendReplicated(testkit.Marker(t, 3, 7, record.Abort), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			p := testkit.Producer{T: t, Log: testkit.OpenLog(t, dir, testkit.Quick), ID: 7, Txn: true}
			p.Send(1)
			p.End(seglog.Abort)
			p.Send(1)
			testkit.CloseLog(t, p.Log)
			list := testkit.SegmentFile(dir, 0, ".txnindex")
			require.NoError(t, os.Remove(list))

			l := testkit.OpenLog(t, dir, testkit.Quick)
			_, err := abort(l)
			require.NoError(t, err)
			testkit.CloseLog(t, l)
			want := txnindex.AppendEntry(nil, txnindex.Entry{ProducerID: 7, FirstOffset: 0, LastOffset: 1, LastStableOffset: 2})
			want = txnindex.AppendEntry(want, txnindex.Entry{ProducerID: 7, FirstOffset: 2, LastOffset: 3, LastStableOffset: 4})
			require.Equal(t, want, testkit.ReadFile(t, list))
		})
	}
}
