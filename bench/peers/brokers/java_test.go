//go:build linux

package brokers

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

var variants = flag.String("variants", "", "more columns for TestJavaTools: flags of logtool serve, such as '--journal=false,--sync=never'")

const javaPartitions = 12

// javaLoad is a run of ProducerPerformance. Its producer has the defaults of Kafka's Java client.
type javaLoad struct {
	size, records int
	rate          int // records a second; -1 is as fast as possible
}

func (l javaLoad) String() string {
	if l.rate < 0 {
		return fmt.Sprintf("%d B", l.size)
	}
	return fmt.Sprintf("%d B at %d/s", l.size, l.rate)
}

var javaLoads = []javaLoad{{100, 2_000_000, -1}, {1024, 300_000, -1}, {100, 60_000, 20_000}}

// TestJavaTools prints a table in Markdown for Kafka's own ProducerPerformance and ConsumerPerformance.
// seglog has its defaults, so it syncs before it acknowledges. Kafka does not.
func TestJavaTools(t *testing.T) {
	const floor = 2 // it has no consumer groups
	var all table
	brokers := []*broker{startSeglog(t, "always"), startTunedKafka(t), startBare(t, "always")}
	columns := []notes{all.column("seglog"), all.column("Kafka"), all.column("floor")}
	for flags := range strings.FieldsFuncSeq(*variants, func(r rune) bool { return r == ',' }) {
		brokers, columns = append(brokers, startSeglog(t, "always", strings.Fields(flags)...)), append(columns, all.column("`"+flags+"`"))
	}
	// Kafka warms up on the loads themselves. After one long run its JVM would compile them again.
	for sent := 0; sent < *warmRecords; {
		for i, l := range javaLoads {
			brokers[1].runJavaTools(l, i == 0, func(row string, figure float64) { t.Logf("Kafka after %d records: %s: %.0f", sent, row, figure) })
			sent += l.records
		}
	}
	for round := range *rounds {
		for i, l := range javaLoads {
			for turn := range brokers { // each round starts with another broker
				n := (round + turn) % len(brokers)
				brokers[n].runJavaTools(l, i == 0 && n != floor, columns[n])
			}
		}
	}
	all.print()
}

var producerSummary = regexp.MustCompile(`(\d+) records sent, ([\d.]+) records/sec .* (\d+) ms 99th`)

// runJavaTools writes a new topic, and reads it back if consume is set.
func (b *broker) runJavaTools(l javaLoad, consume bool, note notes) {
	topic, records := b.newTopic(javaPartitions), strconv.Itoa(l.records)
	touchFreeMemory(b.t, min(2*l.size*l.records, 1<<30))

	out, cpu := b.runTool("ProducerPerformance", l, "--topic", topic, "--num-records", records, "--record-size", strconv.Itoa(l.size), "--throughput", strconv.Itoa(l.rate))
	summary := producerSummary.FindStringSubmatch(out)
	require.NotNil(b.t, summary, out)
	require.Equal(b.t, records, summary[1], out)
	note(fmt.Sprintf("produce %v: CPU ms per million", l), cpu)
	if l.rate < 0 {
		note(fmt.Sprintf("produce %v: 1000/s", l), b.number(summary[2])/1000)
	}
	if !consume {
		return
	}

	out, cpu = b.runTool("ConsumerPerformance", l, "--topic", topic, "--num-records", records, "--group", rand.Text())
	lines := strings.Split(strings.TrimSpace(out), "\n")
	names, values := strings.Split(lines[0], ", "), strings.Split(lines[len(lines)-1], ", ")
	require.Len(b.t, values, len(names), out)
	require.Equal(b.t, records, values[slices.Index(names, "data.consumed.in.nMsg")], out)
	note(fmt.Sprintf("consume %v: CPU ms per million", l), cpu)
	note(fmt.Sprintf("consume %v: 1000/s", l), b.number(values[slices.Index(names, "fetch.nMsg.sec")])/1000)
}

// runTool returns the tool's output, and the CPU time of the server in ms per million records. The JVM's flags
// are those of kafka-run-class.sh.
func (b *broker) runTool(name string, l javaLoad, args ...string) (string, float64) {
	cmd := exec.CommandContext(b.t.Context(), "java", slices.Concat([]string{"-Xmx512m"}, kafkaJVM(b.t),
		[]string{"org.apache.kafka.tools." + name, "--bootstrap-server", b.addr}, args)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	unix.Sync()
	before := b.cpu()
	out, err := cmd.Output()
	require.NoError(b.t, err, "%s%s", out, &stderr)
	return string(out), (b.cpu() - before).Seconds() * 1e9 / float64(l.records)
}

func (b *broker) number(text string) float64 {
	n, err := strconv.ParseFloat(text, 64)
	require.NoError(b.t, err)
	return n
}
