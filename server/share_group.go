package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

func (s *Server) openShares() (err error) {
	opts := s.opts.Shares
	opts.Sync, opts.TopicID, opts.GroupSettings, opts.CreateTopic = s.opts.Sync, catalog.NewID(), s.shareSettings, nil
	opts.Defaults.Lookback = cmp.Or(opts.Defaults.Lookback, share.Latest) // as Kafka's clients expect
	opts.Logger = cmp.Or(opts.Logger, slog.New(limitedHandler{s.log.Handler(), &s.lines.groups}))
	if s.opts.CreateDeadLetterTopics {
		opts.CreateTopic = func(name string, settings map[string]string) error {
			return s.CreateTopic(name, s.opts.Partitions, settings)
		}
	}
	s.shares, err = share.Open(s.dir, s.groups, opts)
	return err
}

// Shares returns the coordinator of share groups. Shutdown closes it.
func (s *Server) Shares() *share.Coordinator { return s.shares }

func (c *conn) shareGroupHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) {
	resp.Assignment = nil
	err := cmp.Or(c.checkShareGroups(), c.may.Group(req.GroupID))
	for _, topic := range req.SubscribedTopicNames {
		if err == nil {
			err = c.may.Topic(topic)
		}
	}
	if err == nil && req.RackID != nil && *req.RackID == "" {
		err = refuse(invalidRequest, "the rack is empty: send null for none")
	}
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	result, interval, err := c.shares.Heartbeat(c.ctx, offsetslog.ShareHeartbeatRequest{
		Group: req.GroupID, Member: member(req.MemberID, nil, req.MemberEpoch),
		ClientID: c.clientID, ClientHost: "/" + c.peerHost, Rack: orEmpty(req.RackID), Topics: req.SubscribedTopicNames,
	})
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	resp.MemberID, resp.MemberEpoch, resp.HeartbeatIntervalMillis = &result.Member.ID, result.Member.Generation, int32(interval.Milliseconds())
	if !result.Changed {
		return
	}
	resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
	for _, t := range result.Assignment {
		resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
			kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.TopicID, Partitions: t.Partitions})
	}
}

func (c *conn) shareGroupDescribe(req *kmsg.ShareGroupDescribeRequest, resp *kmsg.ShareGroupDescribeResponse) {
	seen := once[string]{}
	for _, group := range req.GroupIDs {
		if seen.repeats(group) {
			continue
		}
		out := kmsg.ShareGroupDescribeResponseGroup{GroupID: group, AuthorizedOperations: c.may.Operations(req.IncludeAuthorizedOperations, kmsg.ACLResourceTypeGroup, group)}
		out.ErrorCode, out.ErrorMessage = c.explain(c.describeShareGroup(&out))
		if out.ErrorCode != 0 {
			out.AuthorizedOperations = noOperations
		}
		resp.Groups = append(resp.Groups, out)
	}
}

// shareAssignor is the name of Kafka's only assignor.
const shareAssignor = "simple"

func (c *conn) describeShareGroup(out *kmsg.ShareGroupDescribeResponseGroup) error {
	if err := cmp.Or(c.checkShareGroups(), c.may.Group(out.GroupID), checkGroupID(out.GroupID)); err != nil {
		return err
	}
	d, err := c.groups.DescribeGroup(c.ctx, out.GroupID)
	if err != nil {
		return fmt.Errorf("group %q: %w", out.GroupID, err)
	}
	if d.Type != offsetslog.ShareGroup {
		return fmt.Errorf("%w: %q is a %s group", offsetslog.ErrGroupNotFound, out.GroupID, d.Type)
	}
	var members []kmsg.ShareGroupDescribeResponseGroupMember
	for _, m := range d.Members {
		shown := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: m.ID, RackID: orNull(m.Rack), MemberEpoch: m.Epoch, ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.Topics,
		}
		for _, t := range c.assignment(m.Partitions).TopicPartitions {
			if err := c.may.HiddenTopic(t.Topic); err != nil {
				return err
			}
			shown.Assignment.TopicPartitions = append(shown.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions})
		}
		members = append(members, shown)
	}
	out.GroupState, out.GroupEpoch, out.AssignmentEpoch, out.Assignor, out.Members = d.State.String(), d.Generation, d.TargetEpoch, shareAssignor, members
	return nil
}

// forgetDeletedTopics removes the states that share groups have in deleted topics. A failure is not the
// client's: the topics are gone, and maintenance tries again.
func (c *conn) forgetDeletedTopics() {
	if err := c.shares.Reconcile(c.ctx); err != nil && c.ctx.Err() == nil && !errors.Is(err, offsetslog.ErrNotAvailable) {
		c.logFailure(err)
	}
}
