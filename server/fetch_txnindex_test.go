package server_test

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

func TestNoFlippedBitOfATransactionIndexWithoutAChecksumChangesAFetch(t *testing.T) {
	b, _ := start(t)
	producer := &testkit.Producer{T: t, Log: logOf(t, b.Dir()), ID: 5, Txn: true}
	for _, result := range []seglog.TransactionResult{seglog.Commit, seglog.Abort, seglog.Commit, seglog.Abort, seglog.Commit} {
		producer.Send(1)
		producer.Send(1)
		producer.End(result)
	}
	committed := []int64{0, 1, 6, 7, 12, 13}
	dir := filepath.Join(b.Dir().Path(), "t-0")
	b.Shutdown()
	index := testkit.SegmentFile(dir, 0, ".txnindex")
	whole := testkit.ReadFile(t, index)
	require.Len(t, whole, 68)
	for bit := range 8 * len(whole) {
		if at := bit / 8 % 34; (at%8 != 1 || bit%8 > 1) && !effort.Tries(bit) { // the lowest bits give plausible entries
			continue
		}
		flipped := slices.Clone(whole)
		flipped[bit/8] ^= 1 << (bit % 8)
		testkit.WriteFile(t, index, flipped)
		testkit.RemoveAbortedSums(t, dir)
		b.StartAgain()
		c := dial(t, b.Addr())
		for from := range int64(14) {
			req := fetchRequest(from)
			req.IsolationLevel = 1
			got := c.fetch(req)
			require.Zero(t, got.ErrorCode)
			i, _ := slices.BinarySearch(committed, from)
			require.Equal(t, committed[i:], asKafkaJS(t, got, from), "bit %d, from offset %d", bit, from)
		}
		require.NoError(t, c.Close())
		b.Shutdown()
	}
}
