package deploy_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
)

// TestAProgramIsOperatedUnderLoad runs examples/webhooks beside Prometheus, kcat and each command of logtool.
func TestAProgramIsOperatedUnderLoad(t *testing.T) {
	level.Require(t, level.Long)
	var mu sync.Mutex
	var accepted, posted []string
	var repaired atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.Header.Get("Webhook-Id")
		if id == "bad" && !repaired.Load() {
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		posted = append(posted, id)
	}))
	defer receiver.Close()

	home, binary := t.TempDir(), filepath.Join(t.TempDir(), "webhooks")
	out, err := exec.Command("go", "-C", interop.Path(".."), "build", "-o", binary, "./examples/webhooks").CombinedOutput()
	require.NoError(t, err, "%s", out)
	logtool := interop.BuildLogtool(t)
	cmd := exec.Command(binary, "-listen", "127.0.0.1:0", "-admin", "127.0.0.1:0", "-kafka", "127.0.0.1:0", "-to", receiver.URL)
	cmd.Dir = home
	program := interop.StartProcess(t, cmd)
	service, broker := "http://"+said(t, program, `listening on (\S+)`), said(t, program, `Kafka clients on (\S+)`)
	admin := said(t, program, metricsLine)
	prometheus, query := startPrometheus(t, admin)

	response, err := http.Post(service+"/sessions", "", nil)
	require.NoError(t, err)
	session, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	send := func(id, parameters string) int {
		r, _ := http.NewRequest(http.MethodPost, service+"/events/"+id+parameters, strings.NewReader(id))
		r.Header.Set("Session", string(session))
		response, err := http.DefaultClient.Do(r)
		if !assert.NoError(t, err) {
			return 0
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	for id, parameters := range map[string]string{"bad": "", "later": "?at=2099-01-01T00:00:00Z", "secret": "?at=2099-01-01T00:00:00Z"} {
		require.Equal(t, http.StatusAccepted, send(id, parameters))
	}
	var sending sync.WaitGroup
	var done atomic.Bool
	var count atomic.Int64
	for range 4 {
		sending.Go(func() {
			for !done.Load() {
				id := fmt.Sprint("e", count.Add(1))
				assert.Equal(t, http.StatusAccepted, send(id, ""), id)
				mu.Lock()
				accepted = append(accepted, id)
				mu.Unlock()
			}
		})
	}
	defer sending.Wait()
	defer done.Store(true)
	kcat := interop.StartProcess(t, exec.Command("kcat", "-b", broker, "-G", "audit", "-u", "-q", "-f", `%k\n`, "-Xauto.offset.reset=earliest", "-Xauto.commit.interval.ms=200", "events"))

	for _, expr := range []string{
		`seglog_queue_dead_letters{topic="events",group="sender"} == 1`, `seglog_queue_depth >= 0`, `seglog_jobs_waiting >= 2`, `seglog_jobs_overdue == 0`,
		`seglog_group_lag{group="audit"} >= 0`, `rate(seglog_sync_duration_seconds_count[1m]) > 0`, `rate(seglog_requests_total{kind="Fetch"}[1m]) > 0`,
		`sum(seglog_unhealthy) == 0`,
	} {
		prometheus.Await(expr, func() bool { return query(expr) != "" })
	}
	run := func(command string) interop.RunResult {
		return logtool.Run(home, strings.Fields(strings.NewReplacer("DIR", "webhooks-data", "STORE", "file://"+home+"/store").Replace(command))...)
	}
	repaired.Store(true)
	for _, command := range []string{
		"health DIR", "backup DIR STORE", "topics create DIR spare", "append DIR/spare-0", "topics alter DIR events --set segment.bytes=2000000",
		"compact DIR/accepted-0 --active", "pack DIR/accepted-0 --active", "erase DIR --topic * --key secret --yes", "trim DIR/spare-0 --before end --yes",
		"repair DIR --yes", "reindex DIR/spare-0", "offsets reset DIR --group other --topic events --to-earliest --yes", "transactions DIR",
		"topics delete DIR spare --yes", "jobs retry DIR --topic events --group sender", "verify DIR", "verify STORE", "health DIR",
	} {
		goal := count.Load() + 20
		program.Await("the load advances", func() bool { return count.Load() >= goal })
		got := run(command)
		require.Zero(t, got.Exit, "%s: %s%s", command, got.Stdout, got.Stderr)
	}
	for _, command := range []string{"reindex DIR/accepted-0", "topics delete DIR events --yes"} {
		require.Contains(t, run(command).Stderr, "the running program uses", command)
	}
	done.Store(true)
	sending.Wait()

	events := slices.Sorted(slices.Values(append(accepted, "bad")))
	t.Log(len(events), "events")
	kcat.Await("kcat has all events", func() bool { return strings.Count(kcat.Output(), "\n") >= len(events) })
	require.Equal(t, events, slices.Sorted(slices.Values(strings.Fields(kcat.Output()))))
	program.Await("the queue has committed all", func() bool {
		return strings.Contains(get(t, "http://"+admin+"/metrics"), "seglog_queue_depth{group=\"sender\",topic=\"events\"} 0\n")
	})
	mu.Lock()
	defer mu.Unlock()
	require.Equal(t, events, slices.Sorted(slices.Values(posted)))
	var keys []string
	for line := range strings.Lines(run("cat DIR/accepted-0 --latest -o json").Stdout) {
		var r struct{ Key, Value string }
		require.NoError(t, json.Unmarshal([]byte(line), &r))
		require.Equal(t, "true", r.Value, r.Key)
		keys = append(keys, r.Key)
	}
	require.ElementsMatch(t, append(events, "later"), keys)
	require.Regexp(t, `^TIME.*\n\S+ +later +events-0.*\n$`, run("jobs list DIR").Stdout)
	require.Equal(t, http.StatusOK, send("e1", ""))
	require.Equal(t, http.StatusAccepted, send("secret", "?at=2099-01-01T00:00:00Z"), "the table has forgotten the erased key")
}
