package serve_test

import (
	"errors"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/interop"
)

const kafkaGo = "github.com/segmentio/kafka-go"

// Tests that kafka-go skips itself.
var (
	kafkaGoAlwaysSkips = []string{"TestConn/nettest", "TestReadTruncatedMessages", "TestConsumerGroupWithMissingTopic", "TestClientTxnOffsetCommit"}
	// These run only if the broker claims to be older than Kafka 3.0.
	kafkaGoTransactions = []string{"TestClientAddOffsetsToTxn", "TestClientAddPartitionsToTxn", "TestClientInitProducerId"}
)

// TestKafkaGoSuite runs those packages of kafka-go's own tests that use a broker. They have the addresses
// localhost:9092 and localhost:9093 built in.
func TestKafkaGoSuite(t *testing.T) {
	level.Require(t, level.Long)
	s, skip := startForKafkaGo(t), "-test.skip="+exactly(kafkaGoExceptions(t))
	// run returns the tests that skipped themselves. Like kafka-go's CI, it leaves out the tests of net.Conn.
	run := func(pkg, version, selection string, mustPass ...string) (skipped []string) {
		suite := interop.StartSuite(t, kafkaGo+pkg, []string{"KAFKA_VERSION=" + version, "KAFKA_SKIP_NETTEST=1"}, selection)
		status, output := suite.Wait(), suite.Output()
		assert.Zero(t, status, "%s%s:\n%s", kafkaGo, pkg, strings.Join(regexp.MustCompile(`--- FAIL.*|(?m:^panic.*)`).FindAllString(output, -1), "\n"))
		for _, name := range mustPass {
			assert.True(t, strings.Contains(output, "--- PASS: "+name+" ("), "%s did not pass", name)
		}
		for _, match := range regexp.MustCompile(`--- SKIP: (\S+)`).FindAllStringSubmatch(output, -1) {
			skipped = append(skipped, match[1])
		}
		t.Logf("%s%s: %d tests and subtests passed", kafkaGo, pkg, strings.Count(output, "--- PASS"))
		return skipped
	}
	assert.ElementsMatch(t, slices.Concat(kafkaGoAlwaysSkips, kafkaGoTransactions), run("", "4.0.0", skip, "TestConn", "TestReaderConsumerGroup", "TestWriter"))
	assert.Empty(t, run("", "2.8.1", "-test.run="+exactly(kafkaGoTransactions), kafkaGoTransactions...))
	assert.Empty(t, run("/compress", "4.0.0", skip, "TestCompressedMessages"))
	assert.Empty(t, run("/sasl", "4.0.0", skip, "TestSASL"))
	assert.Empty(t, run("/topics", "4.0.0", skip, "TestListRe"))
	require.Zero(t, s.Stop())
	require.Empty(t, regexp.MustCompile(`.*(level=ERROR|malformed|is not served).*`).FindAllString(s.Output(), 5))
}

// kafkaGoExceptions returns the tests that README.md lists with a reason.
func kafkaGoExceptions(t *testing.T) (names []string) {
	page := readFile(t, interop.Path("serve", "README.md"))
	for _, row := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(page, -1) {
		names = append(names, regexp.MustCompile(`Test[\w/]+`).FindAllString(row, -1)...)
	}
	require.NotEmpty(t, names)
	return names
}

// exactly returns a pattern for -test.run or -test.skip that matches only the given tests and subtests.
func exactly(names []string) string {
	return "^" + strings.ReplaceAll(strings.Join(names, "$|^"), "/", "$/^") + "$"
}

// startForKafkaGo starts a server with the listeners, users and settings of kafka-go's own CI.
func startForKafkaGo(t *testing.T) *interop.Process {
	requireFree(t, "9092")
	requireFree(t, "9093")
	users := filepath.Join(t.TempDir(), "users.json")
	for user, password := range map[string]string{"adminplain": "admin-secret", "adminscram256": "admin-secret-256", "adminscram512": "admin-secret-512"} {
		add := exec.Command(interop.LogtoolPath(t), "users", "add", users, user, "--admin")
		add.Stdin = strings.NewReader(password)
		mustRun(t, add)
	}
	s := interop.StartProcess(t, exec.Command(interop.LogtoolPath(t), "serve", t.TempDir(), "--users", users,
		"--listen", "PLAINTEXT://127.0.0.1:9092", "--advertise", "localhost:9092", "--listen", "SASL_PLAINTEXT://127.0.0.1:9093", "--advertise", "localhost:9093",
		"--set", "allow.everyone.if.no.acl.found=true", "--set", "message.max.bytes=200000000"))
	s.Await("the server listens on ports 9092 and 9093", func() bool { return strings.Count(s.Output(), "\nserving ") == 2 })
	return s
}

// requireFree keeps the suite, which creates and deletes topics, away from another broker on localhost.
func requireFree(t *testing.T, port string) {
	hosts, err := net.LookupHost("localhost")
	require.NoError(t, err)
	for _, host := range hosts {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, port))
		if err == nil {
			require.NoError(t, listener.Close())
		} else if host == "127.0.0.1" || errors.Is(err, syscall.EADDRINUSE) { // otherwise the machine has no IPv6
			t.Fatalf("kafka-go's tests need port %s of localhost for their own server: %v", port, err)
		}
	}
}
