// Package deploy_test checks the metrics of "logtool serve" and the files in deploy/.
package deploy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
)

func read(t *testing.T, name string) string {
	b, err := os.ReadFile(interop.Path("..", name))
	require.NoError(t, err)
	return string(b)
}

func get(t *testing.T, address string) string {
	resp, err := http.Get(address)
	require.NoError(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return string(b)
}

// find returns the first group of a pattern.
func find(t *testing.T, pattern, text string) string {
	t.Helper()
	match := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(text)
	require.NotNil(t, match, "no %s in:\n%s", pattern, text)
	return match[1]
}

// said waits until the process prints a pattern, and returns its first group.
func said(t *testing.T, p *interop.Process, pattern string) string {
	p.Await("it prints "+pattern, func() bool { return regexp.MustCompile(pattern).MatchString(p.Output()) })
	return find(t, pattern, p.Output())
}

const metricsLine = `metrics on http://(\S+)/metrics`

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.AllowAutoTopicCreation(),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// recordBytes is enough for a fetch to use sendfile.
const recordBytes = 200_000

func produce(t *testing.T, client *kgo.Client, topic string) {
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: make([]byte, recordBytes)}).FirstErr())
}

// produces counts what the clients have sent.
type produces struct{ requests, bytes atomic.Int64 }

func (p *produces) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, n int, _, _ time.Duration, _ error) {
	if key == 0 {
		p.requests.Add(1)
		p.bytes.Add(int64(n))
	}
}

// busyServer has an open transaction, a group that has committed the first record, and a share group
// that holds a record which is an hour old.
// Each call of work adds a record and an error.
func busyServer(t *testing.T, sent *produces) (metricsAddr string, work func()) {
	s := interop.StartServer(t, "", "--metrics", "127.0.0.1:0", "--set", "group.share.record.lock.duration.ms=3600000")
	client := connect(t, s.Addr, kgo.WithHooks(sent))
	produce(t, client, "orders")
	member := connect(t, s.Addr, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	require.NoError(t, member.CommitRecords(t.Context(), member.PollFetches(t.Context()).Records()...))
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Timestamp: time.Now().Add(-time.Hour)}).FirstErr())
	start := kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: "jobs", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}},
	}}
	_, err := start.RequestWith(t.Context(), client)
	require.NoError(t, err)
	worker := connect(t, s.Addr, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	require.Len(t, worker.PollFetches(t.Context()).Records(), 1)
	slow := connect(t, s.Addr, kgo.TransactionalID("slow"), kgo.TransactionTimeout(10*time.Minute), kgo.WithHooks(sent))
	require.NoError(t, slow.BeginTransaction())
	produce(t, slow, "payments")
	return said(t, s.Process, metricsLine), func() {
		produce(t, client, "orders")
		_, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 1, nil, "orders")
		require.Error(t, err)
	}
}

func TestMetricsAgreeWithTheClients(t *testing.T) {
	var sent produces
	addr, work := busyServer(t, &sent)
	for range 5 {
		work()
	}
	page := get(t, "http://"+addr+"/metrics")
	value := func(series string) float64 {
		v, err := strconv.ParseFloat(find(t, "^seglog_"+regexp.QuoteMeta(series)+" (.*)", page), 64)
		require.NoError(t, err)
		return v
	}
	for series, want := range map[string]int64{
		`requests_total{kind="Produce"}`:                        sent.requests.Load(),
		`request_duration_seconds_count{kind="Produce"}`:        sent.requests.Load(),
		`request_bytes_total{kind="Produce"}`:                   sent.bytes.Load(),
		`errors_total{code="36"}`:                               5,
		`group_lag{group="billing",topic="orders"}`:             5,
		`group_members{group="billing"}`:                        1,
		`log_end_offset{partition="0",topic="orders"}`:          6,
		`group_lag{group="workers",topic="jobs"}`:               1,
		`share_records_in_flight{group="workers",topic="jobs"}`: 1,
		`open_transactions`:                                     1,
	} {
		require.EqualValues(t, want, value(series), series)
	}
	require.InDelta(t, 6*recordBytes, value(`log_size_bytes{partition="0",topic="orders"}`), 600)
	require.InDelta(t, 3900, value(`share_oldest_unfinished_seconds{group="workers",topic="jobs"}`), 300)
	require.Greater(t, value(`response_bytes_total{kind="Fetch"}`), float64(recordBytes))
	require.GreaterOrEqual(t, value("connections"), 3.0)
	require.GreaterOrEqual(t, value("sync_duration_seconds_count"), 7.0)

	shipping := interop.StartServer(t, "", "--metrics", "127.0.0.1:0", "--remote", "file://"+filepath.ToSlash(t.TempDir()),
		"--forward", "kafka://"+interop.StartServer(t, "").Addr)
	printed, err := exec.Command(interop.LogtoolPath(t), "topics", "create", "kafka://"+shipping.Addr+"/cold",
		"--set", "remote.storage.enable=true", "--set", "seglog.retention.groups=audit").CombinedOutput()
	require.NoError(t, err, "%s", printed)
	produce(t, connect(t, shipping.Addr), "cold")
	url := "http://" + said(t, shipping.Process, metricsLine) + "/metrics"
	shipping.Await("the forwarder has the topic", func() bool { return strings.Contains(get(t, url), "seglog_forward_lag{") })
	page += get(t, url)
	require.InDelta(t, recordBytes, value(`group_held_bytes{group="audit",topic="cold"}`), 100)
	manual := read(t, "docs/server/monitoring.md") + read(t, "docs/reference/metrics.md")
	for _, name := range regexp.MustCompile(`\b(seglog|process|go)_\w+`).FindAllString(manual+read(t, dashboardFile), -1) {
		require.Regexp(t, `\b`+name+`\b`, page)
	}
	for _, match := range regexp.MustCompile(`# TYPE (seglog_\w+)`).FindAllStringSubmatch(page, -1) {
		require.Contains(t, manual, "`"+match[1]+"`")
	}
}

const dashboardFile = "deploy/grafana-dashboard.json"

func TestDashboardFitsGrafanasSchema(t *testing.T) {
	//lint:ignore SA1019 The file has the classic schema, which every version of Grafana imports.
	var d dashboard.Dashboard
	text := read(t, dashboardFile)
	require.Empty(t, d.UnmarshalJSONStrict([]byte(text))) // success is an empty list of errors
	require.Empty(t, d.Validate())
	require.ErrorContains(t, d.UnmarshalJSONStrict([]byte(strings.Replace(text, "gridPos", "position", 1))), "position")
}

// startPrometheus scrapes an address as the manual says. Its query returns the first sample of an expression, or "".
func startPrometheus(t *testing.T, addr string) (_ *interop.Process, query func(expr string) string) {
	free, err := net.Listen("tcp", "127.0.0.1:0") // not every Prometheus logs the port that it took
	require.NoError(t, err)
	free.Close()
	cmd := exec.Command("prometheus", "--web.listen-address="+free.Addr().String(), "--config.file=config.yml", "--storage.tsdb.path=data")
	cmd.Dir = t.TempDir()
	config := strings.Replace(find(t, "(?s)```yaml\n(.*?)```", read(t, "docs/server/monitoring.md")), "127.0.0.1:9404", addr, 1)
	require.Contains(t, config, addr)
	require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, "config.yml"), []byte(config+"global: {scrape_interval: 2s}\n"), 0o644))
	prometheus := interop.StartProcess(t, cmd)
	said(t, prometheus, "(ready) to receive")
	api := "http://" + free.Addr().String() + "/api/v1/query?query="
	sample := regexp.MustCompile(`"value":\[[^\]]*\]`)
	return prometheus, func(expr string) string { return sample.FindString(get(t, api+url.QueryEscape(expr))) }
}

// TestEveryPanelHasData runs the dashboard's queries in a Prometheus that scrapes the server.
func TestEveryPanelHasData(t *testing.T) {
	level.Require(t, level.Long)
	addr, work := busyServer(t, new(produces))
	prometheus, query := startPrometheus(t, addr)
	var d struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(read(t, dashboardFile)), &d))
	variables := strings.NewReplacer("$instance", addr, "$__rate_interval", "1m")
	for _, panel := range d.Panels {
		want := "> 0"
		if panel.Title == "Failed partitions" {
			want = "== 0"
		}
		for _, target := range panel.Targets {
			var found string
			prometheus.Await(panel.Title+" has data", func() bool {
				work()
				found = query(fmt.Sprintf("(%s) %s", variables.Replace(target.Expr), want))
				return found != ""
			})
			t.Log(panel.Title, found)
		}
	}
}
