//go:build linux

// Package standby_test runs the files in deploy/standby: two servers on MinIO, behind a real HAProxy.
package standby_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/seglog/seglog/interop"
)

func read(t *testing.T, name string) string {
	b, err := os.ReadFile(interop.Path("..", name))
	require.NoError(t, err)
	return string(b)
}

var takenPorts sync.Map

// freePort returns a port below those that the system gives to clients, because a standby leaves its port unbound.
func freePort() string {
	for {
		port := 20000 + rand.IntN(12000)
		if _, taken := takenPorts.LoadOrStore(port, true); taken {
			continue
		}
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil && l.Close() == nil {
			return strconv.Itoa(port)
		}
	}
}

// pair is the two servers, and the proxy.
type pair struct {
	t     *testing.T
	addr  string
	nodes [2]*node
}

type node struct {
	*interop.Process
	t                *testing.T
	args, environ    []string
	port, statusPort string
}

func startPair(t *testing.T, store *interop.S3Server, flags ...string) *pair {
	var compose struct {
		Services map[string]struct{ Command string }
	}
	require.NoError(t, yaml.Unmarshal([]byte(read(t, "deploy/standby/compose.yaml")), &compose))
	p := &pair{t: t, addr: "127.0.0.1:" + freePort()}
	config := strings.NewReplacer("bind :9092", "bind "+p.addr, ":9091", ":"+freePort(),
		"parse-resolv-conf", serveDNS(t, new(atomic.Int32))).Replace(read(t, "deploy/standby/haproxy.cfg"))
	(&node{t: t, environ: store.Environ()}).run("", "init", store.URL(t.Name()))
	for i, name := range []string{"a", "b"} {
		n := &node{t: t, environ: store.Environ(), port: freePort(), statusPort: freePort()}
		command := strings.NewReplacer("/data", t.TempDir(), "${SEGLOG_REMOTE:?}", store.URL(t.Name()), "localhost:9092", p.addr,
			"0.0.0.0:9092", "127.0.0.1:"+n.port, "0.0.0.0:9404", "127.0.0.1:"+n.statusPort).Replace(compose.Services[name].Command)
		config = strings.Replace(config, name+":9092 port 9404", "127.0.0.1:"+n.port+" port "+n.statusPort, 1)
		n.args, p.nodes[i] = append(strings.Fields(command), flags...), n
		n.start()
	}
	require.NotRegexp(t, ":9092|9404", config)
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	require.NoError(t, os.WriteFile(path, []byte(config), 0o644))
	proxy := interop.StartProcess(t, exec.Command("haproxy", "-db", "-n", "200", "-f", path))
	proxy.Await("the proxy listens", func() bool { return accepts(p.addr) })
	p.roles()
	return p
}

func accepts(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	return err == nil && conn.Close() == nil
}

func (n *node) start() {
	cmd := exec.Command(interop.LogtoolPath(n.t), n.args...)
	cmd.Env = n.environ
	n.Process = interop.StartProcess(n.t, cmd)
}

// get returns the status 0 if the server does not answer.
func (n *node) get(path string) (status int, body string) {
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Get("http://127.0.0.1:" + n.statusPort + path)
	if err != nil {
		return 0, ""
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body) // the callers check the text
	return resp.StatusCode, string(b)
}

// metric returns -1 for a series that is absent.
func (n *node) metric(series string) float64 {
	_, page := n.get("/metrics")
	match := regexp.MustCompile("(?m)^" + regexp.QuoteMeta(series) + " (.*)").FindStringSubmatch(page)
	if match == nil {
		return -1
	}
	value, err := strconv.ParseFloat(match[1], 64)
	require.NoError(n.t, err)
	return value
}

// roles waits until one server serves, and the other one is a healthy standby that has caught up.
func (p *pair) roles() (writer, standby *node) {
	interop.Await(p.t, "a writer and a standby", func() bool {
		writer, standby = p.nodes[0], p.nodes[1]
		if status, _ := writer.get("/readyz"); status != http.StatusOK {
			writer, standby = standby, writer
		}
		require.False(p.t, writer.Exited() || standby.Exited())
		ready, _ := writer.get("/readyz")
		healthy, _ := standby.get("/healthz")
		lag := standby.metric("seglog_standby_lag_seconds")
		return ready == http.StatusOK && healthy == http.StatusOK && lag >= 0 && lag < 1
	})
	return writer, standby
}
