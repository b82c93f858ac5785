package serve_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

// TestKafkaTools runs the tools of the current Kafka, and with them its Java client. The long form runs every tool.
func TestKafkaTools(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "")
	k := kafkaTools{t, interop.StartTools(t), s.Addr, s.LogDir, map[string]bool{}}
	k.topicsAndConfigs()
	k.consoleAndGroups()
	k.verifiableAndPerf()
	k.shareTools()
	k.clusterTools()
	if interop.Size(0, 1) == 1 {
		k.otherTools()
		k.refusedTools()
	}
	// It gives itself ten seconds in all, so it runs when the JVM has loaded the classes.
	k.says("ClientCompatibilityTest --topic compat --num-cluster-nodes 1 --offsets-for-times-supported true --cluster-id-supported true "+
		"--expect-record-too-large-exception false --create-topics-supported true --describe-acls-supported true "+
		"--describe-configs-supported true --idempotent-producer-supported true", "SUCCESS")
	k.says("TopicCommand --delete --topic orders")
	require.NotContains(t, k.says("TopicCommand --list", "perf"), "orders")
	if interop.Size(0, 1) == 1 {
		k.requireEveryToolRanOrIsListed()
	}
	s.Stop()
}

type kafkaTools struct {
	t *testing.T
	*interop.Tools
	addr, dir string
	ran       map[string]bool // classes, as Try takes them
}

const toolsPackage = "org.apache.kafka.tools."

// start runs a tool in its own JVM.
func (k kafkaTools) start(line string) *interop.Process {
	words := strings.Fields(line)
	k.ran[words[0]] = true
	return interop.StartJava(k.t, toolsPackage+words[0], words[1:]...)
}

// says runs a command line, and matches its output with the patterns.
func (k kafkaTools) says(line string, patterns ...string) string {
	k.t.Helper()
	if !strings.Contains(line, "--bootstrap-server") {
		line += " --bootstrap-server " + k.addr
	}
	words := strings.Fields(line)
	k.ran[words[0]] = true
	out := k.Run(words[0], words[1:]...)
	for _, pattern := range patterns {
		assert.Regexp(k.t, pattern, out, line)
	}
	return out
}

func (k kafkaTools) topicsAndConfigs() {
	k.says("TopicCommand --create --topic orders --partitions 2 --config retention.ms=3600000", "Created topic orders")
	k.says("TopicCommand --alter --topic orders --partitions 3")
	k.says("TopicCommand --describe --topic orders", `PartitionCount: 3\s+ReplicationFactor: 1\s+Configs: retention.ms=3600000\n`, `Partition: 2\s+Leader: 1`)
	refused := k.Try("", "TopicCommand", "--bootstrap-server", k.addr, "--create", "--topic", "three", "--replication-factor", "3")
	assert.Equal(k.t, 1, refused.Exit)
	assert.Contains(k.t, refused.Stdout, "single broker")

	k.says("kafka.admin.ConfigCommand --topic orders --alter --add-config segment.ms=60000 --delete-config retention.ms", "Completed")
	assert.NotContains(k.t, k.says("kafka.admin.ConfigCommand --topic orders --describe", "segment.ms=60000"), "retention.ms")
	k.says("kafka.admin.ConfigCommand --topic orders --describe --all", "retention.ms=604800000")
	k.says("kafka.admin.ConfigCommand --entity-type topics --describe", "segment.ms=60000")
	k.says("kafka.admin.ConfigCommand --broker 1 --describe --all", "num.partitions=1")
	k.says("ClusterTool cluster-id", `Cluster ID: [\w-]{22}`)
	k.says("BrokerApiVersionsCommand", `Fetch\(1\): 4 to 18`)
}

func (k kafkaTools) consoleAndGroups() {
	const groups, consumer = "consumer.group.ConsumerGroupCommand ", "consumer.ConsoleConsumer --topic lines --group g --from-beginning "
	require.Zero(k.t, k.Try("one\ntwo\nthrée\n", "ConsoleProducer", "--bootstrap-server", k.addr, "--topic", "lines").Exit)
	k.ran["ConsoleProducer"] = true
	k.says(consumer+"--max-messages 2", "(?m)^one\ntwo\n")
	k.says(groups+"--list --state", `g\s+Empty`)
	k.says(groups+"--describe --group g", `g\s+lines\s+0\s+2\s+3\s+1\s`)
	k.says(consumer+"--max-messages 1", "(?m)^thrée\n")
	k.says(groups+"--reset-offsets --group g --topic lines --shift-by -2 --execute", `g\s+lines\s+0\s+1\s`)
	k.says(consumer+"--max-messages 1", "(?m)^two\n")
	k.says(groups+"--delete-offsets --group g --topic lines", "Successful")
	k.says(groups+"--delete --group g", "was successful")

	k.says("GetOffsetShell --topic lines", "^lines:0:3\n$")
	plan := writeFile(k.t, `{"version":1,"partitions":[{"topic":"lines","partition":0,"offset":2}]}`)
	k.says("DeleteRecordsCommand --offset-json-file "+plan, "low_watermark: 2")
	k.says("GetOffsetShell --topic lines --time earliest", "^lines:0:2\n$")
	k.says("LogDirsCommand --describe --topic-list lines", `"partition":"lines-0"`, `"size":[1-9]`)
	k.says("TransactionsCommand --bootstrap-server "+k.addr+" describe-producers --topic lines --partition 0", `\d+\s+0\s+-1\s+2\s`)
}

func (k kafkaTools) verifiableAndPerf() {
	// It flushes when its JVM ends, so it needs its own.
	sent := k.start("VerifiableProducer --topic orders --max-messages 1000 --bootstrap-server " + k.addr)
	interop.Await(k.t, "the producer ends", sent.Exited)
	assert.Equal(k.t, 1000, strings.Count(sent.Output(), "producer_send_success"))
	read := k.says("VerifiableConsumer --topic orders --group-id v --max-messages 1000 --verbose --group-instance-id one "+
		"--assignment-strategy org.apache.kafka.clients.consumer.CooperativeStickyAssignor", `"success":true`)
	assert.Equal(k.t, 1000, strings.Count(read, "record_data"))
	k.says("consumer.group.ConsumerGroupCommand --describe --group v --state", `cooperative-sticky\s+Stable\s+1`)
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		k.says("ProducerPerformance --topic perf --num-records 5000 --record-size 100 --throughput -1 --command-property compression.type="+codec, "5000 records sent")
	}
	k.says("ConsumerPerformance --topic perf --num-records 25000 --timeout 120000", ", 25000, ")
	k.says("EndToEndLatency --topic latency --num-records 100 --producer-acks all --record-size 100", "Percentiles")
}
