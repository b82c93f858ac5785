package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) leaveGroup(req *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse) {
	resp.ErrorCode = c.code(checkGroupID(req.Group))
	if resp.ErrorCode != 0 {
		return
	}
	if req.Version < 3 {
		resp.ErrorCode = c.leave(req.Group, req.MemberID, nil)
	}
	for _, m := range req.Members {
		resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: c.leave(req.Group, m.MemberID, m.InstanceID),
		})
	}
}

func (c *conn) leave(group, id string, instance *string) int16 {
	if c.memberIDs.take(group, id) {
		return 0
	}
	return c.code(c.groups.LeaveGroup(c.ctx, group, member(id, instance, -1)))
}
