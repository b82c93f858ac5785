package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/remote"
)

func removeSegments(t *testing.T, partition string, bases ...int64) {
	for _, base := range bases {
		require.NoError(t, os.Remove(testkit.SegmentFile(partition, base, ".log")))
	}
}

func TestABackupKeepsTheLossOfSegments(t *testing.T) {
	for name, bases := range map[string][]int64{"first": {0}, "middle": {2}, "last": {4}, "first and last": {0, 4}, "all": {0, 2, 4}} {
		t.Run(name, func(t *testing.T) {
			data, path := twoTopics(t), t.TempDir()
			url, left := urlOfStore(t, path), strings.Repeat("v\n", 6-2*len(bases))
			removeSegments(t, filepath.Join(data, "orders-1"), bases...)
			restored, takenOver := filepath.Join(t.TempDir(), "restored"), t.TempDir()
			for _, args := range [][]string{{"backup", data, url}, {"backup", data, url}, {"verify", url}, {"restore", url, restored}, {"verify", restored}} {
				got := run(t, args...)
				require.Equal(t, 3, got.status, "%v: %s", args, got.stderr)
				require.Contains(t, got.stdout+got.stderr, "orders-1", args)
			}
			for _, dir := range []string{url, restored} {
				got := run(t, "cat", dir+"/orders-1")
				require.Equal(t, 3, got.status, dir)
				require.Equal(t, left, got.stdout, dir)
				require.Equal(t, strings.Repeat("v\n", 6), succeeds(t, "cat", dir+"/orders-0"))
			}
			succeeds(t, "restore", url, filepath.Join(t.TempDir(), "sound"), "--topic", "sound")

			// The store has the same gap, which must not count as an explanation.
			clone := t.TempDir()
			require.NoError(t, os.CopyFS(clone, os.DirFS(path)))
			store, err := remote.NewDirectory(clone, nil)
			require.NoError(t, err)
			point, err := seglog.TakeOver(t.Context(), store, takenOver, seglog.RestoreFromOptions{})
			require.NoError(t, err)
			require.Equal(t, []string{"orders-1"}, point.Incomplete)
			for range 2 {
				d, err := seglog.OpenDir(takenOver, seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}})
				require.NoError(t, err)
				_, err = d.Partition("orders", 1)
				require.ErrorIs(t, err, seglog.ErrCorrupt)
				_ = d.Close() // it may report the loss
			}

			for _, dir := range []string{restored, data} {
				partition := filepath.Join(dir, "orders-1")
				require.Equal(t, 3, appendStdin(t, "more", partition).status)
				run(t, "repair", partition, "--yes") // the status is 3 if no record is left
				require.Contains(t, appendStdin(t, "more", partition).stdout, "[6, 7)")
				succeeds(t, "verify", dir)
			}
			succeeds(t, "backup", data, url)
			succeeds(t, "verify", url)
			again := filepath.Join(t.TempDir(), "again")
			succeeds(t, "restore", url, again)
			require.Equal(t, left+"more\n", succeeds(t, "cat", filepath.Join(again, "orders-1")))
		})
	}
}

func TestABackupKeepsALossAtTheEndAfterACrash(t *testing.T) {
	running := twoTopics(t)
	opts := seglog.DirOptions{ManualMaintenance: true, TransientSettings: true, Log: seglog.Options{Sync: seglog.SyncNever}}
	d := testkit.OpenDir(t, running, opts)
	testkit.Roll(t, testkit.Partition(t, d, "orders", 1))
	require.NoError(t, d.Close())
	d = testkit.OpenDir(t, running, opts)
	testkit.Put(t, testkit.Partition(t, d, "orders", 1), "k", "v")
	for _, bases := range [][]int64{{6}, {0, 2, 4, 6}} {
		data := filepath.Join(t.TempDir(), "data")
		require.NoError(t, os.CopyFS(data, os.DirFS(running))) // as after a crash
		removeSegments(t, filepath.Join(data, "orders-1"), bases...)
		requireLossIsKept(t, data, "orders-1")
	}
}

func TestABackupKeepsTheLossesOfABroker(t *testing.T) {
	for _, name := range []string{"middle-segment-lost", "last-segment-lost-after-clean-stop"} {
		data := filepath.Join(t.TempDir(), "data")
		require.NoError(t, brokerdir.Unpack(name, data))
		requireLossIsKept(t, data, "events-0")
	}
}

// requireLossIsKept backs a directory up and restores it. Each step must report the partition.
func requireLossIsKept(t *testing.T, data, partition string) {
	url, restored := urlOfStore(t, t.TempDir()), filepath.Join(t.TempDir(), "restored")
	for _, args := range [][]string{{"verify", data}, {"backup", data, url}, {"verify", url}, {"restore", url, restored}, {"verify", restored}} {
		got := run(t, args...)
		require.Equal(t, 3, got.status, "%v: %s", args, got.stderr)
		require.Contains(t, got.stdout+got.stderr, partition, args)
	}
}

func TestKeptSegmentsHideOnlyTheLossesThatTheyFill(t *testing.T) {
	for _, c := range []struct {
		before, after   []int64
		status, records int
	}{{nil, []int64{0}, 0, 6}, {nil, []int64{0, 2, 4}, 0, 6}, {[]int64{2}, []int64{0}, 3, 4}, {[]int64{0}, []int64{2}, 3, 4}} {
		data, url, restored := twoTopics(t), urlOfStore(t, t.TempDir()), filepath.Join(t.TempDir(), "restored")
		removeSegments(t, filepath.Join(data, "orders-1"), c.before...)
		run(t, "backup", data, url)
		removeSegments(t, filepath.Join(data, "orders-1"), c.after...)
		require.Equal(t, 3, run(t, "backup", data, url).status, c)
		require.Equal(t, c.status, run(t, "restore", url, restored).status, c)
		got := run(t, "cat", filepath.Join(restored, "orders-1"))
		require.Equal(t, c.status, got.status, c)
		require.Equal(t, strings.Repeat("v\n", c.records), got.stdout, c)
	}
}

func TestAppendCreatesNoLogWithTheNameOfALostTopic(t *testing.T) {
	data := twoTopics(t)
	for _, name := range []string{"orders-0", "orders-1"} {
		require.NoError(t, os.RemoveAll(filepath.Join(data, name)))
	}
	got := appendStdin(t, "more", filepath.Join(data, "orders"), "--create")
	require.Equal(t, 3, got.status, got.stderr)
	require.Contains(t, got.stderr, "partitions are lost")
	require.NoDirExists(t, filepath.Join(data, "orders"))
}

func TestABackupKeepsTheLossOfAPartition(t *testing.T) {
	for _, lost := range [][]string{{"orders-0"}, {"orders-1"}, {"orders-0", "orders-1"}} {
		data := twoTopics(t)
		for _, name := range lost {
			require.NoError(t, os.RemoveAll(filepath.Join(data, name)))
		}
		requireLossIsKept(t, data, lost[0])
	}
}

func TestRepairGivesUpAPartitionThatTheStoreNeverHad(t *testing.T) {
	for _, served := range []bool{false, true} {
		if served && staysLocked(t) {
			return
		}
		data, url, restored := twoTopics(t), urlOfStore(t, t.TempDir()), filepath.Join(t.TempDir(), "restored")
		require.NoError(t, os.RemoveAll(filepath.Join(data, "orders-1")))
		require.Equal(t, 3, run(t, "backup", data, url).status)
		s, partition := startServing(t, restored, "--remote", url, "--restore"), filepath.Join(restored, "orders-1")
		repair := []string{"repair", partition, "--yes"}
		if !served {
			s.stop()
			require.Equal(t, 3, run(t, append(repair, "--remote", urlOfStore(t, t.TempDir()))...).status)
			repair = append(repair, "--remote", url)
		}
		require.Contains(t, succeeds(t, repair...), "all segments on the disk are lost")
		if !served {
			s = startServing(t, restored, "--remote", url)
		}
		appendLines(t, "kafka://"+s.addr+"/orders-1", "new")
		require.Zero(t, s.stop())
		succeeds(t, "verify", url)
		require.Equal(t, "new\n", succeeds(t, "cat", url+"/orders-1"))
	}
}

func TestRepairReportsEachLostPartitionAmongSeveral(t *testing.T) {
	data := twoTopics(t)
	first, second := filepath.Join(data, "orders-0"), filepath.Join(data, "orders-1")
	require.Zero(t, startServing(t, data, "--remote", urlOfStore(t, t.TempDir())).stop())
	for _, lost := range []string{second, first} {
		require.NoError(t, os.RemoveAll(lost))
		for _, flag := range []string{"--yes", "--dry-run"} {
			got := run(t, "repair", first, second, flag)
			require.Equal(t, 3, got.status, got.stderr)
			require.Contains(t, got.stderr, filepath.Base(lost)+": it is absent")
		}
	}
}

func TestBackupAndRestoreReportADamagedSealedSegment(t *testing.T) {
	data, url := programsDirectory(t), urlOfStore(t, t.TempDir())
	testkit.Edit(t, testkit.SegmentFile(filepath.Join(data, "history-0"), 0, ".log"), func(b []byte) []byte { b[70]++; return b })
	for _, args := range [][]string{{"backup", data, url}, {"backup", data, url}, {"restore", url, t.TempDir()}} {
		got := run(t, append(args, "-o", "json")...)
		require.Equal(t, 3, got.status, got.stderr)
		require.Contains(t, got.stdout, `"damaged":["history-0"]`)
	}
	succeeds(t, "restore", url, t.TempDir(), "--topic", "state")
}
