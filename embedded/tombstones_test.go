package embedded_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// The Dir's own cleaner runs here, and the sleeps are in a bubble.
func TestATombstoneWaitsForANamedGroupAndAnotherGroupIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := open(t, logtest.NewDisk(logtest.DiskOptions{}), func(o *embedded.Options) {
			o.Dir.Logger = slog.New(slog.DiscardHandler)
			o.Groups.Partitions = 1
		})
		require.NoError(t, node.Dir().UpdateTopicSettings("users", map[string]string{
			"cleanup.policy": "compact", "delete.retention.ms": "60000", "segment.ms": "60000",
			"min.cleanable.dirty.ratio": "0.01", "segment.index.bytes": "4096", groupsKey: "named",
		}))
		log, err := node.Dir().EnsurePartition("users", 0)
		require.NoError(t, err)
		stored := func() (keys []string) {
			for r, err := range log.Records(t.Context(), seglog.FromStart, nil) {
				require.NoError(t, err)
				keys = append(keys, string(r.Key))
			}
			return keys
		}
		users := map[string]map[string]string{"named": {}, "other": {}}
		var told []string
		catchUp := func(group string) {
			c, err := node.NewConsumer(group, func(o *consumer.Options) {
				o.Events.Reset = func(_ offsetslog.TopicPartition, from, _ int64, cause error) {
					if from >= 0 {
						require.ErrorIs(t, cause, seglog.ErrTombstoneExpired)
						told = append(told, group)
						clear(users[group])
					}
				}
			})
			require.NoError(t, err)
			require.NoError(t, c.Subscribe("users"))
			limited, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			for r, err := range c.Records(limited) {
				switch {
				case err != nil:
					require.ErrorIs(t, err, context.DeadlineExceeded)
				case r.Value == nil:
					delete(users[group], string(r.Key))
				default:
					users[group][string(r.Key)] = string(r.Value)
				}
			}
			require.NoError(t, c.Close())
		}
		testkit.Put(t, log, "ann", "team")
		testkit.Put(t, log, "bob", "free")
		catchUp("named")
		catchUp("other")

		testkit.AppendEach(t, log, seglog.Record{Key: []byte("bob")})
		time.Sleep(2 * time.Minute)       // all sleeps here are on the test's own clock
		testkit.Put(t, log, "cy", "free") // begins a segment
		time.Sleep(time.Hour)
		require.Equal(t, []string{"ann", "bob", "cy"}, stored(), "the value is gone, and its tombstone waits")

		catchUp("named")
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"ann", "cy"}, stored())
		require.Empty(t, node.Dir().HealthWarnings())

		catchUp("named")
		catchUp("other")
		want := map[string]string{"ann": "team", "cy": "free"}
		require.Equal(t, map[string]map[string]string{"named": want, "other": want}, users)
		require.Equal(t, []string{"other"}, told)
		require.Equal(t, "overtaken_group", node.Dir().HealthWarnings()[0].Cause)
	})
}
