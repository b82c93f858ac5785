package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
)

func succeeds(t *testing.T, args ...string) string {
	t.Helper()
	got := run(t, args...)
	require.Zero(t, got.status, "%v: %s", args, got.stderr)
	return got.stdout
}

// staysLocked reports whether this system's server has no socket. If so, it checks that a change is refused.
func staysLocked(t *testing.T) bool {
	if slices.Contains([]string{"linux", "darwin", "freebsd"}, runtime.GOOS) {
		return false
	}
	data := t.TempDir()
	servedOrders(t, data)
	require.NoFileExists(t, filepath.Join(data, layout.SocketName))
	require.Equal(t, 5, run(t, "reindex", filepath.Join(data, "orders-0")).status)
	return true
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	require.Eventually(t, holds, time.Minute, 5*time.Millisecond, what)
}

// checkedLoad writes the numbers from 0 to a topic, and reads them back.
type checkedLoad struct {
	written, read atomic.Int64
	client        *kgo.Client
	stop          func()
}

func numbered(n int64) string { return fmt.Sprintf("%0200d", n) }

func startLoad(t *testing.T, addr, topic string) *checkedLoad {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(10*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }))
	require.NoError(t, err)
	l := &checkedLoad{client: client}
	var writing, reading sync.WaitGroup
	var ending atomic.Bool
	writing.Go(func() {
		for n := int64(0); !ending.Load(); n = l.written.Add(1) {
			r, err := client.ProduceSync(t.Context(), kgo.StringRecord(numbered(n))).First()
			if err != nil && t.Context().Err() != nil {
				return // The end of the test cancels the request that is in flight.
			}
			if err != nil || r.Offset != n {
				t.Errorf("%s: record %d got offset %d and error %v", topic, n, r.Offset, err)
				return
			}
			time.Sleep(time.Millisecond) // limits the processor time of the test
		}
	})
	reading.Go(func() {
		for t.Context().Err() == nil {
			client.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				if n := l.read.Add(1) - 1; r.Offset != n || string(r.Value) != numbered(n) {
					t.Errorf("%s: read offset %d, want record %d", topic, r.Offset, n)
				}
			})
		}
	})
	l.stop = func() { ending.Store(true); writing.Wait() }
	t.Cleanup(func() {
		client.Close() // first, or a request in flight is retried forever if the server has stopped
		l.stop()
		reading.Wait()
	})
	return l
}

func (l *checkedLoad) advances(t *testing.T, by int64) {
	t.Helper()
	want := l.written.Load() + by
	eventually(t, "the load advances", func() bool { return l.read.Load() >= want })
}

func TestDamageIsRepairedUnderLoadWithTheCommandOfTheAlert(t *testing.T) {
	if staysLocked(t) {
		return
	}
	data := filepath.Join(t.TempDir(), "data")
	topics := []string{"orders", "clicks", "users"}
	for _, topic := range topics {
		succeeds(t, "topics", "create", data, topic)
	}
	s := startServing(t, data, "--metrics", "127.0.0.1:0", "--journal", "--set", "seglog.scrub.interval.ms=100", "--set", "log.roll.ms=100")
	eventually(t, "the banner ends", func() bool { return strings.Contains(s.text(), "/metrics\n") })
	get := func(path string) (int, string) {
		resp, err := http.Get(regexp.MustCompile(`(http://\S+)/metrics\n`).FindStringSubmatch(s.text())[1] + path)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return resp.StatusCode, string(text)
	}
	alerts := func(status int, damaged string) (text string) {
		eventually(t, "health and the metric change", func() bool {
			var got int
			got, text = get("/healthz")
			_, metrics := get("/metrics")
			return got == status && regexp.MustCompile(`(?m)^seglog_damaged_segments `+damaged+`$`).MatchString(metrics)
		})
		return text
	}
	var loads []*checkedLoad
	for _, topic := range topics {
		loads = append(loads, startLoad(t, s.addr, topic))
	}
	partition := filepath.Join(data, "orders-0")
	eventually(t, "a segment is sealed", func() bool {
		logs, _ := filepath.Glob(filepath.Join(partition, "*.log"))
		return len(logs) > 2
	})
	loads[0].advances(t, 1)
	alerts(http.StatusOK, "0")

	f, err := os.OpenFile(filepath.Join(partition, layout.LogName(0)), os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{'x'}, 100) // in the value of record 0
	require.NoError(t, errors.Join(err, f.Close()))
	command := regexp.MustCompile(`logtool (repair \S+ --yes)`).FindStringSubmatch(alerts(http.StatusServiceUnavailable, "1"))
	require.NotNil(t, command)
	require.Contains(t, succeeds(t, strings.Fields(command[1])...), "offset 0: crc")
	alerts(http.StatusOK, "0")

	for range 3 { // each takes the partition offline under its clients again
		loads[0].advances(t, 5)
		succeeds(t, "reindex", partition)
	}
	for i, l := range loads {
		l.advances(t, 5)
		l.stop()
		eventually(t, "all is read", func() bool { return l.read.Load() == l.written.Load() })
		var want strings.Builder
		for n := range l.written.Load() {
			if i > 0 || n > 0 {
				fmt.Fprintln(&want, numbered(n))
			}
		}
		require.Equal(t, want.String(), succeeds(t, "cat", filepath.Join(data, topics[i]+"-0")))
	}
	require.Zero(t, s.stop(), s.text())
	require.Len(t, regexp.MustCompile(`taken offline.*topic=orders`).FindAllString(s.text(), -1), strings.Count(s.text(), "taken offline"))
	require.NoFileExists(t, filepath.Join(data, layout.SocketName))
	succeeds(t, "verify", data)
}

// servedOrders serves a directory with one record in each of 100 batches of orders-0.
func servedOrders(t *testing.T, data string) *served {
	succeeds(t, "topics", "create", data, "orders")
	for range 2 {
		var lines strings.Builder
		for n := range int64(50) {
			fmt.Fprintln(&lines, numbered(n))
		}
		got := runIn(t, app.Env{Stdin: strings.NewReader(lines.String())}, "append", filepath.Join(data, "orders-0"), "--batch", "1")
		require.Zero(t, got.status, got.stderr)
	}
	return startServing(t, data)
}

func TestAnInterruptedOrKilledCommandEndsItsWorkInTheServer(t *testing.T) {
	if staysLocked(t) {
		return
	}
	data := t.TempDir()
	s := servedOrders(t, data)
	program := "logtool"
	if launcher := os.Getenv("SEGLOG_EMULATED"); launcher != "" { // as in useEmulator
		program = filepath.Join(t.TempDir(), "logtool")
		require.NoError(t, os.Symlink(launcher, program))
	}
	for i, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		slow := exec.Command(program, "pack", filepath.Join(data, "orders-0"), "--active", "--max-rate", "10")
		require.NoError(t, slow.Start())
		eventually(t, "the work begins", func() bool { return strings.Count(s.text(), "running a command") == i+1 })
		require.NoError(t, slow.Process.Signal(signal))
		require.Error(t, slow.Wait())
		require.Equal(t, []int{130, -1}[i], slow.ProcessState.ExitCode())
		eventually(t, "the work ends", func() bool { return strings.Count(s.text(), "context canceled") == i+1 })
	}

	ended := make(chan result)
	go func() { ended <- run(t, "pack", filepath.Join(data, "orders-0"), "--max-rate", "10") }()
	eventually(t, "the work begins", func() bool { return strings.Count(s.text(), "running a command") == 3 })
	require.Zero(t, s.stop())
	got := <-ended
	require.Equal(t, app.StatusFailed, got.status)
	require.Contains(t, got.stderr, "the server is stopping")
	succeeds(t, "verify", data)
}

func TestOnlyTheServersUserMayUseItsSocket(t *testing.T) {
	if staysLocked(t) {
		return
	}
	top, err := os.MkdirTemp("", "held") // unlike t.TempDir, it has no private parent
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(top) })
	require.NoError(t, os.Chmod(top, 0o755))
	data := filepath.Join(top, "data")
	s := servedOrders(t, data)
	info, err := os.Lstat(filepath.Join(data, layout.SocketName))
	require.NoError(t, err)
	require.Equal(t, os.ModeSocket|0o600, info.Mode())
	if os.Geteuid() != 0 || os.Getenv("SEGLOG_EMULATED") != "" {
		t.Skip("only root can start a process as another user")
	}
	self, err := os.Executable()
	require.NoError(t, err)
	program, err := os.ReadFile(self)
	require.NoError(t, err)
	tool, err := os.MkdirTemp("/tmp", "held") // /dev/shm may forbid programs
	require.NoError(t, err)
	defer os.RemoveAll(tool)
	syscall.ForkLock.RLock() // a child with the open file would make it busy
	err = errors.Join(os.Chmod(tool, 0o755), os.WriteFile(filepath.Join(tool, "logtool"), program, 0o755))
	syscall.ForkLock.RUnlock()
	require.NoError(t, err)
	var stranger syscall.SysProcAttr // Windows lacks the field, so the source cannot name it
	require.NoError(t, json.Unmarshal([]byte(`{"Credential": {"Uid": 1234, "Gid": 1234}}`), &stranger))
	for _, command := range []string{"repair DIR --yes", "trim DIR/orders-0 --before end --yes", "backup DIR file:///nowhere", "topics delete DIR orders --yes"} {
		cmd := exec.Command(filepath.Join(tool, "logtool"), strings.Fields(strings.ReplaceAll(strings.ReplaceAll(command, "DIR", data), "/nowhere", filepath.Join(top, "store")))...)
		cmd.Dir, cmd.SysProcAttr = top, &stranger
		output, err := cmd.CombinedOutput()
		require.Equal(t, app.StatusFailed, cmd.ProcessState.ExitCode(), "%s: %v: %s", command, err, output)
		require.Contains(t, string(output), "takes commands only from user 0 and root", command)
	}
	require.NotContains(t, s.text(), "running a command")
	require.Equal(t, 100, strings.Count(succeeds(t, "cat", filepath.Join(data, "orders-0")), "\n"))
}

func TestTheSocketOfAKilledServerIsHarmless(t *testing.T) {
	if staysLocked(t) {
		return
	}
	short, err := os.MkdirTemp("/tmp", "held")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(short) })
	require.Zero(t, servedOrders(t, short).stop())
	socket := filepath.Join(short, layout.SocketName)
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket})
	require.NoError(t, err)
	stale.SetUnlinkOnClose(false)
	require.NoError(t, stale.Close())
	succeeds(t, "reindex", short)
	succeeds(t, "verify", short)
	s := startServing(t, short)
	succeeds(t, "reindex", short)
	require.Contains(t, s.text(), "command=reindex")

	for hello, answer := range map[string]string{
		"seglog 1 work\n": "speaks version 3 of the protocol; use the logtool that runs the server", "seglog 4 kafka\n": "speaks version 3",
		"GET / HTTP/1.1\n": "speaks version 3", "seglog 3 dance\n": "does not know",
		"seglog 3 store 7\n": "has ended", "seglog 3 work\n\x03abc": "ok\n",
	} {
		conn, err := new(net.Dialer).DialContext(context.Background(), "unix", socket)
		require.NoError(t, err)
		_, err = io.WriteString(conn, hello)
		require.NoError(t, errors.Join(err, conn.(*net.UnixConn).CloseWrite()))
		got, _ := io.ReadAll(conn) // the server may reset the connection after its answer
		require.Contains(t, string(got), answer, strconv.Quote(hello))
		conn.Close()
	}
	require.Zero(t, s.stop())

	require.NoError(t, os.WriteFile(socket, []byte("mine"), 0o644))
	require.Contains(t, startServing(t, short).text(), "logtool cannot change the directory while this server runs")
	require.Equal(t, 5, run(t, "reindex", short).status)
	require.FileExists(t, socket)
}

func TestTheSocketWorksInADirectoryWithALongPath(t *testing.T) {
	if staysLocked(t) {
		return
	}
	data := filepath.Join(t.TempDir(), strings.Repeat("long", 40))
	s := servedOrders(t, data)
	succeeds(t, "reindex", data)
	require.Contains(t, s.text(), "command=reindex")
}
