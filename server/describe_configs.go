package server

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxRepeats bounds the response to a request that names the same resources again and again.
const maxRepeats = 100

type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (c *conn) describeConfigs(req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	broker, seen, repeats := c.brokerSettings(), once[configResource]{}, 0
	for _, in := range req.Resources {
		resource := configResource{in.ResourceType, in.ResourceName}
		if seen.repeats(resource) {
			if repeats++; repeats > maxRepeats {
				continue
			}
		}
		out := kmsg.DescribeConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		entries, err := c.configsOf(broker, resource)
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		for _, e := range entries {
			if !req.IncludeSynonyms {
				e.ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				e.Documentation = nil
			}
			if len(in.ConfigNames) == 0 || slices.Contains(in.ConfigNames, e.Name) {
				out.Configs = append(out.Configs, e)
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
}

func (c *conn) configsOf(broker brokerSettings, r configResource) ([]configEntry, error) {
	if err := c.may.Settings(r.kind, r.name); err != nil {
		return nil, err
	}
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		if _, err := c.topicNamed(r.name); err != nil {
			return nil, cmp.Or(checkTopicName(r.name), err)
		}
		return broker.describeTopic(c.dir.TopicSettings(r.name), c.dir.TopicProperties(r.name)), nil
	case kmsg.ConfigResourceTypeBroker:
		if err := c.checkBrokerName(r.name); err != nil {
			return nil, err
		} else if r.name == "" {
			return broker.describeCluster(), nil
		}
		return broker.describeBroker(), nil
	case kmsg.ConfigResourceTypeGroupConfig:
		if err := checkGroupName(r.name); err != nil {
			return nil, err
		}
		return c.describeGroupSettings(broker, r.name), nil
	}
	return nil, errNoSettings
}

var errNoSettings = refuse(invalidRequest, "only topics, groups and the broker have settings")
