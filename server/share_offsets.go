package server

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/base/wire"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// This file answers the requests about the start offsets of share groups.

func (c *conn) describeShareGroupOffsets(req *kmsg.DescribeShareGroupOffsetsRequest, resp *kmsg.DescribeShareGroupOffsetsResponse) {
	seen := once[string]{}
	for _, in := range req.Groups {
		if seen.repeats(in.GroupID) {
			continue
		}
		out := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: in.GroupID}
		withInFlight := false
		in.UnknownTags.Each(func(tag uint32, _ []byte) { withInFlight = withInFlight || tag == wire.InFlightTag })
		var all []share.Progress
		err := cmp.Or(c.checkShareGroups(), c.may.Group(in.GroupID))
		if err == nil {
			all, err = c.shares.Progress(c.ctx, in.GroupID)
		}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		if err == nil {
			out.Topics = c.shareOffsets(c.askedFor(all, in.Topics), withInFlight)
		}
		resp.Groups = append(resp.Groups, out)
	}
}

// askedFor returns the progress in the partitions that a request names. If it names none, those are all that
// the user may see.
func (c *conn) askedFor(all []share.Progress, topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic) (asked []share.Progress) {
	if topics == nil {
		return slices.DeleteFunc(all, func(p share.Progress) bool { return !c.may.SeesTopic(p.Topic) })
	}
	known := map[offsetslog.TopicPartition]share.Progress{}
	for _, p := range all {
		known[p.TopicPartition] = p
	}
	for _, t := range topics {
		denied := c.may.Topic(t.Topic)
		for _, n := range t.Partitions {
			tp := offsetslog.TopicPartition{Topic: t.Topic, Partition: n}
			p, ok := known[tp]
			if !ok || denied != nil {
				p = share.Progress{TopicPartition: tp, Start: -1, Lag: -1, Err: denied}
			}
			if denied == nil {
				p.TopicID, _ = c.topics.Lookup(t.Topic)
			}
			asked = append(asked, p)
		}
	}
	return asked
}

func (c *conn) shareOffsets(all []share.Progress, withInFlight bool) (topics []kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	for i, p := range all {
		if i == 0 || p.Topic != all[i-1].Topic {
			topics = append(topics, kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: p.Topic, TopicID: p.TopicID})
		}
		out := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: p.Partition, StartOffset: p.Start, LeaderEpoch: p.LeaderEpoch, Lag: p.Lag}
		out.ErrorCode, out.ErrorMessage = c.explain(p.Err)
		if withInFlight {
			out.UnknownTags.Set(wire.InFlightTag, binary.BigEndian.AppendUint64(nil, uint64(p.InFlight)))
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, out)
	}
	return topics
}

func (c *conn) alterShareGroupOffsets(req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse) {
	err := cmp.Or(c.checkShareGroups(), c.may.Group(req.GroupID), checkGroupID(req.GroupID))
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	var starts []share.Start
	var results []*kmsg.AlterShareGroupOffsetsResponseTopicPartition // of starts
	for _, in := range req.Topics {
		out := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: in.Topic, Partitions: make([]kmsg.AlterShareGroupOffsetsResponseTopicPartition, len(in.Partitions))}
		t, missing := c.topicNamed(in.Topic)
		if missing == nil {
			out.TopicID = t.ID
		}
		for i, p := range in.Partitions {
			result := &out.Partitions[i]
			result.Partition = p.Partition
			result.ErrorCode, result.ErrorMessage = c.explain(missing)
			if missing == nil {
				tp := offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition}
				starts, results = append(starts, share.Start{TopicPartition: tp, Offset: p.StartOffset}), append(results, result)
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	// A change that has begun is finished, also during Shutdown.
	refused, err := byPartition(c.shares.SetStarts(context.Background(), req.GroupID, starts))
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		resp.Topics = nil
		return
	}
	for i, result := range results {
		result.ErrorCode, result.ErrorMessage = c.explain(refused[starts[i].TopicPartition])
	}
}

func (c *conn) deleteShareGroupOffsets(req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse) {
	err := cmp.Or(c.checkShareGroups(), c.may.Group(req.GroupID), checkGroupID(req.GroupID))
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil || len(req.Topics) == 0 {
		return
	}
	var names []string
	missing := make([]error, len(req.Topics))
	for i, in := range req.Topics {
		if _, missing[i] = c.topicNamed(in.Topic); missing[i] == nil {
			names = append(names, in.Topic)
		}
	}
	had, err := c.shares.DeleteStarts(context.Background(), req.GroupID, names)
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err != nil {
		return
	}
	for i, in := range req.Topics {
		out := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: in.Topic}
		if _, found := slices.BinarySearch(had, in.Topic); found {
			out.TopicID, _ = c.topics.Lookup(in.Topic)
		} else {
			out.ErrorCode, out.ErrorMessage = c.explain(cmp.Or(missing[i], refuse(unknownTopicOrPartition, "the group has no start offset in topic %q", in.Topic)))
		}
		resp.Topics = append(resp.Topics, out)
	}
}
