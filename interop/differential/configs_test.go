package differential_test

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var configScenarios = []scenario{{name: "configs", play: configs}}

const (
	topicConfig  = kmsg.ConfigResourceTypeTopic
	brokerConfig = kmsg.ConfigResourceTypeBroker
	groupConfig  = kmsg.ConfigResourceTypeGroupConfig

	// jitter is the topic setting whose default brokerConfigs changes while the other scenarios run.
	jitter = "segment.jitter.ms"
)

func configsOf(kind kmsg.ConfigResourceType, name string, keys ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}}}
}

// splitSetting gives a null value to a setting without "=".
func splitSetting(setting string) (key string, value *string) {
	if key, text, ok := strings.Cut(setting, "="); ok {
		return key, &text
	}
	return setting, nil
}

func replacement(kind kmsg.ConfigResourceType, name string, settings ...string) *kmsg.AlterConfigsRequest {
	r := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, setting := range settings {
		key, value := splitSetting(setting)
		r.Configs = append(r.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: key, Value: value})
	}
	return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{r}}
}

func change(kind kmsg.ConfigResourceType, name string, op kmsg.IncrementalAlterConfigOp, settings ...string) *kmsg.IncrementalAlterConfigsRequest {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, setting := range settings {
		key, value := splitSetting(setting)
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: op, Value: value})
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func configs(s *session) {
	const set = kmsg.IncrementalAlterConfigOpSet
	t := s.create("t", 1, "retention.ms=-1")
	describe := func(label string, req *kmsg.DescribeConfigsRequest) {
		req.IncludeSynonyms = s.coin()
		ask(s, label, req)
	}
	describe("a topic", configsOf(topicConfig, t.name))
	describe("some keys", configsOf(topicConfig, t.name, "retention.ms", "nope", "retention.ms"))
	describe("an unknown topic", configsOf(topicConfig, oneOf(s, s.missing().name, "", "a b")))
	describe("the broker", configsOf(brokerConfig, "1", "log.retention.hours", "log.retention.ms", "transaction.max.timeout.ms", "num.partitions"))
	describe("another broker", configsOf(brokerConfig, oneOf(s, "2", "x")))
	documented := configsOf(topicConfig, t.name, "retention.ms")
	documented.IncludeDocumentation = true
	ask(s, "documentation", documented)

	both := func(label string, dryRun bool, kind kmsg.ConfigResourceType, name string, settings ...string) {
		replace, incremental := replacement(kind, name, settings...), change(kind, name, set, settings...)
		replace.ValidateOnly, incremental.ValidateOnly = dryRun, dryRun
		ask(s, label, replace)
		ask(s, label, incremental)
	}
	both("a null value", false, topicConfig, t.name, "retention.ms")
	both("a key twice", false, topicConfig, t.name, "retention.ms=1", "retention.ms=2")
	both("a bad setting", false, topicConfig, t.name, oneOf(s, "nope=1", "retention.ms=", "retention.ms=-2", "cleanup.policy=x", "min.cleanable.dirty.ratio=2"))
	both("an unknown topic", false, topicConfig, oneOf(s, s.missing().name, ""), "retention.ms=1")
	both("a dry run", true, topicConfig, t.name, "retention.ms=5")
	both("an internal topic", true, topicConfig, "__consumer_offsets", "cleanup.policy=delete")
	both("the broker", true, brokerConfig, "1", "log.retention.ms=5")
	describe("nothing has changed", configsOf(topicConfig, t.name, "retention.ms"))

	values := []string{"retention.bytes= 5 ", "cleanup.policy=compact,delete", "min.cleanable.dirty.ratio=1e-1", "preallocate=TRUE", "compression.type=lz4"}
	for range 4 {
		switch s.IntN(4) {
		case 0:
			ask(s, "random", replacement(topicConfig, t.name, values[s.IntN(len(values)):]...))
		case 1:
			ask(s, "random", change(topicConfig, t.name, set, oneOf(s, values...)))
		case 2:
			ask(s, "random", change(topicConfig, t.name, kmsg.IncrementalAlterConfigOpDelete, oneOf(s, "retention.ms", "cleanup.policy=x", "nope")))
		case 3:
			op := oneOf(s, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract)
			ask(s, "random", change(topicConfig, t.name, op, oneOf(s, "cleanup.policy=compact", "cleanup.policy=delete", "retention.ms=1")))
		}
	}
	s.settle()
	describe("random", configsOf(topicConfig, t.name))

	ask(s, "a list with a space", change(topicConfig, t.name, set, "cleanup.policy=compact, delete"))
	ask(s, "a list with a space", change(topicConfig, t.name, kmsg.IncrementalAlterConfigOpSubtract, "cleanup.policy=delete"))
	s.settle()
	ask(s, "a list with a space", configsOf(topicConfig, t.name, "cleanup.policy"))
}
