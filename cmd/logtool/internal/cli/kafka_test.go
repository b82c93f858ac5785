package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

func runWithInput(t *testing.T, input string, args ...string) result {
	t.Helper()
	return runIn(t, app.Env{Stdin: strings.NewReader(input)}, args...)
}

func numberedLines(from, to int) (text string) {
	for n := from; n < to; n++ {
		text += fmt.Sprintf("k%d:value %d\n", n%7, n)
	}
	return text
}

// serveTransactions serves the topic orders, with committed, aborted and hanging transactions between
// plain records in its partition 0. That partition is larger than one fetch.
func serveTransactions(t *testing.T) (data, url string) {
	data = t.TempDir()
	require.Zero(t, run(t, "topics", "create", data, "orders", "--partitions", "2", "--set", "retention.ms=-1").status)
	dir, err := seglog.OpenDir(data, seglog.DirOptions{ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	start := time.Date(2026, 9, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	for n := range int64(60) {
		log, err := dir.Partition("orders", int32(n%6/5))
		require.NoError(t, err)
		var batch []seglog.Record
		for i := n * 3; i < n*3+3; i++ {
			batch = append(batch, seglog.Record{Timestamp: start + i*1000, Key: fmt.Appendf(nil, "k%d", i%7), Value: fmt.Appendf(nil, "%d %900s", i, "v")})
		}
		var opts seglog.AppendOptions
		if n%6 < 2 {
			opts.Producer = &seglog.Producer{ID: 5000 + n, Transactional: true}
		}
		_, err = log.Append(batch, &opts)
		require.NoError(t, err)
		switch { // producer 5055 never ends its transaction
		case n%6 == 2:
			_, err = log.EndTransaction(seglog.Producer{ID: 5000 + n - 2}, seglog.Commit, nil)
		case n%6 == 4 && n < 54:
			_, err = log.AbortTransaction(5000+n-3, nil)
		}
		require.NoError(t, err)
	}
	require.NoError(t, dir.Close())
	return data, "kafka://" + servertest.Start(t, servertest.WithDir(data))
}

func TestABrokerGivesTheOutputOfItsDirectory(t *testing.T) {
	data, url := serveTransactions(t)
	require.Zero(t, run(t, "offsets", "set", url, "billing", "orders", "0", "--offset", "17").status)
	for command, status := range map[string]int{
		"cat DIR/orders -o json":                                     0,
		"cat DIR --control":                                          0,
		"cat DIR/orders-0 --committed -o json":                       0,
		"cat DIR/orders-0 --uncommitted -o json":                     0,
		"cat DIR/orders-0 --from 31 --to 100":                        0,
		"cat DIR/orders-0 --from -4":                                 0,
		"cat DIR/ord* --reverse -n 170":                              0,
		"cat DIR --topic orders --key k3 --last":                     0,
		"cat DIR/orders --value-match ^1.5 --key k0":                 0,
		"cat DIR/orders-0 --from 9999":                               app.StatusNotFound,
		"cat DIR/orders --key none":                                  app.StatusNotFound,
		"cat DIR/orders --from @1788220830 --to @1788220890 -o json": 0,

		"offsets groups DIR":                   0,
		"offsets export DIR":                   0,
		"offsets list DIR --group none":        app.StatusNotFound,
		"offsets delete DIR billing --dry-run": 0,
		"offsets reset DIR --group billing --topic orders --to-datetime 2026-09-01T00:01:00Z": 0,
		"offsets reset DIR --all-groups --shift-by -100 --clamp -o json":                      0,
		"offsets reset DIR --group billing --to-offset 9999":                                  app.StatusNotFound,

		"topics list DIR -o json":            0,
		"topics delete DIR/orders --dry-run": 0,
	} {
		onFiles := run(t, strings.Fields(strings.Replace(command, "DIR", filepath.ToSlash(data), 1))...)
		onBroker := run(t, strings.Fields(strings.Replace(command, "DIR", url, 1))...)
		assert.Equal(t, status, onFiles.status, "%s: %s", command, onFiles.stderr)
		assert.Equal(t, status, onBroker.status, "%s: %s", command, onBroker.stderr)
		assert.True(t, onFiles.stdout != "" || status != 0, command)
		assert.Equal(t, onFiles.stdout, onBroker.stdout, command)
	}
}

func TestAHangingTransactionIsAbortedOnARunningBroker(t *testing.T) {
	_, url := serveTransactions(t)
	found := run(t, "transactions", "find-hanging", url)
	require.Regexp(t, `orders-0 +5055 +0 +\d+  2026-09-01T00:02:45Z .* hanging`, found.stdout)
	_, advice, _ := strings.Cut(found.stderr, "try: logtool ")
	require.Contains(t, run(t, strings.Fields(advice)...).stdout, "aborted the transaction of producer 5055")
	require.Empty(t, run(t, "transactions", url, "--no-header").stdout)
	require.Contains(t, run(t, "cat", url+"/orders/0", "--uncommitted").stdout, "[aborted] 165 ")
	require.Equal(t, app.StatusNotFound, run(t, strings.Fields(advice)...).status)
}

func TestAppendToABrokerStoresEachRecordOnce(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 3, "max.message.bytes=1000"))
	url := "kafka://" + b.Addr() + "/orders"
	b.LoseAcks(2)
	b.FailProduces(2, servertest.NotEnoughReplicas)
	got := runWithInput(t, numberedLines(0, 300), "append", url, "--key-delim", ":")
	require.Zero(t, got.status, got.stderr)
	want := make([]string, 3)
	for line := range strings.Lines(numberedLines(0, 300)) {
		want[seglog.PartitionFor([]byte(line[:2]), 3)] += line
	}
	for n := range want {
		require.Equal(t, want[n], run(t, "cat", fmt.Sprint(url, "/", n), "--format", `%k:%v\n`).stdout)
	}

	require.Equal(t, 3, strings.Count(runWithInput(t, "a\nb\nc\n", "append", url, "--batch", "1", "--dry-run").stdout, "would append 1 record to orders-"))
	got = runWithInput(t, "small\n"+strings.Repeat("x", 2000)+"\nlater\n", "append", url+"/1")
	require.Equal(t, app.StatusFailed, got.status)
	require.Equal(t, 1, strings.Count(got.stderr, "MESSAGE_TOO_LARGE"), got.stderr)
	require.Contains(t, got.stdout, "appended 1 record at")
	require.Equal(t, "small\n", run(t, "cat", url, "--value-match", "^[a-z]+$", "--format", `%v\n`).stdout)
}

func TestAFollowerOutlastsARestartAndCommitsWhenItIsStopped(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 2))
	url := "kafka://" + b.Addr() + "/orders"
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	output, w := io.Pipe()
	env, ended := app.System(), make(chan struct{})
	env.Stdout = w
	go func() {
		defer close(ended)
		defer w.Close()
		Run(ctx, env, []string{"cat", url, "--follow", "--group", "audit"})
	}()
	lines := bufio.NewScanner(output)
	for n, value := range []string{"before", "after"} {
		if n > 0 {
			b.Restart()
		}
		require.Zero(t, runWithInput(t, value, "append", fmt.Sprint(url, "/", n)).status)
		require.True(t, lines.Scan())
		require.Equal(t, value, lines.Text())
	}
	stop()
	<-ended
	require.Equal(t, "orders,0,1\norders,1,1\n", run(t, "offsets", "export", "kafka://"+b.Addr()).stdout)
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("the disk is full") }

func TestAGroupSkipsNothingThatWasNotPrinted(t *testing.T) {
	url := "kafka://" + servertest.Start(t, servertest.WithTopic("orders", 3)) + "/orders"
	require.Zero(t, runWithInput(t, numberedLines(0, 40), "append", url, "--key-delim", ":").status)
	require.NotZero(t, runIn(t, app.Env{Stdout: failingWriter{}}, "cat", url, "--group", "g").status)
	var read string
	for range 7 {
		read += run(t, "cat", url, "--group", "g", "-n", "7").stdout
	}
	require.Equal(t, run(t, "cat", url).stdout, read)
	require.Equal(t, 40, strings.Count(read, "\n"))
}

func TestMistakesWithABrokerAreNamed(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 2))
	url := "kafka://" + b.Addr()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer silent.Close()
	for _, c := range []struct {
		command string
		status  int
		reason  string
	}{
		{"cat URL/none", app.StatusNotFound, `no topic "none"`},
		{"append URL/none", app.StatusNotFound, "--create"},
		{"ls URL/orders/2", app.StatusNotFound, "has no partition 2"},
		{"offsets set URL g none 0 --offset 1", app.StatusNotFound, `no topic "none"`},
		{"offsets reset URL --group g --topic none --to-latest", app.StatusNotFound, `no topic "none"`},
		{"append URL", app.StatusUsage, "needs one topic"},
		{"offsets list URL/orders", app.StatusUsage, "takes no topic"},
		{"verify URL/orders", app.StatusUsage, "verify needs files"},
		{"offsets dump URL", app.StatusUsage, "offsets dump needs files"},
		{"ls URL/orders/0 --all", app.StatusUsage, "--all needs files"},
		{"append URL/orders --set-aside", app.StatusUsage, "--set-aside needs files"},
		{"cat URL/orders --format %p", app.StatusUsage, "needs files"},
		{"cat URL/orders --tls-ca=", app.StatusUsage, "--tls-ca is empty"},
		{"cat URL/orders --user shop", app.StatusUsage, "LOGTOOL_PASSWORD"},
		{"cat URL/orders --tls", app.StatusFailed, "may not use TLS"},
		{"cat " + t.TempDir() + " --group g", app.StatusUsage, "--group needs"},
		{"ls . --tls", app.StatusUsage, "--tls applies only to a kafka:// URL"},
		{"ls kafka://shop:secret@" + b.Addr(), app.StatusUsage, "must not contain credentials"},
		{"ls kafka:/" + b.Addr(), app.StatusUsage, "want kafka://HOST:PORT"},
		{"ls kafka://" + silent.Addr().String() + " --timeout 50ms", app.StatusFailed, "no answer within 50ms"},
	} {
		got := runIn(t, app.Env{Stdin: iotest.ErrReader(errors.New("the input was read"))}, strings.Fields(strings.Replace(c.command, "URL", url, 1))...)
		assert.Equal(t, c.status, got.status, c.command)
		assert.Contains(t, got.stderr, c.reason, c.command)
		assert.NotContains(t, got.stderr, "secret")
	}
	require.NotContains(t, run(t, "topics", "list", url).stdout, "none", "a missing topic is not created")

	const corruptMessage, storageError = 2, 56
	for code, status := range map[int16]int{corruptMessage: app.StatusDamage, storageError: app.StatusFailed} {
		require.Zero(t, runWithInput(t, "a\nb\n", "append", url+"/orders", "--batch", "1").status)
		b.Inject(kmsg.Fetch, 1, server.Fault{ErrorCode: code})
		got := run(t, "cat", url+"/orders")
		require.Equal(t, status, got.status, got.stderr)
		require.Contains(t, got.stderr, "/orders/0: read offset 0")
		require.NotEmpty(t, got.stdout, "the other partition is read")
	}
}

func TestHealthGivesTheReasons(t *testing.T) {
	answers := http.NewServeMux()
	answers.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "orders-0: damaged\x1b[2J\nthe disk is full", http.StatusServiceUnavailable)
	})
	answers.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") })
	answers.HandleFunc("/slow", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	web := httptest.NewServer(answers)
	defer web.Close()
	require.Equal(t, result{"unhealthy: orders-0: damaged\\x1b[2J\nunhealthy: the disk is full\n", "", 1}, run(t, "health", web.URL))
	require.Contains(t, run(t, "health", web.URL, "-o", "json").stdout, `"healthy":false,"reasons":["orders-0`)
	require.Contains(t, run(t, "health", web.URL+"/page").stdout, "is not the health check of logtool serve")
	require.Contains(t, run(t, "health", web.URL+"/slow", "--timeout", "20ms").stdout, "no answer within 20ms")
	require.Equal(t, app.StatusUsage, run(t, "health", "data").status)
}
