package dir_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestOpenDirWarnsAboutAMissingPartitionDirectory(t *testing.T) {
	path := t.TempDir()
	d := testkit.OpenDir(t, path, testkit.Manual)
	for n := range int32(4) {
		testkit.Put(t, testkit.Create(t, d, "orders", n), "key", "value")
	}
	require.NoError(t, d.DeletePartition("orders", 3))
	require.NoError(t, d.Close())
	require.NoError(t, os.RemoveAll(filepath.Join(path, "orders-1")))
	// This is what a crash during a deletion leaves.
	require.NoError(t, os.Rename(filepath.Join(path, "orders-2"), filepath.Join(path, "orders-2."+strings.Repeat("0", 32)+"-delete")))

	var text bytes.Buffer
	opts := testkit.Manual
	opts.Logger = slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelWarn}))
	testkit.OpenDir(t, path, opts)
	require.Regexp(t, `^.*directory of a partition is missing.* topic=orders partition=1 checkpointed_offset=1\n$`, text.String())
}

func TestARepairContinuesALostPartitionAtItsEndAfterAnyNumberOfStarts(t *testing.T) {
	for _, open := range []bool{false, true} {
		path := t.TempDir()
		d := testkit.OpenDir(t, path, testkit.Manual)
		for n := range int32(2) {
			testkit.AppendEach(t, testkit.Create(t, d, "orders", n), testkit.Recent(5)...)
		}
		require.NoError(t, d.Close())
		require.NoError(t, os.RemoveAll(filepath.Join(path, "orders-1")))
		for range 2 {
			d = testkit.OpenDir(t, path, testkit.Manual)
			testkit.Put(t, testkit.Partition(t, d, "orders", 0), "key", "value")
			require.NoError(t, d.Close())
		}
		if !open {
			_, err := seglog.Repair(t.Context(), filepath.Join(path, "orders-1"), seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
		}
		d = testkit.OpenDir(t, path, testkit.Manual)
		if open {
			_, err := d.Repair(t.Context(), "orders", 1, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
		}
		require.EqualValues(t, 5, testkit.Partition(t, d, "orders", 1).Offsets().End)
	}
}
