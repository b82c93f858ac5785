package security_test

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/xdg-go/scram"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

func TestNothingIsServedBeforeALogin(t *testing.T) {
	b := start(t, server.Options{})
	b.trustAnonymous()
	l := b.pipes(sasl)
	for _, served := range ask(l.dial(), &kmsg.ApiVersionsRequest{}).ApiKeys {
		key := kmsg.Key(served.ApiKey)
		if key == kmsg.ApiVersions || key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate {
			continue
		}
		halfway := l.dial()
		halfway.handshake(access.ScramSHA256)
		requireEqual(t, 0, halfway.step("n,,n=admin,r=nonce").ErrorCode)
		for _, c := range []*client{l.dial(), halfway} {
			_, err := c.try(b.request(key, served.MaxVersion, nil))
			require.Error(t, err, key.Name())
		}
	}
	requireEqual(t, 0, b.end())
}

// scram logs in, and returns its two messages.
func (c *client) scram(user, password string) (code int16, first, final string) {
	client, _ := scram.SHA256.NewClientUnprepped(user, password, "")
	talk := client.NewConversation()
	requireEqual(c.t, 0, c.handshake(access.ScramSHA256))
	first, _ = talk.Step("")
	final, err := talk.Step(string(c.step(first).SASLAuthBytes))
	require.NoError(c.t, err, "an unknown user gets a challenge, too")
	return c.step(final).ErrorCode, first, final
}

func TestAFailedLoginEndsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, server.Options{})
		l := b.pipes(sasl)
		code, first, final := l.dial().scram("alice", password)
		requireEqual(t, 0, code)
		refused := func(want int16, attempt func(*client) int16) {
			t.Helper()
			c := l.dial()
			requireEqual(t, want, attempt(c))
			require.False(t, c.served())
		}
		for user, password := range map[string]string{"alice": "wrong", "admin": "", "nobody": password, "": ""} {
			refused(58, func(c *client) int16 { return c.plain(user, password).ErrorCode })
			refused(58, func(c *client) int16 { code, _, _ := c.scram(user, password); return code })
		}
		refused(58, func(c *client) int16 { c.handshake(access.ScramSHA256); c.step(first); return c.step(final).ErrorCode })
		refused(58, func(c *client) int16 {
			c.handshake(access.ScramSHA256)
			return c.step("\x00alice\x00" + password).ErrorCode
		})
		refused(58, func(c *client) int16 {
			c.handshake(access.Plain)
			return c.step("admin\x00alice\x00" + password).ErrorCode
		})
		refused(58, func(c *client) int16 { return c.as("alice").plain("admin", password).ErrorCode })
		refused(58, func(c *client) int16 { return c.as("alice").plain("alice", "wrong").ErrorCode })
		refused(34, func(c *client) int16 { return c.as("alice").handshake(access.ScramSHA256) })
		refused(34, func(c *client) int16 { return c.step("\x00alice\x00" + password).ErrorCode })
		refused(33, func(c *client) int16 { return c.handshake("GSSAPI") })
		requireEqual(t, l.dial().plain("alice", "wrong"), l.dial().plain("nobody", "wrong"))
		require.Empty(t, b.dir.HealthProblems())
	})
}

func TestSessionExpiresWithoutReauthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := start(t, server.Options{Security: server.Security{Reauthenticate: time.Minute}})
		l := b.pipes(sasl)
		renews, late, forgets := l.dial().as("alice"), l.dial().as("alice"), l.dial().as("alice")
		advanceClock(59 * time.Second)
		require.True(t, forgets.served())
		requireEqual(t, 60_000, renews.plain("alice", password).SessionLifetimeMillis)
		advanceClock(2 * time.Second)
		require.True(t, renews.served())
		require.True(t, late.as("alice").served())
		require.False(t, forgets.served())
		require.Contains(t, b.logged(), "connections.max.reauth.ms")
	})
}

func TestServerReloadsAChangedUsersFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "users.json")
		users, err := access.Create(path)
		require.NoError(t, err)
		b := start(t, server.Options{Security: server.Security{Users: users}})
		l := b.pipes(sasl)
		alice, admin := l.dial().as("alice"), l.dial().as("admin")

		other, err := access.Open(path)
		require.NoError(t, err)
		require.NoError(t, other.Update(func(p *access.Policy) error { return p.SetPassword("alice", "new") }))
		advanceClock(time.Second)
		require.False(t, alice.served())
		require.True(t, admin.served())

		good, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
		advanceClock(5 * time.Second)
		requireEqual(t, 1, strings.Count(b.logged(), "keeping the old users"))
		alice = l.dial()
		requireEqual(t, 0, alice.plain("alice", "new").ErrorCode)
		requireEqual(t, 29, alice.produce(1))

		advanceClock(16 * time.Minute)
		require.Len(t, b.dir.HealthProblems(), 1)
		require.NoError(t, os.WriteFile(path, good, 0o600))
		advanceClock(2 * time.Second)
		require.Empty(t, b.dir.HealthProblems())
	})
}

func (c *client) withTLS(config *tls.Config) *client {
	config.MaxVersion = tls.VersionTLS12 // in a failed TLS 1.3 handshake both ends write, which blocks a pipe
	return &client{c.t, tls.Client(c.Conn, config)}
}

func TestCertificatesAreReloadedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := pki.New(t), pki.New(t)
		files := server.TLSFiles{Cert: old.Issue("server", time.Hour), ClientCA: old.Path}
		oldClient, nextClient := old.Client(old.Issue("shop", 5*time.Minute)), next.Client(next.Issue("other", time.Hour))
		b := start(t, server.Options{})
		b.change(func(p *access.Policy) { p.SetAdmin("CN=shop,O=Acme", true) })
		l := b.pipes(server.ListenerOptions{TLSFiles: files})
		early := l.dial().withTLS(oldClient)
		requireEqual(t, "localhost", ask(early, &kmsg.MetadataRequest{}).Brokers[0].Host)
		require.False(t, l.dial().served())
		require.Contains(t, b.logged(), "does not speak TLS")
		require.Empty(t, b.dir.HealthProblems())

		require.NoError(t, os.WriteFile(files.Cert, nil, 0o600))
		advanceClock(time.Second)
		require.True(t, l.dial().withTLS(oldClient).served())
		require.Contains(t, b.logged(), "keeping the old certificates")
		require.Len(t, b.dir.HealthProblems(), 1)

		formerAuthority := next.Client(old.Issue("shop", time.Hour))
		require.NoError(t, os.Rename(next.Issue("server", time.Hour), files.Cert))
		require.NoError(t, os.Rename(next.Path, files.ClientCA))
		advanceClock(time.Second)
		requireEqual(t, 29, l.dial().withTLS(nextClient).produce(1))
		require.False(t, l.dial().withTLS(formerAuthority).served())
		require.Empty(t, b.dir.HealthProblems())

		requireEqual(t, 0, early.produce(1))
		advanceClock(5 * time.Minute)
		require.False(t, early.served())
		require.Contains(t, b.logged(), "certificate has expired")
	})
}

func TestNonLoopbackListenerMustBeSecure(t *testing.T) {
	ca := pki.New(t)
	cert, network := ca.Issue("server", time.Hour), &net.TCPAddr{IP: net.IPv4zero}
	for l, want := range map[server.ListenerOptions]error{
		{}:                                      server.ErrNotLoopback,
		{SASL: true}:                            server.ErrUnencrypted,
		{TLSFiles: server.TLSFiles{Cert: cert}}: server.ErrNotLoopback,
		{TLSFiles: server.TLSFiles{Cert: cert, ClientCA: ca.Path, ClientOptional: true}}: server.ErrNotLoopback,
		{TLS: &tls.Config{ClientAuth: tls.RequireAnyClientCert}}:                         server.ErrNotLoopback,
		{TLSFiles: server.TLSFiles{Cert: cert, ClientCA: ca.Path}}:                       nil,
		{TLSFiles: server.TLSFiles{Cert: cert}, SASL: true}:                              nil,
	} {
		opts := server.Options{Security: server.Security{Users: access.InMemory()}}
		require.ErrorIs(t, l.Check(network, opts), want)
		opts.AllowUnencryptedNetwork = true
		requireEqual(t, want == server.ErrNotLoopback, l.Check(network, opts) != nil)
	}
	require.ErrorContains(t, sasl.Check(network, server.Options{}), "SASL needs users")
}

func TestALoginAfterHandshakeVersionZeroHasTheWholeLoginTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := start(t, server.Options{}).pipes(sasl).dial()
		c.must(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		advanceClock(9 * time.Second)
		_, err := c.Write(sized([]byte("\x00alice\x00" + password)))
		require.NoError(t, err)
		_, err = c.readSized()
		require.NoError(t, err)
		require.True(t, c.served())
	})
}
