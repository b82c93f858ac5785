package topicconfig

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the rule that a start which omits a setting deletes nothing that earlier starts kept.
//
// A remembered limit applies if it keeps more than the default. A remembered cleanup.policy applies if the default would
// delete or compact where it did not, or if a program compacts that topic. remote.storage.enable applies, with the local
// limits and remote.log.copy.disable, if it was true and there is a store.
//
// A single log that was compacted and is opened with another policy logs a warning. If it is moved into a topic that is not
// compacted, each start warns, and the server's default retention time does not apply to it.

const byTime, bySize = "retention.ms", "retention.bytes"

var (
	// limits keep more records the larger they are. A negative limit keeps all.
	limits = []string{byTime, bySize, "delete.retention.ms", "min.compaction.lag.ms"}
	// tiering are the settings that a topic inherits together.
	tiering = []string{properties.Tiered, "local.retention.ms", "local.retention.bytes", "remote.log.copy.disable"}
	// remembered are all settings of topics that a directory remembers.
	remembered = slices.Concat([]string{policy}, limits, tiering)
)

// Explicit returns the remembered settings that a program has given. `all` has every setting of its
// options, and isSet reports whether the program has set one.
func Explicit(all Settings, isSet func(key string) bool) Settings {
	given := Settings{}
	for _, key := range remembered {
		if isSet(key) {
			given[key] = valueOf(all, key)
		}
	}
	return given
}

func valueOf(s Settings, key string) string {
	if value, ok := s[key]; ok {
		return value
	}
	return properties.OfTopics().Get(key).Default
}

// Changed returns the given settings that differ from the earlier ones.
func Changed(earlier, given Settings) Settings {
	anew := maps.Clone(given)
	maps.DeleteFunc(anew, func(key, value string) bool {
		old, ok := earlier[key]
		return ok && old == value
	})
	return anew
}

// Updated returns what to remember after a start with the given settings. A new limit is meant to apply,
// so it also ends an earlier policy that the start omits.
func Updated(earlier, given Settings) Settings {
	next := merged(earlier)
	if deletesByLimit(Changed(earlier, given)) {
		delete(next, policy)
	}
	return merged(next, given)
}

func deletesByLimit(s Settings) bool {
	return s[byTime] != "" && !isUnlimited(s[byTime]) || s[bySize] != "" && !isUnlimited(s[bySize])
}

func isUnlimited(limit string) bool { return strings.HasPrefix(limit, "-") }

// Omitted returns the settings to put on top of `now`, so that it deletes no more than the earlier
// settings did. It leaves the settings in `given` alone.
func Omitted(earlier, now, given Settings) Settings {
	kept, earlier := Settings{}, merged(earlier)
	omits := func(key string) bool { _, ok := given[key]; return !ok }
	gains := func(action string) bool {
		return omits(policy) && strings.Contains(valueOf(now, policy), action) && !strings.Contains(valueOf(earlier, policy), action)
	}
	switch {
	case gains("compact"), gains("delete") && deletesByLimit(given) && !deletesByLimit(Changed(earlier, given)):
		kept[policy] = valueOf(earlier, policy)
	case gains("delete") && !deletesByLimit(given): // the earlier policy could make appends without a key fail
		kept[policy] = ""
	case gains("delete"): // only the new limit applies
		earlier[byTime], earlier[bySize] = "-1", "-1"
	}
	for _, key := range limits {
		if was := valueOf(earlier, key); omits(key) && keepsMore(was, valueOf(now, key)) {
			kept[key] = was
		}
	}
	if properties.IsTiered(earlier) && !properties.IsTiered(now) && omits(properties.Tiered) {
		for _, key := range tiering {
			if value, ok := earlier[key]; ok && omits(key) {
				kept[key] = value
			}
		}
	}
	return kept
}

// Compacts reports whether the policy in s includes compaction.
func Compacts(s Settings) bool { return strings.Contains(s[policy], "compact") }

// OmittedCompaction returns the remembered default policy if `given` omits it, and the previous start has compacted by
// it. After a start without compaction the result is empty.
func OmittedCompaction(r topicfile.Remembered, given Settings) Settings {
	if _, ok := given[policy]; ok || !Compacts(r.Defaults) || !Compacts(r.Used.Defaults) {
		return nil
	}
	return Settings{policy: r.Defaults[policy]}
}

// stillCompacted returns the value of r.Compacted for this start. r.Used is that of the previous start. A
// topic that has been without compaction since is left out.
func (s *Set[O]) stillCompacted(r topicfile.Remembered, served bool) map[string]bool {
	topics := map[string]bool{}
	for topic, earlier := range r.Topics {
		compacted := r.Compacted[topic]
		if o, fixed := s.fixed[topic]; fixed {
			compacted = Compacts(s.owner.Format(o))
		} else if used, ok := r.Used.Topics[topic]; ok {
			// For the program itself, a change at run time ends with Close.
			compacted = Compacts(used) && (compacted || served)
		}
		if compacted && Compacts(earlier) {
			topics[topic] = true
		}
	}
	return topics
}

func keepsMore(limit, than string) bool {
	a, _ := strconv.ParseInt(limit, 10, 64)
	b, _ := strconv.ParseInt(than, 10, 64)
	return b >= 0 && (a < 0 || a > b)
}

// Untiered returns a copy of s without the settings of tiering.
func Untiered(s Settings) Settings {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(key, _ string) bool { return slices.Contains(tiering, key) })
	return s
}

// Keep returns o with the result of Omitted applied. It leaves out the local limits, and then all of tiering, if
// o cannot have them. Any other conflict is an error, with which Keep returns options for a tool; see conflict.go.
func Keep[O any](owner Owner[O], o O, kept Settings) (O, error) {
	next, c := keep(owner, o, kept)
	return next, c.err("which an earlier start has set and this one omits; or set both")
}

func keep[O any](owner Owner[O], o O, kept Settings) (O, *conflict) {
	if len(kept) == 0 {
		return o, nil
	}
	c := findConflict(owner, o, Untiered(kept))
	kept = c.avoided(kept)
	for _, settings := range []Settings{kept, merged(kept, withoutLocalLimits), Untiered(kept)} {
		if next, err := owner.With(o, settings); err == nil && (owner.HasStore() || !properties.IsTiered(settings)) {
			return next, c
		}
	}
	// The file has a value that this seglog cannot apply. The others still protect their records.
	for _, key := range slices.Sorted(maps.Keys(Untiered(kept))) {
		if next, err := owner.With(o, Settings{key: kept[key]}); err == nil {
			o = next
		}
	}
	return owner.KeepingAll(o), c
}

// Remember sets what the directory remembers. Call it before Load, and Save after it. With transient, the
// file keeps what it has. served says that the start is a server's.
func (s *Set[O]) Remember(next topicfile.Remembered, transient, served bool) {
	next.Compacted = s.stillCompacted(next, served)
	next.Used = s.used()
	s.remembered = next
	s.transient = transient
}

// inherit gives each topic that a program has configured earlier, but not now, the settings that keep its records.
// A compacted topic stays compacted.
func (b *baseline[O]) inherit() {
	b.inherited, b.conflicts = map[string]O{}, map[string]*conflict{}
	for topic, earlier := range b.remembered.Topics {
		if _, fixed := b.fixed[topic]; !fixed {
			kept := Omitted(earlier, b.owner.Format(b.defaults), nil)
			if b.remembered.Compacted[topic] && Compacts(earlier) {
				kept[policy] = earlier[policy]
			}
			b.inherited[topic], b.conflicts[topic] = keep(b.owner, b.defaults, kept)
		}
	}
}

// Save writes what the directory remembers, if that has changed. A full disk is no error, because an
// operator may start with a lower retention to get space.
func (s *Set[O]) Save() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.save()
}

func (s *Set[O]) save() error {
	if s.transient || s.remembered.Equal(s.saved) {
		return nil
	}
	if err := s.writeFile(s.stored, s.Broker()); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}

func (s *Set[O]) writeFile(topics map[string]topicfile.Topic, broker topicfile.Broker) error {
	c := topicfile.Content{Topics: topics, Broker: broker, Remembered: s.remembered}
	if s.transient {
		c.Remembered = s.saved
	}
	err := topicfile.Write(s.fs, s.dir, c)
	if err == nil {
		s.saved = c.Remembered
	}
	return err
}

// Limit remembers a limit that is not a topic's, in milliseconds, and returns it. If `given` is 0, it returns the
// remembered limit, or 0.
func (s *Set[O]) Limit(name string, given int64) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remembered = s.remembered.WithLimit(name, given)
	return s.remembered.Limits[name], s.save()
}

// IdleGroups returns topicfile.Remembered.IdleGroups. The caller must not change the map.
func (s *Set[O]) IdleGroups() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remembered.IdleGroups
}

// SetIdleGroups changes entries of IdleGroups, and saves them.
func (s *Set[O]) SetIdleGroups(changes map[string]int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remembered = s.remembered.WithIdleGroups(changes)
	return s.save()
}

// rememberChange notes a change that lasts only until Close, so that the next start deletes no more than this one.
func (s *Set[O]) rememberChange(topic string, next O) error {
	all := func(o O) Settings { return Explicit(s.owner.Format(o), func(string) bool { return true }) }
	earlier := s.remembered
	if !maps.Equal(all(next), all(s.Options(topic))) {
		s.remembered = earlier.WithTopic(topic, all(next))
	}
	s.remembered.Used = earlier.Used.WithTopic(topic, s.describe(next))
	err := s.save()
	if err != nil {
		s.remembered = earlier
	}
	return err
}

// forgetIfUnused drops what is remembered of a topic without partitions. It is called when the settings of
// a new or deleted topic are stored.
func (s *Set[O]) forgetIfUnused(topic string) error {
	_, known := s.remembered.Topics[topic]
	if _, fixed := s.fixed[topic]; fixed || !known {
		return nil
	}
	unused := false
	s.owner.IfUnused(topic, func() {
		unused, s.remembered = true, s.remembered.WithTopic(topic, nil)
		next := *s.base.Load()
		next.inherited = maps.Clone(next.inherited)
		delete(next.inherited, topic)
		s.base.Store(&next)
	})
	if !unused {
		return nil
	}
	s.saved = s.saved.WithTopic(topic, nil) // a tool that deletes the topic removes the entry too
	if err := s.writeFile(s.stored, s.Broker()); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}
