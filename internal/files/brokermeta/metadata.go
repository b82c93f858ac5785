// Package brokermeta reads what a Kafka broker in KRaft mode has stored about its
// cluster: topics, their ids and replicas, and the settings of topics and brokers.
// The source is the newest snapshot in __cluster_metadata-0 and the log after it.
//
// The settings in a broker's server.properties are not part of this metadata.
// Only the first snapshot of a new cluster is written here.
package brokermeta

import (
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Kafka's internal topics.
const (
	MetadataTopic     = "__cluster_metadata"
	OffsetsTopic      = "__consumer_offsets"
	TransactionsTopic = "__transaction_state"
	ShareTopic        = "__share_group_state"
	RemoteLogTopic    = "__remote_log_metadata"
)

// DirName is the directory of the metadata log inside a log directory.
const DirName = MetadataTopic + "-0"

// Metadata is the state of a cluster at the end of one node's metadata log.
type Metadata struct {
	// NodeID is the node that owns the directory, or checkpoint.NoNodeID.
	NodeID int32
	Topics map[string]*Topic
	// Groups has the settings of each group that has or had any.
	Groups map[string]map[string]string
	// Nodes are the brokers that have registered.
	Nodes map[int32]bool
	// NextProducerID is the first producer id that the cluster has not given out.
	NextProducerID int64
	// End is the offset after the last record that was read.
	End int64

	byID    map[checkpoint.UUID]*Topic
	brokers map[string]map[string]string // settings by node id; "" is for all nodes
}

// Topic is a topic of the cluster. Its partitions may all be on other nodes.
type Topic struct {
	Name       string
	ID         checkpoint.UUID
	Partitions map[int32]*Partition
	// Settings holds the topic's config overrides, including the configs that seglog does not know.
	Settings map[string]string
}

// Partition says where the replicas of a partition are.
type Partition struct {
	Replicas []int32
	// Directories has the id of each replica's log directory, since Kafka 3.7.
	Directories []checkpoint.UUID
	LeaderEpoch int32
}

// BrokerSettings returns the cluster-wide dynamic broker configs, overridden by this node's dynamic
// configs.
func (m *Metadata) BrokerSettings() map[string]string {
	settings := map[string]string{}
	maps.Copy(settings, m.brokers[""])
	maps.Copy(settings, m.brokers[strconv.Itoa(int(m.NodeID))])
	return settings
}

// Topic returns the topic of that name, or nil. m may be nil.
func (m *Metadata) Topic(name string) *Topic {
	if m == nil {
		return nil
	}
	return m.Topics[name]
}

// OtherReplicas returns the other nodes that hold a partition. If this node's id is
// unknown and there are several replicas, it returns all of them. m may be nil.
func (m *Metadata) OtherReplicas(topic string, partition int32) []int32 {
	t := m.Topic(topic)
	if t == nil || t.Partitions[partition] == nil {
		return nil
	}
	replicas := t.Partitions[partition].Replicas
	if m.NodeID == checkpoint.NoNodeID && len(replicas) == 1 {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(slices.Values(replicas)), func(n int32) bool { return n == m.NodeID })
}

// InternalTopics returns the settings with which Kafka creates its own topics.
func InternalTopics() map[string]map[string]string {
	const segmentBytes = "104857600"
	return map[string]map[string]string{
		OffsetsTopic:      {"cleanup.policy": "compact", "segment.bytes": segmentBytes, "compression.type": "producer"},
		TransactionsTopic: {"cleanup.policy": "compact", "segment.bytes": segmentBytes, "compression.type": "uncompressed"},
		// The share coordinator trims its topic by itself.
		ShareTopic: {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1",
			"segment.bytes": segmentBytes, "compression.type": "producer"},
		RemoteLogTopic: {"cleanup.policy": "delete", "retention.ms": "-1", "retention.bytes": "-1"},
	}
}

// IsInternal reports whether Kafka keeps its own state in the topic.
func IsInternal(topic string) bool {
	return slices.Contains([]string{MetadataTopic, OffsetsTopic, TransactionsTopic, ShareTopic, RemoteLogTopic}, topic)
}

// HasCoordinator reports whether a topic has the state of the coordinator of groups, transactions or share groups.
func HasCoordinator(topic string) bool {
	return topic == OffsetsTopic || topic == TransactionsTopic || topic == ShareTopic
}

// HadBroker reports whether a log directory holds a file that only Kafka writes.
// meta.properties does not count, since a Dir with an Identity writes one too.
func HadBroker(fsys vfs.FS, logDir string) bool {
	for _, name := range []string{DirName, layout.KRaftBootstrapName} {
		if _, err := fsys.Stat(filepath.Join(logDir, name)); err == nil {
			return true
		}
	}
	epoch, known, _ := checkpoint.ReadCleanShutdown(fsys, filepath.Join(logDir, layout.CleanShutdownName))
	return known && epoch >= 0
}
