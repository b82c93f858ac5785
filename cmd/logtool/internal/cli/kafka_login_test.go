package cli

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit/brokerscript"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/pki"
)

// announcement is a line that logtool serve prints for a listener.
type announcement struct{ Dir, Listen, Metrics string }

// serveWithLogins runs logtool serve until the test ends, with a listener for each protocol. The user of
// package brokerscript and anonymous clients have all rights.
func serveWithLogins(t *testing.T, ca *pki.Authority, protocols []string, flags ...string) []announcement {
	users := filepath.Join(t.TempDir(), "users.json")
	require.Zero(t, runWithInput(t, brokerscript.Password, "users", "add", users, brokerscript.User, "--admin").status)
	args := append(flags, t.TempDir(), "-o", "json", "-q", "--users", users, "--tls-cert", ca.Issue("server", time.Hour), "--set", "super.users=User:ANONYMOUS")
	for _, protocol := range protocols {
		args = append(args, "--listen", protocol+"://127.0.0.1:0")
	}
	output, w := io.Pipe()
	ctx, stop := context.WithCancel(context.Background())
	env, status := app.System(), make(chan int, 1)
	env.Stdout = w
	go func() {
		defer w.Close()
		status <- Run(ctx, env, append([]string{"serve"}, args...))
	}()
	t.Cleanup(func() {
		stop()
		require.Zero(t, <-status)
	})
	all, lines := make([]announcement, len(protocols)), json.NewDecoder(output)
	for i := range all {
		require.NoError(t, lines.Decode(&all[i]))
	}
	go io.Copy(io.Discard, output)
	return all
}

func TestEverydayTasksNeedOnlyLogtool(t *testing.T) {
	effort.Slow(t)
	ca := pki.New(t)
	said := serveWithLogins(t, ca, []string{"SASL_SSL", "PLAINTEXT"}, "--metrics", "127.0.0.1:0", "--set", "sasl.enabled.mechanisms=SCRAM-SHA-256", "--set", "log.retention.ms=-1")
	b := brokerscript.Broker{Secure: said[0].Listen, CA: ca.Path, Plain: said[1].Listen, Metrics: said[0].Metrics, Data: said[0].Dir}
	if launcher := os.Getenv("SEGLOG_EMULATED"); launcher != "" { // see useEmulator
		b.Bin = t.TempDir()
		require.NoError(t, os.Symlink(launcher, filepath.Join(b.Bin, "logtool")))
	}
	brokerscript.Run(t, b)
}

func TestTheFilesOfOtherClientsAreUnderstood(t *testing.T) {
	ca, dir := pki.New(t), t.TempDir()
	said := serveWithLogins(t, ca, []string{"SASL_SSL", "SASL_PLAINTEXT"}, "--tls-client-ca", ca.Path, "--set", "listener.name.sasl_ssl.ssl.client.auth=required")
	secure, open := "kafka://"+said[0].Listen, "kafka://"+said[1].Listen
	write := func(name, text string) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.ToSlash(filepath.Join(dir, name))
	}
	inline := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return strings.ReplaceAll(strings.TrimSpace(string(text)), "\n", " \\\n  ")
	}
	cert := ca.Issue("client", time.Hour)
	places := strings.NewReplacer("$CA", filepath.ToSlash(ca.Path), "$CERT", filepath.ToSlash(cert), "$OTHER", filepath.ToSlash(pki.New(t).Path),
		"$TRUST", inline(ca.Path), "$PAIR", inline(cert), "$JKS", write("trust.jks", "\xfe\xed\xfe\xed\x00\x00\x00\x02"), "$P12", write("trust.p12", "\x30\x82\x01\x00"))
	const (
		java   = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n" + `sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=operator password='pass "word" \\\\ 1' ;` + "\n"
		stores = "ssl.keystore.location=$CERT\nssl.truststore.location=$CA\n"
		rd     = "\ufeff# for kcat\r\nsecurity.protocol=sasl_ssl\r\nsasl.mechanisms=SCRAM-SHA-512\r\nsasl.username=operator\r\nsasl.password=" + brokerscript.Password + "\r\n"
	)
	for text, reason := range map[string]string{
		java + stores: "",
		java + "ssl.truststore.certificates=$TRUST\nssl.keystore.certificate.chain=$PAIR\nssl.keystore.key=$PAIR\n": "",
		java + stores + "ssl.endpoint.identification.algorithm=\n":                                                  "",
		java + stores + "ssl.endpoint.identification.algorithm=\nssl.truststore.location=$OTHER\n":                  "unknown authority",
		rd + "ssl.ca.location=$CA\nssl.certificate.location=$CERT\nssl.key.location=$CERT\n":                        "",
		rd + "enable.ssl.certificate.verification=false\nssl.certificate.location=$CERT\n":                          "",
		rd + "ssl.ca.location=$CA\n":                          "--client-cert",
		java + stores + "ssl.truststore.location=$JKS\n":      "trust.jks is a JKS store, but only PEM is supported",
		java + stores + "ssl.keystore.location=$P12\n":        "trust.p12 is a PKCS12 store",
		java + stores + "sasl.mechanism=GSSAPI\n":             `"GSSAPI" is not supported`,
		strings.Replace(java, "pass ", `\upass `, 1):          "line 3: want four hex digits",
		java + "security.protocol=TLS\n":                      "security.protocol",
		strings.Replace(java, "' ;", " ;", 1):                 "sasl.jaas.config: want",
		strings.Replace(java, "plain.Plain", "x.Krb5", 1):     "Krb5LoginModule is not supported",
		strings.Replace(java, `\\\\ 1`, `\\\\ 2`, 1) + stores: "the user or the password is wrong",
	} {
		got := run(t, "topics", "list", secure, "--client-config", write("client.properties", places.Replace(text)))
		assert.Equal(t, reason == "", got.status == 0, "%s\n%s", text, got.stderr)
		assert.Contains(t, got.stderr, reason, text)
		assert.NotContains(t, got.stderr, `"word`)
	}

	password := write("password", brokerscript.Password+"\r\n")
	for _, args := range [][]string{{open}, {secure, "--tls-ca", ca.Path, "--client-cert", cert}} {
		got := run(t, append([]string{"ls", "--user", brokerscript.User, "--password-file", password}, args...)...)
		require.Zero(t, got.status, got.stderr)
	}
}

func TestAnAdvertisedAddressThatFailsIsNamed(t *testing.T) {
	// The first listener sends its clients to one of another server, whose certificate they do not trust.
	ca := pki.New(t)
	other := serveWithLogins(t, pki.New(t), []string{"SSL"})[0].Listen
	url := "kafka://" + serveWithLogins(t, ca, []string{"SSL"}, "--advertise", other)[0].Listen
	got := run(t, "health", url, "--tls-ca", ca.Path)
	require.Equal(t, 1, got.status)
	require.Contains(t, got.stdout, "cannot connect to "+other+", which "+url+" advertises")
	require.Contains(t, run(t, "ls", url, "--tls-ca", ca.Path).stderr, "cannot connect to "+other)
}
