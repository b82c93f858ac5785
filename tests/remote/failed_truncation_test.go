package remote_test

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/logtest"
)

func TestALogShipsAgainAfterAFailedTruncationWasShipped(t *testing.T) {
	var cases int
	for _, offset := range []int64{3, 4} { // between two batches, and inside one
		for _, calls := range []logtest.Calls{{Kind: logtest.SyncDir}, {Kind: logtest.Sync}, {Kind: logtest.Write}, {Kind: logtest.Truncate}} {
			for hit := true; hit; {
				calls.Nth++
				cases++
				synctest.Test(t, func(t *testing.T) { hit = shipAroundAFailedTruncation(t, offset, calls) })
			}
		}
	}
	require.Greater(t, cases, 20)
}

// shipAroundAFailedTruncation reports whether the truncation has made the call that is to fail.
func shipAroundAFailedTruncation(t *testing.T, offset int64, calls logtest.Calls) bool {
	w := started(t, nil)
	l := w.log("orders", 0)
	for range 2 {
		_, err := l.Append(w.records(3), nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Sync())
	w.ship()
	synctest.Wait()
	w.disk.Fail(calls, syscall.EIO)
	_ = l.TruncateTo(offset)
	hit := w.disk.Failed() > 0
	w.disk.Heal()
	_ = w.Ship(t.Context()) // it may report the log's failure
	w.killProcess()

	require.NoError(t, w.open())
	w.write(w.log("orders", 0), 2)
	require.NoError(t, w.Ship(t.Context()), "offset %d, %+v", offset, calls)
	other := w.other()
	want := w.view()
	require.NoError(t, other.takeOver())
	require.Equal(t, want, other.view(), "offset %d, %+v", offset, calls)
	return hit
}
