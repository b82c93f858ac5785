package access

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// Anonymous is the user of a connection without password or certificate.
	Anonymous = "ANONYMOUS"
	// Everybody stands for all users in an ACL, and for the default in Policy.Quotas.
	Everybody = "*"

	maxNameBytes = 1024
)

// Policy says who can log in and what each user may do.
type Policy struct {
	// Users are those with a password, and admins. The user of a client certificate is its
	// subject, such as "CN=shop,O=Acme", and needs no entry.
	Users map[string]User `json:"users"`
	ACLs  []ACL           `json:"acls,omitempty"`
	// Quotas are by user. That of Everybody applies to each user who has none.
	Quotas map[string]Quota `json:"quotas,omitempty"`

	index index
}

// User is an entry of Policy.Users.
type User struct {
	// Admin lets the user do everything, whatever the ACLs say.
	Admin       bool                     `json:"admin,omitempty"`
	Credentials map[Mechanism]Credential `json:"credentials,omitempty"`
}

// Quota is in bytes per second, for all connections of a user together. 0 means not set.
type Quota struct {
	Produce float64 `json:"producer_byte_rate,omitempty"`
	Fetch   float64 `json:"consumer_byte_rate,omitempty"`
}

// QuotaOf returns the rates that apply to a user. 0 means no limit.
func (p *Policy) QuotaOf(user string) Quota { return p.QuotaOfClient(Client{User: user}) }

// QuotaOfClient is QuotaOf that also knows the user's alias.
func (p *Policy) QuotaOfClient(c Client) Quota {
	own, alias, all := p.Quotas[c.User], p.Quotas[c.Alias], p.Quotas[Everybody]
	return Quota{cmp.Or(own.Produce, alias.Produce, all.Produce), cmp.Or(own.Fetch, alias.Fetch, all.Fetch)}
}

// SetAdmin gives or takes the right to do everything.
func (p *Policy) SetAdmin(user string, admin bool) {
	p.Users[user] = User{admin, p.Users[user].Credentials}
}

// Remove deletes a user's password, ACLs and quota.
func (p *Policy) Remove(user string) {
	delete(p.Users, user)
	delete(p.Quotas, user)
	p.Revoke(func(a ACL) bool { return a.User() == user })
}

// Names returns every user that the policy mentions, sorted.
func (p *Policy) Names() []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(p.Users)), maps.Keys(p.Quotas))
	for _, a := range p.ACLs {
		names = append(names, a.User())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (p *Policy) clone() *Policy {
	c := &Policy{Users: map[string]User{}, ACLs: slices.Clone(p.ACLs), Quotas: map[string]Quota{}}
	for name, u := range p.Users {
		c.Users[name] = User{u.Admin, maps.Clone(u.Credentials)}
	}
	maps.Copy(c.Quotas, p.Quotas)
	return c
}

// prepare checks the policy, drops entries without effect and builds the index.
func (p *Policy) prepare() error {
	maps.DeleteFunc(p.Users, func(_ string, u User) bool { return !u.Admin && len(u.Credentials) == 0 })
	for name, u := range p.Users {
		if err := u.Check(name); err != nil {
			return err
		}
	}
	maps.DeleteFunc(p.Quotas, func(_ string, q Quota) bool { return q == Quota{} })
	for name, q := range p.Quotas {
		if err := q.Check(name); err != nil {
			return err
		}
	}
	seen := map[ACL]bool{}
	p.index = index{acls: map[pattern][]ACL{}}
	unique := p.ACLs[:0]
	for i, a := range p.ACLs {
		if err := a.Check(); err != nil {
			return fmt.Errorf("ACL %d: %w", i+1, err)
		}
		if !seen[a] {
			seen[a], unique = true, append(unique, a)
			p.index.add(a)
		}
	}
	p.ACLs = unique
	return nil
}

// Check reports whether a policy can hold the user under this name.
func (u User) Check(name string) error {
	if name == Everybody || name == Anonymous && len(u.Credentials) > 0 {
		return invalid("user name %q: it is reserved", name)
	}
	for m, c := range u.Credentials {
		if err := c.check(m); err != nil {
			return fmt.Errorf("user %.100q: %w", name, err)
		}
	}
	return checkName("user name", name)
}

// Check reports whether a policy can hold the quota for this user.
func (q Quota) Check(user string) error {
	for _, rate := range []float64{q.Produce, q.Fetch} {
		if rate != 0 && !(rate >= 1 && rate <= math.MaxInt64) {
			return invalid("quota %v: want 1 to 2^63 bytes per second", rate)
		}
	}
	return checkName("user name", user)
}

func checkName(what, name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return invalid("%s %.100q: want 1 to %d bytes of UTF-8 without control characters", what, name, maxNameBytes)
	}
	return nil
}
