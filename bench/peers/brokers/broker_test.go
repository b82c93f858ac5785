//go:build linux

// Package brokers measures "logtool serve" beside Apache Kafka, through the same client.
// docs/reference/benchmarks.md#produce-and-consume has the method and the figures.
package brokers

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog/interop"
)

// broker is a running server.
type broker struct {
	*interop.Process
	t       *testing.T
	addr    string
	started time.Time
	// settings are those of the topics that are measured.
	settings map[string]*string
}

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	return l.Addr().String()
}

func launch(t *testing.T, addr string, cmd *exec.Cmd) *broker {
	b := &broker{t: t, addr: addr, started: time.Now()}
	b.Process = interop.StartProcess(t, cmd)
	for {
		if conn, err := net.Dial("tcp", addr); err == nil && conn.Close() == nil {
			return b
		}
		require.False(t, b.Exited(), "the server has ended")
		require.Less(t, time.Since(b.started), 2*time.Minute, "the port stays closed")
		time.Sleep(time.Millisecond) // a port can only be polled, and Await's pauses of up to 50 ms would count as start time
	}
}

func startSeglog(t *testing.T, policy string, flags ...string) *broker {
	addr := freeAddress(t)
	return launch(t, addr, exec.Command(interop.LogtoolPath(t), append([]string{"serve", t.TempDir(), "--listen", addr, "--sync", policy}, flags...)...))
}

func startBare(t *testing.T, policy string) *broker {
	addr, program := freeAddress(t), interop.Path("target", "bare.exe")
	out, err := exec.Command("go", "build", "-o", program, "./bare").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return launch(t, addr, exec.Command(program, t.TempDir(), addr, policy))
}

// startKafka sets only what a single node needs. The JVM's flags are those of
// kafka-server-start.sh.
func startKafka(t *testing.T, settings ...string) *broker {
	addr, controller, file := freeAddress(t), freeAddress(t), filepath.Join(t.TempDir(), "server.properties")
	require.NoError(t, os.WriteFile(file, []byte(strings.Join([]string{
		"process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@" + controller, "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://" + addr + ",CONTROLLER://" + controller, "log.dirs=" + t.TempDir(),
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1",
		strings.Join(settings, "\n"),
	}, "\n")), 0o644))
	require.Zero(t, interop.RunJava(t, "", "kafka.tools.StorageTool", "format", "-t", "c2VnbG9nLWludGVyb3AtMQ", "-c", file).Exit)
	return launch(t, addr, exec.Command("java", slices.Concat([]string{"-Xms1g", "-Xmx1g"}, kafkaJVM(t), []string{"kafka.Kafka", file})...))
}

// kafkaJVM returns the flags that kafka-run-class.sh gives to the broker and to the tools.
func kafkaJVM(t *testing.T) []string {
	return []string{"-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
		"-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true",
		"-Dlog4j2.configurationFile=" + interop.Path("java", "log4j2.properties"), "-cp", interop.Classpath(t)}
}

// startTunedKafka gives Kafka the sockets of logtool serve: a receive buffer of 2 MiB, which is twice
// the setting, a send buffer that the kernel sizes, and Reno.
func startTunedKafka(t *testing.T) *broker {
	b := startKafka(t, "socket.receive.buffer.bytes=1048576", "socket.send.buffer.bytes=-1")
	b.useReno()
	return b
}

// useReno sets the congestion control of the broker's listener, which its connections inherit. Kafka has
// no setting for that, so the test borrows the socket from its child process.
func (b *broker) useReno() {
	process, err := unix.PidfdOpen(b.Pid(), 0)
	require.NoError(b.t, err)
	defer unix.Close(process)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", b.Pid()))
	require.NoError(b.t, err)
	for _, e := range open {
		n, _ := strconv.Atoi(e.Name())
		fd, err := unix.PidfdGetfd(process, n, 0)
		if err == unix.EBADF { // closed meanwhile
			continue
		}
		require.NoError(b.t, err)
		found := isListener(fd, int(netip.MustParseAddrPort(b.addr).Port()))
		if found {
			err = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno")
		}
		require.NoError(b.t, errors.Join(err, unix.Close(fd)))
		if found {
			return
		}
	}
	b.t.Fatal("the broker has no listener on ", b.addr)
}

func isListener(fd, port int) bool {
	if listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN); listens != 1 {
		return false
	}
	switch name, _ := unix.Getsockname(fd); name := name.(type) {
	case *unix.SockaddrInet4:
		return name.Port == port
	case *unix.SockaddrInet6:
		return name.Port == port
	}
	return false
}

func (b *broker) connect(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(b.addr), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }),
	}, opts...)...)
	require.NoError(b.t, err)
	return client
}

func (b *broker) newTopic(partitions int32) string {
	client, name := b.connect(), rand.Text()
	defer client.Close()
	_, err := kadm.NewClient(client).CreateTopic(b.t.Context(), partitions, 1, b.settings, name)
	require.NoError(b.t, err)
	return name
}

// cpu is the time that all threads of the server have run.
func (b *broker) cpu() time.Duration {
	var used unix.Timespec
	clock := int32(^b.Pid()<<3 | 2) // what clock_getcpuclockid returns
	require.NoError(b.t, unix.ClockGettime(clock, &used))
	return time.Duration(used.Nano())
}

// memory is a line of the process's status, in MiB.
func (b *broker) memory(key string) (mib float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.Pid()))
	require.NoError(b.t, err)
	_, rest, _ := strings.Cut(string(status), key+":")
	_, err = fmt.Sscan(rest, &mib)
	require.NoError(b.t, err)
	return mib / 1024
}
