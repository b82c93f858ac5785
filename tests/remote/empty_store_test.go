package remote_test

import (
	"bytes"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
)

func TestTakeOverWarnsOfAnEmptyStore(t *testing.T) {
	home := t.TempDir()
	require.NoError(t, appendOne(t.Context(), filepath.Join(home, "lost"), filepath.Join(home, "backup"), true))
	for name, empty := range map[string]bool{"backup": false, "mistyped": true} {
		store, err := remote.NewDirectory(filepath.Join(home, name), nil)
		require.NoError(t, err)
		var log bytes.Buffer
		restored, err := seglog.TakeOver(t.Context(), store, t.TempDir(), seglog.RestoreFromOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.Equal(t, empty, restored == nil)
		if empty {
			require.Regexp(t, `level=WARN msg="the store is empty.* store=\S+mistyped`, log.String())
		} else {
			require.Empty(t, log.String())
		}
	}
	require.ErrorContains(t, appendOne(t.Context(), t.TempDir(), filepath.Join(home, "other"), false), "has nothing to restore")
}
