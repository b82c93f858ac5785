//go:build linux

package standby_test

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/s3test"
	"github.com/seglog/seglog/interop"
)

const storeURL = "s3://" + s3test.Bucket + "/log"

// alone is a server without a proxy, with its own way to a mock of S3.
type alone struct {
	*node
	dir  string
	away atomic.Bool
	// before, if set, is called before each request to the store.
	before atomic.Pointer[func(*http.Request)]
}

func newAlone(t *testing.T, store *s3test.Mock, flags ...string) *alone {
	a := &alone{dir: t.TempDir()}
	endpoint := s3test.Serve(t, func(w http.ResponseWriter, r *http.Request) {
		if before := a.before.Load(); before != nil {
			(*before)(r)
		}
		if a.away.Load() {
			s3test.Fail(w, http.StatusServiceUnavailable, "ServiceUnavailable")
			return
		}
		store.ServeHTTP(w, r)
	})
	a.node = &node{t: t, environ: endpoint.Environ(), port: freePort(), statusPort: freePort()}
	if status, out := a.logtool(interop.LogtoolPath(t), "", "init", storeURL); status != 0 {
		require.Contains(t, out, "the store is in use")
	}
	a.args = append([]string{"serve", a.dir, "--remote", storeURL, "--sync", "remote", "--disk-reserve", "0",
		"--listen", a.addr(), "--metrics", "127.0.0.1:" + a.statusPort}, flags...)
	return a
}

func (n *node) addr() string { return "127.0.0.1:" + n.port }

// await waits until a path of --metrics answers with a status, and a body that has some text.
func (n *node) await(path string, status int, text string) {
	n.t.Helper()
	n.Await(path+" says "+text, func() bool {
		got, body := n.get(path)
		return got == status && strings.Contains(body, text)
	})
}

func (n *node) serves() { n.await("/readyz", http.StatusOK, "ok") }

func (n *node) follows() {
	n.await("/readyz", http.StatusServiceUnavailable, "standby, ")
	n.await("/healthz", http.StatusOK, "ok")
}

// logtool runs a command, and returns its exit status and its output.
func (n *node) logtool(program, stdin string, args ...string) (int, string) {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stdin = n.environ, strings.NewReader(stdin)
	out, _ := cmd.CombinedOutput() // the status shows a failure
	return cmd.ProcessState.ExitCode(), string(out)
}

func (n *node) run(stdin string, args ...string) string {
	n.t.Helper()
	status, out := n.logtool(interop.LogtoolPath(n.t), stdin, args...)
	require.Zero(n.t, status, out)
	return out
}

func (n *node) append(value string) {
	n.run(value+"\n", "append", "kafka://"+n.addr()+"/orders", "--create")
}
func (n *node) values() string {
	return n.run("", "cat", "kafka://"+n.addr()+"/orders", "--format", "%v ")
}

func TestAStandbyShowsItsRoleAndKeepsItsPortClosed(t *testing.T) {
	t.Parallel()
	store := s3test.NewMock(t)
	writer, standby := newAlone(t, store, "--standby", "--console", "127.0.0.1:0"), newAlone(t, store, "--standby", "--console", "127.0.0.1:0")
	console := func(a *alone, path string) string {
		var match []string
		a.Await("it names its console", func() bool {
			match = regexp.MustCompile(`console on http://127.0.0.1:(\d+)/\n`).FindStringSubmatch(a.Output())
			return match != nil
		})
		_, page := (&node{statusPort: match[1]}).get(path)
		return page
	}
	writer.start()
	writer.serves()
	writer.append("first")
	standby.start()
	standby.follows()

	require.False(t, accepts(standby.addr()))
	require.Regexp(t, `^role: standby, \S+ behind\nok\n$`, standby.run("", "health", "http://127.0.0.1:"+standby.statusPort))
	require.Contains(t, writer.run("", "health", "http://127.0.0.1:"+writer.statusPort, "-o", "json"), `"role":"writer"`)
	require.Equal(t, 1.0, standby.metric(`seglog_role{role="standby"}`))
	require.Equal(t, 1.0, writer.metric(`seglog_role{role="writer"}`))
	require.Zero(t, standby.metric(`seglog_unhealthy{cause="not_serving"}`))
	require.Positive(t, standby.metric("seglog_standby_downloaded_bytes_total"))
	require.Contains(t, console(standby, "/topics"), "it is a standby, ")
	require.Contains(t, console(writer, "/health"), "This server is the writer")
	_, page := standby.get("/metrics")
	manual := read(t, "docs/operate/standby.md")
	for _, name := range regexp.MustCompile(`seglog_\w+`).FindAllString(manual, -1) {
		require.Contains(t, page, "# TYPE "+name+" ")
	}
	for _, match := range regexp.MustCompile(`# TYPE (seglog_(role|standby)\w*)`).FindAllStringSubmatch(page, -1) {
		require.Contains(t, manual, "`"+match[1])
	}

	const held = "stopped without a takeover"
	require.NoError(t, syscall.Kill(writer.Pid(), syscall.SIGUSR1))
	require.Zero(t, writer.Wait())
	standby.await("/healthz", http.StatusServiceUnavailable, held)
	require.Equal(t, 1.0, standby.metric(`seglog_unhealthy{cause="standby"}`))
	require.Contains(t, console(standby, "/topics"), held)
	require.Contains(t, standby.Output(), held)

	writer.start()
	writer.serves()
	require.Zero(t, writer.Stop())
	standby.serves()
	require.Equal(t, "first ", standby.values())
	writer.start()
	writer.follows()
	require.Zero(t, writer.Stop())
}

func TestAWriterWithoutItsStoreAcknowledgesNothingAndClosesItsPort(t *testing.T) {
	t.Parallel()
	writer := newAlone(t, s3test.NewMock(t), "--standby", "--standby-timeout", "3s", "--topic", "orders")
	writer.start()
	writer.serves()
	client, err := kgo.NewClient(kgo.SeedBrokers(writer.addr()), kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
		kgo.DefaultProduceTopic("orders"), kgo.MetadataMinAge(50*time.Millisecond))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.ProduceSync(t.Context(), kgo.StringRecord("first")).FirstErr())

	writer.away.Store(true)
	answer := make(chan error, 1)
	client.Produce(t.Context(), kgo.StringRecord("second"), func(_ *kgo.Record, err error) { answer <- err })
	writer.await("/healthz", http.StatusServiceUnavailable, "may have been replaced")
	writer.await("/readyz", http.StatusServiceUnavailable, "may have been replaced")
	writer.Await("it closes its port", func() bool { return !accepts(writer.addr()) })
	require.Empty(t, answer, "acks=1 must wait for the store")

	writer.away.Store(false)
	writer.serves()
	require.NoError(t, <-answer)
	require.Contains(t, writer.values(), "first second ")
}

func TestARestoreKeepsThePortClosed(t *testing.T) {
	t.Parallel()
	store := s3test.NewMock(t)
	lost, next := newAlone(t, store), newAlone(t, store, "--restore")
	lost.start()
	lost.serves()
	lost.append("first")
	lost.Kill()

	var requests, open atomic.Int64
	check := func(*http.Request) {
		if _, err := os.Stat(filepath.Join(next.dir, "seglog.restoring")); err == nil {
			requests.Add(1)
			if status, _ := next.get("/readyz"); status != http.StatusServiceUnavailable || accepts(next.addr()) {
				open.Add(1)
			}
		}
	}
	next.before.Store(&check)
	next.start()
	next.serves()
	require.Positive(t, requests.Load())
	require.Zero(t, open.Load())
	require.Equal(t, "first ", next.values())
}

func TestAUsersFileInTheDirectoryReachesTheStandby(t *testing.T) {
	t.Parallel()
	store := s3test.NewMock(t)
	writer, standby := newAlone(t, store, "--standby"), newAlone(t, store, "--standby")
	users := filepath.Join(writer.dir, "users.json")
	writer.args, standby.args = append(writer.args, "--users", users), append(standby.args, "--users", filepath.Join(standby.dir, "users.json"))
	writer.run("first password\n", "users", "add", users, "early")
	writer.start()
	writer.serves()
	standby.start()
	standby.follows()
	writer.run("second password\n", "users", "add", users, "late")
	require.Zero(t, writer.Stop())
	standby.serves()

	client, err := kgo.NewClient(kgo.SeedBrokers(standby.addr()), kgo.SASL(scram.Auth{User: "late", Pass: "second password"}.AsSha256Mechanism()))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.Ping(t.Context()))
}

func TestWrongFlagsAndStoresAreRefused(t *testing.T) {
	t.Parallel()
	store := s3test.NewMock(t)
	foreign, writer := newAlone(t, s3test.NewMock(t)), newAlone(t, store, "--standby")
	for _, a := range []*alone{foreign, writer} {
		a.start()
		a.serves()
		a.append("first")
		require.Zero(t, a.Stop())
	}
	shared := " --listen 127.0.0.1:0 --remote " + storeURL
	for args, want := range map[string]string{
		"--standby":                                              "--standby needs --remote URL and --sync remote",
		"--standby" + shared:                                     "--standby needs --remote URL and --sync remote",
		"--standby-timeout 5s":                                   "--standby-timeout needs --standby",
		"--standby --sync remote" + shared:                       "an empty DIR to follow this store",
		"--standby --restore --sync remote" + shared:             "cannot be combined with --restore",
		"--standby --standby-timeout 1ms --sync remote" + shared: "want 300ms to 1h",
	} {
		status, out := writer.logtool(interop.LogtoolPath(t), "", append([]string{"serve", foreign.dir}, strings.Fields(args)...)...)
		require.Equal(t, 2, status, out)
		require.Contains(t, out, want)
	}
}

// Release 0.4.0 is the last one without standbys.
func TestTheLastReleaseSharesAStoreWithStandbys(t *testing.T) {
	level.Require(t, level.Long)
	commit := regexp.MustCompile(`(?m)^(\w+) 0\.4\.0$`).FindStringSubmatch(read(t, ".ci/releases"))[1]
	source, release := t.TempDir(), interop.Path("target", "logtool-0.4.0.exe")
	out, err := exec.Command("sh", "-c", `git -C "$1" archive "$2" | tar -x -C "$3" && go -C "$3" build -o "$4" ./cmd/logtool`,
		"sh", interop.Path(".."), commit, source, release).CombinedOutput()
	require.NoError(t, err, "%s", out)
	startRelease := func(a *alone, flags ...string) {
		cmd := exec.Command(release, append([]string{"serve", a.dir, "--remote", storeURL, "--sync", "remote", "--listen", a.addr()}, flags...)...)
		cmd.Env = a.environ
		a.Process = interop.StartProcess(t, cmd)
		a.Await("the release serves", func() bool { return strings.Contains(a.Output(), "serving ") })
	}
	store := s3test.NewMock(t)
	a, b, c := newAlone(t, store, "--standby"), newAlone(t, store, "--standby"), newAlone(t, store)

	// An upgrade: the standby follows the release, and takes over only from the new version.
	startRelease(a)
	a.append("1")
	b.start()
	b.await("/healthz", http.StatusServiceUnavailable, "sends no heartbeats")
	require.Zero(t, a.Stop())
	a.start()
	a.serves()
	a.append("2")
	b.follows()
	a.Kill()
	b.serves()
	b.append("3")
	a.start()
	a.follows()
	require.Zero(t, a.Stop())

	// A downgrade: the release refuses a standby's copy, and continues the store.
	status, printed := a.logtool(release, "", "serve", a.dir, "--remote", storeURL, "--listen", "127.0.0.1:0")
	require.NotZero(t, status)
	require.Contains(t, printed, "has not finished")
	status, printed = a.logtool(release, "", "verify", storeURL)
	require.Zero(t, status, printed)
	startRelease(c, "--restore")
	c.append("4")
	require.Equal(t, "1 2 3 4 ", c.values())
	b.await("/healthz", http.StatusServiceUnavailable, "sends no heartbeats")
	require.False(t, accepts(b.addr()))
}
