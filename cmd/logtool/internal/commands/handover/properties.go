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
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/properties"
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
			p.properties["log."+key] = cmp.Or(h.served.Defaults.Topics[key], unknown)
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
		}
	}
	fitGroupTimes(p)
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

// fitGroupTimes widens Kafka's bounds for the times of the consumer protocol, which seglog does not have. It
// also writes down a heartbeat interval that seglog derives from a short session.
func fitGroupTimes(p *plan) {
	const session, heartbeat = properties.GroupSession, properties.GroupHeartbeat
	number := func(text string) int64 {
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	kafkas := map[string]properties.Range{session: {Low: 45_000, High: 60_000}, heartbeat: {Low: 5_000, High: 15_000}}
	needed := maps.Clone(kafkas)
	fit := func(settings map[string]string, prefix string, inherited int64) (interval int64) {
		if limit := number(settings[prefix+session]) / 3; settings[prefix+heartbeat] == "" && settings[prefix+session] != "" && limit < inherited {
			settings[prefix+heartbeat] = strconv.FormatInt(max(limit, 1), 10)
		}
		for key, r := range needed {
			if n := number(settings[prefix+key]); n > 0 {
				needed[key] = properties.Range{Low: min(r.Low, n), High: max(r.High, n)}
			}
		}
		return cmp.Or(number(settings[prefix+heartbeat]), inherited)
	}
	interval := fit(p.properties, "group.", kafkas[heartbeat].Low)
	for _, settings := range p.cluster.Groups {
		fit(settings, "", interval)
	}
	for key, r := range needed {
		if name := strings.TrimPrefix(key, "consumer."); r != kafkas[key] {
			p.properties["group.consumer.min."+name], p.properties["group.consumer.max."+name] = fmt.Sprint(r.Low), fmt.Sprint(r.High)
		}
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
