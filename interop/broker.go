package interop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	startTimeout = 90 * time.Second
	stopTimeout  = 60 * time.Second
	pollInterval = 50 * time.Millisecond
)

// BrokerOptions says how a broker is started. The zero value is good.
type BrokerOptions struct {
	// Dir holds everything of the broker. Empty means a temporary folder.
	Dir string
	// Config overrides lines of server.properties.
	Config map[string]string
	// Classpath selects another release of Kafka. See BuildJava.
	Classpath string
	// SASL adds a listener named SASL_PLAINTEXT. Config must give it mechanisms.
	SASL bool
	// Keystore, a PEM file with a key and its certificate, adds a listener named SASL_SSL. It needs SASL.
	Keystore string
	// Features are levels other than the defaults, such as "share.version=0".
	Features []string
	// Join makes the node another broker in the cluster of that one. Config must give it a node.id.
	Join *Broker
	// Link leads to the broker, which then advertises the link's address. It does not go with SASL.
	Link *LongLink
}

// A Broker is a Kafka node of one: broker and controller in one process on
// the loopback interface. It may be stopped, or killed, and started again over
// the same files.
type Broker struct {
	Addr     string // host:port of the client listener
	SASLAddr string // with BrokerOptions.SASL
	TLSAddr  string // with BrokerOptions.Keystore
	LogDir   string // the log directory: one folder per partition

	tb         testing.TB
	controller string // host:port
	classpath  string
	dir        string
	properties string // path of server.properties
	output     string // path of what the process printed
	process    *exec.Cmd
	exited     chan struct{} // closed when process has been waited for
}

// StartKafka formats a log directory, starts a broker over it and waits until
// it serves clients. The process ends with the test at the latest.
func StartKafka(tb testing.TB, opts BrokerOptions) *Broker {
	tb.Helper()
	dir := opts.Dir
	if dir == "" {
		dir = tb.TempDir()
	}
	if opts.Classpath == "" {
		opts.Classpath = Classpath(tb)
	}
	b := &Broker{
		tb:         tb,
		classpath:  opts.Classpath,
		dir:        dir,
		LogDir:     filepath.Join(dir, "data"),
		properties: filepath.Join(dir, "server.properties"),
		output:     filepath.Join(dir, "kafka.out"),
	}
	b.writeProperties(opts)
	// A fixed cluster id: 16 bytes in URL-safe base64, as Kafka's own uuids.
	format := []string{"format", "-t", "c2VnbG9nLWludGVyb3AtMQ", "-c", b.properties}
	for _, feature := range opts.Features {
		format = append(format, "--feature", feature)
	}
	res := runJava(tb, b.classpath, "", "", "kafka.tools.StorageTool", format...)
	if res.Exit != 0 {
		tb.Fatalf("format %s: status %d\n%s%s", b.LogDir, res.Exit, res.Stdout, res.Stderr)
	}
	tb.Cleanup(b.Kill)
	b.Start()
	return b
}

func (b *Broker) writeProperties(opts BrokerOptions) {
	b.tb.Helper()
	addrs := freeAddresses(b.tb, 4)
	client, sasl, secure, controller := addrs[0], addrs[1], addrs[2], addrs[3]
	b.Addr, b.controller = client, controller
	listeners := "PLAINTEXT://" + client
	if opts.SASL {
		b.SASLAddr = sasl
		listeners += ",SASL_PLAINTEXT://" + sasl
	}
	if opts.Keystore != "" {
		b.TLSAddr = secure
		listeners += ",SASL_SSL://" + secure
	}
	config := map[string]string{
		"process.roles":                     "broker,controller",
		"node.id":                           "1",
		"controller.quorum.voters":          "1@" + controller,
		"listeners":                         listeners + ",CONTROLLER://" + controller,
		"advertised.listeners":              listeners,
		"controller.listener.names":         "CONTROLLER",
		"log.dirs":                          b.LogDir,
		"auto.create.topics.enable":         "false",
		"num.network.threads":               "2",
		"num.io.threads":                    "2",
		"background.threads":                "2",
		"num.recovery.threads.per.data.dir": "1",
		"group.initial.rebalance.delay.ms":  "0",

		"offsets.topic.num.partitions":                     "1",
		"offsets.topic.replication.factor":                 "1",
		"transaction.state.log.num.partitions":             "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.num.partitions":     "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",

		// Records of the tests carry timestamps of long ago; nothing may expire.
		"log.retention.ms": "-1",
		// Maintenance at once instead of after half a minute.
		"log.initial.task.delay.ms":       "100",
		"log.retention.check.interval.ms": "500",
		"log.segment.delete.delay.ms":     "100",
		"log.cleaner.backoff.ms":          "100",
		"log.cleaner.threads":             "1",
		"log.cleaner.dedupe.buffer.size":  "4194304",
	}
	if opts.SASL {
		config["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
	}
	if opts.Keystore != "" {
		config["listener.security.protocol.map"] += ",SASL_SSL:SASL_SSL"
		config["listener.name.sasl_ssl.ssl.keystore.type"] = "PEM"
		config["listener.name.sasl_ssl.ssl.keystore.location"] = filepath.ToSlash(opts.Keystore)
	}
	if opts.Join != nil {
		config["process.roles"], config["listeners"], config["controller.quorum.voters"] = "broker", listeners, "1@"+opts.Join.controller
	}
	if opts.Link != nil {
		opts.Link.To(client)
		// The broker's own requests to its transaction coordinator must not go through the link.
		config["listeners"] += ",NEAR://" + sasl
		config["advertised.listeners"] = "PLAINTEXT://" + opts.Link.Addr + ",NEAR://" + sasl
		config["inter.broker.listener.name"], config["listener.security.protocol.map"] = "NEAR", "PLAINTEXT:PLAINTEXT,NEAR:PLAINTEXT,CONTROLLER:PLAINTEXT"
	}
	maps.Copy(config, opts.Config)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(config)) {
		fmt.Fprintf(&text, "%s=%s\n", key, config[key])
	}
	if err := os.WriteFile(b.properties, []byte(text.String()), 0o644); err != nil {
		b.tb.Fatal(err)
	}
}

// freeAddresses returns loopback addresses nobody listens on. Another process
// may take one before Kafka does; the start then fails and says so.
func freeAddresses(tb testing.TB, n int) []string {
	tb.Helper()
	addrs := make([]string, n)
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			tb.Fatal(err)
		}
		defer l.Close() // kept until all are known, so that they differ
		addrs[i] = l.Addr().String()
	}
	return addrs
}

// Start runs the broker over the files it has and waits until it serves.
func (b *Broker) Start() {
	b.tb.Helper()
	if b.process != nil {
		b.tb.Fatal("the broker runs already")
	}
	out, err := os.OpenFile(b.output, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		b.tb.Fatal(err)
	}
	defer out.Close() // the child has its own descriptor
	cmd := exec.Command("java", javaArgs(b.classpath, "512m", "kafka.Kafka", b.properties)...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = endWithParent()
	if err := cmd.Start(); err != nil {
		b.tb.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // a killed broker has a status of its own; nobody asks
		close(exited)
	}()
	b.process, b.exited = cmd, exited
	b.awaitReady()
}

func (b *Broker) awaitReady() {
	b.tb.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr))
	if err != nil {
		b.tb.Fatal(err)
	}
	defer client.Close()
	b.await("serve clients", startTimeout, func(ctx context.Context) bool {
		return client.Ping(ctx) == nil
	})
}

// await polls until done holds. It fails the test when the broker ends or time
// runs out first, with the end of what the broker printed.
func (b *Broker) await(what string, limit time.Duration, done func(context.Context) bool) {
	b.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		attempt, cancelAttempt := context.WithTimeout(ctx, time.Second)
		ok := done(attempt)
		cancelAttempt()
		if ok {
			return
		}
		select {
		case <-tick.C:
		case <-b.exited:
			b.tb.Fatalf("kafka ended before it would %s:\n%s", what, b.lastOutput())
		case <-ctx.Done():
			b.tb.Fatalf("kafka did not %s within %v:\n%s", what, limit, b.lastOutput())
		}
	}
}

func (b *Broker) lastOutput() string {
	text, err := os.ReadFile(b.output)
	if err != nil {
		return err.Error()
	}
	const enough = 8 << 10
	return string(text[max(0, len(text)-enough):])
}

// Stop ends the broker as an operator would: it closes its logs, trims its
// indexes and leaves the clean-shutdown marker.
func (b *Broker) Stop() {
	b.tb.Helper()
	if b.process == nil {
		return
	}
	if err := b.process.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		b.tb.Errorf("stop kafka: %v", err)
	}
	limit := time.NewTimer(stopTimeout)
	defer limit.Stop()
	select {
	case <-b.exited:
		b.process = nil
	case <-limit.C:
		b.tb.Errorf("kafka did not stop within %v:\n%s", stopTimeout, b.lastOutput())
		b.Kill()
	}
}

// Pid returns the id of the broker's process.
func (b *Broker) Pid() int { return b.process.Process.Pid }

// Kill ends the broker without a word of warning: nothing is closed or trimmed.
func (b *Broker) Kill() {
	if b.process == nil {
		return
	}
	if err := b.process.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		b.tb.Errorf("kill kafka: %v", err)
	}
	<-b.exited
	b.process = nil
}

// IsCausedByLoad reports whether a line of Kafka's log is an error that a busy machine alone can cause:
// a slow controller event, or a failed registration of a starting controller, which Kafka repeats.
func IsCausedByLoad(line string) bool {
	return strings.Contains(line, "Exceptionally slow controller event") || strings.Contains(line, "apiKey=CONTROLLER_REGISTRATION")
}
