package admin

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
)

// mechanisms are by their numbers in the protocol.
var mechanisms = map[int8]access.Mechanism{1: access.ScramSHA256, 2: access.ScramSHA512}

// DescribeCredentials tells mechanisms and iterations, and never a hash.
func (c Call) DescribeCredentials(req *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse) {
	resp.ErrorCode, resp.ErrorMessage = c.Explain(c.Denied)
	users, asked := c.policy().Users, map[string]int{}
	for _, u := range req.Users {
		asked[u.Name]++
	}
	for name, u := range users {
		if len(req.Users) == 0 && len(u.Credentials) > 0 {
			asked[name] = 1
		}
	}
	for _, name := range slices.Sorted(maps.Keys(asked)) {
		out := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
		var err error
		if asked[name] > 1 {
			err = auth.Refuse(duplicateResource, "the request names the user twice")
		} else if len(users[name].Credentials) == 0 {
			err = auth.Refuse(resourceNotFound, "the user has no password")
		}
		for _, n := range slices.Sorted(maps.Keys(mechanisms)) {
			if stored, ok := users[name].Credentials[mechanisms[n]]; ok && err == nil {
				out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{Mechanism: n, Iterations: int32(stored.Iterations)})
			}
		}
		out.ErrorCode, out.ErrorMessage = c.Explain(cmp.Or(c.Denied, err))
		if c.Denied != nil {
			out.User = "" // as with Kafka
		}
		resp.Results = append(resp.Results, out)
	}
}

type credentialChange struct {
	mechanism int8
	set       *kmsg.AlterUserSCRAMCredentialsRequestUpsertion // nil deletes
}

// AlterCredentials makes all changes of a user, or none.
func (c Call) AlterCredentials(req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) {
	changes := map[string][]credentialChange{}
	for _, in := range req.Deletions {
		changes[in.Name] = append(changes[in.Name], credentialChange{in.Mechanism, nil})
	}
	for _, in := range req.Upsertions {
		changes[in.Name] = append(changes[in.Name], credentialChange{in.Mechanism, &in})
	}
	names := slices.Sorted(maps.Keys(changes))
	errs := c.update(len(names), func(p *access.Policy, i int) error { return alterUser(p, names[i], changes[names[i]]) })
	for i, err := range errs {
		out := kmsg.AlterUserSCRAMCredentialsResponseResult{User: names[i]}
		out.ErrorCode, out.ErrorMessage = c.Explain(err)
		if err == nil {
			c.Changed("changed a password", "of", names[i])
		}
		resp.Results = append(resp.Results, out)
	}
}

func alterUser(p *access.Policy, name string, changes []credentialChange) (err error) {
	u := access.User{Credentials: map[access.Mechanism]access.Credential{}}
	maps.Copy(u.Credentials, p.Users[name].Credentials)
	seen := map[access.Mechanism]bool{}
	for _, change := range changes {
		m := mechanisms[change.mechanism]
		switch _, exists := u.Credentials[m]; {
		case name == "":
			return auth.Refuse(unacceptableCredential, "the user name is empty")
		case m == "":
			return auth.Refuse(unsupportedMechanism, "unknown SCRAM mechanism %d", change.mechanism)
		case seen[m]:
			return auth.Refuse(duplicateResource, "the request changes %s twice", m)
		case change.set != nil:
			u.Credentials[m], err = access.NewCredential(m, change.set.Salt, int(change.set.Iterations), change.set.SaltedPassword)
		case !exists:
			return auth.Refuse(resourceNotFound, "the user has no password for %s", m)
		default:
			delete(u.Credentials, m)
		}
		if err := cmp.Or(err, u.Check(name)); err != nil {
			return auth.Refuse(unacceptableCredential, "%v", err)
		}
		seen[m] = true
	}
	// An admin who knows Kafka names one mechanism, and does not expect that the password works with the other too.
	maps.DeleteFunc(u.Credentials, func(m access.Mechanism, c access.Credential) bool { return !seen[m] && c.FromSetPassword() })
	// Kafka's tools cannot see the Admin flag, so a later user of this name must not inherit it.
	u.Admin = p.Users[name].Admin && len(u.Credentials) > 0
	p.Users[name] = u
	return nil
}
