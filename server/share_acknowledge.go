package server

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/share"
)

// maxShareMemberID is the length of a UUID with dashes, and Kafka's limit.
const maxShareMemberID = 36

// shareMemberOf runs the checks that ShareFetch and ShareAcknowledge have in common.
func (c *conn) shareMemberOf(group, member *string) (shareMember, error) {
	who := shareMember{orEmpty(group), orEmpty(member)}
	switch err := cmp.Or(c.checkShareGroups(), c.may.Group(who.group)); {
	case err != nil:
		return who, err
	case who.group == "" || len(who.group) > maxGroupID:
		return who, refuse(invalidRequest, "the group id has %d bytes, want 1 to %d", len(who.group), maxGroupID)
	case who.member == "" || len(who.member) > maxShareMemberID:
		return who, refuse(invalidRequest, "the member id has %d bytes, want 1 to %d", len(who.member), maxShareMemberID)
	}
	return who, nil
}

const maxGroupID = 1<<15 - 1

// checkSharePartition returns an error unless the partition exists, and the user may read it.
func (c *conn) checkSharePartition(p share.Partition) error {
	t, err := c.topic("", p.TopicID, true)
	if err == nil && (p.Number < 0 || p.Number >= t.Partitions) {
		err = refuse(unknownTopicOrPartition, "topic %q has no partition %d", t.Name, p.Number)
	}
	return cmp.Or(c.injected(), err)
}

// applyAcks returns the result for each partition once its acknowledgements are on disk.
func (c *conn) applyAcks(who shareMember, all []share.Acks, mayRenew bool) []error {
	errs := make([]error, len(all))
	var valid []share.Acks
	for i, acks := range all {
		errs[i] = c.checkSharePartition(acks.Partition)
		if errs[i] == nil && !mayRenew && slices.ContainsFunc(acks.Ranges, func(a share.Ack) bool { return slices.Contains(a.Types, share.Renew) }) {
			errs[i] = refuse(invalidRequest, "a renewal needs version 2 and IsRenewAck")
		}
		if errs[i] == nil {
			valid = append(valid, acks)
		}
	}
	if len(valid) == 0 {
		return errs
	}
	// An acknowledgement that has begun is finished, also during Shutdown.
	results := c.shares.Acknowledge(context.Background(), who.group, who.member, valid)
	for i := range errs {
		if errs[i] == nil {
			errs[i], results = results[0], results[1:]
		}
	}
	return errs
}

func (c *conn) lockMillis(group string) int32 {
	return int32(c.shares.Settings(group).LockDuration.Milliseconds())
}

func (c *conn) shareAcknowledge(req *kmsg.ShareAcknowledgeRequest, resp *kmsg.ShareAcknowledgeResponse) {
	var session *shareSession
	who, err := c.shareMemberOf(req.GroupID, req.MemberID)
	if err == nil && req.ShareSessionEpoch == openSession {
		err = refuse(invalidShareSessionEpoch, "only a fetch can open a share session")
	} else if err == nil {
		session, err = c.shareSession(who, req.ShareSessionEpoch)
	}
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	var all []share.Acks
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			acks := share.Acks{Partition: share.Partition{TopicID: t.TopicID, Number: p.Partition}}
			for _, b := range p.AcknowledgementBatches {
				acks.Ranges = append(acks.Ranges, share.Ack{First: b.FirstOffset, Last: b.LastOffset, Types: b.AcknowledgeTypes})
			}
			all = append(all, acks)
		}
	}
	for i, err := range c.applyAcks(who, all, req.IsRenewAck) {
		if i == 0 || all[i].TopicID != all[i-1].TopicID {
			resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: all[i].TopicID})
		}
		out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: all[i].Number}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leaderFor(out.ErrorCode)
		last := &resp.Topics[len(resp.Topics)-1]
		last.Partitions = append(last.Partitions, out)
	}
	resp.AcquisitionLockTimeoutMillis = c.lockMillis(who.group)
	if req.ShareSessionEpoch == closeSession {
		c.endShareSession(session)
	}
}

// leaderFor returns the leader of a partition's result. Kafka leaves it at 0, but franz-go then sends its next
// fetches to the node 0. So each error comes with -1, which means that the leader is unknown.
func leaderFor(code int16) (id, epoch int32) {
	if code != 0 {
		return -1, -1
	}
	return 0, 0
}
