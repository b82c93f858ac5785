package cli

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
	"github.com/seglog/seglog/share"
)

func (s side) setStart(group string, offset int64) {
	require.NoError(s.t, s.Server().Shares().SetStarts(s.t.Context(), group, []share.Start{{TopicPartition: orders0, Offset: offset}}))
}

// start returns the start offset of a share group in orders-0, or -2 if it has no state.
func (s side) start(group string) int64 {
	all, err := s.Server().Shares().Progress(s.t.Context(), group)
	if require.NoError(s.t, err); len(all) == 0 {
		return -2
	}
	return all[0].Start
}

func (s side) joinShare(group string) {
	_, _, err := s.Server().Shares().Heartbeat(s.t.Context(), offsetslog.ShareHeartbeatRequest{Group: group, Member: offsetslog.Member{ID: "m"}, Topics: []string{"orders"}})
	require.NoError(s.t, err)
}

func (s side) client() *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()))
	require.NoError(s.t, err)
	s.t.Cleanup(client.Close)
	return client
}

func (s side) disableShareGroups() {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "share.version", UpgradeType: 2}}
	resp, err := req.RequestWith(s.t.Context(), s.client())
	require.NoError(s.t, err)
	require.Zero(s.t, resp.ErrorCode)
}

func (s side) configureGroup(group string, settings ...string) {
	in := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		in.Configs = append(in.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{in}}).RequestWith(s.t.Context(), s.client())
	require.NoError(s.t, err)
	require.Zero(s.t, resp.Resources[0].ErrorCode)
}

// withWorkers returns a source whose share group has finished the records below 40, of which 10 are deleted.
func withWorkers(t *testing.T) side {
	from := newSide(t, servertest.WithTopic("orders", 1), servertest.WithTopic("dlq.orders", 1))
	from.add(0, 10)
	from.add(10, 100)
	require.NoError(t, from.log("orders", 0).DeleteBefore(10))
	from.setStart("workers", 40)
	from.configureGroup("workers", "share.isolation.level=read_committed", "errors.deadletterqueue.topic.name=dlq.orders")
	return from
}

func (s side) requireWorkers(start int64) {
	s.t.Helper()
	require.Equal(s.t, start, s.start("workers"))
	require.Equal(s.t, "40", string(committedIn(s.t, s.log("orders", 0), start)[0].Value))
	set := s.Server().Shares().Settings("workers")
	require.True(s.t, !set.ReadUncommitted)
	require.Equal(s.t, "dlq.orders", set.DeadLetterTopic)
}

func TestCopyMovesShareGroups(t *testing.T) {
	from := withWorkers(t)
	from.setStart("idle", -1)
	from.configureGroup("idle", "share.auto.offset.reset=earliest")
	store := "file://" + filepath.ToSlash(t.TempDir())
	closed := t.TempDir()
	succeeds(t, "copy", from.url, closed)
	succeeds(t, "backup", closed, store)
	for _, source := range []string{from.url, from.path(), store} {
		to, dir := newSide(t), t.TempDir()
		for _, target := range []string{to.url, dir} {
			got := run(t, "copy", source, target)
			require.Equal(t, app.StatusOK, got.status, got.stderr)
			require.Contains(t, got.stdout, "moved 2 groups", source)
			require.NotContains(t, got.stderr, "warning")
			require.Contains(t, succeeds(t, "copy", source, target), "moved 0 groups")
		}
		to.requireWorkers(30)
		require.EqualValues(t, -1, to.start("idle"))
		require.Negative(t, to.Server().Shares().Settings("idle").Lookback)
		newSide(t, servertest.WithDir(dir)).requireWorkers(40)
	}
}

func TestCopyNamesTheShareGroupThatItCannotMove(t *testing.T) {
	oneGroup := servertest.WithOptions(func(o *server.Options, _ *seglog.DirOptions) { o.Groups.MaxGroups = 1 })
	for want, prepare := range map[string]func(from, to side){
		"has members in the target":     func(_, to side) { to.joinShare("workers") },
		"has a higher offset":           func(_, to side) { to.setStart("workers", 1000) },
		"belongs to a Classic group":    func(_, to side) { to.commit("workers", 0) },
		"keeps share.isolation.level":   func(_, to side) { to.configureGroup("workers", "share.isolation.level=read_uncommitted") },
		"lacks its dead-letter topic":   func(_, _ side) {},
		"is not moved: .*UNSUPPORTED":   func(_, to side) { to.disableShareGroups() },
		"read its start offsets":        func(from, _ side) { from.disableShareGroups() },
		"loses share.isolation.*POLICY": func(_, to side) { to.configureGroup("other", "share.auto.offset.reset=earliest") },
	} {
		t.Run(want, func(t *testing.T) {
			from, to := withWorkers(t), newSide(t, servertest.WithTopic("orders", 1), oneGroup)
			prepare(from, to)
			got := run(t, "copy", from.url, to.url, "--topic", "orders")
			require.Equal(t, app.StatusOK, got.status, got.stderr)
			require.Regexp(t, `warning: .*group "workers".*`+want, got.stderr)
		})
	}
}

func TestServeForwardsShareGroups(t *testing.T) {
	dir, to := t.TempDir(), newSide(t)
	succeeds(t, "copy", withWorkers(t).url, dir)
	startServing(t, dir, "--forward", to.url)
	require.Eventually(t, func() bool { return !to.Server().Shares().Settings("workers").ReadUncommitted }, time.Minute, 10*time.Millisecond)
	to.requireWorkers(30)
}
