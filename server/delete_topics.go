package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) deleteTopics(req *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	for _, name := range req.TopicNames {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, in := range req.Topics {
		out := kmsg.DeleteTopicsResponseTopic{Topic: in.Topic, TopicID: in.TopicID}
		out.ErrorCode, out.ErrorMessage = c.explain(c.deleteTopic(in, &out))
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) deleteTopic(in kmsg.DeleteTopicsRequestTopic, out *kmsg.DeleteTopicsResponseTopic) error {
	name, byID := orEmpty(in.Topic), in.TopicID != [16]byte{}
	t, err := c.topic(name, in.TopicID, byID)
	switch {
	case c.opts.NoDeleteTopics:
		return refuse(topicDeletionDisabled, "delete.topic.enable is false")
	case byID && name != "":
		return refuse(invalidRequest, "give a topic's name or its id, not both")
	case err != nil:
		return err
	}
	out.Topic, out.TopicID = &t.Name, t.ID
	if err := refuseInternal(t.Name); err != nil {
		return err
	}
	if err := c.topics.Delete(t); err != nil {
		return err
	}
	c.log.Info("deleted a topic", "topic", t.Name, "client", c.clientID, "user", c.may.User())
	return nil
}
