package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) findCoordinator(req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse) {
	const group, transaction = 0, 1
	c.referrals.sent(c)
	resp.NodeID, resp.Host, resp.Port = c.nodeID, c.advertised.host, c.advertised.port
	if req.CoordinatorType != group && req.CoordinatorType != transaction {
		resp.NodeID, resp.Host, resp.Port = -1, "", -1
		resp.ErrorCode, resp.ErrorMessage = c.explain(refuse(invalidRequest, "this server has no coordinator of type %d", req.CoordinatorType))
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, kmsg.FindCoordinatorResponseCoordinator{
			Key: key, NodeID: resp.NodeID, Host: resp.Host, Port: resp.Port, ErrorCode: resp.ErrorCode, ErrorMessage: resp.ErrorMessage,
		})
	}
}
