package topicconfig

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/topicfile"
)

// Groups says which groups hold each topic. It never changes.
type Groups struct {
	named   map[string][]string // by topic
	retries map[string][]string // by RetryPrefix
}

// RetryPrefix returns the name of a retry topic of a consumer.Queue, without its number.
func RetryPrefix(topic, group string) string { return topic + "." + group + ".retry." }

// GroupsIn finds the groups in the stored settings of all topics.
func GroupsIn(stored map[string]topicfile.Topic) *Groups {
	g := &Groups{named: map[string][]string{}, retries: map[string][]string{}}
	for topic, t := range stored {
		if brokermeta.IsInternal(topic) { // a coordinator must not wait for itself
			continue
		}
		for _, group := range properties.Items(t.Settings[properties.RetentionGroups]) {
			prefix := RetryPrefix(topic, group)
			g.named[topic] = append(g.named[topic], group)
			g.retries[prefix] = append(g.retries[prefix], group)
		}
	}
	return g
}

// Any reports whether any topic names a group.
func (g *Groups) Any() bool { return g != nil && len(g.named) > 0 }

// Of returns the sorted groups that hold a topic. A group that holds a topic also holds its retry topics for it.
func (g *Groups) Of(topic string) []string {
	if !g.Any() {
		return nil
	}
	names := slices.Concat(g.named[topic], g.retries[strings.TrimRight(topic, "0123456789")])
	slices.Sort(names)
	return slices.Compact(names)
}

// GroupChange has the groups before and after a change of the stored settings.
type GroupChange struct{ Before, After *Groups }

// Concerns reports whether other groups hold the topic now.
func (c GroupChange) Concerns(topic string) bool {
	return !slices.Equal(c.Before.Of(topic), c.After.Of(topic))
}

// withGroups returns a copy of settings that are to replace a topic's own. It adds the topic's groups, unless the
// settings have their key.
func (s *Set[O]) withGroups(topic string, settings Settings) Settings {
	return withoutEmptyGroups(merged(onlyGroups(s.stored[topic].Settings), settings))
}

// withoutEmptyGroups deletes an empty list of groups from the settings, and returns them.
func withoutEmptyGroups(settings Settings) Settings {
	if len(properties.Items(settings[properties.RetentionGroups])) == 0 {
		delete(settings, properties.RetentionGroups)
	}
	return settings
}

// Groups takes no lock.
func (s *Set[O]) Groups() *Groups { return s.groups.Load() }

// onlyGroups returns the part of the stored settings that applies whatever options the program gives the topic.
func onlyGroups(settings Settings) Settings {
	if names, ok := settings[properties.RetentionGroups]; ok {
		return Settings{properties.RetentionGroups: names}
	}
	return nil
}

// Log logs the change of a topic's groups. It is a warning if a hold ends.
func (c GroupChange) Log(logger *slog.Logger, topic string) {
	before, now := c.Before.Of(topic), c.After.Of(topic)
	log := logger.With("topic", topic)
	level := slog.LevelInfo
	if slices.ContainsFunc(before, func(group string) bool { return !slices.Contains(now, group) }) {
		level = slog.LevelWarn
	}
	condition.Notice.Log(log, level, "the groups that hold a topic have changed", "before", before, "now", now)
	for _, group := range now {
		switch {
		case slices.Contains(before, group):
		case properties.LooksLikePattern(group):
			condition.Notice.Warn(log, "a name in seglog.retention.groups is not a pattern; an absent group holds every record", "group", group)
		case properties.LooksLikeList(group):
			condition.Notice.Warn(log, "only commas separate the names in seglog.retention.groups; an absent group holds every record", "group", group)
		}
	}
}
