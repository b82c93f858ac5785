package embedding_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

func TestAnIdleConsumerWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, store := logtest.NewDisk(logtest.DiskOptions{}), newStore()
		node, err := embedded.Open("data", func(o *embedded.Options) {
			o.Dir.FS = disk.FS()
			o.Dir.Log = logOptions()
			o.Dir.Remote.Store = store
		})
		require.NoError(t, err)
		defer node.Close()
		orders := ensure(t, node.Dir(), "orders")
		c, err := node.NewConsumer("billing")
		require.NoError(t, err)
		require.NoError(t, c.Subscribe("orders"))
		for n := range 2 {
			put(t, orders, "key", "tea")
			require.Equal(t, 1, consume(t, c, 3*time.Minute))
			ops, puts := disk.Ops(), store.puts.Load()
			consume(t, c, time.Minute)
			require.Equal(t, []int{0, 0}, []int{disk.Ops() - ops, int(store.puts.Load() - puts)}, "disk operations and PUTs")
			committed, err := c.Committed(t.Context(), offsetslog.TopicPartition{Topic: "orders"})
			require.NoError(t, err)
			require.EqualValues(t, n+1, committed[0].Offset)
		}
	})
}

func TestAnIdleConsumerRenewsAnOffsetThatExpiresOrWasOverwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, err := embedded.Open(t.TempDir(), func(o *embedded.Options) { o.Groups.Retention = 100 * time.Minute })
		require.NoError(t, err)
		defer node.Close()
		put(t, ensure(t, node.Dir(), "orders"), "key", "tea")
		tp := offsetslog.TopicPartition{Topic: "orders"}
		c, err := node.NewConsumer("billing")
		require.NoError(t, err)
		require.NoError(t, c.Assign(t.Context(), tp))
		committedAfter := func(d time.Duration) offsetslog.Committed {
			consume(t, c, d)
			committed, err := c.Committed(t.Context(), tp)
			require.NoError(t, err)
			return committed[0].Committed
		}
		first := committedAfter(11 * time.Second)
		require.Equal(t, first, committedAfter(30*time.Second))
		require.Greater(t, committedAfter(time.Minute).CommitTimestamp, first.CommitTimestamp)
		reset := offsetslog.CommitRequest{Group: "billing", Offsets: []offsetslog.Commit{{TopicPartition: tp}}}
		require.NoError(t, node.Groups().Commit(t.Context(), reset))
		require.EqualValues(t, 1, committedAfter(6*time.Second).Offset)
	})
}

func TestTheKeyIndexSleepsUntilTheLogChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := logOptions()
		o.KeyIndex = true
		l := testkit.OpenLog(t, t.TempDir(), o)
		indexFiles := func() int { return strings.Count(strings.Join(testkit.Names(t, l.Dir()), " "), ".keyindex") }
		before := memory().Mallocs
		time.Sleep(time.Hour)
		require.Less(t, int(memory().Mallocs-before), 1000, "each wake-up allocates a timer")
		put(t, l, "key", "value")
		time.Sleep(time.Second)
		l = testkit.Reopen(t, l, o) // Close writes only what is indexed already
		time.Sleep(time.Second)
		require.Equal(t, 1, indexFiles())
		testkit.DeleteBefore(t, l, 1)
		time.Sleep(time.Second)
		require.Zero(t, indexFiles())
	})
}

func TestADeletedValueLeavesAnIdleTopicAfterTheSegmentAge(t *testing.T) {
	for _, c := range []struct{ mostlyClean, reopen bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := dirOptions()
				o.ManualMaintenance = true
				o.Log.CleanupPolicy = seglog.CleanupCompact
				d := testkit.OpenDir(t, t.TempDir(), o)
				l := ensure(t, d, "users")
				put(t, l, "ann", "secret")
				put(t, l, "bob", strings.Repeat("x", 5000))
				if c.mostlyClean {
					testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
				}
				put(t, l, "ann", "")
				for n := 1; n <= 20; n++ {
					time.Sleep(day + time.Second)
					if c.reopen {
						require.NoError(t, d.Close())
						d = testkit.OpenDir(t, d.Path(), o)
					}
					runs := d.CleanerStats().Runs
					require.NoError(t, d.Maintain(t.Context()))
					synctest.Wait()
					require.Equal(t, n < 7, onDisk(t, d.Path(), "secret"), "day %d", n)
					require.Equal(t, n == 7 || n == 8, d.CleanerStats().Runs > runs, "day %d", n)
				}
				require.Equal(t, []int64{1}, testkit.OffsetsOf(testkit.ReadAll(t, ensure(t, d, "users"), 0)))
			})
		})
	}
}

func TestASizeLimitBelowTheSegmentSizeIsReportedOnce(t *testing.T) {
	var logged strings.Builder
	o := seglog.AppDirOptions()
	o.ManualMaintenance = true
	o.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
	d := testkit.OpenDir(t, t.TempDir(), o)
	require.NoError(t, d.CreatePartitions("orders", []int32{1, 2}, nil))
	warnings := func(key, value string) string {
		logged.Reset()
		require.NoError(t, d.AlterTopic("orders", map[string]string{key: value}))
		require.NoError(t, d.Maintain(t.Context()))
		require.NoError(t, d.Maintain(t.Context()))
		return logged.String()
	}
	require.Empty(t, warnings("retention.bytes", "100000000"))
	require.Equal(t, 1, strings.Count(warnings("retention.bytes", "8000000"), "segment.bytes=2000000"))
	require.Contains(t, warnings("retention.bytes", "1048576"), "segment.bytes=1048588", "the largest batch must fit")
	require.Empty(t, warnings("segment.bytes", "1048588"))
}

func TestTheOffsetOfAKilledIdleConsumerAgesFromTheNextStart(t *testing.T) {
	for name, before := range map[string]time.Duration{"for ever": -1, "as long as the records": 0, "a year": 365 * day} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				start := func(retention time.Duration) *embedded.Node {
					node, err := embedded.Open("data", func(o *embedded.Options) {
						o.Dir.FS = disk.FS()
						o.Dir.Log = logOptions()
						o.Groups.Partitions = 1
						o.Groups.Retention = retention
					})
					require.NoError(t, err)
					t.Cleanup(func() { node.Close() })
					return node
				}
				node := start(before)
				put(t, ensure(t, node.Dir(), "orders"), "key", "tea")
				for _, group := range []string{"closed", "killed"} {
					c, err := node.NewConsumer(group)
					require.NoError(t, err)
					require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
					require.Equal(t, 1, consume(t, c, 2*time.Hour))
					if group == "closed" {
						require.NoError(t, c.Close())
					}
				}
				disk = disk.Kill()
				require.NoError(t, node.Close())

				// A run that is closed cleanly lies between the kill and the expiry.
				for _, run := range []struct {
					lasts time.Duration
					left  int
				}{{11 * time.Minute, 1}, {41 * time.Minute, 1}, {11 * time.Minute, 0}} {
					node = start(time.Hour)
					time.Sleep(run.lasts)
					require.Equal(t, run.left, node.Groups().Stats().Offsets)
					require.NoError(t, node.Close())
				}
				settings, err := disk.ReadFile("data/seglog.topics")
				require.NoError(t, err)
				require.NotRegexp(t, "closed|killed", string(settings))
			})
		})
	}
}
