package offsetslog

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/files/deletions"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// runAt opens the directory with a fake clock, set to `clock` after the start of the year 2000.
func runAt(t *testing.T, clock time.Duration, path string, do func(*seglog.Dir)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(clock) // sets the test's own clock
		dir, err := seglog.OpenDir(path, Configure(seglog.DirOptions{ManualMaintenance: true}))
		require.NoError(t, err)
		defer func() { require.NoError(t, dir.Close()) }()
		do(dir)
	})
}

func withStore(t *testing.T, dir *seglog.Dir, do func(*harness)) {
	s, err := Open(dir, quiet)
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	do(&harness{t: t, dir: dir, Store: s})
}

// requireOffsets checks the offsets with a read-only store, and then with a writable one, which applies the
// deletions.
func requireOffsets(t *testing.T, dir *seglog.Dir, want map[string]int64) {
	check := func(h *harness) {
		for group, offset := range want {
			require.Equal(t, offset, h.at(group, orders), group)
		}
	}
	looking, err := OpenReadOnly(dir, defaultPartitions, quiet)
	require.NoError(t, err)
	check(&harness{t: t, Store: looking})
	withStore(t, dir, check)
	require.NoFileExists(t, filepath.Join(dir.Path(), deletions.FileName))
	withStore(t, dir, check)
}

// commitAsBroker commits like a Kafka broker, which ignores the list of deleted partitions.
func commitAsBroker(t *testing.T, clock time.Duration, path, group string, offset int64) {
	list := filepath.Join(path, deletions.FileName)
	require.NoError(t, os.Rename(list, list+".hidden"))
	runAt(t, clock, path, func(dir *seglog.Dir) {
		withStore(t, dir, func(h *harness) { h.commit(group, orders, offset) })
	})
	require.NoError(t, os.Rename(list+".hidden", list))
}

func TestDeletedPartitionLosesCommitsDespiteClockJumps(t *testing.T) {
	for _, step := range []time.Duration{-2 * time.Second, -30 * year, 0, year} {
		t.Run(step.String(), func(t *testing.T) {
			path, clock := t.TempDir(), 70*year
			runAt(t, clock, path, func(dir *seglog.Dir) {
				withStore(t, dir, func(h *harness) {
					h.topic(orders, 10)
					h.topic(payments, 10)
					for _, group := range []string{"old", "other", "moved"} {
						h.commit(group, orders, 10)
					}
					pending := TransactionalCommitRequest{Group: "pending", Producer: Producer{ID: 1}, Offsets: simple("", orders, 3).Offsets}
					require.NoError(t, h.Hooks().CommitTransactional(ctx, pending))
				})
			})
			runAt(t, clock+step, path, func(dir *seglog.Dir) {
				for _, tp := range []TopicPartition{orders, payments} {
					require.NoError(t, dir.DeletePartition(tp.Topic, 0))
					(&harness{t: t, dir: dir}).topic(tp, 30)
				}
			})
			commitAsBroker(t, clock+2*step, path, "moved", 4)
			commitAsBroker(t, clock-year, path, "new", 5)
			runAt(t, clock, path, func(dir *seglog.Dir) {
				requireOffsets(t, dir, map[string]int64{"old": -1, "other": -1, "moved": 4, "new": 5})
				withStore(t, dir, func(h *harness) {
					require.NoError(t, h.endTransactionOf(ctx, "pending", Producer{ID: 1}, seglog.Commit, 0))
					require.EqualValues(t, -1, h.at("pending", orders))
				})
			})
		})
	}
}

func TestVersion1DeletionEntryRemovesCommitsByTimestamp(t *testing.T) {
	path := t.TempDir()
	runAt(t, 0, path, func(dir *seglog.Dir) {
		withStore(t, dir, func(h *harness) {
			h.topic(orders, 30)
			h.commit("old", orders, 10)
			line := fmt.Sprintf("version 1\n\"orders\" 0 %d true\n", time.Now().UnixMilli())
			require.NoError(t, os.WriteFile(filepath.Join(path, deletions.FileName), []byte(line), 0o644))
		})
	})
	commitAsBroker(t, time.Second, path, "new", 5)
	runAt(t, time.Minute, path, func(dir *seglog.Dir) { requireOffsets(t, dir, map[string]int64{"old": -1, "new": 5}) })
}

func TestDefaultOffsetRetentionFollowsTopicRetention(t *testing.T) {
	keep := func(d time.Duration) seglog.Options { return seglog.Options{RetentionTime: d} }
	topics := map[string]seglog.Options{
		"hour": keep(time.Hour), "month": keep(30 * day), "forever": keep(-1),
		"table": {CleanupPolicy: seglog.CleanupCompact}, "sized": {RetentionTime: -1, RetentionBytes: 1 << 20},
	}
	all := []string{"forever", "hour", "month", "plain", "sized", "table"}
	for name, c := range map[string]struct {
		log       seglog.Options
		retention time.Duration
		left      [3][]string // after 6, 8 and 400 days
	}{
		"Kafka's defaults": {keep(7 * day), 0, [3][]string{all, {"forever", "month", "sized", "table"}, {"forever", "sized", "table"}}},
		"for ever":         {seglog.AppOptions(), 0, [3][]string{all, all, all}},
		"expiry is set":    {seglog.AppOptions(), 7 * day, [3][]string{all, nil, nil}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &harness{t: t, path: t.TempDir(), opts: Options{Retention: c.retention, ExpireWithRecords: true, RetentionCheckInterval: -1}}
				h.dirs = seglog.DirOptions{ManualMaintenance: true, Log: c.log, Topics: topics}
				h.open()
				for _, topic := range all {
					h.commit("g", TopicPartition{topic, 0}, 1)
				}
				for i, wait := range []time.Duration{6 * day, 2 * day, 392 * day} {
					time.Sleep(wait) // on the test's own clock
					_, err := h.Expire(ctx)
					require.NoError(t, err)
					fetched, err := h.Fetch(ctx, FetchRequest{Group: "g"})
					require.NoError(t, err)
					var left []string
					for _, f := range fetched {
						left = append(left, f.Topic)
					}
					require.Equal(t, c.left[i], left, "step %d", i)
				}
			})
		})
	}
}

func TestClockJumpDoesNotExpireCommitsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, step := time.Now(), time.Duration(0)
		defer wallclock.Simulate(func() (time.Time, time.Duration) { return time.Now(), time.Since(began) - step })()
		h := newHarness(t, quiet)
		h.commit("g", orders, 1)
		time.Sleep(year) // on the test's own clock
		step = year
		for days := range 8 {
			n, err := h.Expire(ctx)
			require.NoError(t, err)
			require.Equal(t, days == 7, n.Offsets == 1, "%d days after the step", days)
			time.Sleep(day) // on the test's own clock
		}
	})
}
