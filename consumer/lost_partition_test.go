package consumer

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
)

func TestNoReaderOfATopicSkipsALostPartition(t *testing.T) {
	for _, lost := range [][]string{{"t-0"}, {"t-1"}, {"t-0", "t-1"}} {
		path := t.TempDir()
		dir := testkit.OpenDir(t, path, seglog.AppDirOptions())
		for n := range int32(2) {
			testkit.Put(t, testkit.Create(t, dir, "t", n), "k", "v")
		}
		require.NoError(t, dir.Close())
		for _, name := range lost {
			require.NoError(t, os.RemoveAll(filepath.Join(path, name)))
		}
		dir = testkit.OpenDir(t, path, seglog.AppDirOptions())
		store, err := offsetslog.Open(dir, offsetslog.AppOptions())
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)

		c, err := New(dir, AppOptions("readers", store))
		require.NoError(t, err)
		require.NoError(t, c.Subscribe("t"))
		for err == nil {
			_, err = c.Poll(ctx)
		}
		require.ErrorIs(t, err, partitionlist.ErrLost, lost)
		require.NoError(t, c.Close())

		err = Queue{Topic: "t", Group: "workers"}.Run(ctx, dir, store, func(context.Context, Job) error { return nil })
		require.ErrorIs(t, err, partitionlist.ErrLost, lost)
		cancel()
		require.NoError(t, store.Close())
	}
}
