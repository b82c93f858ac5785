package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) findCoordinator(req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse) {
	c.referrals.sent(c)
	if req.Version < 4 {
		one := c.coordinator(req.CoordinatorType, req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port, resp.ErrorCode, resp.ErrorMessage = one.NodeID, one.Host, one.Port, one.ErrorCode, one.ErrorMessage
	}
	resp.Coordinators = slices.Grow(resp.Coordinators, len(req.CoordinatorKeys))
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, c.coordinator(req.CoordinatorType, key))
	}
}

func (c *conn) coordinator(kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	const group, transaction = 0, 1
	var err error
	switch kind {
	case group:
		err = c.may.Group(key)
	case transaction:
		err = c.may.TxnID(key)
	default:
		err = refuse(invalidRequest, "this server has no coordinator of type %d", kind)
	}
	out := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
	out.ErrorCode, out.ErrorMessage = c.explain(err)
	if err == nil {
		out.NodeID, out.Host, out.Port = c.nodeID, c.advertised.host, c.advertised.port
	}
	return out
}
