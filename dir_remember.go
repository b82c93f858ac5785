package seglog

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/topicconfig"
	"github.com/seglog/seglog/internal/topicfile"
)

// This file applies the settings that a directory remembers to the options that a start omits.
// internal/topicconfig/remembered.go decides which of them apply.

// readRemembered returns the stored settings. It ignores a damaged file, which adoptSettings reports.
func (d *Dir) readRemembered() topicfile.Content {
	content, _ := topicfile.Read(d.opts.FS, d.path, nil)
	if content.Remembered.IsZero() {
		content.Remembered = topicfile.RememberedByServer(d.opts.FS, d.path)
		maps.DeleteFunc(content.Remembered.Defaults, func(key, value string) bool {
			s := properties.OfTopics().Get(key)
			return s == nil || value == s.Default // that file does not say whether a value was explicit
		})
	}
	return content
}

// recallTopics changes d.opts so that no omitted setting deletes more than before. It returns what to
// remember from now on. The partitions must be listed.
func (d *Dir) recallTopics(given DirOptions) topicfile.Remembered {
	stored := d.readRemembered()
	earlier, defaults := stored.Remembered, explicitSettings(given.Log, given.named)
	if d.isBrokers() { // there, a start that omits these deletes nothing
		maps.DeleteFunc(defaults, func(key, value string) bool {
			return key == "retention.ms" || key == "retention.bytes" || key == "cleanup.policy" && value == "delete"
		})
	}
	next := earlier
	next.Defaults, next.Topics = topicconfig.Updated(earlier.Defaults, defaults), map[string]map[string]string{}
	d.opts.Log = topicconfig.Keep(topicOwner{d}, d.opts.Log, d.omitted(d.opts.Log, earlier.Defaults, defaults))
	newDefault := len(topicconfig.Changed(earlier.Defaults, defaults)) > 0
	for topic, settings := range earlier.Topics {
		if len(settings) == 0 && newDefault { // as in Kafka, only a topic's own settings outrank a default
			continue
		}
		next.Topics[topic] = settings
		if _, fixed := given.Topics[topic]; !fixed {
			d.omitted(d.opts.Log, next.Topics[topic], nil, "topic", topic) // topicconfig applies them
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(given.Topics)) {
		if brokermeta.IsInternal(topic) {
			continue
		}
		before, listed := earlier.Topics[topic]
		if !listed && d.hasTopic(topic) {
			before = topicconfig.Updated(earlier.Defaults, stored.Topics[topic].Settings)
		}
		own := explicitSettings(given.Topics[topic], nil)
		next.Topics[topic] = topicconfig.Updated(before, own)
		o := d.opts.Topics[topic]
		d.opts.Topics[topic] = topicconfig.Keep(topicOwner{d}, o, d.omitted(o, before, own, "topic", topic))
	}
	return next
}

// omitted logs and returns the earlier values of the settings with which o would delete more.
func (d *Dir) omitted(o Options, earlier, given map[string]string, attrs ...any) map[string]string {
	kept := topicconfig.Omitted(earlier, properties.FormatTopic(&o), given)
	if len(kept) > 0 && !d.opts.ReadOnly {
		d.logger().Warn("keeping settings of an earlier start that this one omits; set them to change them", append(attrs, "settings", kept)...)
	}
	return kept
}

// explicitSettings returns the remembered settings that a program has set in o, whose defaults are not filled
// in. `named` has the settings that were given as properties. It is nil if o was filled in code, where a
// zero cannot be told from an omission: CleanupDelete then counts as explicit beside a limit.
func explicitSettings(o Options, named map[string]bool) map[string]string {
	hasTime := o.RetentionTime != 0 && !(o.retentionUnset && o.RetentionTime == defaultRetentionTime)
	set := map[string]bool{
		"cleanup.policy":          o.CleanupPolicy != CleanupDelete || named == nil && (hasTime || o.RetentionBytes > 0),
		"retention.ms":            hasTime,
		"retention.bytes":         o.RetentionBytes != 0,
		"delete.retention.ms":     o.DeleteRetention != 0,
		"min.compaction.lag.ms":   o.MinCompactionLag != 0,
		properties.Tiered:         o.Tiered || o.RemoteDeleteOnDisable,
		"local.retention.ms":      o.Tiered || o.LocalRetentionTime != 0,
		"local.retention.bytes":   o.Tiered || o.LocalRetentionBytes != 0,
		"remote.log.copy.disable": o.Tiered || o.RemoteCopyDisabled,
	}
	o = o.withDefaults()
	return topicconfig.Explicit(properties.FormatTopic(&o), func(key string) bool { return set[key] || named[key] })
}

// RememberedLimit is for code that deletes something from a Dir after a time, as package offsetslog deletes
// offsets. If `given` is not 0, the directory remembers it under the name, and it is the result. Otherwise
// the result is the remembered time if that is longer than `standard`, and else 0. A negative time means
// no limit.
func (d *Dir) RememberedLimit(name string, given, standard time.Duration) (time.Duration, error) {
	if err := d.begin(); err != nil {
		return 0, fmt.Errorf("remember %s: %w", name, err)
	}
	defer d.working.Done()
	ms, err := d.topics.Limit(name, toMillis(given))
	if err != nil {
		return 0, fmt.Errorf("remember %s: %w", name, err)
	}
	if earlier := fromMillis(ms); given == 0 && (earlier < 0 || earlier > standard) {
		return earlier, nil
	}
	return given, nil
}

func toMillis(t time.Duration) int64 {
	if t <= 0 {
		return int64(max(t, -1))
	}
	return max(t.Milliseconds(), 1)
}

func fromMillis(ms int64) time.Duration {
	if ms < 0 {
		return Forever
	}
	return time.Duration(min(ms, noTimeLimit.Milliseconds())) * time.Millisecond
}
