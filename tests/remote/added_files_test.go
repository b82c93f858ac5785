package remote_test

import (
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
)

// withAllFeatures returns an open directory that was restored, and has then used every feature that leaves files.
func withAllFeatures(t *testing.T) *world {
	w := started(t, func(o *seglog.DirOptions) {
		o.Journal, o.JournalBytes, o.ReserveBytes, o.Remote.Sync, o.Log.Sync = true, 1<<16, 1<<16, true, seglog.SyncAlways
	})
	serve := func() {
		s, err := server.New(w.Dir, server.Options{Groups: offsetslog.Options{Partitions: 1}})
		require.NoError(t, err)
		require.NoError(t, s.Shutdown(t.Context()))
	}
	serve()
	w.write(w.log("plain", 0), 3)
	require.NoError(t, w.Close())
	w = w.other()
	require.NoError(t, w.takeOver())
	serve()

	cold := w.log("cold", 0)
	require.NoError(t, w.StoreTopicSettings("cold", map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "5000"}))
	w.write(cold, 50)
	require.NoError(t, cold.Offload(t.Context()))
	require.Positive(t, cold.Tiers().OffloadedSegments)
	w.useLocalFeatures()
	return w
}

func (w *world) useLocalFeatures() {
	t := w.T
	plain := w.log("plain", 0)
	w.write(plain, 30)
	producer := &testkit.Producer{T: t, Log: plain, ID: 7, Txn: true}
	producer.Send(1)
	producer.Send(1)
	producer.End(seglog.Abort)
	require.NoError(t, plain.DeleteBefore(2))
	_, _, err := plain.LatestByKey(t.Context(), []byte("1"))
	require.NoError(t, err)
	_, err = w.log("replica", 0).AppendReplicated(testkit.PlainBatch(t, 0, 0), nil)
	require.NoError(t, err)
	w.write(w.log("deleted", 0), 1)
	require.NoError(t, w.DeletePartition("deleted", 0))
	require.NoError(t, w.Maintain(t.Context()))
}

// withoutAStore is like withAllFeatures, for a directory that has neither a store nor a server.
func withoutAStore(t *testing.T) *world {
	w := started(t, func(o *seglog.DirOptions) {
		o.Remote = seglog.RemoteOptions{}
		o.ReserveBytes = 1 << 16
	})
	require.NoError(t, w.StoreTopicSettings("plain", map[string]string{"retention.ms": "-1"}))
	w.useLocalFeatures()
	return w
}

// addedFiles returns the paths of each kind of file. It fails the test for a file that is neither
// Kafka's nor in layout.AddedFiles.
func (w *world) addedFiles(dir string, where int, found map[layout.Added][]string) map[layout.Added][]string {
	entries, err := w.disk.FS().ReadDir(dir)
	require.NoError(w, err)
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if i := slices.IndexFunc(layout.AddedFiles, func(a layout.Added) bool { return a.Matches(e.Name(), where) }); i >= 0 {
			found[layout.AddedFiles[i]] = append(found[layout.AddedFiles[i]], name)
		} else if _, err := layout.ParseDir(e.Name()); err == nil && e.IsDir() {
			w.addedFiles(name, layout.InLog, found)
		} else if _, parsed := layout.ParseFile(e.Name()); !parsed || strings.HasPrefix(e.Name(), "seglog") {
			w.Errorf("layout.AddedFiles lacks %s", name)
		}
	}
	return found
}

// repairAlone adds garbage to the end of a closed log, and repairs the log without its Dir.
func (w *world) repairAlone(dir string) {
	segments := w.filesOf(path.Base(dir), ".log")
	name := path.Join(dir, path.Base(segments[len(segments)-1]))
	data, err := vfs.ReadFile(w.disk.FS(), name, 1<<20)
	require.NoError(w, err)
	require.NoError(w, vfs.WriteFileAtomic(w.disk.FS(), name, append(data, testkit.Noise(100)...)))
	_, err = seglog.Repair(w.Context(), dir, seglog.RepairOptions{FS: w.disk.FS(), Apply: true})
	require.NoError(w, err)
}

func TestAddedFilesListsEveryFileThatAWorkloadCreates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withAllFeatures(t)
		w.view()
		found := w.addedFiles("data", layout.InDir, map[layout.Added][]string{})
		w.killProcess()
		require.NoError(t, w.open())
		w.view()
		require.NoError(t, w.Close())
		require.GreaterOrEqual(t, len(w.addedFiles("data", layout.InDir, found)), 15)
	})
}

func TestRemovingAnyAddedFileIsHarmlessOrReported(t *testing.T) {
	effort.Slow(t)
	t.Run("shipping", func(t *testing.T) { removeEachAddedFile(t, withAllFeatures, 15) })
	t.Run("embedded", func(t *testing.T) { removeEachAddedFile(t, withoutAStore, 10) })
}

func removeEachAddedFile(t *testing.T, workload func(*testing.T) *world, kinds int) {
	// seglog removes these markers after processing them, so their absence does not indicate a loss.
	markers := []string{layout.SyncedName, layout.RewoundName, layout.RestoringName, "seglog.deleted-partitions"}
	var left map[layout.Added][]string // what the workload leaves after a clean stop and a repair
	synctest.Test(t, func(t *testing.T) {
		w := workload(t)
		w.view()
		require.NoError(t, w.Close())
		w.repairAlone("data/plain-0")
		left = w.addedFiles("data", layout.InDir, map[layout.Added][]string{})
	})
	maps.DeleteFunc(left, func(kind layout.Added, _ []string) bool { return slices.Contains(markers, kind.Pattern) })
	require.GreaterOrEqual(t, len(left), kinds)
	for kind := range left {
		t.Run(kind.Pattern, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := workload(t)
				want := w.view()
				settings := w.TopicProperties("plain")
				require.NoError(t, w.Close())
				if kind.Pattern == layout.LockFileName || kind.Owner == "repair" {
					w.repairAlone("data/plain-0")
				}
				paths := w.addedFiles("data", layout.InDir, map[layout.Added][]string{})[kind]
				require.NotEmpty(t, paths)
				w.remove(paths...)
				err := w.open()
				if err == nil {
					require.NoError(t, w.Load(t.Context(), func(p seglog.LoadProgress) { err = errors.Join(err, p.Err) }))
				}
				if !kind.Removable && (err != nil || len(w.HealthProblems()) > 0) {
					return // refused or reported
				}
				require.NoError(t, err)
				require.Equal(t, want, w.view())
				require.Equal(t, settings, w.TopicProperties("plain"))
				require.Empty(t, w.HealthProblems())
				require.NoError(t, w.Close())
				if w.Options().Remote.Store != nil {
					require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
				}
				if !kind.Removable {
					require.NotEmpty(t, w.addedFiles("data", layout.InDir, map[layout.Added][]string{})[kind], "neither fetched nor rebuilt")
				}
			})
		})
	}
}
