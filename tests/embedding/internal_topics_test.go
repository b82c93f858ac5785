package embedding_test

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/txn"
)

const eightDays = 8 * 24 * time.Hour

var stateTopics = []string{offsetslog.Topic, txn.Topic, "__share_group_state", "__remote_log_metadata"}

// afterEightDays writes one record to each internal topic and to "plain", and calls use
// eight days later. It returns the topics that have lost their record.
func afterEightDays(t *testing.T, use func(t *testing.T, path string, topics []string)) (lost []string) {
	synctest.Test(t, func(t *testing.T) {
		path, topics := t.TempDir(), append([]string{"plain"}, stateTopics...)
		dir, err := seglog.OpenDir(path, testkit.KafkaDefaults(seglog.DirOptions{ManualMaintenance: true}))
		require.NoError(t, err)
		for _, topic := range topics {
			log, err := dir.CreatePartition(topic, 0, nil)
			require.NoError(t, err)
			require.NoError(t, errorOf(log.Append([]seglog.Record{{Key: []byte("k"), Value: []byte("v")}}, nil)))
			require.NoError(t, errorOf(log.Roll()))
		}
		require.NoError(t, dir.Close())
		time.Sleep(eightDays) // on the synctest clock
		use(t, path, topics)
		for _, topic := range topics {
			log, err := seglog.Open(filepath.Join(path, topic+"-0"), seglog.Options{ReadOnly: true})
			require.NoError(t, err)
			if _, err := log.Get(0); err != nil {
				lost = append(lost, topic)
			}
			require.NoError(t, log.Close())
		}
	})
	return lost
}

func TestRetentionSkipsInternalTopicsHoweverTheyAreOpened(t *testing.T) {
	brokerWide, err := seglog.DirOptionsFromProperties(seglog.DirOptions{}, map[string]string{
		"log.retention.hours": "1", "log.retention.bytes": "1", "log.cleanup.policy": "compact,delete",
	})
	require.NoError(t, err)
	small := seglog.Options{RetentionTime: testkit.Week, SegmentBytes: 1 << 20}
	for name, c := range map[string]struct {
		opts   seglog.DirOptions
		change func(d *seglog.Dir, topic string) error
	}{
		"Kafka's defaults":     {},
		"broker-wide settings": {opts: brokerWide},
		"named without a policy": {opts: seglog.DirOptions{Topics: map[string]seglog.Options{
			stateTopics[0]: small, stateTopics[1]: small, stateTopics[2]: small, stateTopics[3]: small,
		}}},
		"SetTopicOptions": {change: func(d *seglog.Dir, topic string) error { return d.SetTopicOptions(topic, small) }},
		"unset": {change: func(d *seglog.Dir, topic string) error {
			return d.AlterTopic(topic, nil, "cleanup.policy", "retention.ms")
		}},
		"other stored settings": {change: func(d *seglog.Dir, topic string) error {
			return d.StoreTopicSettings(topic, map[string]string{"segment.bytes": "1048576"})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, []string{"plain"}, afterEightDays(t, func(t *testing.T, path string, topics []string) {
				c.opts.ManualMaintenance = true
				dir, err := seglog.OpenDir(path, testkit.KafkaDefaults(c.opts))
				require.NoError(t, err)
				for _, topic := range topics {
					if c.change != nil {
						require.NoError(t, c.change(dir, topic))
					}
				}
				require.NoError(t, dir.Maintain(t.Context()))
				require.NoError(t, dir.Close())
			}))
		})
	}
	t.Run("one log", func(t *testing.T) {
		require.Equal(t, []string{"plain"}, afterEightDays(t, func(t *testing.T, path string, topics []string) {
			for _, topic := range topics {
				log, err := seglog.Open(filepath.Join(path, topic+"-0"), seglog.Options{RetentionTime: testkit.Week})
				require.NoError(t, err)
				require.NoError(t, errorOf(log.ApplyRetention(t.Context())))
				require.NoError(t, log.Close())
			}
		}))
	})
}

func TestCoordinatorsOpenInADirWithAnyDefaults(t *testing.T) {
	opts := seglog.DirOptions{Log: seglog.Options{MaxBytes: 1 << 20, KeyIndex: true, RetentionTime: time.Hour}}
	dir, err := seglog.OpenDir(t.TempDir(), opts)
	require.NoError(t, err)
	defer dir.Close()
	for _, topic := range stateTopics[:2] {
		o := dir.TopicOptions(topic)
		require.Equal(t, []any{seglog.CleanupCompact, int64(100 << 20), int64(0), false}, []any{o.CleanupPolicy, o.SegmentBytes, o.MaxBytes, o.KeyIndex})
	}
	store, err := offsetslog.Open(dir, offsetslog.Options{})
	require.NoError(t, err)
	defer store.Close()
	coordinator, err := txn.Open(dir, store, txn.Options{})
	require.NoError(t, err)
	require.NoError(t, coordinator.Close())
}

func TestExactlyOnceRepeatsNothingAfterEightIdleDays(t *testing.T) {
	forever, err := server.ConfigFromProperties(map[string]string{"log.retention.ms": "-1"})
	require.NoError(t, err)
	for name, config := range map[string]server.Config{"AppDirOptions": {Dir: seglog.AppDirOptions()}, "properties": forever} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path := t.TempDir()
				var want []string
				for range 2 {
					dir, err := seglog.OpenDir(path, config.Dir)
					require.NoError(t, err)
					srv, err := server.New(dir, config.Server)
					require.NoError(t, err)
					require.NoError(t, errorOf(srv.Groups().Expire(t.Context())))
					in, err := dir.EnsurePartition("in", 0)
					require.NoError(t, err)
					out, err := dir.EnsurePartition("out", 0)
					require.NoError(t, err)
					for range 10 {
						want = append(want, fmt.Sprint(len(want)))
						require.NoError(t, errorOf(in.Append([]seglog.Record{{Value: []byte(want[len(want)-1])}}, nil)))
					}
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					err = consumer.ExactlyOnce(ctx, srv.Transactions(), consumer.Processor{ID: "p", Group: "g", Topics: []string{"in"}},
						func(_ context.Context, in []consumer.Record, out *consumer.Output) error {
							for _, r := range in {
								out.Append("out", 0, seglog.Record{Value: r.Value})
							}
							return nil
						})
					cancel()
					require.ErrorIs(t, err, context.DeadlineExceeded)
					var got []string
					for r, err := range out.Records(t.Context(), 0, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
						require.NoError(t, err)
						got = append(got, string(r.Value))
					}
					require.NoError(t, srv.Shutdown(t.Context()))
					require.NoError(t, dir.Close())
					require.Equal(t, want, got)
					time.Sleep(eightDays) // on the synctest clock
				}
			})
		})
	}
}
