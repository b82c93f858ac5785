package server

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/files/dynamic"
)

// feature is one of Kafka's features (KIP-584). It has its highest level until a client lowers it.
type feature struct {
	name            string
	lowest, highest int16
}

var (
	// At level 0, the server refuses the consumer protocol (KIP-848).
	groupVersion = feature{"group.version", 0, 1}
	// At level 2, clients use the second transaction protocol (KIP-890). The server always serves both.
	transactionVersion = feature{"transaction.version", 0, 2}
	// At level 0, the server refuses share groups (KIP-932). Below level 2, they write no dead letters (KIP-1191).
	shareVersion = feature{"share.version", 0, 2}
	// The server has no metadata log. Level 25 is 4.0-IV3: the first release with the first two features.
	metadataVersion = feature{"metadata.version", 25, 25}

	features = []feature{
		groupVersion, metadataVersion, shareVersion, transactionVersion,
		// These are always off, so a client can only confirm level 0.
		{name: "eligible.leader.replicas.version"}, {name: "kraft.version"}, {name: "streams.version"},
	}
)

func (f feature) levelIn(state *dynamic.State) int16 {
	if level, set := state.Features[f.name]; set {
		return min(max(level, f.lowest), f.highest) // a newer seglog may have stored it
	}
	return f.highest
}

// listFeatures fills in the features of ApiVersions.
func (c *conn) listFeatures(resp *kmsg.ApiVersionsResponse) {
	state := c.dynamic.State()
	resp.FinalizedFeaturesEpoch = 1 + state.FeatureChanges
	for _, f := range features {
		if level := f.levelIn(state); level > 0 {
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: f.name, MinVersionLevel: level, MaxVersionLevel: level})
		}
		if f.highest > 0 && (f.lowest > 0 || resp.Version >= 4) { // older clients cannot decode a lowest level of 0 (KAFKA-17492)
			resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: f.name, MinVersion: f.lowest, MaxVersion: f.highest})
		}
	}
}

// checkConsumerProtocol returns an error while group.version is 0.
func (s *Server) checkConsumerProtocol() error {
	if groupVersion.levelIn(s.dynamic.State()) == 0 {
		return refuse(unsupportedVersion, "the consumer protocol is turned off: the feature group.version is 0")
	}
	return nil
}

// checkShareGroups returns an error while share.version is 0.
func (s *Server) checkShareGroups() error {
	if shareVersion.levelIn(s.dynamic.State()) == 0 {
		return refuse(unsupportedVersion, "share groups are turned off: the feature share.version is 0")
	}
	return nil
}

// The values of UpgradeType.
const upgrade, safeDowngrade, unsafeDowngrade = 1, 2, 3

// updateFeatures changes all features of the request, or none.
func (c *conn) updateFeatures(req *kmsg.UpdateFeaturesRequest, resp *kmsg.UpdateFeaturesResponse) {
	err := c.may.Cluster()
	if err == nil {
		err = c.dynamic.Update(req.ValidateOnly, func(state *dynamic.State) error { return changeFeatures(req, state) })
	}
	resp.ErrorCode, resp.ErrorMessage = c.explain(err)
	if err == nil && !req.ValidateOnly {
		c.log.Info("changed the features", "user", c.may.User(), "levels", c.dynamic.State().Features)
	}
	if resp.ErrorCode == 0 {
		for _, in := range req.FeatureUpdates {
			resp.Results = append(resp.Results, kmsg.UpdateFeaturesResponseResult{Feature: in.Feature})
		}
	}
}

func changeFeatures(req *kmsg.UpdateFeaturesRequest, state *dynamic.State) error {
	levels := map[string]int16{}
	for _, in := range req.FeatureUpdates {
		i := slices.IndexFunc(features, func(f feature) bool { return f.name == in.Feature })
		if i < 0 {
			return refuse(invalidUpdateVersion, "unknown feature %.100q", in.Feature)
		}
		f, level, kind := features[i], in.MaxVersionLevel, in.UpgradeType
		if req.Version == 0 {
			if kind = upgrade; in.AllowDowngrade {
				kind = safeDowngrade
			}
		}
		switch now := f.levelIn(state); {
		case kind < upgrade || kind > unsafeDowngrade:
			return refuse(invalidUpdateVersion, "unknown upgrade type %d for %s", kind, f.name)
		case level < f.lowest || level > f.highest:
			return refuse(invalidUpdateVersion, "%s cannot have level %d: this server supports %d to %d", f.name, level, f.lowest, f.highest)
		case level < now && kind == upgrade:
			return refuse(invalidUpdateVersion, "%s has level %d, so level %d needs a downgrade", f.name, now, level)
		case level > now && kind != upgrade:
			return refuse(invalidUpdateVersion, "%s has level %d, so level %d needs an upgrade", f.name, now, level)
		case level != now:
			levels[f.name] = level
		}
	}
	if len(levels) > 0 {
		maps.Copy(state.Features, levels)
		state.FeatureChanges++
	}
	return nil
}
