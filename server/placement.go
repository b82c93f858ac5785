package server

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/catalog"
)

// This file answers the requests about leaders and replicas. With one broker and one log directory each
// partition is already in the only possible place, so none of these requests changes anything.

// existing finds a partition for a request that needs a right on the cluster instead of the topic.
func (c *conn) existing(topic string, n int32) (*catalog.Topic, error) {
	if t := c.topics.Named(topic); t != nil && n >= 0 && n < t.Partitions {
		return t, nil
	}
	return nil, refuse(unknownTopicOrPartition, "partition %d of topic %.249q does not exist", n, topic)
}

const preferredElection, uncleanElection = 0, 1

var errElectionNotNeeded = refuse(electionNotNeeded, "the only replica is the leader already")

func (c *conn) electLeaders(req *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	refused := c.may.Cluster()
	if kind := req.ElectionType; refused == nil && kind != preferredElection && kind != uncleanElection && (req.Topics == nil || len(req.Topics) > 0) {
		refused = refuse(invalidRequest, "unknown election type %d", kind)
	}
	resp.ErrorCode = c.code(refused)
	result := func(n int32, err error) kmsg.ElectLeadersResponseTopicPartition {
		code, message := c.explain(err)
		return kmsg.ElectLeadersResponseTopicPartition{Partition: n, ErrorCode: code, ErrorMessage: message}
	}
	if req.Topics == nil && refused == nil { // all partitions, of which only those without a leader are listed
		for _, t := range c.topics.All() {
			out := kmsg.ElectLeadersResponseTopic{Topic: t.Name}
			for n := range t.Partitions {
				if err := c.elect(req.ElectionType, t.Name, n); err != errElectionNotNeeded {
					out.Partitions = append(out.Partitions, result(n, err))
				}
			}
			resp.Topics = append(resp.Topics, out)
		}
	}
	for _, in := range req.Topics {
		out := kmsg.ElectLeadersResponseTopic{Topic: in.Topic}
		for _, n := range in.Partitions {
			err := refused
			if err == nil {
				err = c.elect(req.ElectionType, in.Topic, n)
			}
			out.Partitions = append(out.Partitions, result(n, err))
		}
		resp.Topics = append(resp.Topics, out)
	}
}

// elect returns why the partition gets no new leader.
func (c *conn) elect(kind int8, topic string, n int32) error {
	t, err := c.existing(topic, n)
	switch {
	case err != nil:
		return err
	case c.describePartition(t, n).Leader == c.nodeID:
		return errElectionNotNeeded
	case kind == preferredElection:
		return refuse(preferredLeaderNotAvailable, "the only replica is offline")
	}
	return refuse(eligibleLeadersNotAvailable, "the only replica is offline")
}

func (c *conn) alterPartitionReassignments(req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse) {
	denied := c.may.Cluster()
	resp.ErrorCode, resp.ErrorMessage = c.explain(denied)
	resp.AllowReplicationFactorChange = req.AllowReplicationFactorChange || denied != nil || len(req.Topics) == 0 // as Kafka
	for _, in := range req.Topics {
		out := kmsg.AlterPartitionAssignmentsResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			result := kmsg.AlterPartitionAssignmentsResponseTopicPartition{Partition: p.Partition}
			result.ErrorCode, result.ErrorMessage = c.explain(cmp.Or(denied, c.checkReassignment(in.Topic, p)))
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) checkReassignment(topic string, p kmsg.AlterPartitionAssignmentsRequestTopicPartition) error {
	if _, err := c.existing(topic, p.Partition); err != nil {
		return err
	}
	if p.Replicas == nil {
		return refuse(noReassignmentInProgress, "there is no reassignment to cancel")
	}
	return c.checkReplicas(p.Replicas)
}

// listPartitionReassignments lists nothing, because a valid reassignment is complete at once.
func (c *conn) listPartitionReassignments(req *kmsg.ListPartitionReassignmentsRequest, resp *kmsg.ListPartitionReassignmentsResponse) {
	resp.ErrorCode, resp.ErrorMessage = c.explain(c.may.Cluster())
	if resp.ErrorCode == 0 {
		return
	}
	for _, in := range req.Topics { // Kafka's refusal repeats the request
		out := kmsg.ListPartitionReassignmentsResponseTopic{Topic: in.Topic}
		for _, n := range in.Partitions {
			out.Partitions = append(out.Partitions, kmsg.ListPartitionReassignmentsResponseTopicPartition{Partition: n})
		}
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) alterReplicaLogDirs(req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse) {
	denied, places := c.may.Cluster(), map[string]int{}
	for _, dir := range req.Dirs {
		var elsewhere error
		if filepath.Clean(dir.Dir) != c.dir.Path() {
			elsewhere = refuse(logDirNotFound, "%.300q is not the log directory", dir.Dir)
		}
		for _, in := range dir.Topics {
			i, listed := places[in.Topic]
			if !listed {
				i, places[in.Topic] = len(resp.Topics), len(resp.Topics)
				resp.Topics = append(resp.Topics, kmsg.AlterReplicaLogDirsResponseTopic{Topic: in.Topic})
			}
			for _, n := range in.Partitions {
				_, err := c.existing(in.Topic, n)
				result := kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: n, ErrorCode: c.code(cmp.Or(denied, elsewhere, err))}
				resp.Topics[i].Partitions = append(resp.Topics[i].Partitions, result)
			}
		}
	}
}

// describeQuorum shows the broker as the only voter. It has no metadata log, so the offsets are 0.
func (c *conn) describeQuorum(req *kmsg.DescribeQuorumRequest, resp *kmsg.DescribeQuorumResponse) {
	resp.ErrorCode, resp.ErrorMessage = c.explain(c.may.Cluster())
	if resp.ErrorCode != 0 {
		return
	}
	if len(req.Topics) != 1 || req.Topics[0].Topic != metadataTopic || len(req.Topics[0].Partitions) != 1 || req.Topics[0].Partitions[0].Partition != 0 {
		code, message := c.explain(refuse(unknownTopicOrPartition, "ask only for partition 0 of %s", metadataTopic))
		for _, in := range req.Topics {
			out := kmsg.DescribeQuorumResponseTopic{Topic: in.Topic}
			for _, p := range in.Partitions {
				out.Partitions = append(out.Partitions, kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition, ErrorCode: code, ErrorMessage: message})
			}
			resp.Topics = append(resp.Topics, out)
		}
		return
	}
	now := time.Now().UnixMilli()
	resp.Topics = []kmsg.DescribeQuorumResponseTopic{{Topic: metadataTopic, Partitions: []kmsg.DescribeQuorumResponseTopicPartition{{
		LeaderID: c.nodeID, LeaderEpoch: 1,
		CurrentVoters: []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{{ReplicaID: c.nodeID, LastFetchTimestamp: now, LastCaughtUpTimestamp: now}},
	}}}}
	resp.Nodes = []kmsg.DescribeQuorumResponseNode{{NodeID: c.nodeID, Listeners: []kmsg.DescribeQuorumResponseNodeListener{
		{Name: c.endpoint.Protocol(), Host: c.advertised.host, Port: uint16(c.advertised.port)},
	}}}
}
