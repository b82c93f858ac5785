package serve_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

// clusterTools runs the tools that manage a cluster.
func (k kafkaTools) clusterTools() {
	const features, configs, reassign = "FeatureCommand --bootstrap-server ", "kafka.admin.ConfigCommand ", "reassign.ReassignPartitionsCommand "
	k.says(features+k.addr+" downgrade --feature transaction.version=1", "downgraded to 1")
	k.says(features+k.addr+" describe", `group.version .*FinalizedVersionLevel: 1 `, `metadata.version .*FinalizedVersionLevel: 4.0-IV3`, `transaction.version .*FinalizedVersionLevel: 1 `)
	k.says(features+k.addr+" upgrade --feature transaction.version=2", "upgraded to 2")
	k.says("MetadataQuorumCommand --bootstrap-server "+k.addr+" describe --status", `LeaderId:\s+1\n`, `MaxFollowerLag:\s+0\n`, k.addr)
	k.says("MetadataQuorumCommand --bootstrap-server "+k.addr+" describe --replication", `(?m)^1\s.*Leader`)
	k.says("LeaderElectionCommand --election-type preferred --topic orders --partition 0", "already elected")

	k.says(reassign+"--generate --broker-list 1 --topics-to-move-json-file "+writeFile(k.t, `{"version":1,"topics":[{"topic":"orders"}]}`), `Proposed.*\n.*"partition":2,"replicas":\[1\]`)
	plan := " --reassignment-json-file " + writeFile(k.t, fmt.Sprintf(`{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[1],"log_dirs":[%q]}]}`, k.dir))
	k.says(reassign+"--execute --throttle 1000"+plan, "Successfully started partition reassignment")
	k.says(reassign+"--verify"+plan, "orders-0 is completed", "Clearing broker-level throttles")
	k.says(reassign+"--list", "No partition reassignments")

	k.says(configs+"--alter --broker-defaults --add-config log.retention.ms=86400000", "Completed")
	k.says(configs+"--describe --all --topic orders", " retention.ms=86400000 .*DYNAMIC_DEFAULT_BROKER_CONFIG")
	k.says(configs+"--alter --group billing --add-config consumer.heartbeat.interval.ms=500", "Completed")
	k.says(configs+"--describe --entity-type groups", `group billing are:\s+consumer.heartbeat.interval.ms=500 `)
}

// otherTools runs the remaining tools that work.
func (k kafkaTools) otherTools() {
	c := at(k.t, k.addr)
	c.create("input", 1)
	c.produce("input", 1, numbers(0, 100)...)
	k.says("ClusterTool list-endpoints", `1\s+127.0.0.1\s.*unfenced`)
	assert.Contains(k.t, k.Run("DumpLogSegments", "--print-data-log", "--files", filepath.Join(k.dir, "input-0", "00000000000000000000.log")), "payload: 99\n")
	k.ran["DumpLogSegments"] = true

	copier := k.start("TransactionalMessageCopier --input-topic input --input-partition 0 --output-topic copies --transactional-id copier " +
		"--consumer-group app --transaction-size 10 --enable-random-aborts --broker-list " + k.addr)
	interop.Await(k.t, "the copier ends", copier.Exited)
	require.Zero(k.t, copier.Wait())
	c.expect("copies", numbers(0, 100), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	k.says("TransactionsCommand --bootstrap-server "+k.addr+" list", `copier\s+1\s+\d+\s+CompleteCommit`)
	k.says("GroupsCommand --list", `(?m)^v\s+Classic\s+consumer`, `(?m)^app\s`)

	c.create("app-counts-changelog", 1)
	require.Equal(k.t, 100, c.committed("app"))
	k.says("StreamsResetter --application-id app --input-topics input --to-offset 7", `Deleting inferred internal topics \[app-counts-changelog\]`)
	assert.Equal(k.t, 7, c.committed("app"))
	assert.NotContains(k.t, k.says("TopicCommand --list"), "changelog")

	k.says("LogCompactionTester --messages 2000 --duplicates 4 --percent-deletes 10 --sleep 0", "Data verification is completed")

	replicas := k.start("ReplicaVerificationTool --topics-include input --time -2 --report-interval-ms 100 --broker-list " + k.addr)
	replicas.Await("it reports", func() bool { return strings.Contains(replicas.Output(), "max lag is 0 for partition input-0") })
	replicas.Kill()
}

// refusedTools runs the tools for features that the server lacks. Each must say what is missing.
func (k kafkaTools) refusedTools() {
	const unsupported = "does not support "
	for line, want := range map[string]string{
		"AclCommand BROKER --list":                                                      "start it with --users", // ../secure runs it with users
		"ClientMetricsCommand BROKER --alter --name x --interval 1000":                  "only topics, groups and the broker have settings",
		"kafka.admin.ConfigCommand BROKER --describe --broker-logger 1":                 "only topics, groups and the broker have settings",
		"DelegationTokenCommand BROKER --describe --command-config " + writeFile(k.t):   "Delegation Token requests are not allowed",
		"ClusterTool unregister BROKER --id 2":                                          unsupported + "the broker unregistration",
		"MetadataQuorumCommand BROKER remove-controller -i 2 -d AAAAAAAAAAAAAAAAAAAAAg": unsupported + "REMOVE_RAFT_VOTER",
		"FeatureCommand BROKER upgrade --release-version 4.0":                           "kraft.version cannot have level 1",
		"streams.StreamsGroupCommand BROKER --describe --group v":                       unsupported + "STREAMS_GROUP_DESCRIBE",
	} {
		words := strings.Fields(strings.Replace(line, "BROKER", "--bootstrap-server "+k.addr, 1))
		result := k.Try("", words[0], words[1:]...)
		assert.Contains(k.t, result.Stdout+result.Stderr, want, line)
	}
	k.ran["AclCommand"] = true
}

// requireEveryToolRanOrIsListed compares the programs in Kafka's jar with the manual's table of those that do not work.
func (k kafkaTools) requireEveryToolRanOrIsListed() {
	_, table, _ := strings.Cut(readFile(k.t, interop.Path("..", "docs", "reference", "kafka-differences.md")), "\n## Tools that do not apply\n")
	table, _, _ = strings.Cut(table, "\n## ")
	classes := k.mainClasses()
	require.Contains(k.t, classes, "TopicCommand")
	for _, class := range classes {
		listed := strings.Contains(table, "`"+class[strings.LastIndex(class, ".")+1:]+"`")
		assert.NotEqual(k.t, listed, k.ran[class], "%s must either work in this test, or be in the table", class)
	}
}

// mainClasses lists the classes of kafka-tools that have a main method.
func (k kafkaTools) mainClasses() (classes []string) {
	folders := filepath.SplitList(interop.Classpath(k.t))
	jars, err := filepath.Glob(filepath.Join(filepath.Dir(folders[0]), "kafka-tools-[0-9]*.jar"))
	require.NoError(k.t, err)
	require.Len(k.t, jars, 1)
	jar, err := zip.OpenReader(jars[0])
	require.NoError(k.t, err)
	defer jar.Close()
	for _, f := range jar.File {
		name := regexp.MustCompile(`^org/apache/kafka/tools/([\w/]+)\.class$`).FindStringSubmatch(f.Name)
		if name == nil {
			continue
		}
		content, err := fs.ReadFile(jar, f.Name)
		require.NoError(k.t, err)
		if bytes.Contains(content, []byte("\x01\x00\x04main")) { // the name in the constant pool
			classes = append(classes, strings.ReplaceAll(name[1], "/", "."))
		}
	}
	return classes
}
