package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) createPartitions(req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	named, answered := map[string]int{}, once[string]{}
	for _, in := range req.Topics {
		named[in.Topic]++
	}
	for _, in := range req.Topics {
		if answered.repeats(in.Topic) {
			continue
		}
		err := errNamedTwice
		if named[in.Topic] == 1 {
			err = c.extendTopic(in, req.ValidateOnly)
		}
		out := kmsg.CreatePartitionsResponseTopic{Topic: in.Topic}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) extendTopic(in kmsg.CreatePartitionsRequestTopic, dryRun bool) error {
	t, err := c.topicNamed(in.Topic)
	if err := cmp.Or(err, refuseInternal(in.Topic), checkPartitionCount(in.Count)); err != nil {
		return err
	}
	switch added := int(in.Count - t.Partitions); {
	case added <= 0:
		return refuse(invalidPartitions, "topic %q already has %d partitions, and can only get more", t.Name, t.Partitions)
	case in.Assignment != nil && len(in.Assignment) != added:
		return refuse(invalidReplicaAssignment, "%d assignments for %d new partitions", len(in.Assignment), added)
	}
	for _, a := range in.Assignment {
		if err := c.checkAssignment(a.Replicas); err != nil {
			return err
		}
	}
	if dryRun {
		return c.topics.Room(0, in.Count-t.Partitions)
	}
	if err := c.topics.Extend(t, in.Count); err != nil {
		return err
	}
	for _, a := range in.Assignment {
		c.noteOneCopy(in.Topic, len(a.Replicas))
	}
	return nil
}
