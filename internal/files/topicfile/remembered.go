package topicfile

import (
	"maps"

	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/vfs"
)

// OffsetsRetention is a name in Remembered.Limits.
const OffsetsRetention = "offsets.retention.ms"

// Remembered has the last explicit value of each setting that decides what is deleted, as a program or
// the flags of a server gave it. Its maps never change: the methods return copies.
type Remembered struct {
	// Defaults and Topics have Kafka's names for the settings of topics.
	Defaults map[string]string            `json:"defaults,omitempty"`
	Topics   map[string]map[string]string `json:"topics,omitempty"`
	// Compacted has the topics of Topics that every start has compacted since a program asked for that.
	Compacted map[string]bool `json:"compacted,omitempty"`
	// Limits are other times, in milliseconds. -1 means no limit.
	Limits map[string]int64 `json:"limits,omitempty"`
	// IdleGroups has the groups whose consumers have skipped commits of unchanged offsets. The value is -1 while they
	// run. If their process ends first, it becomes the time of the next start, in milliseconds since 1970. The
	// empty name stands for all groups.
	IdleGroups map[string]int64 `json:"idle_groups,omitempty"`
	// Used is for tools.
	Used Used `json:"used,omitzero"`
}

// IsZero reports whether nothing is remembered.
func (r Remembered) IsZero() bool {
	return !r.HasExplicit() && r.Used.IsZero() && len(r.IdleGroups) == 0
}

// HasExplicit reports whether a start has given a value that later starts must keep.
func (r Remembered) HasExplicit() bool { return len(r.Defaults)+len(r.Topics)+len(r.Limits) > 0 }

// Equal reports whether both have the same content.
func (r Remembered) Equal(other Remembered) bool {
	return maps.Equal(r.Defaults, other.Defaults) && maps.Equal(r.Limits, other.Limits) && maps.Equal(r.IdleGroups, other.IdleGroups) &&
		maps.EqualFunc(r.Topics, other.Topics, maps.Equal) && maps.Equal(r.Compacted, other.Compacted) && r.Used.Equal(other.Used)
}

// WithTopic returns r with the settings of a topic. A nil map removes them.
func (r Remembered) WithTopic(topic string, settings map[string]string) Remembered {
	r.Topics = with(r.Topics, topic, settings)
	if settings == nil {
		delete(r.Topics, topic)
	}
	return r
}

// WithCompacted returns r with a topic added to Compacted.
func (r Remembered) WithCompacted(topic string) Remembered {
	r.Compacted = with(r.Compacted, topic, true)
	return r
}

// WithLimit returns r with a limit, unless that is 0.
func (r Remembered) WithLimit(name string, ms int64) Remembered {
	if ms != 0 {
		r.Limits = with(r.Limits, name, ms)
	}
	return r
}

// WithIdleGroups returns r with changed entries of IdleGroups. The value 0 removes an entry.
func (r Remembered) WithIdleGroups(changes map[string]int64) Remembered {
	next := map[string]int64{}
	maps.Copy(next, r.IdleGroups)
	maps.Copy(next, changes)
	maps.DeleteFunc(next, func(_ string, value int64) bool { return value == 0 })
	r.IdleGroups = next
	return r
}

func with[V any](m map[string]V, key string, value V) map[string]V {
	next := make(map[string]V, len(m)+1)
	maps.Copy(next, m)
	next[key] = value
	return next
}

// RememberedByServer returns the defaults in seglog.server, which is all that releases up to 0.3.0 have
// remembered.
func RememberedByServer(fsys vfs.FS, dir string) Remembered {
	d := serverfile.ReadDefaults(fsys, dir)
	return Remembered{Defaults: d.Retention()}.WithLimit(OffsetsRetention, d.OffsetsMillis)
}
