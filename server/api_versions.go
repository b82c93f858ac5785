package server

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) apiVersions(req *kmsg.ApiVersionsRequest, resp *kmsg.ApiVersionsResponse) {
	for _, key := range slices.Sorted(maps.Keys(c.requests)) {
		resp.ApiKeys = append(resp.ApiKeys, c.versionsOf(key))
	}
	// Clients that see this use the second transaction protocol (KIP-890).
	const feature = "transaction.version"
	resp.FinalizedFeaturesEpoch = 1
	resp.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: feature, MinVersionLevel: 2, MaxVersionLevel: 2}}
	if req.Version >= 4 { // older clients cannot decode a lowest level of 0 (KAFKA-17492)
		resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: feature, MaxVersion: 2}}
	}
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
