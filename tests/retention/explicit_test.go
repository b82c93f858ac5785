package retention_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/internal/testkit/effort"
)

func TestEachExplicitLimitAppliesInEachKindOfDirectory(t *testing.T) {
	effort.Slow(t)
	broker := func(t *testing.T, path string) { require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path)) }
	keepsAll := inCode(seglog.Options{RetentionTime: -1, RetentionBytes: -1, DeleteRetention: month, MinCompactionLag: month})
	kinds := map[string]struct {
		prepare  func(*testing.T, string)
		identity *seglog.Identity
		first    start
	}{
		"new":                         {},
		"with an identity":            {identity: &seglog.Identity{ClusterID: "ours", NodeID: 3}},
		"kept all":                    {first: keepsAll},
		"had no policy":               {first: inCode(seglog.Options{CleanupPolicy: seglog.CleanupNone})},
		"had topic options":           {first: forTopic(seglog.Options{}, seglog.Options{})},
		"broker's":                    {prepare: broker},
		"broker's, kept all":          {prepare: broker, first: keepsAll},
		"broker's, no policy":         {prepare: broker, first: inCode(seglog.Options{CleanupPolicy: seglog.CleanupNone})},
		"broker's, had topic options": {prepare: broker, first: forTopic(seglog.Options{}, seglog.Options{})},
		"broker's second disk": {prepare: func(t *testing.T, path string) {
			broker(t, path)
			require.NoError(t, os.RemoveAll(filepath.Join(path, "__cluster_metadata-0")))
			require.NoError(t, os.Remove(filepath.Join(path, "bootstrap.checkpoint")))
		}},
	}
	limits := map[string]struct {
		opts  seglog.Options
		flags []string
		want  map[string]string
		left  int
	}{
		"size": {seglog.Options{RetentionTime: month, RetentionBytes: 1}, []string{"log.retention.hours", "720", "log.retention.bytes", "1"},
			map[string]string{"retention.bytes": "1"}, 1},
		"size alone": {seglog.Options{RetentionBytes: 1}, []string{"log.retention.bytes", "1"}, map[string]string{"retention.bytes": "1"}, 1},
		"time":       {seglog.Options{RetentionTime: time.Hour}, []string{"log.retention.hours", "1"}, map[string]string{"retention.ms": "3600000"}, 0},
		"compaction": {seglog.Options{CleanupPolicy: seglog.CleanupCompact, DeleteRetention: time.Second, MinCompactionLag: time.Second},
			[]string{"log.cleanup.policy", "compact", "log.cleaner.delete.retention.ms", "1000", "log.cleaner.min.compaction.lag.ms", "1000"},
			map[string]string{"delete.retention.ms": "1000", "min.compaction.lag.ms": "1000"}, 1},
	}
	for kindName, kind := range kinds {
		for limitName, limit := range limits {
			for how, s := range map[string]start{"code": inCode(limit.opts), "flags": flags(t, limit.flags...), "topic": forTopic(seglog.Options{}, limit.opts)} {
				t.Run(kindName+"/"+limitName+"/"+how, func(t *testing.T) {
					t.Parallel()
					path, first := t.TempDir(), kind.first
					if kind.prepare != nil {
						kind.prepare(t, path)
					}
					first.opts.Identity, s.opts.Identity = kind.identity, kind.identity
					s.opts.Cleaner.MapBytes = 1 << 20
					d := first.open(t, path)
					appendOld(t, d)
					for range 2 {
						require.NoError(t, d.Close())
						d = s.open(t, path)
						require.Subset(t, d.TopicProperties("audit"), limit.want)
					}
					require.LessOrEqual(t, countAfterMaintenance(t, d), limit.left)
				})
			}
		}
	}
}

func TestABrokersDirectoryDoesNotPersistRetentionLimits(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path))
	d := inCode(seglog.Options{RetentionTime: time.Hour, RetentionBytes: 1 << 20}).open(t, path)
	appendOld(t, d)
	require.NoError(t, d.Close())
	require.NoFileExists(t, filepath.Join(path, "seglog.topics"))
	require.Equal(t, 4, countAfterMaintenance(t, start{}.open(t, path)))
}
