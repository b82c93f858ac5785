package embedding_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

func openWithOffsetsRetention(t *testing.T, disk *logtest.Disk, retention time.Duration) *embedded.Node {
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

// startIdleGroups starts one consumer after the other, and polls each until it has skipped a commit.
func startIdleGroups(t *testing.T, node *embedded.Node, groups int) (all []*consumer.Consumer) {
	put(t, ensure(t, node.Dir(), "orders"), "key", "tea")
	for n := range groups {
		c, err := node.NewConsumer(fmt.Sprint("group-", n))
		require.NoError(t, err)
		require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
		require.Equal(t, 1, consume(t, c, 11*time.Second))
		all = append(all, c)
	}
	return all
}

func TestIdleGroupsCostBytesInProportionToTheirNumber(t *testing.T) {
	written := func(groups int) (bytes int) {
		synctest.Test(t, func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			node := openWithOffsetsRetention(t, disk, -1)
			disk.OnOp(func(op logtest.Op) {
				if op.Kind == logtest.Write && strings.Contains(op.Name, "seglog.topics") {
					var from, to int
					_, _ = fmt.Sscanf(op.String()[strings.LastIndex(op.String(), "["):], "[%d,%d)", &from, &to) // the caller checks the sum
					bytes += to - from
				}
			})
			for _, c := range startIdleGroups(t, node, groups) {
				require.NoError(t, c.Close())
			}
			settings, err := disk.ReadFile("data/seglog.topics")
			require.NoError(t, err)
			require.NotContains(t, string(settings), "idle_groups")
		})
		require.Positive(t, bytes)
		return bytes
	}
	require.LessOrEqual(t, written(120), 2*written(60))
}

func TestTheOffsetsOfManyKilledIdleConsumersAgeFromTheNextStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const groups = 50
		disk := logtest.NewDisk(logtest.DiskOptions{})
		node := openWithOffsetsRetention(t, disk, -1)
		for _, c := range startIdleGroups(t, node, groups)[:groups-1] {
			require.NoError(t, c.Close())
		}
		time.Sleep(2 * time.Hour) // of the fake clock: longer than the retention of the next runs
		disk = disk.Kill()
		require.NoError(t, node.Close())

		for _, run := range []struct {
			lasts time.Duration
			kept  bool
		}{{11 * time.Minute, true}, {41 * time.Minute, true}, {11 * time.Minute, false}} {
			node = openWithOffsetsRetention(t, disk, time.Hour)
			time.Sleep(run.lasts) // of the fake clock: the expiry runs meanwhile
			fetched, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: fmt.Sprint("group-", groups-1)})
			require.NoError(t, err)
			require.Equal(t, run.kept, len(fetched) == 1)
			require.NoError(t, node.Close())
		}
		settings, err := disk.ReadFile("data/seglog.topics")
		require.NoError(t, err)
		require.NotContains(t, string(settings), "idle_groups")
	})
}
