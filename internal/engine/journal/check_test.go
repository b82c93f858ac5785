package journal

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

func TestNoCommitSucceedsAfterItsSegmentWasDeleted(t *testing.T) {
	root := t.TempDir()
	j := New(vfs.OS, root, 1<<20, false, slog.Default(), func(err error) { t.Error(err) })
	var deleted [4]atomic.Bool
	var streams []*Stream
	for i := range deleted {
		dir := filepath.Join(root, fmt.Sprint("events-", i))
		require.NoError(t, os.Mkdir(dir, 0o755))
		for _, name := range []string{layout.UntouchedName, layout.LogName(0)} {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o644))
		}
		s := j.Stream(dir, func() error { return nil }, func() error {
			if deleted[i].Load() {
				return fs.ErrNotExist
			}
			return nil
		})
		s.Follow(0, func() error { return nil })
		streams = append(streams, s)
	}
	var synced atomic.Int64
	for offset := range int64(40) {
		for i, s := range streams {
			deleted[i].Store(offset >= int64(10+5*i))
			s.Add(Write{Position: offset, Bytes: []byte{1}, From: offset, To: offset + 1})
		}
		if offset%2 == 0 {
			streams[0].Commit(&synced, offset+1)
			j.background.Wait() // the check beside the sync has ended
		}
		for i, s := range streams {
			require.Equal(t, !deleted[i].Load(), s.Commit(&synced, offset+1), "log %d, offset %d", i, offset)
		}
	}
	require.NoError(t, j.Close())
}
