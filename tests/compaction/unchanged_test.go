package compaction_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

func TestASegmentWithNothingToRemoveIsNotCopied(t *testing.T) {
	opts := testkit.Compacted
	opts.FS = faultfs.New(vfs.OS).Fail(faultfs.Op(faultfs.Write, faultfs.Preallocate).Name("*.cleaned"), syscall.EIO)
	l := testkit.OpenLog(t, t.TempDir(), opts)
	for i := range 500 {
		testkit.Put(t, l, fmt.Sprint("k", i), "v")
	}
	testkit.Roll(t, l)
	require.EqualValues(t, 500, testkit.Compact(t, l, nil).FirstDirty)

	testkit.Put(t, l, "k499", "later")
	testkit.Roll(t, l)
	_, err := l.Compact(t.Context(), &seglog.CompactOptions{Full: true})
	require.ErrorIs(t, err, syscall.EIO)
}

// The second round changes only the end of the segment, where the tombstone has expired.
func TestAnAbortedTransactionInAnUnchangedPrefixStaysIndexed(t *testing.T) {
	h := testkit.NewTxnHistory(t).Run("d:a t1:b abort:1 d:c d:e- twice")
	records, _ := h.Offsets()
	require.Equal(t, []int64{0, 2, 3}, records)
	require.Equal(t, 1, h.Aborted())
}
