// Package secure_test runs other people's clients and tools against "logtool serve" with
// TLS, SASL and ACLs.
package secure_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/interop"
)

const (
	topic    = "orders"
	password = "pass, word=1"
	// secret is the topic's first record.
	secret = "top-secret"
)

var (
	listeners = []string{"OPEN", "TLS", "MTLS", "SASL", "SASL_TLS", "SASL_MTLS", "EXPIRED"}
	protocols = map[string]string{
		"OPEN": "PLAINTEXT", "TLS": "SSL", "MTLS": "SSL", "EXPIRED": "SSL", "SASL": "SASL_PLAINTEXT", "SASL_TLS": "SASL_SSL", "SASL_MTLS": "SASL_SSL",
	}
	mechanisms = []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"}
)

// server has one listener of each kind.
type server struct {
	*interop.Process
	t           *testing.T
	ca          *pki.Authority
	data, users string
	addrs       map[string]string
}

func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func (s *server) logtool(args ...string) string {
	cmd := exec.Command(interop.LogtoolPath(s.t), args...)
	cmd.Stdin = strings.NewReader(password)
	out, err := cmd.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return string(out)
}

func (s *server) addUsers() {
	s.logtool("users", "add", s.users, "admin", "--admin")
	for _, user := range []string{"shop", "no-topic", "no-group"} {
		s.logtool("users", "add", s.users, user)
	}
	for _, user := range []string{"shop", "CN=shop,O=Acme", "ANONYMOUS"} {
		s.logtool("users", "grant", s.users, user, "--write", "ord*", "--read", topic, "--group", "*")
	}
	for _, user := range []string{"no-topic", "CN=no-topic,O=Acme"} {
		s.logtool("users", "grant", s.users, user, "--own", "other", "--group", "*")
	}
	s.logtool("users", "grant", s.users, "no-group", "--own", topic)
}

func startServer(t *testing.T, settings ...string) *server {
	s := &server{t: t, ca: pki.New(t), data: t.TempDir(), users: filepath.Join(t.TempDir(), "users.json"), addrs: map[string]string{}}
	s.addUsers()
	var addresses, mapping []string
	for _, name := range listeners {
		addresses, mapping = append(addresses, name+"://127.0.0.1:0"), append(mapping, name+":"+protocols[name])
	}
	args := []string{"serve", s.data, "-v", "--users", s.users, "--tls-cert", s.ca.Issue("server", time.Hour)}
	for _, setting := range append(settings,
		"listeners="+strings.Join(addresses, ","), "listener.security.protocol.map="+strings.Join(mapping, ","),
		"ssl.truststore.location="+s.ca.Path, "listener.name.mtls.ssl.client.auth=required", "listener.name.sasl_mtls.ssl.client.auth=required",
		"listener.name.expired.ssl.keystore.location="+s.ca.Issue("server", -time.Hour), "seglog.login.timeout.ms=300000",
	) {
		args = append(args, "--set", setting)
	}
	s.Process = interop.StartProcess(t, exec.Command(interop.LogtoolPath(t), args...))
	s.Await("the server listens", func() bool {
		for i, match := range regexp.MustCompile(`(?m)^serving .* on ([\d.:]+).*\n`).FindAllStringSubmatch(s.Output(), -1) {
			s.addrs[listeners[i]] = match[1]
		}
		return len(s.addrs) == len(listeners)
	})
	first := s.attempt("OPEN", "")
	first.name = secret
	require.NoError(t, franz{}.produce(limited(t), first))
	return s
}

func (s *server) stop() {
	require.Zero(s.t, s.Stop())
	require.Empty(s.t, regexp.MustCompile(`.*(level=ERROR|malformed|is not served|`+password+`).*`).FindAllString(s.Output(), 5))
}

// attempt is a client's way in. It produces its name, and consumes in a group of that name.
type attempt struct {
	name, addr, protocol, mechanism, user, password string
	ca                                              *pki.Authority
	cert                                            string
	forever                                         bool // it goes on producing
	fault                                           string
}

func (s *server) attempt(listener, mechanism string) attempt {
	a := attempt{name: listener + "." + mechanism, addr: s.addrs[listener], protocol: protocols[listener], mechanism: mechanism, user: "shop", password: password, ca: s.ca}
	if strings.HasSuffix(listener, "MTLS") {
		a.cert = s.ca.Issue("shop", time.Hour)
	}
	return a
}
