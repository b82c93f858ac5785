package handover

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
)

// replaced matches the server's settings that the directory's identity and the listeners replace.
var replaced = regexp.MustCompile(`^((broker|node|cluster)\.id|(advertised\.)?listeners|controller\.listener\.names|super\.users|authorizer\.class\.name|seglog\.users\.file|(listener|sasl|ssl|seglog\.ssl)\..*)$`)

// planProperties builds server.properties.
func (h *handover) planProperties(dir *seglog.Dir, p *plan) {
	given := maps.Clone(h.given)
	maps.DeleteFunc(given, func(key, value string) bool {
		return replaced.MatchString(key) || strings.TrimSpace(value) == "" && key != "log.cleanup.policy"
	})
	p.properties = h.forKafka("server.properties", properties.OfBrokers(), given)
	setDefault := func(key, value string) {
		if _, set := p.properties[key]; !set {
			p.properties[key] = value
		}
	}

	// These are for new topics.
	defaults, _ := properties.DefaultsIn(p.properties)
	for key, unknown := range map[string]string{policy: "delete", retentionTime: "-1", retentionBytes: "-1"} {
		if _, set := defaults[key]; !set {
			p.properties["log."+key] = cmp.Or(h.served.Defaults.Retention()[key], unknown)
		}
	}
	// Unless it was given a time, seglog keeps commits as long as their records. Kafka has no such rule.
	minutes := int64(math.MaxInt32)
	if d := h.served.offsetsRetention(); d > 0 {
		minutes = min(minutes, int64((d-1)/time.Minute)+1)
	}
	setDefault("offsets.retention.minutes", strconv.FormatInt(minutes, 10))

	for _, t := range p.cluster.Topics {
		switch count := strconv.Itoa(len(t.Partitions)); t.Name {
		case brokermeta.OffsetsTopic:
			p.properties["offsets.topic.num.partitions"] = count
		case brokermeta.TransactionsTopic:
			p.properties["transaction.state.log.num.partitions"] = count
		case brokermeta.ShareTopic:
			p.properties["share.coordinator.state.topic.num.partitions"] = count
		}
	}
	fitGroupSettings(p)
	maps.Copy(p.properties, p.network.properties)
	maps.Copy(p.properties, map[string]string{
		"process.roles": "broker,controller", "node.id": fmt.Sprint(p.cluster.NodeID), "log.dirs": filepath.ToSlash(dir.Path()),

		"offsets.topic.replication.factor":                 "1",
		"transaction.state.log.replication.factor":         "1",
		"transaction.state.log.min.isr":                    "1",
		"share.coordinator.state.topic.replication.factor": "1",
		"share.coordinator.state.topic.min.isr":            "1",
	})
}

// kafkaBounds has Kafka's default bounds for the settings of a group, which seglog does not have.
var kafkaBounds = map[string]properties.Range{
	properties.GroupSession: {Low: 45_000, High: 60_000}, properties.GroupHeartbeat: {Low: 5_000, High: 15_000},
	properties.ShareSession: {Low: 45_000, High: 60_000}, properties.ShareHeartbeat: {Low: 5_000, High: 15_000},
	properties.ShareLockDuration: {Low: 15_000, High: 60_000}, properties.ShareDeliveryLimit: {Low: 2, High: 10},
	properties.ShareMaxLocks: {Low: 100, High: 4_000},
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// fitHeartbeats writes down each heartbeat interval that seglog derives from a short session.
func fitHeartbeats(p *plan, session, heartbeat string) {
	fit := func(settings map[string]string, prefix string, inherited int64) (interval int64) {
		if limit := number(settings[prefix+session]) / 3; settings[prefix+heartbeat] == "" && settings[prefix+session] != "" && limit < inherited {
			settings[prefix+heartbeat] = strconv.FormatInt(max(limit, 1), 10)
		}
		return cmp.Or(number(settings[prefix+heartbeat]), inherited)
	}
	interval := fit(p.properties, "group.", kafkaBounds[heartbeat].Low)
	for _, settings := range p.cluster.Groups {
		fit(settings, "", interval)
	}
}

// fitGroupSettings widens Kafka's bounds until they include the settings of the broker and of all groups.
func fitGroupSettings(p *plan) {
	fitHeartbeats(p, properties.GroupSession, properties.GroupHeartbeat)
	fitHeartbeats(p, properties.ShareSession, properties.ShareHeartbeat)
	for key, bounds := range kafkaBounds {
		r := bounds
		include := func(value string) {
			if n := number(value); n > 0 {
				r = properties.Range{Low: min(r.Low, n), High: max(r.High, n)}
			}
		}
		include(p.properties["group."+key])
		for _, settings := range p.cluster.Groups {
			include(settings[key])
		}
		if kind, name, _ := strings.Cut(key, "."); r != bounds {
			p.properties["group."+kind+".min."+name], p.properties["group."+kind+".max."+name] = fmt.Sprint(r.Low), fmt.Sprint(r.High)
		}
	}
	const sessions, members = "group.share.max.share.sessions", "group.share.max.size"
	if n := number(p.properties[sessions]); n > 0 && n < cmp.Or(number(p.properties[members]), 200) { // Kafka refuses that
		p.properties[members] = p.properties[sessions]
	}
}

// escape writes a value for java.util.Properties, which reads ISO-8859-1.
func escape(value string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(value)) {
		switch {
		case unit == '\\':
			b.WriteString(`\\`)
		case unit == '\n':
			b.WriteString(`\n`)
		case unit < ' ' || unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}
