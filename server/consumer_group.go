package server

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) consumerGroupHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	if err := cmp.Or(c.checkConsumerProtocol(), c.checkHeartbeat(req)); err != nil {
		resp.ErrorCode, resp.ErrorMessage = c.explain(err)
		return
	}
	r := offsetslog.ConsumerHeartbeatRequest{
		Group: req.Group, Member: member(req.MemberID, req.InstanceID, req.MemberEpoch),
		ClientID: c.clientID, ClientHost: "/" + c.peerHost, Rack: orEmpty(req.RackID),
		RebalanceTimeout: millis(int64(req.RebalanceTimeoutMillis)),
		Topics:           req.SubscribedTopicNames, Pattern: req.SubscribedTopicRegex, Assignor: orEmpty(req.ServerAssignor),
		Visible: c.may.SeesTopic,
	}
	if req.Topics != nil {
		r.Owned = make([]offsetslog.TopicPartitions, len(req.Topics))
	}
	for i, t := range req.Topics {
		r.Owned[i] = offsetslog.TopicPartitions{TopicID: t.TopicID, Partitions: t.Partitions}
	}
	result, err := c.groups.ConsumerHeartbeat(c.ctx, r)
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	resp.MemberID, resp.MemberEpoch = &result.Member.ID, result.Member.Generation
	resp.HeartbeatIntervalMillis = int32(result.Interval.Milliseconds())
	resp.Assignment = nil
	if result.Assignment != nil {
		resp.Assignment = &kmsg.ConsumerGroupHeartbeatResponseAssignment{}
	}
	for _, t := range result.Assignment {
		resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.TopicID, Partitions: t.Partitions})
	}
}

// checkHeartbeat also refuses the empty strings that the store would take for missing ones.
func (c *conn) checkHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest) error {
	for _, topic := range req.SubscribedTopicNames {
		if err := c.may.Topic(topic); err != nil {
			return err
		}
	}
	switch {
	case req.Version >= 1 && req.MemberID == "":
		return refuse(invalidRequest, "the member id is empty: from version 1 on, the client chooses it")
	case req.InstanceID != nil && *req.InstanceID == "", req.RackID != nil && *req.RackID == "":
		return refuse(invalidRequest, "the instance id or the rack is empty: send null for none")
	}
	return nil
}

func (c *conn) consumerGroupDescribe(req *kmsg.ConsumerGroupDescribeRequest, resp *kmsg.ConsumerGroupDescribeResponse) {
	seen := map[string]bool{}
	for _, group := range req.Groups {
		if seen[group] {
			continue
		}
		seen[group] = true
		out := kmsg.ConsumerGroupDescribeResponseGroup{Group: group, AuthorizedOperations: c.may.Operations(req.IncludeAuthorizedOperations, kmsg.ACLResourceTypeGroup, group)}
		out.ErrorCode, out.ErrorMessage = c.explain(c.describeConsumerGroup(&out))
		if out.ErrorCode != 0 {
			out.AuthorizedOperations = noOperations
		}
		resp.Groups = append(resp.Groups, out)
	}
}

func (c *conn) describeConsumerGroup(out *kmsg.ConsumerGroupDescribeResponseGroup) error {
	if err := cmp.Or(c.checkConsumerProtocol(), c.may.Group(out.Group), checkGroupID(out.Group)); err != nil {
		return err
	}
	d, err := c.groups.DescribeGroup(c.ctx, out.Group)
	if err != nil {
		return fmt.Errorf("group %q: %w", out.Group, err)
	}
	if d.Type != offsetslog.ConsumerGroup { // the client then asks with DescribeGroups
		return fmt.Errorf("%w: %q is a %s group", offsetslog.ErrGroupNotFound, out.Group, d.Type)
	}
	for _, m := range d.Members {
		for _, tp := range slices.Concat(m.Partitions, m.Target) {
			if err := c.may.HiddenTopic(tp.Topic); err != nil {
				return err
			}
		}
	}
	out.State, out.Epoch, out.AssignmentEpoch, out.AssignorName = d.State.String(), d.Generation, d.TargetEpoch, d.Protocol
	for _, m := range d.Members {
		shown := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: orNull(m.InstanceID), RackID: orNull(m.Rack), MemberEpoch: m.Epoch,
			ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopics: m.Topics, SubscribedTopicRegex: &m.Pattern,
			Assignment: c.assignment(m.Partitions), TargetAssignment: c.assignment(m.Target),
		}
		if !m.Classic {
			shown.MemberType = 1
		}
		out.Members = append(out.Members, shown)
	}
	return nil
}

// assignment groups sorted partitions by topic.
func (c *conn) assignment(partitions []offsetslog.TopicPartition) (a kmsg.Assignment) {
	for i, tp := range partitions {
		if i == 0 || tp.Topic != partitions[i-1].Topic {
			id, _ := c.topics.Lookup(tp.Topic)
			a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: tp.Topic})
		}
		last := &a.TopicPartitions[len(a.TopicPartitions)-1]
		last.Partitions = append(last.Partitions, tp.Partition)
	}
	return a
}
