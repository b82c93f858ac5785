package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/topicfile"
)

// storedTopics are the settings in seglog.topics. They are guarded by topics.
type storedTopics struct {
	file  map[string]topicfile.Topic
	fixed map[string]Options // the caller's DirOptions.Topics, which win
}

// adoptSettings applies what the directory says about its topics, before any maintenance:
// first a broker's metadata, then the stored settings.
func (d *Dir) adoptSettings(given Options) (err error) {
	stored := &d.topics.stored
	stored.fixed = maps.Clone(d.opts.Topics)
	if err := d.adoptBrokerSettings(given); err != nil {
		return err
	}
	stored.file, err = topicfile.Read(d.opts.FS, d.path, d.metadata)
	if err != nil && d.opts.ReadOnly {
		d.findings = append(d.findings, err)
		return nil
	}
	for topic, t := range stored.file {
		if _, fixed := stored.fixed[topic]; !fixed {
			c := d.config(topic)
			o, kept := d.optionsWith(topic, t.Settings)
			c.base, c.kept = o, kept
			c.live.Store(&o)
		}
	}
	return err
}

// optionsWith puts a topic's own settings on top of the directory's defaults. It refuses
// nothing, since a newer seglog may have stored them. In doubt it removes no records.
func (d *Dir) optionsWith(topic string, own map[string]string) (o Options, kept map[string]string) {
	props := map[string]string{}
	if d.metadata != nil {
		props = topicDefaults(d.metadata.BrokerSettings())
	}
	maps.Copy(props, own)
	o, kept, safe := optionsOfBroker(d.opts.Log, props)
	if _, hasPolicy := own["cleanup.policy"]; !safe || !hasPolicy && d.opts.of(topic).CleanupPolicy == CleanupNone {
		o.CleanupPolicy = CleanupNone
	}
	return o, kept
}

// TopicSettings returns the settings that the directory stores for a topic, without
// defaults: those of StoreTopicSettings, or else those in a broker's metadata. The caller
// owns the map, which is never nil.
func (d *Dir) TopicSettings(topic string) map[string]string {
	d.topics.Lock()
	defer d.topics.Unlock()
	own := map[string]string{}
	maps.Copy(own, d.ownSettings(topic))
	return own
}

func (d *Dir) ownSettings(topic string) map[string]string {
	if _, fixed := d.topics.stored.fixed[topic]; fixed {
		return nil
	}
	if t, ok := d.topics.stored.file[topic]; ok {
		return t.Settings
	}
	if t := d.metadata.Topic(topic); t != nil {
		return t.Settings
	}
	return nil
}

// CheckTopicSettings returns the options that StoreTopicSettings would give a topic, or
// the reason why it would refuse. It changes nothing.
func (d *Dir) CheckTopicSettings(topic string, settings map[string]string) (Options, error) {
	d.topics.Lock()
	defer d.topics.Unlock()
	o, _, err := d.checkSettings(topic, settings)
	return o, err
}

func (d *Dir) checkSettings(topic string, settings map[string]string) (o Options, kept map[string]string, err error) {
	if o, fixed := d.topics.stored.fixed[topic]; fixed {
		if len(settings) > 0 {
			err = &OptionError{Field: "settings of " + topic, Value: "given", Want: "none: the program sets this topic in DirOptions.Topics"}
		}
		return o, nil, err
	}
	o, kept = d.optionsWith(topic, settings)
	before, checked := d.ownSettings(topic), maps.Clone(settings)
	for key, value := range kept { // what a newer Kafka has set may stay
		if old, ok := before[key]; ok && old == value {
			delete(checked, key)
		}
	}
	strict, err := OptionsFromProperties(d.opts.Log, checked)
	if err == nil {
		_, err = strict.resolve()
	}
	return o, kept, errors.Join(layout.CheckTopic(topic), err)
}

// StoreTopicSettings replaces a topic's own settings, under Kafka's names, and writes them
// to the directory. They apply at once, in place of any AlterTopic, and to every later
// OpenDir. DirOptions.Log fills in the rest. nil removes them.
//
// They replace the topic's settings in a broker's metadata until the broker changes those.
// A topic in DirOptions.Topics ignores stored settings and takes no new ones.
func (d *Dir) StoreTopicSettings(topic string, settings map[string]string) error {
	if err := d.storeSettings(topic, settings); err != nil {
		return fmt.Errorf("store settings of topic %.300s: %w", topic, err)
	}
	return nil
}

func (d *Dir) storeSettings(topic string, settings map[string]string) error {
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	d.topics.Lock()
	defer d.topics.Unlock()
	o, kept, err := d.checkSettings(topic, settings)
	if err := cmp.Or(d.mayAlter(), err); err != nil {
		return err
	}
	stored := &d.topics.stored
	next := map[string]topicfile.Topic{}
	maps.Copy(next, stored.file)
	delete(next, topic)
	if brokers := d.metadata.Topic(topic); len(settings) > 0 || brokers != nil {
		next[topic] = topicfile.Topic{Settings: maps.Clone(settings), Replaces: topicfile.Fingerprint(brokers)}
	}
	if _, has := next[topic]; has || len(next) != len(stored.file) {
		if err := topicfile.Write(d.opts.FS, d.path, next); err != nil {
			return err
		}
	}
	stored.file = next
	c := d.config(topic)
	c.base, c.given, c.kept = o, nil, kept
	d.apply(topic, c, o)
	if defaults := d.opts.of(topic); len(settings)+len(kept) == 0 && maps.Equal(o.properties(), defaults.properties()) {
		d.forgetUnused(topic)
	}
	return nil
}

// forgetUnused drops the entry of a topic without partitions, so that deleted topics leave
// nothing in memory. A new partition is listed before its log asks for the entry.
func (d *Dir) forgetUnused(topic string) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.mu.perTopic[topic] == 0 {
		d.topics.configs.Delete(topic)
	}
}
