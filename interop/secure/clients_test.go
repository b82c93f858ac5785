package secure_test

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/interop"
)

// library runs attempts. For each it prints "NAME produce: RESULT" and "NAME consume: RESULT".
type library struct {
	run func(context.Context, []attempt) string
	// What its users see of each fault, as regular expressions.
	login, serverCert, clientCert, topic, group string
}

func inProcess(client goClient) func(context.Context, []attempt) string {
	return func(ctx context.Context, attempts []attempt) string {
		lines := make([]string, len(attempts))
		var all sync.WaitGroup
		for i, a := range attempts {
			all.Go(func() {
				produced := "stored"
				if err := client.produce(ctx, a); err != nil {
					produced = fmt.Sprintf("%q", err)
				}
				consumed, err := client.consume(ctx, a)
				if err != nil {
					consumed += fmt.Sprintf("%q", err)
				}
				lines[i] = fmt.Sprintf("%s produce: %s\n%[1]s consume: %[3]s\n", a.name, produced, consumed)
			})
		}
		all.Wait()
		return strings.Join(lines, "")
	}
}

func program(command ...string) func(context.Context, []attempt) string {
	return func(ctx context.Context, attempts []attempt) string {
		cmd := exec.CommandContext(ctx, command[0], command[1:]...)
		for _, a := range attempts {
			cmd.Args = append(cmd.Args, strings.Join([]string{a.name, a.addr, a.protocol, a.mechanism, a.user, a.password, a.ca.Path, a.cert, fmt.Sprint(a.forever)}, "\t"))
		}
		out, err := cmd.CombinedOutput()
		return fmt.Sprintln(string(out), err)
	}
}

func TestClients(t *testing.T) {
	t.Parallel()
	const goServerCert, goClientCert = "x509: certificate has expired", "remote error: tls: (expired certificate|certificate required|unknown certificate authority)"
	java := interop.JavaCommand(t, interop.Classpath(t), "Attempts").Args
	python := append(interop.Python(t, "../serve/clients/requirements.txt"), "clients/attempts.py")
	for name, l := range map[string]library{
		"java":               {program(java...), "SaslAuthenticationException", "SslAuthenticationException", "SslAuthenticationException", "TopicAuthorizationException", "GroupAuthorizationException"},
		"librdkafka":         {program(python...), "_AUTHENTICATION.*Invalid username or password", "_SSL.*certificate verify failed", "alert", "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED"},
		"franz-go":           {inProcess(franz{}), "SASL_AUTHENTICATION_FAILED", goServerCert, goClientCert, "TOPIC_AUTHORIZATION_FAILED", "GROUP_AUTHORIZATION_FAILED"},
		"sarama":             {inProcess(saramaClient{sarama.SASLHandshakeV1}), "SASL Authentication failed", goServerCert, goClientCert, "not authorized to access this topic", "not authorized to access this group"},
		"sarama-handshake-0": {inProcess(saramaClient{sarama.SASLHandshakeV0}), "EOF", goServerCert, goClientCert, "not authorized to access this topic", "not authorized to access this group"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l.triesEveryWayIn(t)
			if name != "sarama-handshake-0" { // which cannot learn the lifetime of a login
				l.logsInAgain(t)
			}
		})
	}
}

// everyWayIn has each combination of TLS and SASL, and each with the faults that it can have.
func (s *server) everyWayIn(l library) (all []attempt) {
	add := func(a attempt, name, fault string, edit func(*attempt)) {
		a.name, a.fault = a.name+"."+name, fault
		edit(&a)
		all = append(all, a)
	}
	mutual := s.attempt("MTLS", "")
	all = append(all, s.attempt("OPEN", ""), s.attempt("TLS", ""), mutual)
	for _, listener := range []string{"SASL", "SASL_TLS", "SASL_MTLS"} {
		for _, mechanism := range mechanisms {
			a := s.attempt(listener, mechanism)
			all = append(all, a)
			add(a, "wrong-password", l.login, func(a *attempt) { a.password = "wrong" })
			if listener == "SASL_MTLS" && mechanism == "SCRAM-SHA-256" || interop.Size(0, 1) == 1 {
				add(a, "unknown-user", l.login, func(a *attempt) { a.user = "nobody" })
				add(a, "no-topic", l.topic, func(a *attempt) { a.user = "no-topic" })
				add(a, "no-group", l.group, func(a *attempt) { a.user = "no-group" })
			}
		}
	}
	for _, a := range []attempt{mutual, s.attempt("SASL_MTLS", "PLAIN")} {
		add(a, "expired", l.clientCert, func(a *attempt) { a.cert = s.ca.Issue("shop", -time.Hour) })
		add(a, "foreign", l.clientCert, func(a *attempt) { a.cert = pki.New(s.t).Issue("shop", time.Hour) })
		add(a, "no-certificate", l.clientCert, func(a *attempt) { a.cert = "" })
	}
	add(mutual, "no-topic", l.topic, func(a *attempt) { a.cert = s.ca.Issue("no-topic", time.Hour) })
	add(s.attempt("EXPIRED", ""), "server", l.serverCert, func(*attempt) {})
	return all
}

func (l library) triesEveryWayIn(t *testing.T) {
	s := startServer(t)
	attempts := s.everyWayIn(l)
	output := l.run(limited(t), attempts)
	result := func(a attempt, action string) string {
		match := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(a.name) + " " + action + ": (.*)").FindStringSubmatch(output)
		require.NotNil(t, match, "no result for %s %s in:\n%s", a.name, action, output[max(0, len(output)-3000):])
		return match[1]
	}
	stored := []string{secret}
	for _, a := range attempts {
		if a.fault == "" || a.fault == l.group {
			stored = append(stored, a.name)
			assert.Equal(t, "stored", result(a, "produce"), a.name)
		} else {
			assert.Regexp(t, a.fault, result(a, "produce"), a.name)
		}
		assert.Regexp(t, a.fault, result(a, "consume"), a.name)
		assert.Equal(t, a.fault == "", strings.Contains(result(a, "consume"), secret), "%s: %s", a.name, result(a, "consume"))
	}
	s.stop()
	var values []string
	for _, match := range regexp.MustCompile(`"value":"(.*?)"`).FindAllStringSubmatch(s.logtool("cat", s.data+"/orders-0", "-o", "json"), -1) {
		values = append(values, match[1])
	}
	slices.Sort(values)
	require.ElementsMatch(t, stored, slices.Compact(values))
}

// logsInAgain waits for a produce on a connection that has logged in twice (KIP-368).
func (l library) logsInAgain(t *testing.T) {
	s := startServer(t, "connections.max.reauth.ms=3000")
	var attempts []attempt
	for _, mechanism := range mechanisms {
		a := s.attempt("SASL_TLS", mechanism)
		a.forever = true
		attempts = append(attempts, a)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { l.run(ctx, attempts) })
	defer running.Wait()
	defer stop()
	event := regexp.MustCompile(`(logged in|kind=Produce).* peer=(\S+) client=(\S+)\n`)
	s.Await("each mechanism logs in again", func() bool {
		logins, done := map[string]int{}, map[string]bool{}
		for _, e := range event.FindAllStringSubmatch(s.Output(), -1) {
			if e[1] == "logged in" {
				logins[e[2]]++
			} else if logins[e[2]] >= 2 {
				done[e[3]] = true
			}
		}
		return len(done) == len(attempts)
	})
}

// Debian's kcat has a librdkafka that repeats its SCRAM nonce.
func TestKcat(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	for _, mechanism := range mechanisms {
		for tried, want := range map[string]string{password: secret, "wrong": "Invalid username or password"} {
			kcat := interop.StartProcess(t, exec.Command("kcat", "-C", "-c1", "-m60", "-t", topic, "-b", s.addrs["SASL_TLS"], "-Xsecurity.protocol=SASL_SSL",
				"-Xssl.ca.location="+s.ca.Path, "-Xsasl.mechanism="+mechanism, "-Xsasl.username=shop", "-Xsasl.password="+tried))
			kcat.Await(want, func() bool { return strings.Contains(kcat.Output(), want) })
			kcat.Kill()
		}
	}
}

func TestFranzSuite(t *testing.T) {
	s := startServer(t, "super.users=User:CN=suite,O=Acme")
	cert := s.ca.Issue("suite", time.Hour)
	t.Setenv("KGO_TEST_TLS", fmt.Sprintf("ca:%s,cert:%s,key:%[2]s", s.ca.Path, cert))
	t.Setenv("KGO_TEST_SCRAM_SEEDS", s.addrs["SASL"])
	t.Setenv("KGO_TEST_SCRAM", fmt.Sprint("admin:", password, ":", interop.Size(256, 512)))
	tests := "-test.run=^Test(SCRAM.*|Ping|Client_Produce|GroupSimple|ConsumeRegex)$"
	if interop.Size(0, 1) == 1 {
		tests = "-test.run=^Test(SCRAM.*|Ping|Client_Produce.*|GroupSimple|ConsumeRegex|GroupETL|TxnEtl)$"
	}
	suite := interop.StartFranzSuite(t, s.addrs["MTLS"], 10_000, tests)
	require.Zero(t, suite.Wait())
	require.GreaterOrEqual(t, strings.Count(suite.Output(), "--- PASS: TestSCRAM"), 2)
	require.Contains(t, suite.Output(), "--- PASS: TestGroupSimple ")
	s.stop()
}
