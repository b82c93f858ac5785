package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) syncGroup(req *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse) {
	resp.ErrorCode = c.code(checkGroupID(req.Group))
	if resp.ErrorCode != 0 {
		return
	}
	r := offsetslog.SyncRequest{
		Group: req.Group, Member: member(req.MemberID, req.InstanceID, req.Generation),
		ProtocolType: orEmpty(req.ProtocolType), Protocol: orEmpty(req.Protocol),
		Assignments: make(map[string][]byte, len(req.GroupAssignment)),
	}
	for _, a := range req.GroupAssignment {
		r.Assignments[a.MemberID] = a.MemberAssignment
	}
	defer c.watchPeer()()
	assignment, err := c.groups.SyncGroup(c.ctx, r)
	resp.ErrorCode = c.code(err)
	if err == nil {
		resp.MemberAssignment, resp.ProtocolType, resp.Protocol = assignment, req.ProtocolType, req.Protocol
	}
}
