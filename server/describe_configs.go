package server

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type configEntry = kmsg.DescribeConfigsResponseResourceConfig

func (c *conn) describeConfigs(req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	seen := map[string]bool{}
	for _, in := range req.Resources {
		key := in.ResourceType.String() + " " + in.ResourceName
		if seen[key] {
			continue
		}
		seen[key] = true
		out := kmsg.DescribeConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		entries, err := c.configsOf(in.ResourceType, in.ResourceName)
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		for _, e := range entries {
			if req.IncludeSynonyms {
				e.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: e.Name, Value: e.Value, Source: e.Source}}
			}
			if passes(in.ConfigNames, e.Name) {
				out.Configs = append(out.Configs, e)
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
}

func (c *conn) configsOf(kind kmsg.ConfigResourceType, name string) ([]configEntry, error) {
	if err := c.may.Settings(kind, name); err != nil {
		return nil, err
	}
	switch {
	case kind == kmsg.ConfigResourceTypeTopic:
		if _, err := c.topicNamed(name); err != nil {
			return nil, cmp.Or(checkTopicName(name), err)
		}
		return c.topicConfigs(name, c.dir.TopicSettings(name)), nil
	case kind != kmsg.ConfigResourceTypeBroker:
		return nil, refuse(invalidRequest, "only topics and the broker have settings")
	case name == "": // the dynamic defaults of the cluster
		return nil, nil
	case name != fmt.Sprint(c.nodeID):
		return nil, refuse(invalidRequest, "this is broker %d, not %q", c.nodeID, name)
	}
	return configEntries(c.brokerSettings(), func(e *configEntry) { e.Source, e.ReadOnly = kmsg.ConfigSourceStaticBrokerConfig, true }), nil
}

// topicConfigs lists all settings of a topic. MirrorMaker 2 copies those whose source is
// the topic, so that includes what a program set in DirOptions.Topics.
func (c *conn) topicConfigs(topic string, own map[string]string) []configEntry {
	all := map[string]string{"min.insync.replicas": "1", "unclean.leader.election.enable": "false", "preallocate": "false", "remote.storage.enable": "false"}
	defaults := maps.Clone(all)
	maps.Copy(defaults, c.dir.TopicProperties(""))
	maps.Copy(all, c.dir.TopicProperties(topic))
	maps.Copy(all, own)
	return configEntries(all, func(e *configEntry) {
		e.Source = kmsg.ConfigSourceDefaultConfig
		if _, set := own[e.Name]; set || *e.Value != defaults[e.Name] {
			e.Source = kmsg.ConfigSourceDynamicTopicConfig
		}
	})
}

func (c *conn) brokerSettings() map[string]string {
	settings := map[string]string{}
	for key, value := range map[string]any{
		"node.id": c.nodeID, "broker.id": c.nodeID, "log.dirs": c.dir.Path(),
		"listeners":            c.endpoint.Protocol() + "://" + c.socket.LocalAddr().String(),
		"advertised.listeners": c.endpoint.Protocol() + "://" + c.advertised.String(),
		"num.partitions":       c.opts.Partitions, "default.replication.factor": 1, "min.insync.replicas": 1,
		"auto.create.topics.enable": !c.opts.NoAutoCreate, "delete.topic.enable": !c.opts.NoDeleteTopics,
		"socket.request.max.bytes": c.opts.MaxRequestBytes, "fetch.max.bytes": c.opts.MaxFetchBytes,
		"connections.max.idle.ms":      c.opts.IdleTimeout.Milliseconds(),
		"offsets.topic.num.partitions": c.groups.Partitions(), "offsets.topic.replication.factor": 1,
		"group.initial.rebalance.delay.ms": max(0, c.opts.Groups.InitialRebalanceDelay.Milliseconds()),
	} {
		settings[key] = fmt.Sprint(value)
	}
	defaults := c.dir.TopicProperties("")
	for _, key := range []string{"retention.ms", "retention.bytes", "segment.bytes", "cleanup.policy", "index.interval.bytes", "message.timestamp.type"} {
		settings["log."+key] = defaults[key]
	}
	settings["log.roll.ms"] = defaults["segment.ms"]
	settings["message.max.bytes"] = defaults["max.message.bytes"]
	settings["compression.type"] = defaults["compression.type"]
	return settings
}

func configEntries(settings map[string]string, finish func(*configEntry)) []configEntry {
	entries := make([]configEntry, len(settings))
	for i, name := range slices.Sorted(maps.Keys(settings)) {
		value := settings[name]
		entries[i] = configEntry{Name: name, Value: &value, ConfigType: configType(name, value)}
		finish(&entries[i])
	}
	return entries
}

func configType(name, value string) kmsg.ConfigType {
	_, notWhole := strconv.ParseInt(value, 10, 64)
	switch {
	case isList(name):
		return kmsg.ConfigTypeList
	case strings.HasSuffix(name, ".ratio"):
		return kmsg.ConfigTypeDouble
	case value == "true" || value == "false":
		return kmsg.ConfigTypeBoolean
	case notWhole == nil:
		return kmsg.ConfigTypeLong
	}
	return kmsg.ConfigTypeString
}

func isList(name string) bool {
	return strings.HasSuffix(name, "cleanup.policy") || strings.HasSuffix(name, ".throttled.replicas")
}
