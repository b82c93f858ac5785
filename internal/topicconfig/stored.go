package topicconfig

import (
	"cmp"
	"errors"
	"maps"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/topicfile"
)

// Load applies the settings in seglog.topics.
func (s *Set[O]) Load() (err error) {
	s.stored, err = topicfile.Read(s.fs, s.dir, s.metadata)
	for topic, t := range s.stored {
		if _, fixed := s.fixed[topic]; !fixed {
			c := s.config(topic)
			o, kept := s.optionsWith(topic, t.Settings)
			c.base, c.kept = o, kept
			c.live.Store(&o)
		}
	}
	return err
}

// optionsWith applies a topic's own settings on top of the directory's defaults. It never rejects a
// setting, because a newer seglog may have stored it. If it is unsure which records may be removed,
// it returns options that keep all records.
func (s *Set[O]) optionsWith(topic string, own Settings) (o O, kept Settings) {
	o, kept, safe := s.lenient(topic, merged(s.brokerDefaults(), brokermeta.InternalTopics()[topic], own))
	if _, hasPolicy := own[policy]; !safe || !hasPolicy && s.owner.Format(s.initial(topic))[policy] == "" {
		o = s.owner.KeepingAll(o)
	}
	return o, kept
}

// Own returns a copy of the settings that the directory stores for a topic.
func (s *Set[O]) Own(topic string) Settings {
	s.mu.Lock()
	defer s.mu.Unlock()
	return merged(s.own(topic))
}

func (s *Set[O]) own(topic string) Settings {
	if _, fixed := s.fixed[topic]; fixed {
		return nil
	}
	if t, ok := s.stored[topic]; ok {
		return t.Settings
	}
	if t := s.metadata.Topic(topic); t != nil {
		return t.Settings
	}
	return nil
}

// Check returns the options that Store would give a topic, or the error that Store would return.
func (s *Set[O]) Check(topic string, settings Settings) (O, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, _, err := s.check(topic, settings)
	return o, err
}

func (s *Set[O]) check(topic string, settings Settings) (o O, kept Settings, err error) {
	if o, fixed := s.fixed[topic]; fixed {
		if len(settings) > 0 {
			err = &fault.OptionError{Field: "settings of " + topic, Value: "given", Want: "none: the program sets this topic in DirOptions.Topics"}
		}
		return o, nil, err
	}
	o, kept = s.optionsWith(topic, settings)
	before, checked := s.own(topic), maps.Clone(settings)
	for key, value := range kept { // accept unchanged settings that a newer Kafka has set
		if old, ok := before[key]; ok && old == value {
			delete(checked, key)
		}
	}
	_, err = s.owner.With(s.defaultsOf(topic), checked)
	if err == nil {
		err = cmp.Or(s.checkTiers(topic, checked), s.owner.CheckChange(topic, s.Options(topic), o))
	}
	return o, kept, errors.Join(layout.CheckTopic(topic), err)
}

// Store replaces a topic's own settings, on disk and in memory.
func (s *Set[O]) Store(topic string, settings Settings) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	o, kept, err := s.check(topic, settings)
	if err == nil {
		err = s.write(topic, settings)
	}
	if err != nil {
		return err
	}
	c := s.config(topic)
	c.base, c.given, c.kept = o, nil, kept
	s.publish(topic, c, o)
	if len(settings)+len(kept) == 0 && maps.Equal(s.owner.Format(o), s.owner.Format(s.initial(topic))) {
		s.owner.IfUnused(topic, func() { s.configs.Delete(topic) }) // a deleted topic leaves nothing in memory
	}
	return nil
}

func (s *Set[O]) write(topic string, settings Settings) error {
	brokers := s.metadata.Topic(topic)
	needed := len(settings) > 0 || brokers != nil
	if _, listed := s.stored[topic]; !listed && !needed {
		return nil
	}
	next := map[string]topicfile.Topic{}
	maps.Copy(next, s.stored)
	delete(next, topic)
	if needed {
		next[topic] = topicfile.Topic{Settings: maps.Clone(settings), Replaces: topicfile.Fingerprint(brokers)}
	}
	if err := topicfile.Write(s.fs, s.dir, next); err != nil {
		return err
	}
	s.stored = next
	return nil
}
