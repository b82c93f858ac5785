package remote_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// withUnshippedSplit ships three batches of three records to plain-0, and then truncates it without the store.
func withUnshippedSplit(t *testing.T, codec record.Codec, offsets ...int64) (*world, *seglog.Log) {
	w := started(t, func(o *seglog.DirOptions) { o.Log.Compression = codec })
	l := w.log("plain", 0)
	for range 3 {
		_, err := l.Append(w.records(3), nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Sync())
	w.ship()
	w.client.SetFaults(storeDown)
	for _, offset := range offsets {
		require.NoError(t, l.TruncateTo(offset))
	}
	return w, l
}

func (w *world) requireRecordsInLogAndStore(want []seglog.Record) {
	require.Equal(w, want, testkit.ReadAll(w.T, w.log("plain", 0), 0))
	w.ship()
	require.Equal(w, viewOf(w.T, w.Dir), restored(w.T, w.store.Client(), time.Time{}))
}

func emptyFile(f vfs.File, _ int64) error { return f.Truncate(0) }

func TestAnOpenFetchesWhatATruncationHasKeptOfABatch(t *testing.T) {
	for name, loss := range map[string]func(vfs.File, int64) error{
		"damaged":   damageEnd,
		"shortened": func(f vfs.File, size int64) error { return f.Truncate(size - 5) },
		"emptied":   emptyFile,
	} {
		for _, codec := range []record.Codec{record.None, record.Gzip} {
			for _, offsets := range [][]int64{{1}, {4}, {5}, {5, 4}, {8, 4}} {
				t.Run(fmt.Sprint(name, codec, offsets), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						w, l := withUnshippedSplit(t, codec, offsets...)
						want := testkit.ReadAll(t, l, 0)
						w.killProcess()
						w.edit(w.filesOf("plain-0", ".log")[0], loss)
						require.NoError(t, w.open())
						w.requireRecordsInLogAndStore(want)
					})
				})
			}
		}
	}
}

func TestASealedSegmentGetsItsSplitBatchBack(t *testing.T) {
	for name, c := range map[string]struct {
		loss   func(vfs.File, int64) error
		repair bool
	}{"by an open": {emptyFile, false}, "by a repair": {damageEnd, true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, l := withUnshippedSplit(t, record.None, 5)
				testkit.Roll(t, l)
				w.write(l, 2)
				want := testkit.ReadAll(t, l, 0)
				require.ErrorIs(t, w.Close(), seglog.ErrNotShipped)
				w.killProcess()
				w.edit(w.filesOf("plain-0", ".log")[0], c.loss)
				if c.repair {
					_, err := seglog.Repair(t.Context(), "data/plain-0", seglog.RepairOptions{Apply: true, FS: w.disk.FS(), Remote: w.client})
					require.NoError(t, err)
				}
				require.NoError(t, w.open())
				w.requireRecordsInLogAndStore(want)
			})
		})
	}
}
