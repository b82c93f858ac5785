package read_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func TestBeforeEndsEveryRangeAlsoAtOffsetZero(t *testing.T) {
	for _, keyIndex := range []bool{false, true} {
		ctx, key := t.Context(), []byte("k")
		l, err := seglog.Open(t.TempDir(), seglog.Options{KeyIndex: keyIndex})
		require.NoError(t, err)
		defer l.Close()
		for range 3 {
			_, err = l.Append([]seglog.Record{{Key: key}}, nil)
			require.NoError(t, err)
		}
		for to, want := range map[int64]int{0: 3, seglog.Before(0): 0, seglog.Before(1): 1, seglog.Before(9): 3} {
			forward, err := yielded(l.Records(ctx, 0, &seglog.IterOptions{To: to}), nil)
			require.NoError(t, err)
			require.Len(t, forward, want)
			backward, err := yielded(l.RecordsBackward(ctx, 0, &seglog.IterOptions{To: to}), nil)
			require.NoError(t, err)
			require.Len(t, backward, want)
			byKey, err := yielded(l.RecordsByKey(ctx, key, &seglog.KeyOptions{To: to, NewestFirst: true}), nil)
			require.NoError(t, err)
			require.Equal(t, backward, byKey)
		}
		for _, err := range l.Batches(ctx, 0, &seglog.IterOptions{To: seglog.Before(seglog.NoOffset), Follow: true}) {
			t.Fatal("the range is not empty", err)
		}
		_, err = yielded(l.RecordsByKey(ctx, key, &seglog.KeyOptions{To: -1}), nil)
		require.ErrorIs(t, err, seglog.ErrOption)
		_, err = seglog.Recover(ctx, l.Dir(), filepath.Join(t.TempDir(), "copy"), seglog.RecoverOptions{To: seglog.Before(0)})
		require.ErrorContains(t, err, "where the copy begins")
	}
}
