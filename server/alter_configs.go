package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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
	if kind != kmsg.ConfigResourceTypeTopic {
		return refuse(invalidRequest, "only the settings of topics can change while the server runs")
	}
	t, err := c.topicNamed(name)
	if err := cmp.Or(err, refuseInternal(name)); err != nil {
		return err
	}
	return c.topics.Configure(t, dryRun, edit)
}
