// Package topicconfig decides which settings each topic of a log directory has. From the
// weakest to the strongest, they come from the directory's defaults, Kafka's settings for
// its internal topics, a broker's metadata, the file seglog.topics, the program's options for
// the topic, and changes at run time.
package topicconfig

import (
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

// Settings have Kafka's names and values.
type Settings = map[string]string

// Owner is the directory that has the topics. O is its type for the options of a log.
type Owner[O any] interface {
	// With returns base with the settings applied, or says what is wrong with them.
	With(base O, settings Settings) (O, error)
	// Format is the reverse of With.
	Format(O) Settings
	// Internal returns the defaults with the settings that Kafka gives an internal topic.
	Internal(defaults O, settings Settings) O
	// KeepingAll returns options that neither delete nor compact.
	KeepingAll(O) O
	// Changed is called after each change, one call at a time.
	Changed(topic string, before, now *O)
	// IfUnused calls forget if the topic has no partition, and lets none appear meanwhile.
	IfUnused(topic string, forget func())
}

// Set holds the settings of all topics. Call AdoptBroker and Load first; after them it is safe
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
	configs sync.Map   // of *config[O] by topic, made on demand
	stored  map[string]topicfile.Topic
}

type config[O any] struct {
	live atomic.Pointer[O] // a published value never changes

	// Guarded by Set.mu.
	base  O
	given Settings // by Alter, on top of base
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

// initial returns the options of a topic without stored settings and changes.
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

// Live returns the pointer that all logs of a topic share, so a change reaches them in one step.
func (s *Set[O]) Live(topic string) *atomic.Pointer[O] { return &s.config(topic).live }

// Options returns the current options of a topic, which need not exist.
func (s *Set[O]) Options(topic string) O {
	if c, ok := s.configs.Load(topic); ok {
		return *c.(*config[O]).live.Load()
	}
	return s.initial(topic)
}

// All returns every setting of a topic, with defaults and with those that have no effect.
func (s *Set[O]) All(topic string) Settings {
	s.mu.Lock()
	defer s.mu.Unlock()
	applied := s.owner.Format(s.Options(topic))
	if c, ok := s.configs.Load(topic); ok {
		return merged(c.(*config[O]).kept, c.(*config[O]).given, applied)
	}
	return applied
}

// merged returns a new map. Later layers win.
func merged(layers ...Settings) Settings {
	all := Settings{}
	for _, layer := range layers {
		maps.Copy(all, layer)
	}
	return all
}

// Alter changes settings in memory. The keys in unset go back to the directory's defaults.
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
			given[key] = "" // With refuses it, and suggests other names
		case ok && base[key] != value:
			given[key] = value
		default:
			delete(given, key)
		}
	}
	maps.Copy(given, set)
	next, err := s.owner.With(c.base, given)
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

// Replace gives a topic other options in memory, in place of earlier changes.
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
