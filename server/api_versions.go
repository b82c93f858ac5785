package server

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) apiVersions(_ *kmsg.ApiVersionsRequest, resp *kmsg.ApiVersionsResponse) {
	for _, key := range slices.Sorted(maps.Keys(c.requests)) {
		resp.ApiKeys = append(resp.ApiKeys, c.versionsOf(key))
	}
	c.listFeatures(resp)
}

// unsupportedAPIVersions tells a newer client, in version 0, which version to ask with.
func (c *conn) unsupportedAPIVersions() kmsg.Response {
	return &kmsg.ApiVersionsResponse{
		ErrorCode: unsupportedVersion,
		ApiKeys:   []kmsg.ApiVersionsResponseApiKey{c.versionsOf(kmsg.ApiVersions)},
	}
}

func (c *conn) versionsOf(key kmsg.Key) kmsg.ApiVersionsResponseApiKey {
	r := c.requests[key]
	return kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: r.min, MaxVersion: r.max}
}
