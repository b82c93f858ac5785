package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) heartbeat(req *kmsg.HeartbeatRequest, resp *kmsg.HeartbeatResponse) {
	resp.ErrorCode = c.code(checkGroupID(req.Group))
	if resp.ErrorCode != 0 {
		return
	}
	resp.ErrorCode = c.code(c.groups.Heartbeat(c.ctx, req.Group, member(req.MemberID, req.InstanceID, req.Generation)))
}
