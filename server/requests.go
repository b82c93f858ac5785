package server

import (
	"fmt"
	"log/slog"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/server/internal/admin"
	"github.com/seglog/seglog/server/internal/shape"
)

// requests lists what the server answers. ApiVersions tells clients exactly this. Each
// request also needs a rule in package auth. A request that changes anything is `changing`, unless it only
// appends to logs, and waits until those records are durable.
func requests() map[kmsg.Key]*request {
	return map[kmsg.Key]*request{
		// Versions 0 to 2 are refused. Older librdkafka compresses only if they are listed.
		kmsg.Produce:              {min: 0, max: 13, handle: (*conn).produce},
		kmsg.Fetch:                {min: 4, max: 18, handle: (*conn).fetch},
		kmsg.ListOffsets:          answer(1, 11, (*conn).listOffsets),
		kmsg.OffsetForLeaderEpoch: answer(2, 4, (*conn).offsetForLeaderEpoch),
		kmsg.InitProducerID:       answer(0, 5, (*conn).initProducerID),

		kmsg.ApiVersions:     answer(0, 4, (*conn).apiVersions),
		kmsg.Metadata:        answer(0, 13, (*conn).metadata),
		kmsg.DescribeCluster: answer(0, 2, (*conn).describeCluster),
		kmsg.FindCoordinator: answer(0, 6, (*conn).findCoordinator),

		kmsg.JoinGroup:      answer(0, 9, (*conn).joinGroup),
		kmsg.SyncGroup:      answer(0, 5, (*conn).syncGroup),
		kmsg.Heartbeat:      answer(0, 4, (*conn).heartbeat),
		kmsg.LeaveGroup:     answer(0, 5, (*conn).leaveGroup),
		kmsg.OffsetCommit:   answer(2, 10, (*conn).offsetCommit),
		kmsg.OffsetFetch:    answer(1, 10, (*conn).offsetFetch),
		kmsg.OffsetDelete:   answer(0, 0, (*conn).offsetDelete).changing(),
		kmsg.ListGroups:     answer(0, 5, (*conn).listGroups),
		kmsg.DescribeGroups: answer(0, 6, (*conn).describeGroups),
		kmsg.DeleteGroups:   answer(0, 3, (*conn).deleteGroups).changing(),

		kmsg.ConsumerGroupHeartbeat: answer(0, 1, (*conn).consumerGroupHeartbeat),
		kmsg.ConsumerGroupDescribe:  answer(0, 1, (*conn).consumerGroupDescribe),

		kmsg.ShareGroupHeartbeat:       answer(1, 1, (*conn).shareGroupHeartbeat),
		kmsg.ShareGroupDescribe:        answer(1, 1, (*conn).shareGroupDescribe),
		kmsg.ShareFetch:                {min: 1, max: 2, handle: (*conn).shareFetch},
		kmsg.ShareAcknowledge:          answer(1, 2, (*conn).shareAcknowledge),
		kmsg.DescribeShareGroupOffsets: answer(0, 1, (*conn).describeShareGroupOffsets),
		kmsg.AlterShareGroupOffsets:    answer(0, 0, (*conn).alterShareGroupOffsets).changing(),
		kmsg.DeleteShareGroupOffsets:   answer(0, 0, (*conn).deleteShareGroupOffsets).changing(),

		kmsg.AddPartitionsToTxn:   answer(0, 5, (*conn).addPartitionsToTxn),
		kmsg.AddOffsetsToTxn:      answer(0, 4, (*conn).addOffsetsToTxn),
		kmsg.TxnOffsetCommit:      answer(0, 6, (*conn).txnOffsetCommit),
		kmsg.EndTxn:               answer(0, 5, (*conn).endTxn),
		kmsg.WriteTxnMarkers:      answer(0, 2, (*conn).writeTxnMarkers).changing(),
		kmsg.DescribeTransactions: answer(0, 0, (*conn).describeTransactions),
		kmsg.ListTransactions:     answer(0, 2, (*conn).listTransactions),

		kmsg.CreateTopics:            answer(2, 7, (*conn).createTopics).changing(topicAlreadyExists),
		kmsg.DeleteTopics:            answer(1, 6, (*conn).deleteTopics).changing(unknownTopicOrPartition, unknownTopicID),
		kmsg.CreatePartitions:        answer(0, 3, (*conn).createPartitions).changing(invalidPartitions),
		kmsg.DeleteRecords:           answer(0, 2, (*conn).deleteRecords).changing(),
		kmsg.DescribeConfigs:         answer(1, 4, (*conn).describeConfigs),
		kmsg.AlterConfigs:            answer(0, 2, (*conn).alterConfigs).changing(),
		kmsg.IncrementalAlterConfigs: answer(0, 1, (*conn).incrementalAlterConfigs).changing(),
		kmsg.DescribeLogDirs:         answer(1, 5, (*conn).describeLogDirs),
		kmsg.DescribeProducers:       answer(0, 0, (*conn).describeProducers),
		kmsg.DescribeTopicPartitions: answer(0, 0, (*conn).describeTopicPartitions),
		kmsg.ListConfigResources:     answer(0, 1, (*conn).listConfigResources),

		kmsg.UpdateFeatures:             answer(0, 2, (*conn).updateFeatures).changing(),
		kmsg.DescribeQuorum:             answer(0, 2, (*conn).describeQuorum),
		kmsg.ElectLeaders:               answer(0, 2, (*conn).electLeaders),
		kmsg.AlterPartitionAssignments:  answer(0, 1, (*conn).alterPartitionReassignments),
		kmsg.ListPartitionReassignments: answer(0, 0, (*conn).listPartitionReassignments),
		kmsg.AlterReplicaLogDirs:        answer(1, 2, (*conn).alterReplicaLogDirs),

		kmsg.CreateDelegationToken:   answer(1, 3, (*conn).createDelegationToken),
		kmsg.RenewDelegationToken:    answer(1, 2, (*conn).renewDelegationToken),
		kmsg.ExpireDelegationToken:   answer(1, 2, (*conn).expireDelegationToken),
		kmsg.DescribeDelegationToken: answer(1, 3, (*conn).describeDelegationToken),

		kmsg.SASLHandshake:                answer(0, 1, (*conn).saslHandshake),
		kmsg.SASLAuthenticate:             answer(0, 2, (*conn).saslAuthenticate),
		kmsg.DescribeACLs:                 administer(1, 3, admin.Call.DescribeACLs),
		kmsg.CreateACLs:                   administer(1, 3, admin.Call.CreateACLs).changing(),
		kmsg.DeleteACLs:                   administer(1, 3, admin.Call.DeleteACLs).changing(),
		kmsg.DescribeUserSCRAMCredentials: administer(0, 0, admin.Call.DescribeCredentials),
		kmsg.AlterUserSCRAMCredentials:    administer(0, 0, admin.Call.AlterCredentials).changing(resourceNotFound),
		kmsg.DescribeClientQuotas:         administer(0, 1, admin.Call.DescribeQuotas),
		kmsg.AlterClientQuotas:            administer(0, 1, admin.Call.AlterQuotas).changing(),
	}
}

// request is one kind of request.
type request struct {
	min, max int16
	// handle decodes the body and responds. It must not keep the bytes.
	handle func(c *conn, body []byte) error
	shapes sync.Map // *shape.Shape by version

	changes  bool // see changing
	repeated []int16
}

// changing makes the response wait until the remote store has the change, if acknowledgements wait for the store.
//
// repeated are the codes with which the retry of a change that was made is refused. Clients take
// them as proof of the change, so they count as successes.
func (r *request) changing(repeated ...int16) *request {
	r.changes = true
	r.repeated = repeated
	return r
}

// kind is what a key and version stand for. A connection keeps the last one, because most
// send the same kind again and again.
type kind struct {
	*request
	shape *shape.Shape // nil until it is needed
}

// answer makes a request of a function that fills in the response.
func answer[Req kmsg.Request, Resp kmsg.Response](minVersion, maxVersion int16, fill func(*conn, Req, Resp)) *request {
	return &request{min: minVersion, max: maxVersion, handle: func(c *conn, body []byte) error {
		req := c.header.key.Request()
		if err := c.decode(req, body); err != nil {
			return err
		}
		resp := req.ResponseKind()
		if c.may.Admit(req, resp) {
			fill(c, req.(Req), resp.(Resp))
			c.awaitStore(req, resp)
		}
		return c.respond(c.header, resp)
	}}
}

func (r *request) serves(version int16) bool { return r.min <= version && version <= r.max }

func (k *kind) shapeOf(h header) *shape.Shape {
	if k.shape == nil {
		s, ok := k.shapes.Load(h.version)
		if !ok {
			s, _ = k.shapes.LoadOrStore(h.version, shape.Of(h.key.Int16(), h.version))
		}
		k.shape = s.(*shape.Shape)
	}
	return k.shape
}

// dispatch is the one door that every request passes.
func (c *conn) dispatch(b []byte) error {
	h := &c.header
	if h.key != kmsg.Produce {
		c.acks.wait()
	}
	r := &c.kind
	if !r.serves(h.version) {
		return c.respond(*h, c.unsupportedAPIVersions())
	}
	b, err := c.readClientID(b)
	if err == nil {
		b, c.entries, err = r.shapeOf(*h).Check(b)
	}
	if err != nil {
		return fmt.Errorf("malformed %v: %w", *h, err)
	}
	if !c.may.Pending() { // clients without a login must not use up the others' memory
		if err := c.lease.Take(c.ctx, c.entries*entryBytes); err != nil {
			return err
		}
	} else if c.entries*entryBytes > maxLoginBytes {
		return fmt.Errorf("malformed %v: %d tags", *h, c.entries)
	}
	c.lease.Complete()
	if c.log.Enabled(c.ctx, slog.LevelDebug) {
		c.log.Debug("request", "kind", h.key.Name(), "version", h.version, "peer", c.socket.RemoteAddr().String(), "client", c.clientID)
	}
	if !c.arrived {
		c.referrals.heard(c, h.key)
	}
	if c.opts.Faults != nil {
		h.fault = c.opts.Faults(h.key)
		if h.fault.Delay > 0 {
			_ = waiting.Sleep(c.ctx, h.fault.Delay)
		}
	}
	return r.handle(c, b)
}

func (c *conn) decode(req kmsg.Request, body []byte) error {
	req.SetVersion(c.header.version)
	if err := req.ReadFrom(body); err != nil {
		return fmt.Errorf("malformed %v: a field is null or cut short", c.header)
	}
	return nil
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func orNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
