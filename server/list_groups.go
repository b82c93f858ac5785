package server

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) listGroups(req *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) {
	groups, err := c.groups.Groups(c.ctx)
	resp.ErrorCode = c.code(err)
	for _, g := range groups {
		if c.may.SeesGroup(g.Group) && passes(req.StatesFilter, g.State.String()) && passes(req.TypesFilter, g.Type.String()) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
				Group: g.Group, ProtocolType: g.ProtocolType, GroupState: g.State.String(), GroupType: strings.ToLower(g.Type.String()),
			})
		}
	}
}

// passes reports whether a filter is empty or names the value.
func passes(filter []string, value string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(s string) bool { return strings.EqualFold(strings.TrimSpace(s), value) })
}
