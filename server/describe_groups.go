package server

import (
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
)

// noOperations stands for the rights on a group that cannot be described.
const noOperations = math.MinInt32

func (c *conn) describeGroups(req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) {
	seen := map[string]bool{}
	for _, group := range req.Groups {
		if seen[group] {
			continue
		}
		seen[group] = true
		if err := c.may.Group(group); err != nil {
			resp.Groups = append(resp.Groups, kmsg.DescribeGroupsResponseGroup{Group: group, ErrorCode: c.code(err), AuthorizedOperations: noOperations})
			continue
		}
		out := kmsg.DescribeGroupsResponseGroup{
			Group: group, State: offsetslog.Dead.String(),
			AuthorizedOperations: c.may.Operations(req.IncludeAuthorizedOperations, kmsg.ACLResourceTypeGroup, group),
		}
		d, err := c.groups.DescribeGroup(c.ctx, group)
		if err == nil && d.Type == offsetslog.ShareGroup {
			err = fmt.Errorf("%w: it is a share group", offsetslog.ErrGroupNotFound)
		}
		switch {
		case err == nil:
			describeGroup(d, &out)
		case req.Version >= 6 || !errors.Is(err, offsetslog.ErrGroupNotFound): // older versions only say Dead
			out.ErrorCode, out.ErrorMessage = c.explain(fmt.Errorf("group %q: %w", group, err))
			out.AuthorizedOperations = noOperations
		}
		resp.Groups = append(resp.Groups, out)
	}
}

// describeGroup shows the protocol and its metadata only while they hold.
func describeGroup(d offsetslog.GroupDescription, out *kmsg.DescribeGroupsResponseGroup) {
	out.State, out.ProtocolType = d.State.String(), d.ProtocolType
	for _, m := range d.Members {
		shown := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.ID, InstanceID: orNull(m.InstanceID), ClientID: m.ClientID, ClientHost: m.ClientHost}
		shown.MemberAssignment = m.Assignment
		if d.State == offsetslog.Stable {
			out.Protocol, shown.ProtocolMetadata = d.Protocol, m.Metadata
		}
		out.Members = append(out.Members, shown)
	}
}
