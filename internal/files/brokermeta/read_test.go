package brokermeta

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

const logOfKafka = "../../../testdata/kafka/4.3.1"

func TestReadsWhatKafkaWrote(t *testing.T) {
	m, err := Read(vfs.OS, logOfKafka)
	require.NoError(t, err)
	require.Len(t, m.Topics, 27)
	for name, topic := range m.Topics {
		own, err := checkpoint.ReadPartitionMetadata(vfs.OS, filepath.Join(logOfKafka, name+"-0", layout.PartitionMetadataName))
		require.NoError(t, err)
		require.Equal(t, own.TopicID, topic.ID)
		require.Equal(t, []int32{m.NodeID}, topic.Partitions[0].Replicas)
	}
	require.Equal(t, "compact", m.Topics["compacted"].Settings["cleanup.policy"])
	require.Subset(t, m.Topics[TransactionsTopic].Settings, InternalTopics()[TransactionsTopic])
}

func TestASnapshotStandsForTheLogBelowIt(t *testing.T) {
	want, err := Read(vfs.OS, logOfKafka)
	require.NoError(t, err)
	log, err := os.ReadFile(filepath.Join(logOfKafka, DirName, layout.LogName(0)))
	require.NoError(t, err)
	bootstrap, err := os.ReadFile(filepath.Join(logOfKafka, layout.KRaftBootstrapName))
	require.NoError(t, err)
	snapshot := slices.Concat(log, bootstrap) // all records, and a real footer
	damaged := bytes.Clone(log)
	damaged[record.HeaderSize] ^= 1
	snapshotName, first, next := fmt.Sprintf("%020d-%010d.checkpoint", want.End, 1), layout.LogName(0), layout.LogName(want.End)
	for says, files := range map[string]map[string][]byte{
		"ok: only a snapshot":     {snapshotName: snapshot, next: nil},
		"ok: damage below it":     {snapshotName: snapshot, first: damaged},
		"ok: the log has it all":  {snapshotName: snapshot[:100], first: log},
		"ok: a torn end":          {first: slices.Concat(log, log[:30])},
		"the end of the snapshot": {snapshotName: log, next: nil},
		"no snapshot covers":      {next: nil},
		"are missing or damaged":  {first: damaged},
		"offsets 176 to 199":      {first: log, layout.SnapshotName(200): nil},
	} {
		dir := t.TempDir()
		require.NoError(t, os.Mkdir(filepath.Join(dir, DirName), 0o755))
		for name, data := range files {
			require.NoError(t, os.WriteFile(filepath.Join(dir, DirName, name), data, 0o644))
		}
		if got, err := Read(vfs.OS, dir); strings.HasPrefix(says, "ok") {
			require.NoError(t, err, says)
			require.Equal(t, want.Topics, got.Topics, says)
		} else {
			require.ErrorContains(t, err, says)
		}
	}
}

// No record panics or leaves a topic that cannot be found by its id.
func FuzzRecord(f *testing.F) {
	for _, kind := range []byte{topicRecord, partitionRecord, configRecord, partitionChangeRecord, removeTopicRecord} {
		f.Add(append(append([]byte{1, kind, 1}, make([]byte, 20)...), 0xff, 0xff, 0xff, 0xff, 0x0f))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		r := newReplay()
		for _, kind := range []byte{topicRecord, partitionRecord} {
			require.NoError(t, r.record(append([]byte{1, kind, 0}, make([]byte, 40)...)))
		}
		_ = r.record(value)
		for _, topic := range r.Topics {
			require.NotNil(t, r.byID[topic.ID])
		}
	})
}
