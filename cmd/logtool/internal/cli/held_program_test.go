package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/operate"
	"github.com/seglog/seglog/table"
)

func programIn(t *testing.T, data string) (*embedded.Node, *operate.Operator) {
	if !slices.Contains([]string{"linux", "darwin", "freebsd"}, runtime.GOOS) {
		t.Skip("this system has no socket")
	}
	node, err := embedded.Open(data, func(o *embedded.Options) { o.Groups.Partitions, o.Transactions.Partitions = 2, 2 })
	require.NoError(t, err)
	op := operate.New(node, nil)
	t.Cleanup(func() { assert.NoError(t, errors.Join(op.Close(), node.Close())) })
	return node, op
}

func TestEachCommandWorksBesideAProgram(t *testing.T) {
	ctx, data := t.Context(), t.TempDir()
	node, op := programIn(t, data)
	require.NoError(t, node.Dir().UpdateTopicSettings("counts", map[string]string{"cleanup.policy": "compact"}))
	countsLog, err := node.Dir().EnsurePartition("counts", 0)
	require.NoError(t, err)
	jobs, err := node.Dir().EnsurePartition("jobs", 0)
	require.NoError(t, err)
	counts, err := table.Open(ctx, countsLog, table.JSON[int](), nil)
	require.NoError(t, err)
	defer counts.Close()
	do := func(command string) result {
		return runWithInput(t, "by hand\n", strings.Fields(strings.NewReplacer("DIR", data, "STORE", "file://"+t.TempDir()).Replace(command))...)
	}
	for _, command := range []string{"append DIR/jobs-0", "backup DIR STORE", "topics create DIR new", "health DIR"} {
		got := do(command)
		require.NotZero(t, got.status, command)
		require.Contains(t, got.stdout+got.stderr, "operate.New(node, nil).Listen()", command)
	}
	require.NoError(t, op.Listen())

	running, stop := context.WithCancel(ctx)
	defer stop()
	var background sync.WaitGroup
	var repaired atomic.Bool
	var sent atomic.Int64
	background.Go(func() {
		assert.NoError(t, consumer.Queue{Topic: "jobs", Group: "counter"}.Run(running, node.Dir(), node.Groups(), func(_ context.Context, j consumer.Job) error {
			if string(j.Value) == "by hand" && !repaired.Load() {
				return consumer.ErrPermanent
			}
			_, err := counts.Update(ctx, string(j.Value), func(n int, _ bool) (int, error) { return n + 1, nil })
			assert.NoError(t, err)
			return nil
		}))
	})
	work := func() {
		for range 5 {
			_, err := jobs.Append([]seglog.Record{{Value: fmt.Append(nil, "k", sent.Add(1)%5)}}, nil)
			require.NoError(t, err)
		}
	}
	_, err = counts.Put(ctx, "secret", 1)
	require.NoError(t, err)
	work()
	eventually(t, "the queue runs", func() bool { n, _, _ := counts.Get("k0"); return n > 0 })
	for _, command := range []string{
		"health DIR", "append DIR/jobs-0", "topics create DIR spare", "append DIR/spare-0", "topics alter DIR jobs --set segment.bytes=2000000",
		"backup DIR STORE", "compact DIR/counts-0 --active", "pack DIR/jobs-0 --active", "erase DIR/counts-0 --key secret --yes",
		"trim DIR/jobs-0 --before 1 --yes", "repair DIR --yes", "reindex DIR/spare-0", "offsets reset DIR --group other --topic jobs --to-earliest --yes",
		"topics delete DIR spare --yes", "jobs list DIR", "verify DIR",
	} {
		work()
		got := do(command)
		require.Zero(t, got.status, "%s: %s%s", command, got.stdout, got.stderr)
	}
	for command, reason := range map[string]string{
		"reindex DIR/counts-0": "the running program uses counts-0", "topics delete DIR counts --yes": "the running program uses counts-0",
		"offsets reset DIR --group counter --topic jobs --to-earliest --yes": "counter", "jobs retry DIR --topic jobs --group nobody": "no queue",
	} {
		got := do(command)
		require.NotZero(t, got.status, command)
		require.Contains(t, got.stdout+got.stderr, reason, command)
	}
	eventually(t, "there is a dead letter", func() bool {
		stats, err := consumer.Queue{Topic: "jobs", Group: "counter"}.Stats(ctx, node.Dir(), node.Groups())
		return err == nil && stats == consumer.QueueStats{DeadLetters: 1}
	})
	repaired.Store(true)
	require.Equal(t, "sent 1 dead letter back\n", do("jobs retry DIR --topic jobs --group counter").stdout)
	work()

	each := int(sent.Load() / 5)
	want := fmt.Sprint(map[string]int{"by hand": 1, "k0": each, "k1": each, "k2": each, "k3": each, "k4": each})
	eventually(t, "the table is "+want, func() bool {
		got := map[string]int{}
		entries, err := counts.List("")
		for _, e := range entries {
			got[e.Key] = e.Value
		}
		return err == nil && fmt.Sprint(got) == want
	})
	stop()
	background.Wait()
	require.True(t, op.Health().OK(), "%v", op.Health())
}

func TestJobsOfAStoppedProgram(t *testing.T) {
	data := directoryWithJobs(t)
	require.Regexp(t, `^TIME +ID +TARGET +SIZE\n\S+ +remind-ann +Mails-0 +0 B\n\S+ +remind-bob +Mails-0 +0 B\n$`, succeeds(t, "jobs", "list", data))
	require.Contains(t, succeeds(t, "jobs", "list", data, "-o", "json"), `"key":"bob"`)

	data = t.TempDir()
	attempt := func(result error) (attempts int) {
		node, err := embedded.Open(data)
		require.NoError(t, err)
		defer node.Close()
		log, err := node.Dir().EnsurePartition("jobs", 0)
		require.NoError(t, err)
		if result != nil {
			_, err = log.Append([]seglog.Record{{}, {}}, nil)
			require.NoError(t, err)
		}
		q := consumer.Queue{Topic: "jobs", Group: "g"}
		running, stop := context.WithTimeout(t.Context(), time.Minute)
		go func() {
			for ; running.Err() == nil; time.Sleep(time.Millisecond) {
				if stats, err := q.Stats(running, node.Dir(), node.Groups()); err == nil && stats.Depth == 0 {
					stop()
				}
			}
		}()
		require.NoError(t, q.Run(running, node.Dir(), node.Groups(), func(context.Context, consumer.Job) error { attempts++; return result }))
		return attempts
	}
	require.Equal(t, 2, attempt(consumer.ErrPermanent))
	require.Equal(t, "no jobs are waiting\n", succeeds(t, "jobs", "list", data))
	for _, want := range []string{"sent 2 dead letters back\n", "sent 0 dead letters back\n"} {
		require.Equal(t, want, succeeds(t, "jobs", "retry", data, "--topic", "jobs", "--group", "g"))
	}
	require.Equal(t, 2, attempt(nil))
}

func TestTheConsoleChangesTheDirectoryOfAProgram(t *testing.T) {
	data := t.TempDir()
	node, op := programIn(t, data)
	orders, err := node.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	require.Contains(t, run(t, "console", data, "--allow-changes").stderr, "operate.New")
	require.NoError(t, op.Listen())

	_, refusal := startConsole(t, "console", data).request("/new-topic", form("name", "new"))
	require.Contains(t, refusal, "--allow-changes")
	require.NoDirExists(t, filepath.Join(data, "new-0"))

	b := startConsole(t, "console", data, "--allow-changes")
	post := func(path string, pairs ...string) {
		t.Helper()
		response, body := b.request(path, form(pairs...))
		require.Less(t, response.StatusCode, http.StatusBadRequest, wordsOfPage(body))
	}
	require.NotContains(t, b.get("/topics"), "Read-only")
	post("/new-topic", "name", "new")
	require.DirExists(t, filepath.Join(data, "new-0"))
	post("/topics/new/delete", "confirm", "new")
	_, err = orders.Append([]seglog.Record{{}, {}, {}}, nil)
	require.NoError(t, err)
	succeeds(t, "offsets", "reset", data, "--group", "billing", "--topic", "orders", "--to-earliest", "--yes")
	post("/groups/billing/reset", "offset", "orders 0 2")
	lags, err := node.Groups().Lags(t.Context(), "billing")
	require.NoError(t, err)
	require.EqualValues(t, 1, lags[0].Lag)
	post("/topics/orders/empty", "offset", "orders 0 1", "of", formValue(t, b, "/topics/orders/empty", "of"))
	require.EqualValues(t, 1, orders.Offsets().Start)

	node.Dir().Hooks().ReportingLogger(nil).Error("something needs an operator")
	require.Contains(t, b.get("/health"), "something needs an operator")
	got := run(t, "health", data)
	require.Equal(t, 1, got.status)
	require.Contains(t, got.stdout, "unhealthy: something needs an operator")
}

func formValue(t *testing.T, b *browser, path, name string) string {
	_, page := b.request(path, nil)
	_, rest, found := strings.Cut(page, `name="`+name+`" value="`)
	require.True(t, found, page)
	value, _, _ := strings.Cut(rest, `"`)
	return value
}
