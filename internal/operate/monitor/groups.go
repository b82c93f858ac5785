package monitor

import (
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
)

// This file reports what groups hold, and the advisory problems, which fail no probe.

var (
	groupHeld = describe("seglog_group_held_bytes", "Size of the segments of a topic that a group of seglog.retention.groups holds.", "group", "topic")
	warned    = describe("seglog_health_warning", "1 if /healthz?verbose has a warning of this cause.", "cause")
)

// WarningPrefix begins the lines of /healthz?verbose that are no reason for a 503.
const WarningPrefix = "warning: "

// warnings returns the first advisory problems of each cause.
func warnings(dir *seglog.Dir) (all []seglog.HealthProblem) {
	listed := map[string]int{}
	for _, p := range dir.HealthWarnings() {
		if listed[p.Cause] < maxReasons {
			listed[p.Cause]++
			all = append(all, p)
		}
	}
	return all
}

func collectWarnings(out scrape, all []seglog.HealthProblem) {
	for _, cause := range condition.Advisories {
		out.gauge(warned, oneIf(slices.ContainsFunc(all, func(p seglog.HealthProblem) bool { return p.Cause == string(cause) })), string(cause))
	}
}

func (s *Subject) collectHolds(out scrape) {
	type series struct{ group, topic string }
	sums := map[series]int64{}
	for _, h := range s.dir.GroupHolds() {
		sums[series{h.Group, h.Topic}] += h.Bytes
	}
	for of, sum := range sums {
		out.gauge(groupHeld, float64(sum), of.group, of.topic)
	}
}
