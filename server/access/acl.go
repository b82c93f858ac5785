package access

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Cluster is the name of the only resource of the type cluster.
const Cluster = "kafka-cluster"

const (
	userPrefix = "User:"
	wildcard   = "*"
	literal    = kmsg.ACLResourcePatternTypeLiteral
	prefixed   = kmsg.ACLResourcePatternTypePrefixed
)

// ACL allows or denies one operation, as in Kafka.
type ACL struct {
	// Principal is "User:" and a name, or "User:*".
	Principal string `json:"principal"`
	// Host is a client's IP address, a network such as 10.0.0.0/8, or "*".
	Host       string                      `json:"host"`
	Permission kmsg.ACLPermissionType      `json:"permission"`
	Operation  kmsg.ACLOperation           `json:"operation"`
	Resource   kmsg.ACLResourceType        `json:"resource"`
	Pattern    kmsg.ACLResourcePatternType `json:"pattern"`
	// Name is a name or a prefix. The literal name "*" matches all.
	Name string `json:"name"`
}

// Allow returns an ACL for a user on any host. A name that ends in "*" is a prefix.
func Allow(user string, op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) ACL {
	a := ACL{userPrefix + user, wildcard, kmsg.ACLPermissionTypeAllow, op, resource, literal, name}
	if prefix, ok := strings.CutSuffix(name, wildcard); ok && prefix != "" {
		a.Pattern, a.Name = prefixed, prefix
	}
	return a
}

// User returns the principal without "User:".
func (a ACL) User() string { return strings.TrimPrefix(a.Principal, userPrefix) }

// Covers reports whether the ACL's name or prefix matches a name.
func (a ACL) Covers(name string) bool {
	if a.Pattern == prefixed {
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == name || a.Name == wildcard
}

// Check refuses an ACL that could never apply.
func (a ACL) Check() error {
	switch {
	case !strings.HasPrefix(a.Principal, userPrefix):
		return invalid("principal %.100q: want User:NAME", a.Principal)
	case a.Host != wildcard && !a.network().IsValid():
		return invalid("host %.100q: want an IP address, a network or *", a.Host)
	case a.Permission != kmsg.ACLPermissionTypeAllow && a.Permission != kmsg.ACLPermissionTypeDeny:
		return invalid("permission %v: want ALLOW or DENY", a.Permission)
	case a.Operation < kmsg.ACLOperationAll || a.Operation > kmsg.ACLOperationDescribeTokens:
		return invalid("operation %v", a.Operation)
	case a.Resource < kmsg.ACLResourceTypeTopic || a.Resource > kmsg.ACLResourceTypeTransactionalId:
		return invalid("resource %v: want TOPIC, GROUP, CLUSTER or TRANSACTIONAL_ID", a.Resource)
	case a.Pattern != literal && a.Pattern != prefixed:
		return invalid("pattern %v: want LITERAL or PREFIXED", a.Pattern)
	case a.Resource == kmsg.ACLResourceTypeCluster && !a.Covers(Cluster):
		return invalid("cluster name %.100q: want %s", a.Name, Cluster)
	}
	return cmp.Or(checkName("user name", a.User()), checkName("resource name", a.Name))
}

func (a ACL) network() netip.Prefix {
	if strings.Contains(a.Host, "/") {
		network, _ := netip.ParsePrefix(a.Host)
		return network
	}
	ip, _ := netip.ParseAddr(a.Host)
	return netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen())
}

// Grant adds ACLs. The store keeps each once.
func (p *Policy) Grant(acls ...ACL) { p.ACLs = append(p.ACLs, acls...) }

// Revoke removes the ACLs that match, and returns them.
func (p *Policy) Revoke(matches func(ACL) bool) (removed []ACL) {
	kept := p.ACLs[:0]
	for _, a := range p.ACLs {
		if matches(a) {
			removed = append(removed, a)
		} else {
			kept = append(kept, a)
		}
	}
	p.ACLs = kept
	return removed
}

// Client is a user at an address.
type Client struct {
	User string
	Host netip.Addr
	// Alias is a second name of the user, or empty. For a certificate, User is the subject as
	// Java writes it, and Alias as Go does. ACLs for either name apply.
	Alias string
}

// Is reports whether the client's user has that name.
func (c Client) Is(name string) bool { return name == c.User || name == c.Alias && name != "" }

// Verdict is what the ACLs say about an operation.
type Verdict int8

// The verdicts. A later one overrides an earlier one.
const (
	NoACL      Verdict = iota // no ACL of any user covers the resource
	NotAllowed                // some do, but none for this client and operation
	Allowed
	Denied
)

// Decide applies the ACLs of a policy that Store.Policy returned. It ignores User.Admin.
func (p *Policy) Decide(c Client, op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) (v Verdict) {
	consult := func(kind kmsg.ACLResourcePatternType, name string) {
		for _, a := range p.index.acls[pattern{resource, kind, name}] {
			v = max(v, a.decide(c, op))
		}
	}
	consult(literal, name)
	consult(literal, wildcard)
	for _, n := range p.index.prefixLengths {
		if n <= len(name) {
			consult(prefixed, name[:n])
		}
	}
	return v
}

// AllowsSome reports whether the ACLs allow the operation on any resource of a type.
func (p *Policy) AllowsSome(c Client, op kmsg.ACLOperation, resource kmsg.ACLResourceType) bool {
	return slices.ContainsFunc(p.ACLs, func(a ACL) bool {
		if a.Resource != resource || a.decide(c, op) != Allowed {
			return false
		}
		if a.Pattern == prefixed {
			a.Name += "\x00" // a name with this prefix that no longer ACL can match
		}
		return p.Decide(c, op, resource, a.Name) == Allowed
	})
}

func (a ACL) decide(c Client, op kmsg.ACLOperation) Verdict {
	if user := a.User(); !c.Is(user) && user != Everybody || a.Host != wildcard && !a.network().Contains(c.Host.Unmap().WithZone("")) {
		return NotAllowed
	}
	switch named := a.Operation == op || a.Operation == kmsg.ACLOperationAll; {
	case a.Permission == kmsg.ACLPermissionTypeDeny && named:
		return Denied
	case a.Permission == kmsg.ACLPermissionTypeAllow && (named || implies(a.Operation, op)):
		return Allowed
	}
	return NotAllowed
}

func implies(granted, op kmsg.ACLOperation) bool {
	switch granted {
	case kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationDelete, kmsg.ACLOperationAlter:
		return op == kmsg.ACLOperationDescribe
	case kmsg.ACLOperationAlterConfigs:
		return op == kmsg.ACLOperationDescribeConfigs
	}
	return false
}

// index finds the ACLs of a resource without looking at the others.
type index struct {
	acls          map[pattern][]ACL
	prefixLengths []int
}

type pattern struct {
	resource kmsg.ACLResourceType
	kind     kmsg.ACLResourcePatternType
	name     string
}

func (x *index) add(a ACL) {
	key := pattern{a.Resource, a.Pattern, a.Name}
	x.acls[key] = append(x.acls[key], a)
	if a.Pattern == prefixed && !slices.Contains(x.prefixLengths, len(a.Name)) {
		x.prefixLengths = append(x.prefixLengths, len(a.Name))
	}
}
