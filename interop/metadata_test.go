package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
)

// With -update, this writes the examples for logtool's table of layouts again.
func TestMetadataExamplesAreWhatKafkaEncodes(t *testing.T) {
	const path = "../cmd/logtool/internal/metarecord/testdata/records.tsv"
	res := runJava(t, BuildJava(t, "differential/pom.xml", "java/MetadataRecords.java"), "", "", "MetadataRecords") // Kafka 4.4
	require.Zero(t, res.Exit, res.Stderr)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(res.Stdout), 0o644))
	}
	have, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, res.Stdout, string(have))
}

func TestCatDecodesABrokersMetadataAsKafkasToolDoes(t *testing.T) {
	tool := BuildLogtool(t)
	b := StartKafka(t, BrokerOptions{Config: map[string]string{
		"metadata.log.max.record.bytes.between.snapshots":          "2000",
		"remote.log.storage.system.enable":                         "true",
		"remote.log.storage.manager.class.name":                    "DiscardingStorage",
		"remote.log.metadata.manager.listener.name":                "PLAINTEXT",
		"remote.log.manager.task.interval.ms":                      "200",
		"rlmm.config.remote.log.metadata.topic.num.partitions":     "1",
		"rlmm.config.remote.log.metadata.topic.replication.factor": "1",
		"rlmm.config.remote.log.metadata.topic.min.isr":            "1",
	}})
	c := b.NewClient()
	_, err := c.admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "secret"}})
	require.NoError(t, err)
	c.CreateTopic("tiered", map[string]string{"remote.storage.enable": "true", "segment.bytes": "1048576"})
	p := c.ProduceIdempotent("tiered")
	for range 3 {
		p.Batch(Record{Timestamp: time.Now().UnixMilli(), Value: make([]byte, 600_000)})
	}
	const first = "00000000000000000000.log"
	var snapshots []string
	b.await("tier two segments and take a snapshot", 3*time.Minute, func(ctx context.Context) bool {
		snapshots, _ = filepath.Glob(filepath.Join(b.LogDir, "__cluster_metadata-0", "*[1-9]*-*.checkpoint"))
		ends, _ := c.admin.ListEndOffsets(ctx, "__remote_log_metadata")
		end, _ := ends.Lookup("__remote_log_metadata", 0)
		return len(snapshots) > 0 && end.Offset >= 4
	})
	b.Stop()

	decode := func(file, decoder string) (kafkas, ours []string) {
		dump := DumpLogSegments(t, b.LogDir, []string{file}, decoder)
		for _, m := range regexp.MustCompile(` payload: (.*)`).FindAllStringSubmatch(dump.Stdout, -1) {
			kafkas = append(kafkas, m[1])
		}
		got := tool.Run(b.LogDir, "cat", file)
		require.Equal(t, RunResult{Stdout: got.Stdout}, got)
		ours = strings.Split(strings.TrimSpace(got.Stdout), "\n")
		require.Len(t, kafkas, len(ours), dump.Stderr)
		t.Logf("%s: %d records", file, len(ours))
		return kafkas, ours
	}
	for _, file := range []string{"__cluster_metadata-0/" + first, "bootstrap.checkpoint", snapshots[len(snapshots)-1]} {
		kafkas, ours := decode(file, "--cluster-metadata-decoder")
		require.Equal(t, kafkas, ours, file)
	}
	kafkas, ours := decode("__remote_log_metadata-0/"+first, "--remote-log-metadata-decoder")
	for i := range ours {
		require.Equal(t, kafkas[i], asJavaText(t, ours[i]))
	}
}

// asJavaText turns the JSON for a remote segment with one leader epoch into the text that Kafka's tool prints.
func asJavaText(t *testing.T, line string) string {
	var r struct {
		Type string
		Data struct {
			RemoteLogSegmentID struct {
				ID               string
				TopicIDPartition struct {
					Name, ID  string
					Partition int
				}
			}
			SegmentLeaderEpochs []struct{ LeaderEpoch, Offset int64 }
			TxnIndexEmpty       bool

			StartOffset, EndOffset, BrokerID, MaxTimestampMs, EventTimestampMs, SegmentSizeInBytes, RemoteLogSegmentState int64
		}
	}
	require.NoError(t, json.Unmarshal([]byte(line), &r))
	d, tp := r.Data, r.Data.RemoteLogSegmentID.TopicIDPartition
	id := fmt.Sprintf("remoteLogSegmentId=RemoteLogSegmentId{topicIdPartition=%s:%s-%d, id=%s}", tp.ID, tp.Name, tp.Partition, d.RemoteLogSegmentID.ID)
	state := "customMetadata=Optional.empty, state=" + []string{"COPY_SEGMENT_STARTED", "COPY_SEGMENT_FINISHED"}[d.RemoteLogSegmentState]
	if r.Type == "REMOTE_LOG_SEGMENT_METADATA_UPDATE_RECORD" {
		return fmt.Sprintf("RemoteLogSegmentMetadataUpdate{%s, %s, eventTimestampMs=%d, brokerId=%d}", id, state, d.EventTimestampMs, d.BrokerID)
	}
	require.Len(t, d.SegmentLeaderEpochs, 1)
	epoch := d.SegmentLeaderEpochs[0]
	return fmt.Sprintf("RemoteLogSegmentMetadata{%s, startOffset=%d, endOffset=%d, brokerId=%d, maxTimestampMs=%d, eventTimestampMs=%d, "+
		"segmentLeaderEpochs={%d=%d}, segmentSizeInBytes=%d, %s, txnIdxEmpty=%v}",
		id, d.StartOffset, d.EndOffset, d.BrokerID, d.MaxTimestampMs, d.EventTimestampMs, epoch.LeaderEpoch, epoch.Offset, d.SegmentSizeInBytes, state, d.TxnIndexEmpty)
}
