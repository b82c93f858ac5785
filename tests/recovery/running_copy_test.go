package recovery_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// cp lists the files, and then copies one after the other. The log appends and rolls before each of them in turn.
func TestARepairedCopyOfARunningLogIsAPrefix(t *testing.T) {
	refused := 0
	for turn, files := 0, 1; turn < files; turn++ {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
		testkit.Put(t, l, "a", "1")
		testkit.WaitForRecoveryPoint(t, l, rollAndPut(t, l, "b"))
		entries, err := os.ReadDir(l.Dir())
		require.NoError(t, err)
		files = len(entries)
		copied := t.TempDir()
		for i, e := range entries {
			if i == turn {
				testkit.Put(t, l, "c", "1")
				testkit.WaitForRecoveryPoint(t, l, rollAndPut(t, l, "d"))
			}
			if data, err := os.ReadFile(filepath.Join(l.Dir(), e.Name())); err == nil {
				testkit.WriteFile(t, filepath.Join(copied, e.Name()), data)
			}
		}

		c, err := seglog.Open(copied, seglog.Options{})
		if err != nil {
			refused++
			require.ErrorContains(t, err, "logtool backup")
			_, err = seglog.Repair(t.Context(), copied, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
			c, err = seglog.Open(copied, seglog.Options{})
		}
		require.NoError(t, err)
		got := testkit.Contents(t, c)
		require.GreaterOrEqual(t, len(got), 2)
		require.Equal(t, testkit.Contents(t, l)[:len(got)], got)
		testkit.CloseLog(t, c)
		testkit.CloseLog(t, l)
	}
	require.Positive(t, refused)
}

func rollAndPut(t *testing.T, l *seglog.Log, key string) (base int64) {
	base, err := l.Roll()
	require.NoError(t, err)
	testkit.Put(t, l, key, "1")
	return base
}
