package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) deleteGroups(req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	for _, group := range req.Groups {
		out := kmsg.DeleteGroupsResponseGroup{Group: group}
		out.ErrorCode, out.ErrorMessage = c.explain(c.groups.DeleteGroup(c.ctx, group))
		resp.Groups = append(resp.Groups, out)
	}
}
