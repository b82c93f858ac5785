// Package topicconfig decides which settings each topic of a log directory has. In increasing order
// of precedence, the settings come from the directory's defaults, Kafka's settings for its internal
// topics, a broker's metadata, the file seglog.topics, the program's options for the topic, and
// changes at run time.
package topicconfig

import (
	"cmp"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// Settings maps Kafka's config names to values in Kafka's format.
type Settings = map[string]string

// Owner is the log directory that contains the topics. O is the type that it uses for a log's
// options.
type Owner[O any] interface {
	// With returns base with the settings applied, or an error if the settings are invalid.
	With(base O, settings Settings) (O, error)
	// Format converts options back to settings. It is the inverse of With.
	Format(O) Settings
	// Internal returns the defaults with the settings that Kafka gives an internal topic.
	Internal(defaults O, settings Settings) O
	// KeepingAll returns options that neither delete nor compact.
	KeepingAll(O) O
	// CheckChange returns an error if a topic may not go from one valid set of options to another.
	CheckChange(topic string, before, now O) error
	// Changed is called after each change. Calls are never concurrent.
	Changed(topic string, before, now *O)
	// IfUnused calls the function `forget` if the topic has no partition. No partition can be created
	// during that call.
	IfUnused(topic string, forget func())
}

// Set holds the settings of all topics. Call AdoptBroker and Load first; after that, the Set is safe
// for concurrent use.
type Set[O any] struct {
	fs       vfs.FS
	dir      string
	owner    Owner[O]
	defaults O
	internal map[string]O // replaces defaults for Kafka's own topics
	fixed    map[string]O // the program's options for single topics
	adopted  map[string]O // from the broker's metadata
	metadata *brokermeta.Metadata

	mu      sync.Mutex // held during a change
	configs sync.Map   // topic -> *config[O], created on demand
	stored  map[string]topicfile.Topic
}

type config[O any] struct {
	live atomic.Pointer[O] // a published value never changes

	// Guarded by Set.mu.
	base  O
	given Settings // the settings passed to Alter, which override base
	kept  Settings // a broker's settings that O cannot hold
}

// New returns the Set of the log directory dir. It reads nothing.
func New[O any](fsys vfs.FS, dir string, owner Owner[O], defaults O, fixed map[string]O) *Set[O] {
	s := &Set[O]{fs: fsys, dir: dir, owner: owner, defaults: defaults, internal: map[string]O{}, fixed: fixed, adopted: map[string]O{}}
	for topic, settings := range brokermeta.InternalTopics() {
		s.internal[topic] = owner.Internal(defaults, settings)
	}
	return s
}

func (s *Set[O]) defaultsOf(topic string) O {
	if o, ok := s.internal[topic]; ok {
		return o
	}
	return s.defaults
}

// initial returns the options that a topic has before stored settings and run-time changes are
// applied.
func (s *Set[O]) initial(topic string) O {
	if o, ok := s.fixed[topic]; ok {
		return o
	}
	if o, ok := s.adopted[topic]; ok {
		return o
	}
	return s.defaultsOf(topic)
}

func (s *Set[O]) config(topic string) *config[O] {
	c, ok := s.configs.Load(topic)
	if !ok {
		now := s.initial(topic)
		fresh := &config[O]{base: now}
		fresh.live.Store(&now)
		c, _ = s.configs.LoadOrStore(topic, fresh)
	}
	return c.(*config[O])
}

// Live returns the pointer that all logs of a topic share, so that a change applies to all of those
// logs atomically.
func (s *Set[O]) Live(topic string) *atomic.Pointer[O] { return &s.config(topic).live }

// Options returns the current options of a topic. The topic need not exist.
func (s *Set[O]) Options(topic string) O {
	if c, ok := s.configs.Load(topic); ok {
		return *c.(*config[O]).live.Load()
	}
	return s.initial(topic)
}

// All returns every setting of a topic, including defaults and settings that have no effect.
func (s *Set[O]) All(topic string) Settings {
	s.mu.Lock()
	defer s.mu.Unlock()
	applied := s.owner.Format(s.Options(topic))
	if c, ok := s.configs.Load(topic); ok {
		c := c.(*config[O])
		if _, kept := c.kept[properties.Tiered]; kept { // a broker's tiers, which the options do not show
			delete(applied, properties.Tiered)
		}
		return merged(c.kept, c.given, applied)
	}
	return applied
}

// merged merges the layers into a new map. Later layers override earlier layers.
func merged(layers ...Settings) Settings {
	all := Settings{}
	for _, layer := range layers {
		maps.Copy(all, layer)
	}
	return all
}

// Alter changes settings in memory. The keys listed in `unset` revert to the directory's defaults.
func (s *Set[O]) Alter(topic string, set Settings, unset []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.config(topic)
	given, defaults, base := merged(c.given), s.owner.Format(s.defaultsOf(topic)), s.owner.Format(c.base)
	var errs []error
	for _, key := range unset {
		if _, both := set[key]; both {
			errs = append(errs, &fault.OptionError{Field: key, Value: "set and unset", Want: "one of the two"})
		}
		_, kept := c.kept[key]
		known := properties.OfTopics().Get(key) != nil
		switch value, ok := defaults[key]; {
		case !known && !kept:
			given[key] = "" // makes owner.With reject the key and suggest similar names
		case ok && base[key] != value:
			given[key] = value
		default:
			delete(given, key)
		}
	}
	maps.Copy(given, set)
	next, err := s.owner.With(c.base, given)
	if err == nil {
		err = cmp.Or(s.checkTiers(topic, set), s.owner.CheckChange(topic, *c.live.Load(), next))
	}
	if err := errors.Join(append(errs, err)...); err != nil {
		return err
	}
	c.given = given
	for _, key := range unset {
		delete(c.kept, key)
	}
	s.publish(topic, c, next)
	return nil
}

// Replace sets a topic's options in memory, and discards earlier run-time changes.
func (s *Set[O]) Replace(topic string, o O) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.config(topic)
	c.base, c.given = o, nil
	s.publish(topic, c, o)
}

func (s *Set[O]) publish(topic string, c *config[O], next O) {
	s.owner.Changed(topic, c.live.Swap(&next), &next)
}
