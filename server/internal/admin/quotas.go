package admin

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
)

const (
	userEntity  = "user"
	produceRate = "producer_byte_rate"
	fetchRate   = "consumer_byte_rate"
)

// DescribeQuotas serves "kafka-configs --describe --entity-type users".
func (c Call) DescribeQuotas(req *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse) {
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // Java fails on null
	resp.ErrorCode, resp.ErrorMessage = c.Explain(cmp.Or(c.Denied, checkComponents(req.Components)))
	if resp.ErrorCode != 0 {
		return
	}
	quotas := c.policy().Quotas
	for _, user := range slices.Sorted(maps.Keys(quotas)) {
		if !selects(req, user) {
			continue
		}
		out := kmsg.DescribeClientQuotasResponseEntry{Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: userEntity}}}
		if user != access.Everybody {
			out.Entity[0].Name = &user
		}
		for _, v := range []kmsg.DescribeClientQuotasResponseEntryValue{{Key: produceRate, Value: quotas[user].Produce}, {Key: fetchRate, Value: quotas[user].Fetch}} {
			if v.Value != 0 {
				out.Values = append(out.Values, v)
			}
		}
		resp.Entries = append(resp.Entries, out)
	}
}

func checkComponents(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, c := range components {
		switch {
		case c.EntityType == "" || seen[c.EntityType]:
			return auth.Refuse(invalidRequest, "the entity type %.100q is empty or repeated", c.EntityType)
		case c.EntityType != userEntity && c.EntityType != "client-id" && c.EntityType != "ip":
			return auth.Refuse(unsupportedVersion, "unknown entity type %.100q", c.EntityType)
		case c.MatchType == kmsg.QuotasMatchTypeExact && c.Match == nil:
			return auth.Refuse(invalidRequest, "an exact match needs a name")
		}
		seen[c.EntityType] = true
	}
	return nil
}

func selects(req *kmsg.DescribeClientQuotasRequest, user string) bool {
	if len(req.Components) != 1 {
		return len(req.Components) == 0 && !req.Strict
	}
	switch want := req.Components[0]; {
	case want.EntityType != userEntity:
		return false
	case want.MatchType == kmsg.QuotasMatchTypeExact:
		return want.Match != nil && *want.Match == user
	default:
		return want.MatchType == kmsg.QuotasMatchTypeAny || user == access.Everybody
	}
}

// AlterQuotas serves "kafka-configs --alter --entity-type users".
func (c Call) AlterQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	named := map[string]int{}
	req.Entries = slices.DeleteFunc(req.Entries, func(in kmsg.AlterClientQuotasRequestEntry) bool {
		if !forUser(in) {
			return false
		}
		named[userOf(in)]++
		return named[userOf(in)] > 1
	})
	errs := c.update(len(req.Entries), func(p *access.Policy, i int) error {
		if in := req.Entries[i]; forUser(in) && named[userOf(in)] > 1 {
			return auth.Refuse(invalidRequest, "the request names the user twice")
		}
		return alterQuota(p, req.Entries[i], req.ValidateOnly)
	})
	for i, err := range errs {
		var out kmsg.AlterClientQuotasResponseEntry
		for _, e := range req.Entries[i].Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: e.Type, Name: e.Name})
		}
		out.ErrorCode, out.ErrorMessage = c.Explain(err)
		if err == nil && !req.ValidateOnly {
			c.Changed("changed a quota", "of", userOf(req.Entries[i]))
		}
		resp.Entries = append(resp.Entries, out)
	}
}

func forUser(in kmsg.AlterClientQuotasRequestEntry) bool {
	return len(in.Entity) == 1 && in.Entity[0].Type == userEntity
}

func userOf(in kmsg.AlterClientQuotasRequestEntry) string {
	if name := in.Entity[0].Name; name != nil {
		return *name
	}
	return access.Everybody
}

func alterQuota(p *access.Policy, in kmsg.AlterClientQuotasRequestEntry, dryRun bool) error {
	if !forUser(in) {
		return auth.Refuse(invalidRequest, "this server has quotas only for users, not for client ids or addresses")
	}
	q := p.Quotas[userOf(in)]
	rates := map[string]*float64{produceRate: &q.Produce, fetchRate: &q.Fetch}
	for _, op := range in.Ops {
		switch rate := rates[op.Key]; {
		case rate == nil:
			return auth.Refuse(invalidRequest, "quota %.100q, want %s or %s, each at most once", op.Key, produceRate, fetchRate)
		case op.Remove:
			*rate = 0
		case op.Value == 0 || op.Value != math.Trunc(op.Value):
			return auth.Refuse(invalidRequest, "%s must be a whole number above 0", op.Key)
		default:
			*rate = op.Value
		}
		delete(rates, op.Key)
	}
	err := q.Check(userOf(in))
	if err == nil && !dryRun {
		p.Quotas[userOf(in)] = q
	}
	return err
}
