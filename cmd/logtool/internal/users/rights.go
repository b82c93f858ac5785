// Package users translates between the command line and a server's users file.
package users

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/server/access"
)

// ErrNotGranted means that there is nothing to revoke.
var ErrNotGranted = errors.New("the user has no such grant")

// role is a flag that stands for some ACLs.
type role struct {
	flag, usage string
	resource    kmsg.ACLResourceType
	operations  []kmsg.ACLOperation
}

var roles = []role{
	{"read", "consume from `TOPIC`", kmsg.ACLResourceTypeTopic, []kmsg.ACLOperation{kmsg.ACLOperationRead}},
	{"write", "produce to `TOPIC`, and create it", kmsg.ACLResourceTypeTopic, []kmsg.ACLOperation{kmsg.ACLOperationWrite, kmsg.ACLOperationCreate}},
	{"own", "do everything with `TOPIC`", kmsg.ACLResourceTypeTopic, []kmsg.ACLOperation{kmsg.ACLOperationAll}},
	{"group", "join `GROUP` and commit its offsets", kmsg.ACLResourceTypeGroup, []kmsg.ACLOperation{kmsg.ACLOperationRead}},
	{"transactional-id", "run transactions as `ID`", kmsg.ACLResourceTypeTransactionalId, []kmsg.ACLOperation{kmsg.ACLOperationWrite}},
}

// Rights are the flags of grant and revoke.
type Rights struct {
	admin *bool
	names []*[]string // by role
}

// AddFlags declares the flags.
func AddFlags(flags *pflag.FlagSet) Rights {
	r := Rights{admin: flags.Bool("admin", false, "do everything")}
	for _, role := range roles {
		r.names = append(r.names, flags.StringArray(role.flag, nil, role.usage))
	}
	return r
}

// each calls do with the ACLs of each flag.
func (r Rights) each(user string, do func([]access.ACL) error) error {
	given := *r.admin
	for i, role := range roles {
		for _, name := range *r.names[i] {
			var acls []access.ACL
			for _, op := range role.operations {
				acls = append(acls, access.Allow(user, op, role.resource, name))
			}
			if err := do(acls); err != nil {
				return fmt.Errorf("--%s %q: %w", role.flag, name, err)
			}
			given = true
		}
	}
	if !given {
		return fmt.Errorf("%w use: pass a right, such as --read TOPIC", access.ErrInvalid)
	}
	return nil
}

// Grant adds the rights.
func (r Rights) Grant(p *access.Policy, user string) error {
	if *r.admin {
		p.SetAdmin(user, true)
	}
	return r.each(user, func(acls []access.ACL) error {
		if a := acls[0]; a.Resource == kmsg.ACLResourceTypeTopic && a.Name != "*" && layout.CheckTopic(a.Name) != nil {
			return fmt.Errorf("%w topic: want one name, or a prefix and *", access.ErrInvalid)
		}
		p.Grant(acls...)
		return acls[0].Check()
	})
}

// Revoke fails if one of the rights was not granted. A wider one might still be in force.
func (r Rights) Revoke(p *access.Policy, user string) error {
	if *r.admin {
		if !p.Users[user].Admin {
			return fmt.Errorf("--admin: %w", ErrNotGranted)
		}
		p.SetAdmin(user, false)
	}
	return r.each(user, func(acls []access.ACL) error {
		if p.Revoke(func(a access.ACL) bool { return slices.Contains(acls, a) }) == nil {
			return ErrNotGranted
		}
		return nil
	})
}

// ACLs returns the ACLs that name the user.
func ACLs(p *access.Policy, user string) []access.ACL {
	acls := []access.ACL{}
	for _, a := range p.ACLs {
		if a.User() == user {
			acls = append(acls, a)
		}
	}
	return acls
}

// Describe formats a user's rights on one line.
func Describe(p *access.Policy, user string) string {
	var rights []string
	if p.Users[user].Admin {
		rights = append(rights, "admin")
	}
	for _, a := range ACLs(p, user) {
		text := strings.ToLower(fmt.Sprintf("%v %v ", a.Operation, a.Resource)) + a.Name
		if a.Pattern == kmsg.ACLResourcePatternTypePrefixed {
			text += "*"
		}
		if a.Host != "*" {
			text += " from " + a.Host
		}
		if a.Permission == kmsg.ACLPermissionTypeDeny {
			text = "deny " + text
		}
		rights = append(rights, text)
	}
	return cmp.Or(strings.Join(rights, ", "), "none")
}
