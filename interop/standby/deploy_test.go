//go:build linux

package standby_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/seglog/seglog/interop"
)

const manifest = "deploy/standby/kubernetes.yaml"

func TestTheManifestFitsTheSchemaOfKubernetes(t *testing.T) {
	t.Parallel()
	const script = `
import sys, yaml, kubernetes_validate
for resource in yaml.safe_load_all(sys.stdin):
    kubernetes_validate.validate(resource, "1.34", strict=True)`
	python := interop.Python(t, "requirements-kubernetes.txt")
	validate := func(text string) (string, error) {
		cmd := exec.Command(python[0], append(python[1:], "-c", script)...)
		cmd.Stdin = strings.NewReader(text)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	out, err := validate(read(t, manifest))
	require.NoError(t, err, out)
	out, err = validate(strings.Replace(read(t, manifest), "livenessProbe", "lifenessProbe", 1))
	require.Error(t, err)
	require.Contains(t, out, "lifenessProbe")
}

type probe struct {
	HTTPGet struct{ Path string } `yaml:"httpGet"`
}

type resource struct {
	Kind string
	Data map[string]string
	Spec struct {
		Template struct {
			Spec struct {
				Containers []struct {
					Args      []string
					Liveness  probe `yaml:"livenessProbe"`
					Readiness probe `yaml:"readinessProbe"`
				}
			}
		}
	}
}

func resourceOf(t *testing.T, kind string) resource {
	for decoder := yaml.NewDecoder(strings.NewReader(read(t, manifest))); ; {
		var r resource
		require.NoError(t, decoder.Decode(&r))
		if r.Kind == kind {
			return r
		}
	}
}

func TestBothServersOfTheManifestPassItsProbes(t *testing.T) {
	t.Parallel()
	container := resourceOf(t, "StatefulSet").Spec.Template.Spec.Containers[0]
	store := "file://" + t.TempDir()
	(&node{t: t}).run("", "init", store)
	for _, ready := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		n := &node{t: t, port: freePort(), statusPort: freePort()}
		local := strings.NewReplacer("/data", t.TempDir(), "$(STORE_URL)", store, "kafka.seglog.svc", "127.0.0.1",
			"0.0.0.0:9092", "127.0.0.1:"+n.port, "0.0.0.0:9404", "127.0.0.1:"+n.statusPort)
		for _, arg := range container.Args {
			n.args = append(n.args, local.Replace(arg))
		}
		n.start()
		want := map[string]int{container.Liveness.HTTPGet.Path: http.StatusOK, container.Readiness.HTTPGet.Path: http.StatusOK}
		require.NotContains(t, want, "/readyz")
		want["/readyz"] = ready
		for path, status := range want {
			n.Await(fmt.Sprint(path, " answers ", status), func() bool {
				got, _ := n.get(path)
				return got == status
			})
		}
	}
}

func TestTheManifestHasTheTestedSettingsOfHAProxy(t *testing.T) {
	var want string
	for line := range strings.Lines(read(t, "deploy/standby/haproxy.cfg")) {
		if text := strings.TrimSpace(line); text != "" && text[0] != '#' {
			want += line
		}
	}
	const domain = ".servers.seglog.svc.cluster.local:"
	want = strings.NewReplacer(" a:", " seglog-0"+domain, " b:", " seglog-1"+domain).Replace(want)
	require.Equal(t, want, resourceOf(t, "ConfigMap").Data["haproxy.cfg"])
}

// serveDNS resolves the name "a" to 127.0.0.<host>, and no other name. It returns the line for HAProxy's resolvers.
func serveDNS(t *testing.T, host *atomic.Int32) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	go func() {
		for packet := make([]byte, 1500); ; {
			n, peer, err := conn.ReadFrom(packet)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			var m dnsmessage.Message
			if err != nil || m.Unpack(packet[:n]) != nil {
				continue
			}
			m.Response = true
			m.Additionals = nil
			if q := m.Questions[0]; q.Name.String() == "a." && q.Type == dnsmessage.TypeA {
				m.Answers = []dnsmessage.Resource{{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, byte(host.Load())}},
				}}
			} else {
				m.RCode = dnsmessage.RCodeNameError
			}
			answer, _ := m.Pack()
			_, _ = conn.WriteTo(answer, peer) // HAProxy asks again
		}
	}()
	return "nameserver test " + conn.LocalAddr().String()
}

func TestHAProxyStartsWithoutOneNameAndFollowsAReplacedMachine(t *testing.T) {
	t.Parallel()
	var host atomic.Int32
	host.Store(2)
	port, addr := freePort(), "127.0.0.1:"+freePort()
	config := strings.NewReplacer("parse-resolv-conf", serveDNS(t, &host), "bind :9092", "bind "+addr, ":9091", ":"+freePort(),
		":9092 port 9404", ":"+port).Replace(read(t, "deploy/standby/haproxy.cfg"))
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	require.NoError(t, os.WriteFile(path, []byte(config), 0o644))
	proxy := interop.StartProcess(t, exec.Command("haproxy", "-db", "-n", "200", "-f", path))

	for ; host.Load() <= 3; host.Add(1) {
		machine := fmt.Sprintf("127.0.0.%d:%s", host.Load(), port)
		socket, err := net.Listen("tcp", machine)
		require.NoError(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, machine) })}
		go server.Serve(socket)
		proxy.Await("the proxy reaches "+machine, func() bool {
			resp, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + addr)
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return string(body) == machine
		})
		require.NoError(t, server.Close())
	}
}
