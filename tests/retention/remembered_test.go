package retention_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
)

const month = 30 * 24 * time.Hour

// start describes one startup of a program: its OpenDir options, and an optional call after the open.
type start struct {
	opts seglog.DirOptions
	then func(*seglog.Dir) error
}

func inCode(o seglog.Options) start { return start{opts: seglog.DirOptions{Log: o}} }

func forTopic(defaults, own seglog.Options) start {
	return start{opts: seglog.DirOptions{Log: defaults, Topics: map[string]seglog.Options{"audit": own}}}
}

func flags(t *testing.T, pairs ...string) start {
	props := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		props[pairs[i]] = pairs[i+1]
	}
	opts, err := seglog.DirOptionsFromProperties(seglog.DirOptions{}, props)
	require.NoError(t, err)
	return start{opts: opts}
}

func (s start) open(t *testing.T, path string) *seglog.Dir {
	s.opts.ManualMaintenance = true
	d := testkit.OpenDir(t, path, s.opts)
	if s.then != nil {
		require.NoError(t, s.then(d))
	}
	return d
}

// appendOld appends four ten-day-old records with the same key, each in its own segment.
func appendOld(t *testing.T, d *seglog.Dir) {
	l := testkit.Create(t, d, "audit", 0)
	for range 4 {
		_, err := l.Append([]seglog.Record{{Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().Add(-month / 3).UnixMilli()}}, nil)
		require.NoError(t, err)
		testkit.Roll(t, l)
	}
}

func countAfterMaintenance(t *testing.T, d *seglog.Dir) (n int) {
	require.NoError(t, d.Maintain(t.Context()))
	l := testkit.Partition(t, d, "audit", 0)
	for offset := range int64(4) {
		if _, err := l.Get(offset); err == nil {
			n++
		}
	}
	return n
}

func TestOnlyAnExplicitValueShortensRetention(t *testing.T) {
	omits := flags(t)
	forever, hour, tiny := seglog.Options{RetentionTime: -1}, seglog.Options{RetentionTime: time.Hour}, seglog.Options{RetentionBytes: 1}
	compact := seglog.Options{CleanupPolicy: seglog.CleanupCompact}
	altered := start{then: func(d *seglog.Dir) error { return d.AlterTopic("audit", map[string]string{"retention.ms": "-1"}) }}
	stores := func(key, value string) start {
		return start{then: func(d *seglog.Dir) error { return d.StoreTopicSettings("audit", map[string]string{key: value}) }}
	}
	tool := start{opts: seglog.DirOptions{TransientSettings: true, Log: seglog.Options{RetentionTime: time.Hour}}}
	for name, c := range map[string]struct {
		starts []start
		left   int
	}{
		"never set":                       {[]start{omits, omits}, 0},
		"zero options":                    {[]start{{}, omits, omits}, 4},
		"zero options, then a limit":      {[]start{{}, inCode(hour)}, 0},
		"forever":                         {[]start{flags(t, "log.retention.ms", "-1"), flags(t), flags(t)}, 4},
		"a month":                         {[]start{inCode(seglog.Options{RetentionTime: month}), omits}, 4},
		"the default, set explicitly":     {[]start{inCode(forever), flags(t, "log.retention.hours", "168")}, 0},
		"shortened, then omitted":         {[]start{inCode(forever), inCode(hour), omits}, 0},
		"transient settings in between":   {[]start{inCode(forever), tool, omits}, 4},
		"no policy":                       {[]start{inCode(seglog.Options{CleanupPolicy: seglog.CleanupNone}), omits, omits}, 4},
		"compacted":                       {[]start{inCode(compact), omits}, 4},
		"the policy, set explicitly":      {[]start{flags(t, "log.cleanup.policy", "compact"), flags(t, "log.cleanup.policy", "delete")}, 0},
		"a limit that did not apply":      {[]start{flags(t, "log.cleanup.policy", "", "log.retention.ms", "5"), flags(t, "log.retention.ms", "5"), flags(t, "log.retention.ms", "5")}, 4},
		"a new limit":                     {[]start{flags(t, "log.cleanup.policy", ""), flags(t, "log.retention.ms", "5"), flags(t, "log.retention.ms", "5")}, 0},
		"compaction lag, omitted":         {[]start{inCode(seglog.Options{CleanupPolicy: seglog.CleanupCompact, MinCompactionLag: month}), inCode(compact)}, 4},
		"compaction lag, set explicitly":  {[]start{inCode(seglog.Options{MinCompactionLag: month}), flags(t, "log.cleanup.policy", "compact", "log.cleaner.min.compaction.lag.ms", "0")}, 1},
		"topic override":                  {[]start{forTopic(seglog.Options{}, forever), omits, omits}, 4},
		"topic override, default time":    {[]start{forTopic(hour, forever), inCode(hour), omits, inCode(hour)}, 4},
		"topic override, default size":    {[]start{forTopic(tiny, forever), inCode(tiny)}, 4},
		"topic override, default compact": {[]start{forTopic(compact, forever), inCode(compact)}, 4},
		"topic override, new default":     {[]start{forTopic(seglog.Options{}, forever), inCode(hour), inCode(hour)}, 4},
		"empty override, new default":     {[]start{forTopic(forever, seglog.Options{}), inCode(hour)}, 0},
		"override added later":            {[]start{inCode(forever), forTopic(forever, seglog.Options{SegmentBytes: 1 << 20})}, 4},
		"override always empty":           {[]start{forTopic(forever, seglog.Options{}), forTopic(forever, seglog.Options{})}, 4},
		"override after stored settings":  {[]start{stores("retention.ms", "-1"), forTopic(seglog.Options{}, seglog.Options{})}, 4},
		"another stored setting":          {[]start{forTopic(seglog.Options{}, forever), stores("segment.bytes", "1048576"), omits}, 4},
		"a stored limit":                  {[]start{forTopic(seglog.Options{}, forever), stores("retention.ms", "5")}, 0},
		"changed at run time":             {[]start{altered, omits}, 4},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			d := c.starts[0].open(t, path)
			appendOld(t, d)
			for _, s := range c.starts[1:] {
				require.NoError(t, d.Close())
				d = s.open(t, path)
			}
			require.Equal(t, c.left, countAfterMaintenance(t, d))
		})
	}
}

func TestServerDefaultsFromAnEarlierReleaseAreKept(t *testing.T) {
	path := t.TempDir()
	d := flags(t).open(t, path)
	appendOld(t, d)
	require.NoError(t, d.Close())
	state := `{"version":1,"defaults":{"topics":{"cleanup.policy":"delete","retention.ms":"-1","retention.bytes":"-1"},"offsets_retention_ms":2592000000}}`
	require.NoError(t, os.WriteFile(filepath.Join(path, "seglog.server"), []byte(state), 0o644))

	d = flags(t).open(t, path)
	require.Equal(t, 4, countAfterMaintenance(t, d))
	require.Equal(t, month, offsetsRetention(t, d, 0))
}

func offsetsRetention(t *testing.T, d *seglog.Dir, given time.Duration) time.Duration {
	store, err := offsetslog.Open(d, offsetslog.Options{Partitions: 1, Retention: given, ExpireWithRecords: true})
	require.NoError(t, err)
	defer store.Close()
	return store.Options().Retention
}

func TestARestoredDirectoryKeepsItsTieringAndOffsetsRetention(t *testing.T) {
	store, err := remote.NewDirectory(t.TempDir(), nil)
	require.NoError(t, err)
	first := forTopic(seglog.Options{}, seglog.Options{Tiered: true, LocalRetentionBytes: 1, RetentionTime: -1})
	first.opts.Remote = seglog.RemoteOptions{Store: store}
	first.opts = testkit.KafkaDefaults(first.opts)
	d := first.open(t, t.TempDir())
	appendOld(t, d)
	offsetsRetention(t, d, 2*month)
	require.NoError(t, testkit.Partition(t, d, "audit", 0).Offload(t.Context()))
	require.NoError(t, d.Close())

	path := t.TempDir()
	_, err = seglog.TakeOver(t.Context(), store, path, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	d = start{opts: testkit.KafkaDefaults(seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}})}.open(t, path)
	require.NoError(t, d.StoreTopicSettings("audit", map[string]string{"remote.log.delete.on.disable": "true"}))
	require.NoError(t, testkit.Partition(t, d, "audit", 0).Offload(t.Context()))
	require.Equal(t, 4, countAfterMaintenance(t, d))
	require.True(t, d.TopicOptions("audit").Tiered)
	require.EqualValues(t, 1, d.TopicOptions("audit").LocalRetentionBytes)
	require.False(t, d.TopicOptions("other").Tiered)
	require.Equal(t, 2*month, offsetsRetention(t, d, 0))
	require.Equal(t, time.Hour, offsetsRetention(t, d, time.Hour))
	require.Equal(t, 7*24*time.Hour, offsetsRetention(t, d, 0))
}

func TestOnlyAnExplicitValueShortensTheWindowOfAStore(t *testing.T) {
	for name, ship := range map[string]func(*testing.T, string, remote.Store, time.Duration){
		"continuous": func(t *testing.T, path string, store remote.Store, window time.Duration) {
			d := start{opts: seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store, Window: window, Interval: time.Hour}}}.open(t, path)
			require.NoError(t, d.Ship(t.Context()))
			time.Sleep(3 * time.Hour) // on the fake clock
			require.NoError(t, d.Close())
		},
		"single": func(t *testing.T, path string, store remote.Store, window time.Duration) {
			_, err := seglog.BackupTo(t.Context(), path, store, seglog.BackupOptions{Window: window})
			require.NoError(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path, store := t.TempDir(), simstore.New().Client()
				oldestAfter := func(window time.Duration) time.Time {
					d := start{}.open(t, path)
					testkit.Create(t, d, "audit", int32(len(d.Partitions())))
					require.NoError(t, d.Close())
					ship(t, path, store, window)
					point, err := seglog.RestoreFrom(t.Context(), store, "", seglog.RestoreFromOptions{DryRun: true})
					require.NoError(t, err)
					time.Sleep(48 * time.Hour) // on the fake clock
					return point.Oldest
				}
				first := oldestAfter(month)
				for range 4 {
					require.Equal(t, first, oldestAfter(0))
				}
				require.Greater(t, oldestAfter(24*time.Hour), first)
			})
		})
	}
}

func TestAProgramsTopicStaysCompactedUntilAStartEndsThat(t *testing.T) {
	var omits start
	server := start{opts: seglog.DirOptions{Served: true}}
	compacts := forTopic(seglog.Options{}, seglog.Options{CleanupPolicy: seglog.CleanupCompact})
	alters := func(s start, policy string) start {
		s.then = func(d *seglog.Dir) error { return d.AlterTopic("audit", map[string]string{"cleanup.policy": policy}) }
		return s
	}
	for name, c := range map[string]struct {
		starts []start
		want   seglog.CleanupPolicy
	}{
		"omitted":                {[]start{compacts, omits, server, omits}, seglog.CleanupCompact},
		"with retention":         {[]start{forTopic(seglog.Options{}, seglog.Options{CleanupPolicy: seglog.CleanupCompactDelete}), server}, seglog.CleanupCompactDelete},
		"dropped by the program": {[]start{compacts, forTopic(seglog.Options{}, seglog.Options{}), server}, seglog.CleanupNone},
		"ended at run time":      {[]start{alters(compacts, "delete"), server}, seglog.CleanupDelete},
		"begun at run time":      {[]start{alters(omits, "compact"), server, server}, seglog.CleanupCompact},
		"until Close":            {[]start{alters(omits, "compact"), omits, server}, seglog.CleanupNone},
	} {
		t.Run(name, func(t *testing.T) {
			d := c.starts[0].open(t, t.TempDir())
			appendOld(t, d)
			for _, s := range c.starts[1:] {
				require.NoError(t, d.Close())
				d = s.open(t, d.Path())
			}
			require.Equal(t, c.want, d.TopicOptions("audit").CleanupPolicy)
		})
	}
}

func TestAServersDefaultOfCompactionLastsUntilAStartEndsIt(t *testing.T) {
	const policy = "log.cleanup.policy"
	serves := func(pairs ...string) start {
		s := flags(t, pairs...)
		s.opts.Served = true
		return s
	}
	compacts, omits, tool := serves(policy, "compact"), serves(), serves(policy, "delete")
	tool.opts.TransientSettings = true
	for name, c := range map[string]struct {
		starts []start
		want   seglog.CleanupPolicy
	}{
		"omitted":              {[]start{compacts, omits}, seglog.CleanupCompact},
		"omitted again":        {[]start{compacts, omits, omits}, seglog.CleanupCompact},
		"with retention":       {[]start{serves(policy, "compact,delete", "log.retention.ms", "-1"), omits}, seglog.CleanupCompactDelete},
		"beside a new limit":   {[]start{compacts, serves("log.retention.hours", "1000"), omits}, seglog.CleanupCompact},
		"a tool in between":    {[]start{compacts, tool, omits}, seglog.CleanupCompact},
		"set by a program":     {[]start{inCode(seglog.Options{CleanupPolicy: seglog.CleanupCompact}), omits}, seglog.CleanupCompact},
		"ended explicitly":     {[]start{compacts, serves(policy, "delete"), omits}, seglog.CleanupDelete},
		"dropped by a program": {[]start{compacts, {}, omits}, seglog.CleanupNone},
	} {
		t.Run(name, func(t *testing.T) {
			d := c.starts[0].open(t, t.TempDir())
			testkit.Create(t, d, "audit", 0)
			for _, s := range c.starts[1:] {
				require.NoError(t, d.Close())
				d = s.open(t, d.Path())
			}
			testkit.Create(t, d, "new", 0)
			for _, topic := range []string{"audit", "new"} {
				require.Equal(t, c.want, d.TopicOptions(topic).CleanupPolicy)
				_, err := testkit.Partition(t, d, topic, 0).Append([]seglog.Record{{Value: []byte("no key")}}, nil)
				require.Equal(t, c.want.Compacts(), err != nil, "%v", err)
			}
		})
	}
}

func TestAStartThatContradictsTheDirectoryFails(t *testing.T) {
	const least, most = "min.compaction.lag.ms", "max.compaction.lag.ms"
	lagging, hasty := seglog.Options{RetentionTime: -1, MinCompactionLag: time.Hour}, seglog.Options{MaxCompactionLag: time.Minute}
	stores := func(s start, settings map[string]string) start {
		s.then = func(d *seglog.Dir) error { return d.StoreTopicSettings("audit", settings) }
		return s
	}
	deletes := map[string]string{"cleanup.policy": "delete"}
	for name, c := range map[string]struct{ first, next start }{
		"defaults": {
			stores(flags(t, "log.retention.ms", "-1", "log.cleaner."+least, "3600000"), deletes), flags(t, "log.cleaner."+most, "60000"),
		},
		"a topic in code":         {forTopic(seglog.Options{}, lagging), forTopic(seglog.Options{}, hasty)},
		"a topic that is omitted": {forTopic(seglog.Options{}, lagging), inCode(hasty)},
		"a stored setting":        {stores(start{}, map[string]string{"retention.ms": "-1", least: "3600000"}), inCode(hasty)},
	} {
		t.Run(name, func(t *testing.T) {
			path := t.TempDir()
			d := c.first.open(t, path)
			appendOld(t, d)
			require.NoError(t, d.Close())

			_, err := seglog.OpenDir(path, c.next.opts)
			require.ErrorIs(t, err, seglog.ErrOption)
			require.ErrorContains(t, err, least+"=3600000")
			require.ErrorContains(t, err, most+" is 60000")

			tool := c.next
			tool.opts.TransientSettings = true
			for _, s := range []start{tool, {}} { // neither the refusal nor the tool drops a value
				d = s.open(t, path)
				all := d.TopicProperties("audit")
				require.Equal(t, []string{"-1", "3600000"}, []string{all["retention.ms"], all[least]})
				require.Equal(t, 4, countAfterMaintenance(t, d))
				require.NoError(t, d.Close())
			}
		})
	}
}

func TestAConflictEndsWhenBothSettingsAreGiven(t *testing.T) {
	path := t.TempDir()
	d := forTopic(seglog.Options{MinCompactionLag: time.Hour}, seglog.Options{MinCompactionLag: time.Hour}).open(t, path)
	appendOld(t, d)
	require.NoError(t, d.Close())
	next := flags(t, "log.cleaner.min.compaction.lag.ms", "0", "log.cleaner.max.compaction.lag.ms", "60000")
	_, err := seglog.OpenDir(path, next.opts)
	require.ErrorContains(t, err, "topic audit")

	tool := start{opts: seglog.DirOptions{TransientSettings: true}}.open(t, path)
	require.NoError(t, tool.StoreTopicSettings("audit", map[string]string{"max.compaction.lag.ms": "7200000"}))
	require.NoError(t, tool.Close())
	d = next.open(t, path)
	require.Equal(t, time.Hour, d.TopicOptions("audit").MinCompactionLag)
	require.Equal(t, time.Minute, d.TopicOptions("other").MaxCompactionLag)
}
