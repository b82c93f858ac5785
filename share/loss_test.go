package share

import (
	"bytes"
	"log/slog"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAShareGroupShowsThatAnOlderCopyWasPutBack(t *testing.T) {
	var logged bytes.Buffer
	w := newWorld(t, fromStart, func(w *world) { w.given.Logger = slog.New(slog.NewTextHandler(&logged, nil)) })
	w.add(2)
	require.NoError(t, w.shut())
	older := t.TempDir()
	require.NoError(t, os.CopyFS(older, os.DirFS(w.path)))
	w.open()
	w.join("a")
	w.add(3)
	w.fetch("a", 5)
	w.ack("a", 0, 4, Accept)
	w.reopen()
	require.NoError(t, w.shut())
	require.NotContains(t, logged.String(), "may have lost records")

	for _, name := range []string{"/jobs-0", "/recovery-point-offset-checkpoint"} { // a kill leaves an old checkpoint
		require.NoError(t, os.RemoveAll(w.path+name))
		require.NoError(t, os.Rename(older+name, w.path+name))
	}
	w.open()
	w.add(4)
	require.Equal(t, []Acquired{{2, 5, 1}}, w.fetch("a", 5))
	require.NoError(t, w.shut())
	require.Regexp(t, "may have lost records.* reached=5 continues_at=2", logged.String())
}
