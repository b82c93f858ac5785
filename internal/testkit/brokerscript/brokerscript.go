// Package brokerscript has the scripts that use logtool alone on a running broker. They run against
// seglog's server, and in module interop against Kafka.
package brokerscript

import (
	"context"
	"embed"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

//go:embed *.txtar
var scripts embed.FS

// User and Password are the SCRAM-SHA-256 login with which the scripts need all rights.
const User, Password = "operator", `pass "word" \ 1`

// Broker describes the broker under test.
type Broker struct {
	// Secure is the address of a SASL_SSL listener, and CA the PEM file of its authority.
	Secure, CA string
	// Plain is the address of a PLAINTEXT listener with all rights, for the other clients of a script.
	Plain string
	// Bin is a directory with the program logtool, unless that is in the PATH.
	Bin string
	// Metrics and Data are the --metrics address and the directory of logtool serve. Both are empty for
	// Kafka. The condition [seglog] tells the two apart.
	Metrics, Data string
}

// Run runs the scripts as parallel subtests. In them $BROKER is the kafka:// URL, and logtool finds its
// settings through the environment.
func Run(t *testing.T, b Broker) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, scripts))
	config := filepath.Join(dir, "client.properties")
	require.NoError(t, os.WriteFile(config, []byte(`security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=`+filepath.ToSlash(b.CA)+`
sasl.mechanism=SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
  username="operator" password="pass \\"word\\" \\\\ 1";
`), 0o600))
	testscript.Run(t, testscript.Params{
		Dir:       dir,
		Condition: func(string) (bool, error) { return b.Data != "", nil },
		Setup: func(env *testscript.Env) error {
			if b.Bin != "" {
				env.Setenv("PATH", b.Bin+string(filepath.ListSeparator)+env.Getenv("PATH"))
			}
			for name, value := range map[string]string{
				"BROKER": "kafka://" + b.Secure, "CA": b.CA, "PASSWORD": Password, "LOGTOOL_CLIENT_CONFIG": config,
				"METRICS": "http://" + b.Metrics, "DATA": b.Data, "GORACE": "atexit_sleep_ms=0",
			} {
				env.Setenv(name, value)
			}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"begin": b.begin, "join": b.join, "eventually": eventually},
	})
}

const patience = 2 * time.Minute

func (b Broker) client(ts *testscript.TestScript, opts ...kgo.Opt) (*kgo.Client, context.Context) {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(b.Plain))...)
	ts.Check(err)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	ts.Defer(client.Close)
	ts.Defer(cancel)
	return client, ctx
}

// begin ID TOPIC VALUE: a producer writes a record in a transaction, and leaves that open. $PRODUCER is
// its producer id.
func (b Broker) begin(ts *testscript.TestScript, _ bool, args []string) {
	client, ctx := b.client(ts, kgo.TransactionalID(args[0]), kgo.TransactionTimeout(10*time.Minute))
	ts.Check(client.BeginTransaction())
	ts.Check(client.ProduceSync(ctx, &kgo.Record{Topic: args[1], Value: []byte(args[2])}).FirstErr())
	id, _, err := client.ProducerID(ctx)
	ts.Check(err)
	ts.Setenv("PRODUCER", strconv.FormatInt(id, 10))
}

// join GROUP TOPIC: a consumer joins a group, and stays until the script ends. The topic must have a record.
func (b Broker) join(ts *testscript.TestScript, _ bool, args []string) {
	client, ctx := b.client(ts, kgo.ConsumerGroup(args[0]), kgo.ConsumeTopics(args[1]), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond))
	ts.Check(client.PollFetches(ctx).Err())
}

// eventually TEXT ARGS: runs logtool until its output has the text. A broker writes the markers of a
// transaction after it has answered.
func eventually(ts *testscript.TestScript, _ bool, args []string) {
	for deadline := time.Now().Add(patience); ts.Exec("logtool", args[1:]...) != nil || !strings.Contains(ts.ReadFile("stdout"), args[0]); {
		if time.Now().After(deadline) {
			ts.Fatalf("the output never had %q", args[0])
		}
	}
}
