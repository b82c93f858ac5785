package monitor

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

func TestHealthNamesOvertakenGroupsAndThoseThatFillTheDisk(t *testing.T) {
	disk := &smallDisk{FS: seglog.OSFS()}
	m := serveDir(t, threeSegments(t), seglog.DirOptions{FS: disk})
	defer m.stop()
	registry := prometheus.NewRegistry()
	registry.MustRegister(&m.Monitor)
	routes := http.NewServeMux()
	routes.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	routes.HandleFunc("/healthz", m.ServeHealth)
	get := func(path string) string {
		w := httptest.NewRecorder()
		routes.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return w.Body.String()
	}
	for group, offset := range map[string]int64{"slow": 1, "named": 2} {
		at := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: "orders"}, Offset: offset, LeaderEpoch: -1}
		require.NoError(t, m.watched.Load().srv.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: group, Offsets: []offsetslog.Commit{at}}))
	}
	require.NoError(t, m.dir.StoreTopicSettings("orders", map[string]string{"seglog.retention.groups": "named", "retention.bytes": "1"}))
	require.NoError(t, m.dir.Maintain(t.Context()))
	m.expect(200, "^ok\n$")
	require.Contains(t, get("/healthz?verbose"), "group=slow, topic=orders, partition=0, first_offset=1, last_offset=1")
	require.Contains(t, get("/metrics"), `seglog_health_warning{cause="overtaken_group"} 1`)
	require.Contains(t, get("/metrics"), `seglog_group_held_bytes{group="named",topic="orders"} 690`)

	disk.full.Store(true)
	m.expect(503, "group=named, topic=orders, partition=1, bytes=414")
	disk.full.Store(false)
	require.NotContains(t, get("/healthz?verbose"), "group=named")
}
