package remote_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
)

// withOffloadedTopic returns a closed directory in which most records of cold-0 are only in the store.
func withOffloadedTopic(t *testing.T) (*world, view) {
	w := started(t, nil)
	w.write(w.log("other", 0), 3)
	l := w.log("cold", 0)
	require.NoError(t, w.StoreTopicSettings("cold", map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "5000"}))
	w.write(l, 100)
	require.NoError(t, l.Offload(t.Context()))
	require.Positive(t, l.Tiers().OffloadedSegments)
	want := viewOf(t, w.Dir)
	require.NoError(t, w.Close())
	return w, want
}

func (w *world) move(from, to string) { require.NoError(w, w.disk.FS().Rename(from, to)) }

func (w *world) remove(paths ...string) {
	for _, path := range paths {
		if w.disk.FS().Remove(path) != nil {
			require.NoError(w, vfs.RemoveTree(w.disk.FS(), path))
		}
	}
}

// outliveWindow ships other-0 until the clean-up has removed all points that exist now.
func (w *world) outliveWindow() {
	for range 12 {
		w.write(w.log("other", 0), 1)
		advanceClock(window / 4)
	}
}

func (w *world) problems() string { return fmt.Sprint(w.HealthProblems()) }

func TestAbsentPartitionKeepsItsCopyInTheStore(t *testing.T) {
	effort.Slow(t)
	for name, change := range map[string]func(*world){
		"moved away":        func(*world) {},
		"empty mount point": func(w *world) { require.NoError(w, vfs.MakeDirectory(w.disk.FS(), "data/cold-0")) },
		"no partition list": func(w *world) { w.remove("data/seglog.partitions") },
		"store down":        func(w *world) { w.client.SetFaults(storeDown) },
		"no partition list, store down": func(w *world) {
			w.remove("data/seglog.partitions")
			w.client.SetFaults(storeDown)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, want := withOffloadedTopic(t)
				w.move("data/cold-0", "unmounted")
				change(w)
				for range 2 {
					require.NoError(t, w.open())
					w.client.SetFaults(nil)
					_, err := w.EnsurePartition("cold", 0)
					require.ErrorContains(t, err, "was not deleted")
					require.Equal(t, "KAFKA_STORAGE_ERROR", seglog.KafkaErrorOf(err).Name)
					w.outliveWindow()
					require.Equal(t, want["cold-0"], restored(t, w.store.Client(), time.Time{})["cold-0"])
					require.ErrorContains(t, w.RemoteStats().Err, "cold-0 is not shipped")
					require.Equal(t, seglog.PartitionSetAside, w.Partitions()[0].State)
					if name != "empty mount point" {
						require.Contains(t, w.problems(), "topic=cold, partition=0")
					}
					require.NoError(t, w.Close())
				}

				require.NoError(t, w.open())
				w.remove("data/cold-0")
				w.move("unmounted", "data/cold-0")
				require.Equal(t, want["cold-0"], viewOf(t, w.Dir)["cold-0"])
				w.write(w.log("cold", 0), 5)
				w.ship()
				require.NoError(t, w.RemoteStats().Err)
				require.Empty(t, w.HealthProblems())
				require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
			})
		})
	}
}

func TestTheJournalIsKeptForAnEmptyMountPoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withOffloadedTopic(t)
		w.change = func(o *seglog.DirOptions) { o.Journal, o.Log.Sync, o.Log.SegmentBytes = true, seglog.SyncAlways, 1<<20 }
		require.NoError(t, w.open())
		w.write(w.log("cold", 0), 5)
		want := viewOf(t, w.Dir)
		w.killProcess()
		for disk := range w.disk.States(1, 1) {
			w.disk = disk
		}
		w.move("data/cold-0", "unmounted")
		require.NoError(t, vfs.MakeDirectory(w.disk.FS(), "data/cold-0"))
		require.NoError(t, w.open())
		require.Contains(t, w.problems(), "the journal is kept")
		require.NoError(t, w.Close())

		w.remove("data/cold-0")
		w.move("unmounted", "data/cold-0")
		require.NoError(t, w.open())
		require.Equal(t, want, viewOf(t, w.Dir))
	})
}

func TestARepairFetchesAnAbsentPartition(t *testing.T) {
	effort.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		w, want := withOffloadedTopic(t)
		w.remove("data/cold-0")
		require.NoError(t, w.open())
		for _, apply := range []bool{false, true} {
			report, err := w.Repair(t.Context(), "cold", 0, seglog.RepairOptions{Apply: apply})
			require.NoError(t, err)
			require.NotEmpty(t, report.Downloaded)
			_, err = w.Partition("cold", 0)
			require.Equal(t, apply, err == nil, "%v", err)
		}
		require.Equal(t, want, viewOf(t, w.Dir))
		require.Empty(t, w.HealthProblems())
	})
}

func TestARecordedDeletionReachesTheStore(t *testing.T) {
	deleteCold := func(w *world) {
		require.NoError(w, w.open())
		require.NoError(w, w.DeletePartition("cold", 0))
		require.NoError(w, w.Maintain(w.Context())) // removes the renamed directory
	}
	for name, remove := range map[string]func(*world){
		"during an outage, before a kill": func(w *world) {
			w.client.SetFaults(storeDown)
			deleteCold(w)
			w.killProcess()
		},
		"without shipping": func(w *world) {
			w.change = func(o *seglog.DirOptions) { o.Remote.NoShipping = true }
			deleteCold(w)
			require.NoError(w, w.Close())
			w.change = nil
		},
		"of an absent partition": func(w *world) {
			w.remove("data/cold-0")
			deleteCold(w)
			require.Empty(w, w.HealthProblems())
			require.NoError(w, w.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _ := withOffloadedTopic(t)
				remove(w)
				require.NoError(t, w.open())
				w.outliveWindow()
				require.Equal(t, []string{"other"}, w.Topics())
				require.NotContains(t, restored(t, w.store.Client(), time.Time{}), "cold-0")
				objects, _ := storeBytes(w.store, "segments/cold")
				require.Zero(t, objects)
			})
		})
	}
}

func TestRecreatedPartitionFetchesNoRecordsOfTheDeletedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, func(o *seglog.DirOptions) { o.Remote.Interval = time.Hour })
		w.write(testkit.Create(t, w.Dir, "orders", 0), 60)
		w.ship()
		w.client.SetFaults(storeDown)
		require.NoError(t, w.DeletePartition("orders", 0))
		testkit.Plain(t, testkit.Create(t, w.Dir, "orders", 0), 1)
		want := viewOf(t, w.Dir)
		w.killProcess()
		require.NoError(t, w.open())
		require.EqualValues(t, 1, want["orders-0"].End)
		require.Equal(t, want, viewOf(t, w.Dir))
		w.ship()
		require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
	})
}

func TestPartitionOfADeletedTopicIsRejectedByTheRecreatedTopic(t *testing.T) {
	for _, ships := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, func(o *seglog.DirOptions) {
				if !ships {
					o.Remote = seglog.RemoteOptions{}
				}
			})
			w.write(w.log("orders", 0), 3)
			require.NoError(t, w.DeletePartition("orders", 0))
			w.move("data/"+w.Leftovers()[0].Name, "deleted")
			advanceClock(time.Second) // for another topic id
			w.write(w.log("orders", 0), 5)
			want := viewOf(t, w.Dir)
			require.NoError(t, w.Close())

			w.move("data/orders-0", "current")
			w.move("deleted", "data/orders-0")
			require.NoError(t, w.open())
			_, err := w.Partition("orders", 0)
			require.ErrorContains(t, err, "belongs to another topic")
			require.Equal(t, "KAFKA_STORAGE_ERROR", seglog.KafkaErrorOf(err).Name)
			require.Equal(t, want["orders-0"].TopicID, w.Incarnation("orders", 0).TopicID)
			require.NoError(t, w.Close())
			if ships {
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			}

			w.remove("data/orders-0")
			w.move("current", "data/orders-0")
			require.NoError(t, w.open())
			require.Equal(t, want, viewOf(t, w.Dir))
		})
	}
}

func TestAbsentSettingsAreFetched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, want := withOffloadedTopic(t)
		w.remove("data/seglog.topics")
		w.client.SetFaults(storeDown)
		require.ErrorContains(t, w.open(), "seglog.topics is absent")
		w.client.SetFaults(nil)
		require.NoError(t, w.open())
		require.Equal(t, want, viewOf(t, w.Dir))
	})
}

func TestPartitionDeletedWhileAbsentStaysOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withOffloadedTopic(t)
		w.move("data/cold-0", "unmounted")
		require.NoError(t, w.open())
		require.NoError(t, w.DeletePartition("cold", 0))
		w.ship()
		require.NoError(t, w.Close())
		require.NoError(t, w.open())
		require.Equal(t, []string{"other"}, w.Topics())
		require.NoError(t, w.Close())

		w.move("unmounted", "data/cold-0")
		segments := w.filesOf("cold-0", ".log")
		for range 2 {
			require.NoError(t, w.open())
			_, err := w.Partition("cold", 0)
			require.ErrorContains(t, err, "was deleted while its directory was absent")
			w.outliveWindow()
			require.Equal(t, segments, w.filesOf("cold-0", ".log"))
			require.NoError(t, w.Close())
		}

		require.NoError(t, w.open())
		require.NoError(t, w.DeletePartition("cold", 0))
		w.write(w.log("cold", 0), 3)
		w.ship()
		require.NoError(t, w.RemoteStats().Err)
		require.Equal(t, viewOf(t, w.Dir), restored(t, w.store.Client(), time.Time{}))
	})
}
