package monitor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/server"
)

func TestWhenShippingIsUnhealthy(t *testing.T) {
	away, now := errors.New("no route"), time.Now()
	for _, c := range []struct {
		stats    seglog.RemoteStats
		interval time.Duration
		want     string
	}{
		{seglog.RemoteStats{}, 0, "<nil>"},
		{seglog.RemoteStats{Point: now, Lag: time.Minute, Err: away}, time.Second, "<nil>"},
		{seglog.RemoteStats{Point: now, Lag: 61 * time.Second, Err: away}, time.Second, "remote store s is 1m1s behind, and the limit is 1m0s\nno route"},
		{seglog.RemoteStats{Point: now, Lag: 30 * time.Minute}, time.Minute, "<nil>"},
		{seglog.RemoteStats{Point: now, Lag: 31 * time.Minute}, time.Minute, "remote store s is 31m0s behind, and the limit is 30m0s"},
		{seglog.RemoteStats{Lag: time.Hour}, time.Second, "<nil>"},
		{seglog.RemoteStats{Lag: time.Hour, Err: away}, time.Second, "remote store s is 1h0m0s behind, and the limit is 1m0s\nno route"},
		{seglog.RemoteStats{Point: now, Err: errors.New("partition t-0 is not shipped")}, time.Second, "remote store s: partition t-0 is not shipped"},
		{seglog.RemoteStats{Point: now, Damage: away}, time.Second, "remote store s has lost or damaged offloaded records: no route; run: logtool verify s"},
		{seglog.RemoteStats{Point: now, TierErr: away}, time.Second, "remote store s: segments cannot leave the disk: no route"},
		{seglog.RemoteStats{Point: now, Lag: time.Second, Err: away, TierErr: away}, time.Second, "<nil>"},
	} {
		c.stats.Store = "s"
		require.Equal(t, c.want, fmt.Sprint(remoteHealth(c.stats, c.interval)))
	}
}

func TestHealthAndMetricsFollowTheRemoteStore(t *testing.T) {
	store := simstore.New()
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store.Client(), Interval: time.Hour}})
	require.NoError(t, err)
	defer dir.Close()
	srv, err := server.New(dir, server.Options{})
	require.NoError(t, err)
	defer srv.Shutdown(context.Background())
	m, registry := &Monitor{}, prometheus.NewRegistry()
	registry.MustRegister(m)
	m.Serving(OfServer(srv, nil))
	get := func(h http.Handler) string {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		return fmt.Sprint(w.Code, " ", w.Body)
	}
	health, metrics := http.HandlerFunc(m.ServeHealth), promhttp.HandlerFor(registry, promhttp.HandlerOpts{})

	require.NoError(t, dir.Ship(t.Context()))
	require.Equal(t, "200 ok\n", get(health))
	for _, line := range []string{
		"lag_seconds 0", `point_timestamp_seconds 1\.\d+e\+09`, `requests_total [1-9]\d*`, "failed_requests_total 0",
		`uploaded_bytes_total [1-9]\d*`, "gaps 0", "cleanup_failed 0", "taken_over 0",
	} {
		require.Regexp(t, "\nseglog_remote_"+line+"\n", get(metrics))
	}

	require.NoError(t, srv.CreateTopic("tiered", 1, map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1"}))
	log := testkit.Partition(t, dir, "tiered", 0)
	testkit.Plain(t, log, 1)
	testkit.Roll(t, log)
	testkit.Plain(t, log, 2)
	require.NoError(t, log.Offload(t.Context()))
	require.Len(t, testkit.ReadAll(t, log, 0), 3)
	require.Len(t, testkit.ReadAll(t, log, 0), 3)
	segments, page := testkit.Segments(t, log), get(metrics)
	for name, n := range map[string]int64{
		"remote_segments": 1, "remote_size_bytes": segments[0].Size, "offloaded_size_bytes": segments[0].Size, "remote_copy_lag_bytes": segments[1].Size,
	} {
		require.Contains(t, page, fmt.Sprintf("\nseglog_log_%s{partition=\"0\",topic=\"tiered\"} %d\n", name, n))
	}
	for _, line := range []string{
		"tiering_failed 0", `read_requests_total [1-9]`, "failed_read_requests_total 0", `read_bytes_total [1-9]\d*`, `cache_hits_total [1-9]\d*`, `cache_bytes [1-9]\d*`,
	} {
		require.Regexp(t, "\nseglog_remote_"+line+"\n", page)
	}

	_, err = seglog.TakeOver(t.Context(), store.Client(), t.TempDir(), seglog.RestoreFromOptions{})
	require.NoError(t, err)
	require.NoError(t, srv.CreateTopic("t", 1, nil))
	require.ErrorIs(t, dir.Ship(t.Context()), seglog.ErrTakenOver)
	require.Eventually(t, func() bool { return dir.RemoteStats().Err != nil }, time.Minute, time.Millisecond)
	require.Regexp(t, "^503 remote store sim://store: .*claimed it at", get(health))
	require.Contains(t, get(metrics), "\nseglog_remote_taken_over 1\n")
	require.NotContains(t, get(metrics), "\nseglog_remote_lag_seconds 0\n")
}
