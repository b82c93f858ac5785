package robustness_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// A power cut can take any of the unsynced batches, and the store may have the first of them. The log then continues
// up to the first batch that neither has. It reports a rewind exactly if it gives up an intact batch after that one.
func TestAnOpenJoinsStoredBatchesAndThoseThatAPowerCutHasLeft(t *testing.T) {
	const batches = 3
	for shipped := range batches + 1 {
		for _, truncated := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d shipped, truncated %v", shipped, truncated), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk, store := logtest.NewDisk(logtest.DiskOptions{}), simstore.New()
					opts := testkit.Small
					opts.FS, opts.Remote.Store, opts.AheadBytes = disk.FS(), store.Client(), -1
					l := testkit.OpenLog(t, "log", opts)
					defer l.Close()
					never := seglog.SyncNever
					add := func(value string, n int) {
						for range n {
							_, err := l.Append([]seglog.Record{{Value: []byte(value)}}, &seglog.AppendOptions{Sync: &never})
							require.NoError(t, err)
						}
					}
					if truncated { // the stored batches would fit, but are no longer part of the log
						add("old", shipped)
					} else {
						add("new", shipped)
					}
					require.NoError(t, l.Ship(t.Context()))
					synctest.Wait()
					store, usable := store.Clone(), shipped
					if truncated {
						require.NoError(t, l.TruncateTo(0))
						usable = 0
					}
					add("new", batches-usable)
					require.Zero(t, l.Offsets().Durable)
					synctest.Wait()

					for mask := range 1 << batches {
						kept := make([]bool, batches)
						for i := range kept {
							kept[i] = mask>>i&1 == 1
						}
						requireJoined(t, disk.Kill(), store, kept, usable)
					}
				})
			})
		}
	}
}

// requireJoined zeroes the batches that are not kept, and opens the log. All batches have one record and the same
// size. The store has the first `usable` of them.
func requireJoined(t *testing.T, disk *logtest.Disk, store *simstore.Store, kept []bool, usable int) {
	path, what := "log/"+layout.LogName(0), fmt.Sprint("kept ", kept)
	data, err := disk.ReadFile(path)
	require.NoError(t, err)
	size := len(data) / len(kept)
	for i := range kept {
		if !kept[i] {
			clear(data[i*size : (i+1)*size])
		}
	}
	require.NoError(t, disk.WriteFile(path, data))
	connect := func(o *seglog.Options) { o.Remote.Store = store.Clone().Client() }
	testkit.RequireVerifyAgrees(t, disk, "log", what, connect)

	end := usable
	for end < len(kept) && kept[end] {
		end++
	}
	opts := testkit.Small
	opts.FS = disk.FS()
	connect(&opts)
	l := testkit.OpenLog(t, "log", opts)
	defer l.Close()
	require.EqualValues(t, end, l.Offsets().End, what)
	require.Equal(t, slices.Contains(kept[end:], true), testkit.Stats(t, l).Recovery.Rewound, what)
	records := testkit.ReadAll(t, l, 0)
	require.Len(t, records, end, what)
	for _, r := range records {
		require.Equal(t, "new", string(r.Value), what)
	}
}
