package handover

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/server/access"
)

// planUsers adds the passwords, ACLs and quotas of the users file.
func (h *handover) planUsers(p *plan) error {
	store := h.config.Server.Security.Users
	if store == nil {
		return nil
	}
	users, c := store.Policy(), &p.cluster
	for _, name := range slices.Sorted(maps.Keys(users.Users)) {
		user := users.Users[name]
		if user.Admin && (strings.Contains(name, ";") || name != strings.TrimSpace(name)) {
			if err := h.Refuse(h.app, fmt.Sprintf("Kafka's super.users cannot hold the name of the admin %q", name), "give that user ACLs instead"); err != nil {
				return err
			}
		}
		for i, mechanism := range []access.Mechanism{access.ScramSHA256, access.ScramSHA512} {
			if s, ok := user.Credentials[mechanism]; ok {
				c.Credentials = append(c.Credentials, brokermeta.Credential{
					User: name, Mechanism: int8(i + 1), Salt: s.Salt, StoredKey: s.StoredKey, ServerKey: s.ServerKey, Iterations: int32(s.Iterations),
				})
			}
		}
	}
	for _, a := range users.ACLs {
		host, ok := javaHost(a.Host)
		if !ok {
			reason := fmt.Sprintf("the ACL that says %v %v on %s for %s names the network %s, and Kafka compares only single addresses", a.Permission, a.Operation, a.Name, a.Principal, a.Host)
			if err := h.Refuse(h.app, reason, "--users with a copy of the file that has an ACL for each address, or for the host *"); err != nil {
				return err
			}
		}
		c.ACLs = append(c.ACLs, brokermeta.ACL{
			ID: newID(), Resource: int8(a.Resource), Pattern: int8(a.Pattern), Operation: int8(a.Operation), Permission: int8(a.Permission),
			Name: a.Name, Principal: a.Principal, Host: host,
		})
	}
	for _, name := range slices.Sorted(maps.Keys(users.Quotas)) {
		add := func(key string, rate float64) {
			q := brokermeta.Quota{User: name, Key: key, Value: math.Ceil(rate)} // Kafka's rates are whole numbers
			if name == access.Everybody {
				q.User = ""
			}
			if rate > 0 {
				c.Quotas = append(c.Quotas, q)
			}
		}
		add("producer_byte_rate", users.Quotas[name].Produce)
		add("consumer_byte_rate", users.Quotas[name].Fetch)
	}
	return nil
}

// javaHost returns the host of an ACL as InetAddress.getHostAddress writes it, because Kafka compares the
// text. It returns false for a network.
func javaHost(host string) (string, bool) {
	if network, err := netip.ParsePrefix(host); err == nil && !network.IsSingleIP() {
		return host, false
	}
	address, _, _ := strings.Cut(host, "/")
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return host, true // the wildcard
	}
	if ip = ip.Unmap(); ip.Is4() {
		return ip.String(), true
	}
	var groups []string
	for pair := range slices.Chunk(ip.AsSlice(), 2) {
		groups = append(groups, fmt.Sprintf("%x", int(pair[0])<<8|int(pair[1])))
	}
	return strings.Join(groups, ":"), true
}

// superUsers returns the admins of the users file and of the settings.
func (h *handover) superUsers() []string {
	security := h.config.Server.Security
	names := slices.Clone(security.SuperUsers)
	for name, user := range security.Users.Policy().Users {
		if user.Admin {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
