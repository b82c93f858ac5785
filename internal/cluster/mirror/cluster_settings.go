package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// This file gives the target's topics the settings of the source, and reports where they differ.

const policyKey, maxBytesKey = "cleanup.policy", "max.message.bytes"

// targetSettings are the settings of a topic in the target, by name.
type targetSettings map[string]kafka.Setting

func (s *clusterSink) settings(ctx context.Context, topic string) (targetSettings, error) {
	all, err := s.client.Settings(ctx, topic)
	if errors.As(err, new(*kafka.MissingError)) {
		err = fmt.Errorf("%w: %v", errStale, err)
	}
	return byName(all[topic]), err
}

func byName(all []kafka.Setting) targetSettings {
	settings := targetSettings{}
	for _, setting := range all {
		settings[setting.Name] = setting
	}
	return settings
}

// maxBatch returns the size in bytes of the largest batch that the topic accepts.
func (t targetSettings) maxBatch() int {
	most := record.MaxBatchBytes
	for _, key := range []string{maxBytesKey, "segment.bytes"} {
		if n, err := strconv.Atoi(t[key].Value); err == nil && n > 0 {
			most = min(most, n)
		}
	}
	return most
}

// hasLimitOf reports whether max.message.bytes is set on the topic itself, and is at least the source's
// value.
func (t targetSettings) hasLimitOf(source map[string]string) bool {
	return t[maxBytesKey].Own && !isLower(t[maxBytesKey].Value, source[maxBytesKey])
}

// isLower reports whether the first limit is lower than the second. A negative value means no limit. The result
// is false if either value is not a number.
func isLower(limit, than string) bool {
	a, errA := strconv.ParseInt(strings.TrimSpace(limit), 10, 64)
	b, errB := strconv.ParseInt(strings.TrimSpace(than), 10, 64)
	return errA == nil && errB == nil && a >= 0 && (b < 0 && a < math.MaxInt64 || a < b)
}

// create creates a topic. It leaves out each setting that the cluster refuses, except the cleanup policy.
// Managed services refuse many settings.
func (s *clusterSink) create(ctx context.Context, name string, partitions int32, settings map[string]string) (kafka.Topic, error) {
	t, err := s.client.CreateTopic(ctx, name, partitions, -1, settings)
	if kafka.IsBadSetting(err) && s.client.CheckTopic(ctx, name, partitions, nil) == nil {
		accepted := map[string]string{}
		for _, key := range slices.Sorted(maps.Keys(settings)) {
			accepted[key] = settings[key]
			// Never leave out the cleanup policy: with another policy, the target would delete records that
			// the source keeps.
			if err := s.client.CheckTopic(ctx, name, partitions, accepted); kafka.IsBadSetting(err) && key != policyKey {
				s.c.warnf("the target's default replaces %s=%s: %v", key, settings[key], err)
				delete(accepted, key)
			} else if err != nil {
				return t, err
			}
		}
		t, err = s.client.CreateTopic(ctx, name, partitions, -1, accepted)
	}
	if kafka.IsExisting(err) { // another copy was faster, or a response was lost
		t, err = s.client.AwaitTopic(ctx, name), nil
	}
	if err == nil && len(t.Partitions) == 0 {
		err = fmt.Errorf("%w: it does not show the topic %s yet", errStale, name)
	}
	return t, err
}

// warnOfDifferences warns about each setting that makes the target delete, change or refuse records that the
// source keeps. Every run repeats this comparison, because users take a run without warnings to mean that it is
// safe to switch to the target.
func (s *clusterSink) warnOfDifferences(topic string, source map[string]string, target targetSettings) {
	if target["message.timestamp.type"].Value == "LogAppendTime" {
		s.c.warnf("the topic %s has message.timestamp.type=LogAppendTime in the target, so its records get new timestamps", topic)
	}
	warn := func(key, effect string) {
		s.c.warnf("the topic %s has %s=%s in the target, and %s in the source, so the target %s", topic, key, target[key].Value, source[key], effect)
	}
	const deletes = "deletes records that the source keeps"
	for action, limits := range map[string][]string{
		"delete":  {"retention.ms", "retention.bytes"},
		"compact": {"delete.retention.ms", "min.compaction.lag.ms"},
	} {
		if !strings.Contains(target[policyKey].Value, action) {
			continue
		}
		if policy, known := source[policyKey]; known && !strings.Contains(policy, action) {
			if action == "compact" || slices.ContainsFunc(limits, func(key string) bool { return isLower(target[key].Value, "-1") }) {
				warn(policyKey, deletes)
			}
			continue
		}
		for _, key := range limits {
			if isLower(target[key].Value, source[key]) {
				warn(key, deletes)
			}
		}
	}
	if isLower(target[maxBytesKey].Value, source[maxBytesKey]) {
		warn(maxBytesKey, "refuses records that the source accepts")
	}
}

// warnIfDeleted warns if the target has deleted copied records that the source still has.
func (s *clusterSink) warnIfDeleted(p *partition, pos *position, d destination) {
	if start := d.Offsets().Start; p.bounds.Start < pos.Next && start > pos.TargetStart && start > pos.translate(p.bounds.Start) {
		s.c.warnf("%s: the target has deleted copied records that the source still has", p)
	}
}

// maxRaises is how many times raiseLimit tries the same value for a topic. One attempt may not be enough,
// because the next session may ask a broker that still has the old value.
const maxRaises = 5

// raiseLimit raises max.message.bytes of a topic in the target, so that a batch of `size` bytes fits. It
// reports whether it has succeeded.
//
// A record can be too large even if the target has the source's limit. The source may have had a higher limit
// when it accepted the record, or may have compressed the record better. raiseLimit handles only that case. It
// never changes a limit that is lower than the source's, or that the topic inherits from the broker.
func (s *clusterSink) raiseLimit(ctx context.Context, p *partition, size int) bool {
	limit := strconv.Itoa(size + min(size/4, record.MaxBatchBytes-size))
	attempt := p.Topic + "=" + limit
	s.raises[attempt]++
	if !s.destinations[p.TopicPartition].raisable || s.positions[p.TopicPartition].Foreign >= 0 || s.raises[attempt] > maxRaises {
		return false
	}
	now, err := s.settings(ctx, p.Topic)
	if err != nil || isLower(now["segment.bytes"].Value, strconv.Itoa(size)) {
		return false
	}
	if isLower(now[maxBytesKey].Value, limit) && s.client.AlterTopic(ctx, p.Topic, map[string]string{maxBytesKey: limit}, nil) != nil {
		return false
	}
	s.c.warnf("the topic %s gets max.message.bytes=%s in the target, because the source has a record that needs it", p.Topic, limit)
	return true
}
