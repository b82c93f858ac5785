package server

import (
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// listConfigResources lists what has settings. Version 0 asks only for client metrics.
func (c *conn) listConfigResources(req *kmsg.ListConfigResourcesRequest, resp *kmsg.ListConfigResourcesResponse) {
	if req.Version == 0 {
		return
	}
	names := map[kmsg.ConfigResourceType][]string{
		kmsg.ConfigResourceTypeTopic:         nil,
		kmsg.ConfigResourceTypeBroker:        {strconv.Itoa(int(c.nodeID))},
		kmsg.ConfigResourceTypeBrokerLogger:  nil,
		kmsg.ConfigResourceTypeClientMetrics: nil,
		kmsg.ConfigResourceTypeGroupConfig:   c.groupsWithSettings(),
	}
	for _, t := range c.topics.All() {
		names[kmsg.ConfigResourceTypeTopic] = append(names[kmsg.ConfigResourceTypeTopic], t.Name)
	}
	for _, kind := range req.ResourceTypes {
		if _, known := names[kmsg.ConfigResourceType(kind)]; !known {
			resp.ErrorCode = c.code(refuse(unsupportedVersion, "unknown resource type %d", kind))
			return
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(names)) {
		if len(req.ResourceTypes) > 0 && !slices.Contains(req.ResourceTypes, int8(kind)) {
			continue
		}
		for _, name := range names[kind] {
			resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
		}
	}
}
