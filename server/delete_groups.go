package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) deleteGroups(req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	seen := once[string]{}
	for _, group := range req.Groups {
		if seen.repeats(group) {
			continue
		}
		out := kmsg.DeleteGroupsResponseGroup{Group: group}
		err := c.may.Group(group)
		if err == nil {
			err = c.shares.DeleteGroup(c.ctx, group)
		}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		resp.Groups = append(resp.Groups, out)
	}
}
