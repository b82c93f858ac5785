package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) offsetFetch(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) {
	if req.Version >= 8 {
		seen := map[string]bool{}
		for _, g := range req.Groups {
			if !seen[g.Group] {
				seen[g.Group] = true
				resp.Groups = append(resp.Groups, c.groupOffsets(req, g))
			}
		}
		return
	}
	var topics []kmsg.OffsetFetchRequestGroupTopic // nil means all
	if req.Topics != nil {
		topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i, t := range req.Topics {
		topics[i].Topic, topics[i].Partitions = t.Topic, t.Partitions
	}
	g := c.groupOffsets(req, kmsg.OffsetFetchRequestGroup{Group: req.Group, Topics: topics})
	resp.ErrorCode = g.ErrorCode
	for _, t := range g.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) groupOffsets(req *kmsg.OffsetFetchRequest, asked kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	group, topics := asked.Group, asked.Topics
	r := offsetslog.FetchRequest{Group: group, RequireStable: req.RequireStable}
	if orEmpty(asked.MemberID) != "" {
		r.Member = &offsetslog.Member{ID: *asked.MemberID, Generation: asked.MemberEpoch}
	}
	denied := c.may.Group(group)
	if denied != nil && (req.Version > 1 || topics == nil) {
		return kmsg.OffsetFetchResponseGroup{Group: group, ErrorCode: c.code(denied)}
	}
	if topics == nil {
		return c.allOffsets(r, req.Version >= 10)
	}
	g := kmsg.OffsetFetchResponseGroup{Group: group}
	r.Partitions = []offsetslog.TopicPartition{}
	var results []*kmsg.OffsetFetchResponseGroupTopicPartition // of r.Partitions
	seen := once[offsetslog.TopicPartition]{}
	for _, in := range topics {
		name, err := c.committedTopic(in, req.Version >= 10)
		code := c.code(cmp.Or(denied, err))
		out := kmsg.OffsetFetchResponseGroupTopic{Topic: in.Topic, TopicID: in.TopicID}
		out.Partitions = make([]kmsg.OffsetFetchResponseGroupTopicPartition, 0, len(in.Partitions))
		for _, n := range in.Partitions {
			tp := offsetslog.TopicPartition{Topic: name, Partition: n}
			if code == 0 && seen.repeats(tp) {
				continue
			}
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{Partition: n, Offset: -1, LeaderEpoch: noEpoch, Metadata: new(string), ErrorCode: code})
			if code == 0 {
				results, r.Partitions = append(results, &out.Partitions[len(out.Partitions)-1]), append(r.Partitions, tp)
			}
		}
		g.Topics = append(g.Topics, out)
	}
	committed, err := c.groups.Fetch(c.ctx, r)
	g.ErrorCode = c.code(err)
	if err != nil && req.Version > 1 {
		return kmsg.OffsetFetchResponseGroup{Group: group, ErrorCode: g.ErrorCode}
	}
	for i, result := range results {
		result.ErrorCode = g.ErrorCode
		if err == nil { // version 1 has no error for the group
			*result = c.committedOffset(committed[i])
		}
	}
	return g
}

// committedTopic also takes the name of a topic that does not exist.
func (c *conn) committedTopic(in kmsg.OffsetFetchRequestGroupTopic, byID bool) (string, error) {
	if !byID {
		return in.Topic, c.may.Topic(in.Topic)
	}
	t, err := c.topic("", in.TopicID, true)
	if err != nil {
		return "", err
	}
	return t.Name, nil
}

func (c *conn) allOffsets(r offsetslog.FetchRequest, byID bool) kmsg.OffsetFetchResponseGroup {
	committed, err := c.groups.Fetch(c.ctx, r)
	g := kmsg.OffsetFetchResponseGroup{Group: r.Group, ErrorCode: c.code(err)}
	for _, f := range committed {
		if !c.may.SeesTopic(f.Topic) {
			continue
		}
		if n := len(g.Topics); n == 0 || g.Topics[n-1].Topic != f.Topic {
			out := kmsg.OffsetFetchResponseGroupTopic{Topic: f.Topic}
			if t := c.topics.Named(f.Topic); t != nil {
				out.TopicID = t.ID
			} else if byID {
				continue
			}
			g.Topics = append(g.Topics, out)
		}
		last := &g.Topics[len(g.Topics)-1]
		last.Partitions = append(last.Partitions, c.committedOffset(f))
	}
	return g
}

func (c *conn) committedOffset(f offsetslog.Fetched) kmsg.OffsetFetchResponseGroupTopicPartition {
	return kmsg.OffsetFetchResponseGroupTopicPartition{
		Partition: f.Partition, Offset: f.Offset, LeaderEpoch: f.LeaderEpoch, Metadata: &f.Metadata, ErrorCode: c.code(f.Err),
	}
}
