package server

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) incrementalAlterConfigs(req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse) {
	for _, in := range req.Resources {
		err := c.configure(in.ResourceType, in.ResourceName, req.ValidateOnly, func(settings map[string]string) error {
			current, seen := c.dir.TopicProperties(in.ResourceName), map[string]bool{}
			for _, change := range in.Configs {
				if seen[change.Name] {
					return refuse(invalidRequest, "the request changes %s twice", change.Name)
				}
				seen[change.Name] = true
				if err := applyChange(settings, current[change.Name], change); err != nil {
					return err
				}
			}
			return nil
		})
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		resp.Resources = append(resp.Resources, out)
	}
}

func applyChange(settings map[string]string, current string, change kmsg.IncrementalAlterConfigsRequestResourceConfig) error {
	switch {
	case change.Op == kmsg.IncrementalAlterConfigOpDelete:
		delete(settings, change.Name)
	case change.Value == nil || len(*change.Value) > math.MaxInt16:
		return refuse(invalidRequest, "%s needs a value of at most %d bytes", change.Name, math.MaxInt16)
	case change.Op == kmsg.IncrementalAlterConfigOpSet:
		settings[change.Name] = *change.Value
	case change.Op != kmsg.IncrementalAlterConfigOpAppend && change.Op != kmsg.IncrementalAlterConfigOpSubtract:
		return refuse(invalidRequest, "unknown operation %d on %s", change.Op, change.Name)
	case !isList(change.Name):
		return refuse(invalidConfig, "%s is not a list", change.Name)
	default:
		named := listItems(*change.Value)
		items := slices.DeleteFunc(listItems(current), func(item string) bool { return slices.Contains(named, item) })
		if change.Op == kmsg.IncrementalAlterConfigOpAppend {
			items = append(items, named...)
		}
		settings[change.Name] = strings.Join(items, ",")
	}
	return nil
}

func listItems(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// alterConfigs replaces all of a topic's own settings.
func (c *conn) alterConfigs(req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	for _, in := range req.Resources {
		err := c.configure(in.ResourceType, in.ResourceName, req.ValidateOnly, func(settings map[string]string) error {
			clear(settings)
			for _, s := range in.Configs {
				if s.Value != nil {
					settings[s.Name] = *s.Value
				}
			}
			return nil
		})
		out := kmsg.AlterConfigsResponseResource{ResourceType: in.ResourceType, ResourceName: in.ResourceName}
		out.ErrorCode, out.ErrorMessage = c.explain(err)
		resp.Resources = append(resp.Resources, out)
	}
}

func (c *conn) configure(kind kmsg.ConfigResourceType, name string, dryRun bool, edit func(map[string]string) error) error {
	if err := c.may.Settings(kind, name); err != nil {
		return err
	}
	if kind != kmsg.ConfigResourceTypeTopic {
		return refuse(invalidRequest, "only the settings of topics can change while the server runs")
	}
	t, err := c.topicNamed(name)
	if err := cmp.Or(err, refuseInternal(name)); err != nil {
		return err
	}
	return c.topics.Configure(t, dryRun, edit)
}
