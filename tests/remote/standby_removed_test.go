package remote_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
)

func TestAStandbyFetchesARemovedDirectoryAgain(t *testing.T) {
	for name, remove := range map[string]func(s *member){
		"removed": func(s *member) { require.NoError(s, vfs.RemoveTree(s.disk.FS(), "data")) },
		"moved":   func(s *member) { require.NoError(s, s.disk.FS().Rename("data", "moved")) },
		"emptied slowly": func(s *member) {
			require.NoError(s, vfs.RemoveTree(s.disk.FS(), "data/seglog.restoring"))
			require.NoError(s, s.disk.FS().Remove("data/seglog.remote"))
			advanceClock(timeout / 2)
			require.ErrorIs(s, s.statusErr(), seglog.ErrMoved)
			require.NoError(s, vfs.RemoveTree(s.disk.FS(), "data"))
			require.NoError(s, s.disk.FS().MkdirAll("data", 0o755))
		},
		"only the marker": func(s *member) { require.NoError(s, vfs.RemoveTree(s.disk.FS(), "data/seglog.restoring")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := firstWriter(t, 1)
				s := w.standby()
				remove(s)
				w.write(w.log("plain", 0), 5)
				w.ship()
				advanceClock(2 * timeout)
				require.NoError(t, s.statusErr())
				require.Contains(t, s.files("data"), "seglog.restoring")
				want := w.view()
				w.stop()
				advanceClock(poll)
				require.True(t, s.isWriter(), "%v", s.err)
				require.Equal(t, want, s.view())
			})
		})
	}
}

func TestAStandbyExitsIfOtherLogsReplaceItsDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segment = "data/plain-0/00000000000000000000.log"
		s := firstWriter(t, 1).standby()
		require.NoError(t, vfs.RemoveTree(s.disk.FS(), "data"))
		require.NoError(t, s.disk.FS().MkdirAll("data/plain-0", 0o755))
		require.NoError(t, s.disk.WriteFile(segment, []byte("other records")))
		advanceClock(2 * timeout)
		require.False(t, s.isWriter())
		require.ErrorIs(t, s.err, seglog.ErrMoved)
		require.Equal(t, "other records", string(s.read(segment)))
	})
}
