package deploy_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

// TestUnit has systemd verify the unit, and then runs its command as systemd would.
func TestUnit(t *testing.T) {
	home := t.TempDir()
	unit := strings.NewReplacer("/usr/local/bin/logtool", interop.LogtoolPath(t), "/var/lib", home, "/etc/seglog", home, ":9404", ":0").
		Replace(read(t, "deploy/seglog.service"))
	require.NoError(t, os.WriteFile(home+"/seglog.service", []byte(unit), 0o644))
	out, err := exec.Command("systemd-analyze", "verify", home+"/seglog.service").CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NotContains(t, string(out), "seglog.service", "a wrong key is only a warning")

	require.NoError(t, os.WriteFile(home+"/server.properties", []byte("listeners=PLAINTEXT://127.0.0.1:0\n"), 0o644))
	notifications, err := net.ListenPacket("unixgram", home+"/notify")
	require.NoError(t, err)
	defer notifications.Close()
	args := strings.Fields(find(t, `^ExecStart=(.*)`, unit))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = []string{"NOTIFY_SOCKET=" + home + "/notify"}
	p := interop.StartProcess(t, cmd)
	message := make([]byte, 100)
	notifications.SetDeadline(time.Now().Add(2 * time.Minute))
	n, _, err := notifications.ReadFrom(message)
	require.NoError(t, err)
	require.Equal(t, "READY=1", string(message[:n]))
	useAndStop(t, p)
}

// image is a root directory with what the container file's commands build, and nothing else.
type image struct {
	t          *testing.T
	file, root string
	owner      int
	attr       *syscall.SysProcAttr
}

func (i *image) all(pattern string) (groups []string) {
	for _, match := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(i.file, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

func buildImage(t *testing.T) *image {
	root, err := os.MkdirTemp(filepath.Dir(interop.LogtoolPath(t)), "root") // where programs may run
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(root) })
	require.NoError(t, os.Chmod(root, 0o755))
	i := &image{t, strings.ReplaceAll(read(t, "deploy/Containerfile"), "0.0.0.0:9092", "127.0.0.1:0"), root, os.Getuid(),
		&syscall.SysProcAttr{Chroot: root, Pdeathsig: syscall.SIGKILL}}
	script := i.all(`^RUN (.*)`)
	user, err := strconv.Atoi(find(t, `^USER ([1-9]\d*):`, i.file))
	require.NoError(t, err)
	if i.owner == 0 {
		i.owner, i.attr.Credential = user, &syscall.Credential{Uid: uint32(user), Gid: uint32(user)}
		for _, path := range i.all(fmt.Sprintf(`^COPY .*--chown=%d:%[1]d /out(\S+)`, user)) {
			script = append(script, fmt.Sprintf(`chown -R %d:%[1]d "$OUT%s"`, user, path))
		}
	} else {
		i.attr.Cloneflags = syscall.CLONE_NEWUSER
		i.attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: user, HostID: i.owner, Size: 1}}
		i.attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getgid(), Size: 1}}
	}
	build := exec.Command("sh", "-ec", "umask 022\n"+strings.Join(script, "\n"))
	build.Dir, build.Env = interop.Path(".."), append(os.Environ(), "OUT="+root)
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return i
}

// command runs the JSON array of an instruction as the file's user, with the file's variables and more.
func (i *image) command(array string, environ ...string) *exec.Cmd {
	var args []string
	require.NoError(i.t, json.Unmarshal([]byte(array), &args))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", append(i.all(`^ENV (.*)`), environ...), i.attr
	return cmd
}

func (i *image) start(environ ...string) *interop.Process {
	array := find(i.t, `^ENTRYPOINT (.*)\]`, i.file) + "," + find(i.t, `^CMD \[(.*)`, i.file)
	return interop.StartProcess(i.t, i.command(strings.ReplaceAll(array, ":9404", ":0"), environ...))
}

func (i *image) requireOwned(path string) {
	info, err := os.Stat(i.root + path)
	require.NoError(i.t, err)
	require.EqualValues(i.t, i.owner, info.Sys().(*syscall.Stat_t).Uid)
}

// TestContainerFile runs the image's command without variables, and then with those of compose files.
func TestContainerFile(t *testing.T) {
	i := buildImage(t)
	binary, err := os.Stat(i.root + "/logtool")
	require.NoError(t, err)
	require.Less(t, binary.Size(), int64(51_000_000), "the stripped binary must stay below 51 MB")

	p := i.start()
	said(t, p, `serving .* on (\S+)\n`)
	require.Contains(t, find(t, `^CMD (.*)`, i.file), `"--metrics", "127.0.0.1:9404"`)
	out, err := i.command(find(t, `^HEALTHCHECK .*CMD (.*)`, strings.ReplaceAll(i.file, "127.0.0.1:9404", said(t, p, metricsLine)))).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "ok\n", string(out))
	useAndStop(t, p)
	require.NotContains(t, p.Output(), "warning")
	i.requireOwned("/data/orders-0")

	v := readService(t, "interop/deploy/testdata/two-listeners.yaml").Environment
	c := awaitListeners(t, i.start(v.onLoopback("")...), "broker:29092", "localhost:9092")
	c.stop()
	i.requireOwned(v["KAFKA_LOG_DIRS"] + "/seglog.server")

	swap := readService(t, "deploy/compose.yaml")
	v = swap.Environment
	require.FileExists(t, interop.Path("..", "deploy", swap.Build.Context, swap.Build.Dockerfile))
	require.Equal(t, []string{"kafka-data:" + v["KAFKA_LOG_DIRS"]}, swap.Volumes)
	c = awaitListeners(t, i.start(v.onLoopback("")...), "kafka:19092", "localhost:9092")
	admin := kadm.NewClient(c.client("kafka:19092", nil))
	_, err = admin.CreateTopic(t.Context(), -1, 3, map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}, "orders")
	require.NoError(t, err)
	require.Equal(t, v["CLUSTER_ID"], c.use("orders", "kafka:19092", nil).Cluster)
	c.use("payments", "localhost:9092", nil)
	require.Contains(t, get(t, said(t, c.Process, `console on (\S+)\n`)+"topics/greetings/partitions"), "greetings-1")
	described, err := admin.DescribeBrokerConfigs(t.Context(), 1)
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(described[0].Configs, func(s kadm.Config) bool {
		return s.Key == "seglog.allow.unauthenticated.network" && s.MaybeValue() == "true"
	}), "the file's own listeners are beyond loopback")
	c.stop()
	i.requireOwned(v["KAFKA_LOG_DIRS"] + "/orders-2")
}

// Go derives GOMAXPROCS from the CPUs and the container's limit, which this test shares with the
// server. The server must not override it, nor restart itself with another environment.
func TestServeKeepsItsProcessorsAndEnvironment(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	for env, want := range map[string]int{"LANG=C": runtime.GOMAXPROCS(0), "GOMAXPROCS=3": 3} {
		for _, policy := range []string{"never", "always"} {
			cmd := exec.Command(interop.LogtoolPath(t), "serve", t.TempDir(), "--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0", "--sync", policy)
			cmd.Env = []string{env}
			p := interop.StartProcess(t, cmd)
			procs := find(t, `^go_sched_gomaxprocs_threads (\d+)`, get(t, "http://"+said(t, p, metricsLine)+"/metrics"))
			environment, err := os.ReadFile("/proc/" + strconv.Itoa(p.Pid()) + "/environ")
			require.NoError(t, err)
			useAndStop(t, p)
			assert.Equal(t, strconv.Itoa(want), procs, "%s, --sync %s", env, policy)
			assert.Equal(t, env+"\x00", string(environment))
		}
	}
}

func useAndStop(t *testing.T, p *interop.Process) {
	addr, web := said(t, p, `serving .* on (\S+)\n`), "http://"+said(t, p, metricsLine)
	produce(t, connect(t, addr), "orders")
	require.Len(t, connect(t, addr, kgo.ConsumeTopics("orders")).PollFetches(t.Context()).Records(), 1)
	require.Equal(t, "ok\n", get(t, web+"/healthz"))
	require.Contains(t, get(t, web+"/metrics"), "seglog_log_size_bytes")
	require.Zero(t, p.Stop())
	require.NotContains(t, p.Output(), "level=ERROR")
}
