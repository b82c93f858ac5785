package deploy_test

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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

// TestContainerFile builds the binary with the file's command. It runs it as the file's
// user, in a root directory that has nothing but the binary and /data.
func TestContainerFile(t *testing.T) {
	file := read(t, "deploy/Containerfile")
	root, err := os.MkdirTemp(filepath.Dir(interop.LogtoolPath(t)), "root") // where programs may run
	require.NoError(t, err)
	defer os.RemoveAll(root)
	require.NoError(t, os.Chmod(root, 0o755))
	build := exec.Command("sh", "-c", "umask 022; "+find(t, `^RUN (.*)`, file))
	build.Dir, build.Env = interop.Path(".."), append(os.Environ(), "OUT="+root)
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)

	binary, err := os.Stat(root + "/logtool")
	require.NoError(t, err)
	require.Less(t, binary.Size(), int64(45_000_000), "the stripped binary must stay below 45 MB")

	user, err := strconv.Atoi(find(t, `^USER ([1-9]\d*):`, file))
	require.NoError(t, err)
	var args []string
	require.NoError(t, json.Unmarshal([]byte(find(t, `^CMD (.*)`, strings.NewReplacer("0.0.0.0:9092", "127.0.0.1:0", ":9404", ":0").Replace(file))), &args))
	cmd := exec.Command(find(t, `^ENTRYPOINT \["(.*)"\]`, file), args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", []string{}, &syscall.SysProcAttr{Chroot: root, Pdeathsig: syscall.SIGKILL}
	owner := os.Getuid()
	if attr := cmd.SysProcAttr; owner == 0 {
		owner, attr.Credential = user, &syscall.Credential{Uid: uint32(user), Gid: uint32(user)}
		require.NoError(t, os.Chown(root+"/data", user, user))
	} else {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: user, HostID: owner, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: user, HostID: os.Getgid(), Size: 1}}
	}
	p := interop.StartProcess(t, cmd)
	said(t, p, `serving .* on (\S+)\n`)
	require.Contains(t, find(t, `^CMD (.*)`, file), `"--metrics", "127.0.0.1:9404"`)
	require.NoError(t, json.Unmarshal([]byte(find(t, `^HEALTHCHECK .*CMD (.*)`, strings.ReplaceAll(file, "127.0.0.1:9404", said(t, p, metricsLine)))), &args))
	check := exec.Command(args[0], args[1:]...)
	check.Dir, check.Env, check.SysProcAttr = cmd.Dir, cmd.Env, cmd.SysProcAttr
	out, err = check.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "ok\n", string(out))
	useAndStop(t, p)
	info, err := os.Stat(root + "/data/orders-0")
	require.NoError(t, err)
	require.EqualValues(t, owner, info.Sys().(*syscall.Stat_t).Uid)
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
