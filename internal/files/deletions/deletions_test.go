package deletions

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
)

func TestAnOldDeletionIsSettledAgainAndForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, settled := New(vfs.OS, t.TempDir()), ""
		l.Ends = func() Ends { return Ends{0: 0} }
		_, err := l.Attach(func(topic string, _ []int32, _ int64) error { settled += topic; return nil })
		require.NoError(t, err)
		for _, topic := range []string{"a", "b", "c"} {
			time.Sleep(40 * time.Minute) // on the test's own clock
			_, err := l.Deleting(topic, []int32{0})
			require.NoError(t, err)
			require.NoError(t, l.Deleted(topic, []int32{0}))
		}
		require.Equal(t, "abac", settled)
		require.NoError(t, l.Creating("a", []int32{0}))
		require.NoError(t, l.Creating("b", []int32{0}))
		require.Equal(t, "abacb", settled)
	})
}
