package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) deleteTopics(req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	for _, name := range req.TopicNames {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	named, answered := map[fetchTopic]int{}, once[fetchTopic]{}
	for _, in := range req.Topics {
		named[fetchTopic{orEmpty(in.Topic), in.TopicID}]++
	}
	for _, in := range req.Topics {
		if answered.repeats(fetchTopic{orEmpty(in.Topic), in.TopicID}) {
			continue
		}
		out := kmsg.DeleteTopicsResponseTopic{Topic: in.Topic, TopicID: in.TopicID}
		out.ErrorCode, out.ErrorMessage = c.explain(c.deleteTopic(in, named, &out))
		if in.Topic == nil && out.Topic != nil && named[fetchTopic{name: *out.Topic}] > 0 {
			continue // the entry with its name has the answer
		}
		resp.Topics = append(resp.Topics, out)
	}
	if slices.ContainsFunc(resp.Topics, func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode == 0 }) {
		c.forgetDeletedTopics()
	}
}

// deleteTopic keeps a topic that the request names more than once, as Kafka does.
func (c *conn) deleteTopic(in kmsg.DeleteTopicsRequestTopic, named map[fetchTopic]int, out *kmsg.DeleteTopicsResponseTopic) error {
	name, byID := orEmpty(in.Topic), in.TopicID != [16]byte{}
	t, err := c.topic(name, in.TopicID, byID)
	switch {
	case c.opts.NoDeleteTopics:
		return refuse(topicDeletionDisabled, "delete.topic.enable is false")
	case byID && name != "", !byID && in.Topic == nil:
		return refuse(invalidRequest, "give either a topic's name or its id")
	case named[fetchTopic{name, in.TopicID}] > 1:
		return errNamedTwice
	case err != nil && !byID && c.may.Topic(name) == nil && c.topics.IsLost(name):
		return c.deleteLostTopic(name)
	case err != nil:
		return err
	}
	out.Topic, out.TopicID = &t.Name, t.ID
	if named[fetchTopic{name: t.Name}] > 0 && named[fetchTopic{id: t.ID}] > 0 {
		return errNamedTwice
	}
	if err := refuseInternal(t.Name); err != nil {
		return err
	}
	for n := int32(0); c.node != nil && n < t.Partitions; n++ {
		if err := c.dir.Hooks().RefuseGiven(t.Name, n); err != nil {
			return refuse(policyViolation, "%v", err)
		}
	}
	if err := c.topics.Delete(t); err != nil {
		return err
	}
	c.log.Info("deleted a topic", "topic", t.Name, "client", c.clientID, "user", c.may.User())
	return nil
}

func (c *conn) deleteLostTopic(name string) error {
	if err := refuseInternal(name); err != nil {
		return err
	}
	if err := c.topics.DeleteLost(name); err != nil {
		return err
	}
	c.log.Info("deleted a topic", "topic", name, "client", c.clientID, "user", c.may.User())
	return nil
}
