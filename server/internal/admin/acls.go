package admin

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
)

// CreateACLs serves "kafka-acls --add".
func (c Call) CreateACLs(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	acl := func(i int) access.ACL {
		in := req.Creations[i]
		return access.ACL{
			Principal: in.Principal, Host: in.Host, Permission: in.PermissionType, Operation: in.Operation,
			Resource: in.ResourceType, Pattern: in.ResourcePatternType, Name: in.ResourceName,
		}
	}
	errs := c.update(len(req.Creations), func(p *access.Policy, i int) error {
		err := acl(i).Check()
		if a := acl(i); a.Resource == kmsg.ACLResourceTypeCluster && a.Name != access.Cluster {
			err = auth.Refuse(invalidRequest, "cluster name %.100q: want %s", a.Name, access.Cluster)
		}
		if err == nil {
			p.Grant(acl(i))
		}
		return err
	})
	for i, err := range errs {
		var out kmsg.CreateACLsResponseResult
		out.ErrorCode, out.ErrorMessage = c.Explain(err)
		if err == nil {
			c.Changed("added an ACL", "acl", acl(i))
		}
		resp.Results = append(resp.Results, out)
	}
}

// DeleteACLs serves "kafka-acls --remove".
func (c Call) DeleteACLs(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
	removed := make([][]access.ACL, len(req.Filters))
	var before []access.ACL // each filter reports its matches, even if an earlier one removed them
	errs := c.update(len(req.Filters), func(p *access.Policy, i int) error {
		if i == 0 {
			before = slices.Clone(p.ACLs)
		}
		f := filter(req.Filters[i])
		err := f.check()
		if err == nil {
			p.Revoke(f.matches)
			removed[i] = slices.DeleteFunc(slices.Clone(before), func(a access.ACL) bool { return !f.matches(a) })
		}
		return err
	})
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(errs))
	for i, err := range errs {
		out := &resp.Results[i]
		out.ErrorCode, out.ErrorMessage = c.Explain(err)
		if err != nil {
			continue
		}
		for _, a := range removed[i] {
			c.Changed("removed an ACL", "acl", a)
			out.MatchingACLs = append(out.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				Principal: a.Principal, Host: a.Host, PermissionType: a.Permission, Operation: a.Operation,
				ResourceType: a.Resource, ResourcePatternType: a.Pattern, ResourceName: a.Name,
			})
		}
	}
}

// DescribeACLs serves "kafka-acls --list".
func (c Call) DescribeACLs(req *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse) {
	f := filter{
		Principal: req.Principal, Host: req.Host, PermissionType: req.PermissionType, Operation: req.Operation,
		ResourceType: req.ResourceType, ResourcePatternType: req.ResourcePatternType, ResourceName: req.ResourceName,
	}
	err := cmp.Or(c.Denied, f.check())
	if c.Users == nil { // MirrorMaker 2 asks, and expects this code
		err = errNoUsers
	}
	resp.ErrorCode, resp.ErrorMessage = c.Explain(err)
	if err != nil {
		return
	}
	places := map[access.ACL]int{}
	for _, a := range c.policy().ACLs {
		if !f.matches(a) {
			continue
		}
		resource := access.ACL{Resource: a.Resource, Pattern: a.Pattern, Name: a.Name}
		if _, ok := places[resource]; !ok {
			places[resource] = len(resp.Resources)
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{ResourceType: a.Resource, ResourcePatternType: a.Pattern, ResourceName: a.Name})
		}
		out := &resp.Resources[places[resource]]
		out.ACLs = append(out.ACLs, kmsg.DescribeACLsResponseResourceACL{Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.Permission})
	}
}

type filter kmsg.DeleteACLsRequestFilter

func (f filter) check() error {
	if f.ResourceType <= 0 || f.ResourcePatternType <= 0 || f.Operation <= 0 || f.PermissionType <= 0 {
		return auth.Refuse(invalidRequest, "the filter has an unknown resource type, pattern type, operation or permission")
	}
	return nil
}

func (f filter) matches(a access.ACL) bool {
	named := anyOr(f.ResourcePatternType, a.Pattern) && nullOr(f.ResourceName, a.Name)
	if f.ResourcePatternType == kmsg.ACLResourcePatternTypeMatch {
		named = f.ResourceName == nil || a.Covers(*f.ResourceName)
	}
	return named && anyOr(f.ResourceType, a.Resource) && anyOr(f.Operation, a.Operation) && anyOr(f.PermissionType, a.Permission) &&
		nullOr(f.Principal, a.Principal) && nullOr(f.Host, a.Host)
}

// anyOr relies on ANY being 1 in all four enumerations.
func anyOr[T ~int8](want, have T) bool { return want == 1 || want == have }

func nullOr(want *string, have string) bool { return want == nil || *want == have }
