package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/server/access"
)

func (c *conn) metadata(req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	c.referrals.sent(c)
	resp.Brokers = []kmsg.MetadataResponseBroker{{NodeID: c.nodeID, Host: c.advertised.host, Port: c.advertised.port}}
	resp.ClusterID, resp.ControllerID = &c.clusterID, c.nodeID
	resp.AuthorizedOperations = c.may.Operations(req.IncludeClusterAuthorizedOperations, kmsg.ACLResourceTypeCluster, access.Cluster)
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		for _, t := range c.topics.All() {
			if c.may.SeesTopic(t.Name) {
				resp.Topics = append(resp.Topics, c.describeTopic(req, t))
			}
		}
	}
	seen, unknown := map[string]bool{}, once[fetchTopic]{}
	var created []int
	for _, asked := range req.Topics {
		isNew := c.store != nil && asked.Topic != nil && c.topics.Named(*asked.Topic) == nil
		switch t, err := c.findOrCreate(req, asked); {
		case t == nil && unknown.repeats(fetchTopic{orEmpty(asked.Topic), asked.TopicID}):
		case t == nil:
			missing := kmsg.NewMetadataResponseTopic()
			missing.Topic, missing.TopicID, missing.ErrorCode = asked.Topic, asked.TopicID, c.code(err)
			if asked.Topic != nil && missing.ErrorCode != topicAuthorization {
				missing.AuthorizedOperations = c.may.Operations(req.IncludeTopicAuthorizedOperations, kmsg.ACLResourceTypeTopic, *asked.Topic)
			}
			resp.Topics = append(resp.Topics, missing)
		case !seen[t.Name]:
			seen[t.Name] = true
			if isNew {
				created = append(created, len(resp.Topics))
			}
			resp.Topics = append(resp.Topics, c.describeTopic(req, t))
		}
	}
	c.awaitCreated(resp.Topics, created)
}

func (c *conn) findOrCreate(req *kmsg.MetadataRequest, asked kmsg.MetadataRequestTopic) (*catalog.Topic, error) {
	name, byID := orEmpty(asked.Topic), asked.TopicID != [16]byte{}
	t, err := c.topic(name, asked.TopicID, byID)
	switch {
	case err == nil || byID || c.code(err) == topicAuthorization:
		return t, err
	case c.opts.NoAutoCreate || req.Version >= 4 && !req.AllowAutoTopicCreation || catalog.Internal(name) || c.ctx.Err() != nil:
		return nil, cmp.Or(checkTopicName(name), err)
	}
	if err := c.may.CreateTopic(name); err != nil {
		return nil, err
	}
	return c.createTopic(name, c.opts.Partitions, nil, false)
}

func (c *conn) describeTopic(req *kmsg.MetadataRequest, t *catalog.Topic) kmsg.MetadataResponseTopic {
	out := kmsg.MetadataResponseTopic{
		Topic: &t.Name, TopicID: t.ID, IsInternal: catalog.Internal(t.Name),
		AuthorizedOperations: c.may.Operations(req.IncludeTopicAuthorizedOperations, kmsg.ACLResourceTypeTopic, t.Name),
		Partitions:           make([]kmsg.MetadataResponseTopicPartition, t.Partitions),
	}
	for n := range t.Partitions {
		out.Partitions[n] = c.describePartition(t, n)
	}
	return out
}

func (c *conn) describePartition(t *catalog.Topic, n int32) kmsg.MetadataResponseTopicPartition {
	self := []int32{c.nodeID}
	p := kmsg.MetadataResponseTopicPartition{Partition: n, Leader: c.nodeID, Replicas: self, ISR: self}
	if c.topics.Unused(t, n) {
		return p
	}
	if log, err := c.topics.Log(t, n); err == nil {
		p.LeaderEpoch = log.LeaderEpoch()
	} else {
		p.ErrorCode, p.Leader, p.LeaderEpoch, p.ISR, p.OfflineReplicas = leaderNotAvailable, -1, noEpoch, nil, self
	}
	return p
}

func (c *conn) describeCluster(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	const brokers, controllers = 1, 2
	if req.EndpointType != brokers {
		err := refuse(mismatchedEndpointType, "this is a broker, not a controller")
		if req.EndpointType != controllers {
			err = refuse(unsupportedEndpointType, "unknown endpoint type %d", req.EndpointType)
		}
		resp.ErrorCode, resp.ErrorMessage = c.explain(err)
		return
	}
	resp.ClusterID, resp.ControllerID = c.clusterID, c.nodeID
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{{NodeID: c.nodeID, Host: c.advertised.host, Port: c.advertised.port}}
	resp.ClusterAuthorizedOperations = c.may.Operations(req.IncludeClusterAuthorizedOperations, kmsg.ACLResourceTypeCluster, access.Cluster)
}
