package differential_test

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// allowed has the differences that README.md and docs/reference/kafka-differences.md list, by the first cell of their
// row. Each expression matches all of "Request (label) Field: Kafka's value / ours", where
// Field lacks the keys of its entries. Each must match at least once.
var allowed = map[string][]string{
	"Error messages and the documentation of settings": {
		`.*ErrorMessage: .*`,
		`DescribeConfigs \(documentation\) .*Documentation: ".* / ".*`,
	},
	"Requests, versions and features": {
		`ApiVersions \(plain\) (ApiKeys|FinalizedFeatures|SupportedFeatures): present / absent`,
		`ApiVersions \(plain\) ApiKeys.MaxVersion: 5 / [34]`,
		`ApiVersions \(plain\) FinalizedFeaturesEpoch: \d+ / 1`,
	},
	"`metadata.version`": {
		`ApiVersions \(plain\) (Finalized|Supported)Features.M(in|ax)Version(Level)?: (7|33) / 25`,
	},
	"DescribeTopicPartitions names the empty topic.": {
		`DescribeTopicPartitions \(an empty name\) Topics.(ErrorCode: -1 / 17|AuthorizedOperations: .*)`,
	},
	"WriteTxnMarkers version 0": {
		`ApiVersions \(plain\) ApiKeys.MinVersion: 1 / 0`,
		`WriteTxnMarkers \(no markers\) : a closed connection / an answer`,
	},
	"A request asks twice for the same group, partition or transactional id.": {
		`(DescribeGroups|ConsumerGroupDescribe|OffsetFetch) \(a group twice\) Groups: present / absent`,
		`(DescribeProducers|OffsetFetch) \(a partition twice\) .*Partitions: present / absent`,
		`DescribeTransactions \(an id twice\) TransactionStates: present / absent`,
	},
	"Metadata creates a topic.": {
		`Metadata \(a topic that is created on request\) Topics.(ErrorCode: 3 / 0|Partitions: absent / present|TopicID: 0+ / <id of fresh>)`,
	},
	"A client changes an internal topic.": {
		`(CreatePartitions|AlterConfigs|IncrementalAlterConfigs) \(an internal topic\) .*ErrorCode: 0 / 17`,
	},
	"A client changes a broker setting that the server reads only at its start, or does not know.": {
		`IncrementalAlterConfigs \((a setting that only Kafka can change|an unknown setting of the broker)\) Resources.ErrorCode: 0 / 42`,
	},
	"A group's heartbeat interval or session timeout is outside of `group.consumer.min.*` and `max.*`.": {
		`IncrementalAlterConfigs \(a short interval\) Resources.ErrorCode: 40 / 0`,
	},
	"ListConfigResources asks for loggers.": {
		`ListConfigResources \(loggers\) ConfigResources: present / absent`,
	},
	"DescribeQuorum": {
		`DescribeQuorum \(the metadata log\) .*((HighWatermark|LogEndOffset): \d+ / 0|Listeners: .*)`,
	},
	"A client subtracts from a list that was set with spaces.": {
		`DescribeConfigs \(a list with a space\) .*Value: "compact,delete" / "compact"`,
	},
	"A producer's batch has a base offset other than 0.": {
		`Produce \(a base offset\) .*(ErrorCode: 87 / 0|BaseOffset: -1 / 0)`,
		`Fetch \(a base offset\) .*((HighWatermark|LastStableOffset): 0 / 2|RecordBatches.*)`,
	},
	"A producer's batch has a negative epoch.": {
		`Produce \(a negative epoch\) .*(ErrorCode: 0 / 87|BaseOffset: 0 / -1)`,
	},
	"A producer's first batch got a retriable error, and its second arrives.": {
		`Produce \(a batch that overtakes a refused one\) .*(ErrorCode: 0 / 45|BaseOffset: 0 / -1)`,
	},
	"A producer sends a batch again, to a topic with `CreateTime`.": {
		`Produce \(sequences\) .*LogAppendTime: \d+ / -1`,
	},
	"A fetch session is used on another connection.": {
		`Fetch \(a session on another connection\) (ErrorCode: 0 / 70|SessionID: <.*> / 0)`,
	},
	"Aborted transactions in a fetch": {
		`Fetch \(transactions\) .*LaterAborts: \d+ / 0`,
	},
	"A commit has a leader epoch below -1.": {
		`OffsetFetch \(random\) .*LeaderEpoch: -5 / -1`,
	},
	"A client fetches all stable offsets, and a partition has only a pending one.": {
		`OffsetFetch \(only a pending offset\) .*Topics: absent / present`,
	},
	"A group that never had members loses its last offset.": {
		`DeleteGroups \(a group that has lost its last offset\) Groups.ErrorCode: 0 / 69`,
	},
	"SyncGroup version 5 names no protocol.": {
		`SyncGroup \(no protocol\) (ErrorCode: 23 / 0|MemberAssignment: .*|ProtocolType: null / "consumer")`,
	},
	"DescribeGroups names a group of the consumer protocol.": {
		`DescribeGroups \(a consumer group.*\) Groups.(ErrorCode: 69 / 0|State: "Dead" / .*|Members: absent / present|Protocol(Type)?: "" / .*|AuthorizedOperations: -2147483648 / .*)`,
	},
	"Epochs in a group of the consumer protocol": { // flattener.text removes the shift of the members' epochs
		`ConsumerGroupDescribe \(a consumer group.*\) Groups.(Assignment)?Epoch: \d / \d`,
	},
	"A member of such a group waits for partitions.": {
		`ConsumerGroupHeartbeat \(the second member\) HeartbeatIntervalMillis: 5000 / 500`,
	},
	"A member's heartbeat names an unknown group.": {
		`(Consumer|Share)GroupHeartbeat \(an unknown group\) ErrorCode: 69 / 25`,
	},
	"A member joins a share group.": {
		`ShareGroupHeartbeat \(the first member\) Assignment.TopicPartitions: absent / present`,
		`ShareGroupHeartbeat \(the second member\) Assignment.TopicPartitions.Partitions: \[[01]\] / \[0 1\]`,
	},
	"DescribeShareGroupOffsets follows an acknowledgement.": {
		`DescribeShareGroupOffsets \((a released record|the delivery limit|at the end)\) .*StartOffset: (1 / 2|2 / 9|9 / 1[27])`,
	},
	"ShareFetch or ShareAcknowledge has an error for a partition.": {
		`Share(Fetch|Acknowledge) \(.*\) .*CurrentLeader.Leader(ID|Epoch): 0 / -1`,
	},
	"ShareFetch or ShareAcknowledge names an unknown topic id.": {
		`Share(Fetch|Acknowledge) \(an unknown topic\) (ErrorCode: -1 / 0|Topics: absent / present|AcquisitionLockTimeoutMillis: 0 / 60000)`,
	},
	"An ACL names a host by name, a principal that is no `User:`, or a delegation token.": {
		`CreateACLs \((a host name|a principal of another type|a delegation token)\) Results.ErrorCode: 0 / 42`,
	},
	"One request sets a user's passwords for both SCRAM mechanisms.": {
		`AlterUserSCRAMCredentials \(two mechanisms at once\) Results.ErrorCode: 92 / 0`,
	},
	"A quota is not a user's byte rate.": {
		`AlterClientQuotas \(other kinds of quota\) Entries.ErrorCode: 0 / 42`,
	},
}

// sortOut returns the differences that are not allowed, and the allowances that none has used.
func sortOut(found []difference) (unexpected []difference, unused []string) {
	var expressions []*regexp.Regexp
	for _, row := range slices.Sorted(maps.Keys(allowed)) {
		for _, e := range allowed[row] {
			expressions = append(expressions, regexp.MustCompile("^(?:"+e+")$"))
		}
	}
	used := make([]bool, len(expressions))
	for _, d := range found {
		text := d.subject() + ": " + d.kafka + " / " + d.ours
		if i := slices.IndexFunc(expressions, func(e *regexp.Regexp) bool { return e.MatchString(text) }); i >= 0 {
			used[i] = true
		} else {
			unexpected = append(unexpected, d)
		}
	}
	for i, e := range expressions {
		if !used[i] {
			unused = append(unused, e.String())
		}
	}
	return unexpected, unused
}

func TestThePagesListTheAllowedDifferences(t *testing.T) {
	var cases []string
	for _, path := range []string{"README.md", "../../docs/reference/kafka-differences.md"} {
		page, err := os.ReadFile(path)
		require.NoError(t, err)
		_, section, _ := strings.Cut(string(page), "\n## The server's answers\n")
		section, _, _ = strings.Cut(section, "\n## ")
		rows := regexp.MustCompile(`(?m)^\| (.+) \| .+ \| .+ \| .+ \|$`).FindAllStringSubmatch(section, -1)
		require.Greater(t, len(rows), 2, path)
		for _, row := range rows[2:] { // after the two lines of the table's header
			cases = append(cases, row[1])
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(allowed)), cases)
}
