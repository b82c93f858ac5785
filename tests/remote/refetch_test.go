package remote_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
)

// filesOf returns the paths of the files of a partition whose names contain a text.
func (w *world) filesOf(partition, text string) (paths []string) {
	entries, err := w.disk.FS().ReadDir("data/" + partition)
	require.NoError(w, err)
	for _, e := range entries {
		if strings.Contains(e.Name(), text) {
			paths = append(paths, "data/"+partition+"/"+e.Name())
		}
	}
	return paths
}

// edit changes a file but keeps its modification time, as a failing disk does.
func (w *world) edit(path string, change func(f vfs.File, size int64) error) {
	f, err := w.disk.FS().OpenFile(path, os.O_RDWR, 0)
	require.NoError(w, err)
	info, err := f.Stat()
	require.NoError(w, err)
	require.NoError(w, errors.Join(change(f, info.Size()), f.Sync(), f.Close(), w.disk.FS().SetModTime(path, info.ModTime())))
}

func damageEnd(f vfs.File, size int64) error {
	_, err := f.WriteAt([]byte("xx"), size-5)
	return err
}

// withTieredAndPlain is like withOffloadedTopic, and also has several segments in plain-0, which is not
// tiered.
func withTieredAndPlain(t *testing.T) (*world, view) {
	w, _ := withOffloadedTopic(t)
	require.NoError(t, w.open())
	w.write(w.log("plain", 0), 60)
	want := viewOf(t, w.Dir)
	require.NoError(t, w.Close())
	return w, want
}

var losses = map[string]func(w *world, partition string, segments []string){
	"first segment":  func(w *world, p string, s []string) { w.removeSegment(p, s[0]) },
	"second segment": func(w *world, p string, s []string) { w.removeSegment(p, s[1]) },
	"last segment":   func(w *world, p string, s []string) { w.removeSegment(p, s[len(s)-1]) },
	"one .log file":  func(w *world, _ string, s []string) { w.remove(s[1]) },
	"all segments":   func(w *world, p string, _ []string) { w.remove(w.filesOf(p, "00000")...) },
	"end of a segment": func(w *world, _ string, s []string) {
		w.edit(s[1], func(f vfs.File, size int64) error { return f.Truncate(size / 2) })
	},
	"end of the log": func(w *world, _ string, s []string) {
		w.edit(s[len(s)-1], func(f vfs.File, size int64) error { return f.Truncate(size / 2) })
	},
	"list of tiered segments": func(w *world, p string, _ []string) { w.remove(w.filesOf(p, "seglog.tiers")...) },
	"topic id":                func(w *world, p string, _ []string) { w.remove(w.filesOf(p, "partition.metadata")...) },
	"list and marker": func(w *world, p string, _ []string) {
		w.remove(append(w.filesOf(p, "seglog.tiers"), w.filesOf(p, "needs-remote-store")...)...)
	},
	"state and first segment": func(w *world, p string, s []string) {
		w.remove(w.filesOf(p, "seglog.state")...)
		w.removeSegment(p, s[0])
	},
}

func (w *world) removeSegment(partition, path string) {
	w.remove(w.filesOf(partition, path[len(path)-24:len(path)-4])...)
}

func (w *world) lose(loss string) {
	for _, p := range []string{"cold-0", "plain-0"} {
		losses[loss](w, p, w.filesOf(p, ".log"))
	}
}

func TestAnOpenFetchesLostFiles(t *testing.T) {
	effort.Slow(t)
	for name := range losses {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, want := withTieredAndPlain(t)
				w.lose(name)
				require.NoError(t, w.open())
				require.Equal(t, want, viewOf(t, w.Dir))
				require.NotContains(t, w.problems(), "missing_segment")
				w.ship()
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			})
		})
	}
}

// requireOffline checks that the first partition of a topic does not open, because it has lost the offsets r.
func (w *world) requireOffline(topic string, r seglog.OffsetRange) {
	_, err := w.Partition(topic, 0)
	require.ErrorIs(w, err, seglog.ErrCorrupt)
	require.ErrorContains(w, err, r.String()+" are missing")
	require.ErrorContains(w, err, "logtool repair "+filepath.Join("data", topic+"-0")+" --yes")
}

func TestAGapThatTheStoreCannotFillIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withTieredAndPlain(t)
		l, err := seglog.Open("data/plain-0", seglog.Options{FS: w.disk.FS(), RetentionTime: -1})
		require.NoError(t, err)
		shipped := l.Offsets().End
		for range 2 {
			_, err = l.Append(make([]seglog.Record, 3), nil)
			require.NoError(t, err)
			testkit.Roll(t, l)
		}
		require.NoError(t, l.Close())
		segments := w.filesOf("plain-0", ".log")
		for _, s := range segments[:len(segments)-2] {
			w.removeSegment("plain-0", s)
		}

		for range 2 { // the second open fetches nothing
			require.NoError(t, w.open())
			w.requireOffline("plain", seglog.OffsetRange{First: shipped, Next: shipped + 3})
			require.NoError(t, w.Close())
		}

		require.NoError(t, w.open())
		_, err = w.Repair(t.Context(), "plain", 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.NoError(t, w.open())
		require.NotContains(t, w.problems(), "missing_segment", "a repair accepts the gap")
		require.Len(t, testkit.ReadAll(t, w.log("plain", 0), 0), int(shipped+3))
	})
}

// Segment 2 is shipped in two entries, and the store loses one of them.
func TestRecordsOfALostEntryAreReportedAsMissing(t *testing.T) {
	for _, lost := range []int64{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			w := started(t, nil)
			l := w.log("plain", 0)
			for offset := range int64(8) {
				_, err := l.Append([]seglog.Record{{Value: fmt.Append(nil, "record ", offset)}}, nil)
				require.NoError(t, err)
				if offset%2 == 1 {
					testkit.Roll(t, l)
				}
				w.ship()
			}
			require.NoError(t, w.Close())
			for key, data := range w.store.Objects() {
				if strings.Contains(string(data), fmt.Sprint("record ", lost)) {
					w.store.Set(key, nil)
				}
			}
			for _, s := range w.filesOf("plain-0", ".log")[:3] {
				w.removeSegment("plain-0", s)
			}

			require.NoError(t, w.open())
			w.requireOffline("plain", seglog.OffsetRange{First: lost, Next: 4})
		})
	}
}

// A power cut after a roll can leave a segment short although a later segment exists.
func TestShortSegmentIsNotRefilledWithTruncatedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		_, err := w.log("plain", 0).Append(make([]seglog.Record, 2), nil)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		l, err := seglog.Open("data/plain-0", seglog.Options{FS: w.disk.FS()})
		require.NoError(t, err)
		require.NoError(t, l.TruncateTo(0))
		w.disk = w.disk.Kill()
		require.NoError(t, l.Close())
		require.NoError(t, w.disk.WriteFile("data/plain-0/00000000000000000005.log", nil))

		require.NoError(t, w.open())
		require.Empty(t, testkit.ReadAll(t, w.log("plain", 0), 0))
	})
}

func TestALossDuringAnOutageIsNotShipped(t *testing.T) {
	effort.Slow(t)
	for name := range losses {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, want := withTieredAndPlain(t)
				w.lose(name)
				w.client.SetFaults(storeDown)
				require.NoError(t, w.open())
				require.NoError(t, w.Load(t.Context(), nil))
				w.client.SetFaults(nil)
				advanceClock(time.Minute)
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
				for _, topic := range []string{"cold", "plain"} {
					_, err := w.Repair(t.Context(), topic, 0, seglog.RepairOptions{Apply: true})
					require.NoError(t, err)
				}
				require.Equal(t, want, viewOf(t, w.Dir))
				w.ship()
				require.NoError(t, w.RemoteStats().Err)
			})
		})
	}
}

func TestRepairFetchesIntactCopiesFromTheStore(t *testing.T) {
	effort.Slow(t)
	for _, when := range []string{"active", "just rolled", "merged", "restarted"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, defaultSizes)
				l := w.log("orders", 0)
				w.write(l, 5)
				w.ship()
				w.write(l, 5)
				w.ship()
				if when != "active" {
					testkit.Roll(t, l)
					w.write(l, 1)
				}
				if when == "merged" {
					advanceClock(time.Hour)
				}
				want := viewOf(t, w.Dir)
				if when == "restarted" {
					require.NoError(t, w.Close())
				}
				w.damageFirstBatch(l)
				if when == "restarted" {
					require.NoError(t, w.open())
					w.ship()
				}
				report, err := w.Repair(t.Context(), "orders", 0, seglog.RepairOptions{Apply: true})
				require.NoError(t, err)
				require.Empty(t, report.Removed)
				require.Equal(t, want, viewOf(t, w.Dir))
				w.ship()
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
				require.Empty(t, w.HealthProblems())
			})
		})
	}
}

func TestRecordsRemovedByALocalRepairAreFetchedFromTheStore(t *testing.T) {
	effort.Slow(t)
	for _, segment := range []int{0, 1, -1} {
		t.Run(fmt.Sprint(segment), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, want := withTieredAndPlain(t)
				segments := w.filesOf("plain-0", ".log")
				w.edit(segments[(segment+len(segments))%len(segments)], damageEnd)
				report, err := seglog.Repair(t.Context(), "data/plain-0", seglog.RepairOptions{Apply: true, FS: w.disk.FS()})
				require.NoError(t, err)
				require.Len(t, report.Removed, 1)
				require.NoError(t, w.open())
				w.ship()
				require.Equal(t, want, viewOf(t, w.Dir))
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			})
		})
	}
}

// The history has compactions, truncations and deletions, whose results a fetch must not undo.
func TestAnyLostSegmentOfARandomHistoryIsFetched(t *testing.T) {
	effort.Slow(t)
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed, nil)
				w.tiered = seed%3 == 0
				require.NoError(t, w.open())
				for range 3 {
					for range 15 {
						w.step()
					}
					advanceClock(time.Minute)
					w.ship()
					want := w.view()
					if w.rand.IntN(2) == 0 {
						require.NoError(t, w.Close())
					}
					w.killProcess()
					for _, name := range slices.Sorted(maps.Keys(want)) {
						segments := w.filesOf(name, ".log")
						lost := segments[w.rand.IntN(len(segments))]
						t.Log(lost, segments)
						w.removeSegment(name, lost)
					}
					require.NoError(t, w.open())
					got := w.view()
					for name := range want {
						require.Equal(t, want[name].Start, got[name].Start, name)
						require.Equal(t, want[name].End, got[name].End, name)
						require.Equal(t, len(want[name].Records), len(got[name].Records), name)
					}
					require.Equal(t, want, got)
					w.abortAfterRewinds()
				}
			})
		})
	}
}

// abortAfterRewinds does what a program without a coordinator must do if a log may have lost its end.
func (w *world) abortAfterRewinds() {
	for _, p := range w.Partitions() {
		l := w.log(p.Topic, p.Partition)
		stats, err := l.Stats()
		require.NoError(w, err)
		if !stats.Recovery.Rewound {
			continue
		}
		open, err := l.Transactions()
		require.NoError(w, err)
		for _, txn := range open {
			_, err := l.EndTransaction(seglog.Producer{ID: txn.ProducerID}, seglog.Abort, nil)
			require.NoError(w, err)
		}
	}
}

func TestRecoveryFetchesATornTailThatWasShipped(t *testing.T) {
	last := func(w *world) string { return slices.Max(w.filesOf("orders-0", ".log")) }
	for name, tear := range map[string]func(*world){
		"cut":     func(w *world) { w.edit(last(w), func(f vfs.File, _ int64) error { return f.Truncate(100) }) },
		"damaged": func(w *world) { w.edit(last(w), func(f vfs.File, _ int64) error { return damageEnd(f, 90) }) },
		"power cut": func(w *world) {
			for disk := range w.disk.States(3, w.rand.Uint64()) {
				w.disk = disk
			}
		},
	} {
		for seed := range uint64(4) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed, nil)
				require.NoError(t, w.open())
				l := w.log("orders", 0)
				w.write(l, 40)
				require.NoError(t, l.TruncateTo(30))
				testkit.Roll(t, l)
				for range 4 {
					w.transact(l)
				}
				w.ship()
				want := viewOf(t, w.Dir)
				w.killProcess()
				tear(w)
				require.NoError(t, w.open())
				require.Equal(t, want["orders-0"].End, w.log("orders", 0).Offsets().End, "%s, seed %d", name, seed)
				require.Equal(t, want, viewOf(t, w.Dir))
				w.ship()
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			})
		}
	}
}

func TestAnUnshippedTruncationIsNotUndone(t *testing.T) {
	for _, below := range []int64{0, 1, 10} {
		for segment := 1; segment < 3; segment++ {
			synctest.Test(t, func(t *testing.T) {
				w := started(t, nil)
				l := w.log("orders", 0)
				w.write(l, 80)
				w.ship()
				w.client.SetFaults(storeDown)
				require.NoError(t, l.TruncateTo(testkit.Segments(t, l)[segment].BaseOffset-below))
				want := viewOf(t, w.Dir)
				w.killProcess()
				require.NoError(t, w.open())
				require.Equal(t, want, viewOf(t, w.Dir))
			})
		}
	}
}

func TestAStandaloneLogFetchesLostFiles(t *testing.T) {
	for _, pattern := range []string{"00000000000000000000.", "0000", "."} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1, nil)
			opts := seglog.Options{FS: w.disk.FS(), SegmentBytes: 3000, SegmentIndexBytes: 1024, Remote: seglog.RemoteOptions{Store: w.client}}
			l := testkit.OpenLog(t, "data/orders-0", opts)
			w.write(l, 60)
			want := testkit.ReadAll(t, l, 0)
			require.NoError(t, l.Close())
			w.remove(slices.DeleteFunc(w.filesOf("orders-0", pattern), func(path string) bool { return strings.HasSuffix(path, "seglog.remote") })...)
			l = testkit.OpenLog(t, "data/orders-0", opts)
			require.Equal(t, want, testkit.ReadAll(t, l, 0), pattern)
			require.NoError(t, l.Close())
		})
	}
}

func TestRepairFetchesSegmentsLostWhileTheLogIsOpen(t *testing.T) {
	effort.Slow(t)
	for _, name := range []string{"first segment", "second segment", "last segment", "one .log file", "all segments"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, want := withTieredAndPlain(t)
				require.NoError(t, w.open())
				w.ship()
				w.lose(name)
				w.outliveWindow()
				for _, topic := range []string{"cold", "plain"} {
					require.Equal(t, want[topic+"-0"], restored(t, w.store.Client(), time.Time{})[topic+"-0"])
					_, err := w.Repair(t.Context(), topic, 0, seglog.RepairOptions{Apply: true})
					require.NoError(t, err)
				}
				for _, p := range []string{"cold-0", "plain-0"} {
					require.Equal(t, want[p], viewOf(t, w.Dir)[p])
				}
				w.ship()
				require.NoError(t, w.RemoteStats().Err)
			})
		})
	}
}

// copyPartition copies the files of a closed partition to a new directory.
func (w *world) copyPartition(partition, to string) {
	require.NoError(w, vfs.MakeDirectory(w.disk.FS(), to))
	for _, path := range w.filesOf(partition, "") {
		data, err := vfs.ReadFile(w.disk.FS(), path, 1<<30)
		require.NoError(w, err)
		require.NoError(w, vfs.WriteFileAtomic(w.disk.FS(), to+strings.TrimPrefix(path, "data/"+partition), data))
	}
}

func TestAnOlderCopyOfAPartitionIsCompleted(t *testing.T) {
	for _, added := range []int{1, 60} {
		for _, whileOpen := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				w, _ := withTieredAndPlain(t)
				w.copyPartition("plain-0", "older")
				require.NoError(t, w.open())
				w.write(w.log("plain", 0), added)
				want := viewOf(t, w.Dir)
				require.NoError(t, w.Close())
				w.remove("data/plain-0")
				if whileOpen {
					require.NoError(t, w.open())
				}
				w.move("older", "data/plain-0")
				if !whileOpen {
					require.NoError(t, w.open())
				}
				require.Equal(t, want, viewOf(t, w.Dir))
				w.ship()
				require.Equal(t, want, restored(t, w.store.Client(), time.Time{}))
			})
		}
	}
}

func TestAnOlderCopyIsOfflineUntilTheStoreAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withTieredAndPlain(t)
		w.copyPartition("plain-0", "older")
		require.NoError(t, w.open())
		w.write(w.log("plain", 0), 1)
		want := viewOf(t, w.Dir)["plain-0"]
		require.NoError(t, w.Close())
		w.remove("data/plain-0")
		w.move("older", "data/plain-0")
		w.client.SetFaults(storeDown)
		require.NoError(t, w.open())
		_, err := w.Partition("plain", 0)
		require.ErrorIs(t, err, seglog.ErrRemoteUnavailable)
		w.client.SetFaults(nil)
		advanceClock(time.Minute)
		require.Equal(t, want, viewOf(t, w.Dir)["plain-0"])
		require.Equal(t, want, restored(t, w.store.Client(), time.Time{})["plain-0"])
	})
}

func TestAnOlderCopyThatCannotBeCompletedStaysOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := withOffloadedTopic(t)
		w.copyPartition("cold-0", "older")
		require.NoError(t, w.open())
		w.write(w.log("cold", 0), 100)
		require.NoError(t, w.log("cold", 0).Offload(t.Context()))
		want := viewOf(t, w.Dir)
		require.NoError(t, w.Close())
		w.remove("data/cold-0")
		w.move("older", "data/cold-0")
		for range 2 {
			require.NoError(t, w.open())
			_, err := w.Partition("cold", 0)
			require.ErrorContains(t, err, "older than its copy")
			w.outliveWindow()
			require.Equal(t, seglog.PartitionSetAside, w.Partitions()[0].State)
			require.ErrorContains(t, w.RemoteStats().Err, "older than its copy")
			require.Equal(t, want["cold-0"], restored(t, w.store.Client(), time.Time{})["cold-0"])
			require.NoError(t, w.Close())
		}
		require.NoError(t, w.open())
		w.move("data/cold-0", "older")
		_, err := w.Repair(t.Context(), "cold", 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		require.Equal(t, want["cold-0"], viewOf(t, w.Dir)["cold-0"])
	})
}

func TestTruncationWithoutTheStoreIsNotMistakenForAnOlderCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, before := withTieredAndPlain(t)
		l := testkit.OpenLog(t, "data/plain-0", seglog.Options{FS: w.disk.FS()})
		end := before["plain-0"].End - 5
		require.NoError(t, l.TruncateTo(end))
		require.NoError(t, l.Close())
		require.NoError(t, w.open())
		w.ship()
		require.Equal(t, end, restored(t, w.store.Client(), time.Time{})["plain-0"].End)
	})
}
