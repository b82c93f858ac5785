package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/record"
)

// Options returns the options of the Dir, with their defaults filled in. For the settings of
// a topic, use TopicOptions.
func (d *Dir) Options() DirOptions {
	o := d.opts
	o.Topics = maps.Clone(o.Topics)
	return o
}

// TopicOptions returns the settings for the logs of a topic. The topic need not exist.
func (d *Dir) TopicOptions(topic string) Options { return d.topics.Options(topic) }

// TopicProperties returns all settings of a topic with Kafka's names and values, as "kafka-configs
// --describe --all" does. It may omit a setting that only seglog has while that has its default.
// Settings that have no effect in seglog are included if they were set.
func (d *Dir) TopicProperties(topic string) map[string]string { return d.topics.All(topic) }

// AlterTopic is like [Dir.UpdateTopicSettings], but the change lasts only until Close, and it also works for a
// topic in DirOptions.Topics. A later start that omits a changed setting still deletes no more than this one: see
// DirOptions.TransientSettings. The keys in unset revert to their values in DirOptions.Log.
func (d *Dir) AlterTopic(topic string, set map[string]string, unset ...string) error {
	return d.changeTopic("alter", topic, func() error { return d.topics.Alter(topic, set, unset) })
}

func (d *Dir) changeTopic(verb, topic string, change func() error) error {
	if err := d.change(change); err != nil {
		return fmt.Errorf("%s topic %.300s: %w", verb, topic, err)
	}
	d.logger().Info("settings changed", "topic", topic)
	d.retainSoon(topic)
	return nil
}

// change runs a change of settings, which must work on a full disk too.
func (d *Dir) change(do func() error) error {
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	if d.opts.ReadOnly {
		return ErrReadOnly
	}
	d.reserve.Release()
	if err := do(); err != nil {
		return err
	}
	_ = d.roster.RecordSettingsFiles() // the change is made; maintenance and Close try again
	return nil
}

// SetTopicOptions calls AlterTopic with all the settings that o amounts to, so durations count in whole
// milliseconds. Start from the result of TopicOptions, because the fields that have no setting must not change.
// Events and Logger are ignored.
func (d *Dir) SetTopicOptions(topic string, o Options) error {
	return d.changeTopic("set options of", topic, func() error { return d.set(topic, o) })
}

func (d *Dir) set(topic string, o Options) error {
	now := d.TopicOptions(topic)
	o.FS, o.Events, o.Logger = nil, now.Events, now.Logger
	next, err := d.opts.ofLog(o.forTopic(topic))
	if err := errors.Join(err,
		stays("LeaderEpoch", now.LeaderEpoch, next.LeaderEpoch),
		stays("ManualEpochs", now.ManualEpochs, next.ManualEpochs),
		stays("Replicated", now.Replicated, next.Replicated),
		stays("RefuseCut", now.RefuseCut, next.RefuseCut),
		stays("CompactOnly", now.CompactOnly, next.CompactOnly),
		stays("TransactionMaxTimeout", now.TransactionMaxTimeout, next.TransactionMaxTimeout),
		stays("StartOffset", now.StartOffset, next.StartOffset),
		stays("MaxOpenSegments", now.MaxOpenSegments, next.MaxOpenSegments),
		stays("LookupBytes", now.LookupBytes, next.LookupBytes),
	); err != nil {
		return err
	}
	settings := properties.Between(&now, &next)
	if now.hasKafkaRetention() && next.hasKafkaRetention() { // it stays a default
		delete(settings, "retention.ms")
	}
	return d.topics.Alter(topic, settings, nil)
}

// stays refuses to change an option that is fixed when a log is opened.
func stays[T comparable](field string, is, want T) error {
	if is == want {
		return nil
	}
	return &OptionError{Field: field, Value: fmt.Sprint(want), Want: fmt.Sprintf("%v: it does not change while the directory is open", is)}
}

// TopicSettings returns the settings that the directory stores for a topic, without defaults. These
// are the settings from StoreTopicSettings and UpdateTopicSettings if there are any, and otherwise the
// settings in a broker's metadata. The caller owns the map, which is never nil.
func (d *Dir) TopicSettings(topic string) map[string]string { return d.topics.Own(topic) }

// CheckTopicSettings is a dry run of StoreTopicSettings. It returns the options that the topic would
// get, or the error that StoreTopicSettings would return.
func (d dirHooks) CheckTopicSettings(topic string, settings map[string]string) (Options, error) {
	return d.topics.Check(topic, settings)
}

// StoreTopicSettings is like [Dir.UpdateTopicSettings], but it unsets all keys that are not given, and ends the
// changes of AlterTopic. The topic's [Dir.RetentionGroups] stay unless the map has the key
// seglog.retention.groups. An empty value removes them.
func (d *Dir) StoreTopicSettings(topic string, settings map[string]string) error {
	return d.changeStored("store settings of", topic, func() (topicconfig.GroupChange, error) { return d.topics.Store(topic, settings) })
}

// UpdateTopicSettings configures a topic: it stores the settings in set in the directory, and removes those in unset.
// Each option of a topic has a setting, such as retention.ms for RetentionTime and seglog.key.index for KeyIndex.
// docs/reference/settings.md lists them. Settings that a topic lacks come from BrokerSettings and DirOptions.Log.
//
// The other settings stay, so a program can call it at each start without undoing what an operator has set. The topic
// need not exist. After an error nothing has changed. For the errors, see [OptionsFromProperties].
//
// The change applies from the next append and the next round of maintenance, and after every later OpenDir.
// index.interval.bytes, segment.index.bytes and seglog.ahead.bytes apply from the next segment.
// seglog.producer.id.expiration.ms applies when a partition is next opened.
//
// Stored settings override the topic's settings in a broker's metadata, until the broker changes those. For a topic
// in DirOptions.Topics, stored settings are ignored and new ones are refused, except for [Dir.RetentionGroups].
func (d *Dir) UpdateTopicSettings(topic string, set map[string]string, unset ...string) error {
	return d.changeStored("update settings of", topic, func() (topicconfig.GroupChange, error) { return d.topics.Update(topic, set, unset) })
}

func (d *Dir) changeStored(verb, topic string, change func() (topicconfig.GroupChange, error)) error {
	return d.changeTopic(verb, topic, func() error {
		groups, err := change()
		if groups.Concerns(topic) {
			d.awaitNewGroups(groups)
			groups.Log(d.groupLogger(), topic)
		}
		return err
	})
}

// isBrokers reports whether a Kafka broker has formatted or used the directory.
func (d *Dir) isBrokers() bool {
	if d.opts.MetadataDir != "" || d.brokerEpoch >= 0 || brokermeta.HadBroker(d.opts.FS, d.path) {
		return true
	}
	found, err := checkpoint.ReadMetaProperties(d.opts.FS, d.file(layout.MetaPropertiesName))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	return d.opts.Identity == nil || found != d.opts.Identity.properties()
}

// adoptSettings loads the topic settings stored in the directory. It must run before any maintenance.
// The argument `given` has the options before defaults were filled in.
func (d *Dir) adoptSettings(given DirOptions) error {
	remembered, conflicts := d.recallTopics(given)
	defaults, kafka := d.opts.Log, topicconfig.Kafka{Used: d.isBrokers()}
	if kafka.Used {
		// The broker's server.properties is not available, so assuming Kafka's default of seven days
		// would be a guess. Keep records for ever instead.
		defaults.RetentionTime = cmp.Or(given.Log.RetentionTime, noLimit)
		if err := d.readBroker(&kafka, given.Log); err != nil {
			return err
		}
	}
	if kafka.Unreadable {
		// Delete nothing, because the metadata may configure a longer retention for any topic.
		defaults.CleanupPolicy = CleanupNone
	}
	d.topics = topicconfig.New(d.opts.FS, d.path, topicOwner{d}, defaults, d.opts.Topics, kafka)
	isTool := d.opts.ReadOnly || d.opts.TransientSettings
	d.topics.Remember(remembered, isTool, d.opts.Served)
	err := d.topics.Load()
	if err == nil && !isTool {
		err = errors.Join(conflicts, d.topics.Conflicts(d.Topics()))
	}
	if err == nil {
		err = d.topics.Save()
	}
	if err == nil && !d.opts.ReadOnly {
		err = d.roster.RecordSettingsFiles()
	}
	d.warnOfUnknownRetention()
	if err != nil && d.opts.ReadOnly {
		d.findings = append(d.findings, err)
		return nil
	}
	if err == nil && d.opts.Remote.Store == nil && !d.opts.ReadOnly {
		d.warnOfTiersWithoutStore()
	}
	return err
}

// warnOfTiersWithoutStore names the topics whose stored settings ask for tiers. The settings stay, and
// apply again when the directory has its store.
func (d *Dir) warnOfTiersWithoutStore() {
	tiered := slices.DeleteFunc(d.Topics(), func(topic string) bool { return !d.topics.Options(topic).Tiered })
	if len(tiered) > 0 {
		condition.Notice.Warn(d.logger(), "these topics have remote.storage.enable=true, but there is no remote store, so their segments stay on disk",
			"topics", tiered)
	}
}

// readBroker fills in what a Kafka broker has left in the directory.
func (d *Dir) readBroker(kafka *topicconfig.Kafka, given Options) (err error) {
	kafka.HasRetention = given.RetentionTime != 0 || given.RetentionBytes != 0 || given.CleanupPolicy != CleanupDelete
	d.metadata, err = brokermeta.Read(d.opts.FS, cmp.Or(d.opts.MetadataDir, d.path))
	switch {
	case err == nil:
	case !errors.Is(err, brokermeta.ErrNone):
		d.findings = append(d.findings, err)
		kafka.Unreadable, kafka.HasRetention = true, false
	case d.opts.MetadataDir != "":
		return &OptionError{Field: "MetadataDir", Value: d.opts.MetadataDir, Want: "a directory that holds " + brokermeta.DirName}
	}
	kafka.Metadata = d.metadata
	for _, p := range d.all() {
		kafka.Partitions = append(kafka.Partitions, topicconfig.Partition{Topic: p.topic, Path: p.path, Compacted: d.checkpoints.FirstDirty(p.checkpointed) > 0})
	}
	return nil
}

func (d *Dir) warnOfUnknownRetention() {
	unknown := d.topics.UnknownRetention()
	if len(unknown) > 0 && !d.opts.ReadOnly {
		condition.Notice.Warn(d.logger(), "the broker's retention for these topics is unknown, so none is applied", "topics", unknown)
	}
	if f := d.opts.Events.UnknownRetention; f != nil && len(unknown) > 0 {
		f(unknown)
	}
}

// topicOwner implements topicconfig.Owner.
type topicOwner struct{ *Dir }

func (d topicOwner) With(base Options, settings map[string]string) (Options, error) {
	limit := strings.TrimSpace(settings[properties.MaxBytes])
	cannotTier := strings.Contains(settings["cleanup.policy"], "compact") || limit != "" && limit != "-1"
	if _, given := settings[properties.Tiered]; !given && cannotTier && d.opts.Log.Tiered {
		base.Tiered = false // DirOptions.Log.Tiered applies only to the topics that can have tiers
	}
	o, err := applyProperties(base, settings)
	if s := properties.LevelOf(o.Compression); err == nil && o.Compression != base.Compression && s != nil && settings[s.Name] == "" {
		o, err = OptionsFromProperties(o, map[string]string{s.Name: cmp.Or(d.opts.levels[o.Compression], s.Default)})
	}
	if err != nil {
		return o, err
	}
	return o.resolve()
}

func (topicOwner) Format(o Options) map[string]string { return properties.FormatTopic(&o) }

// Internal returns the options for one of Kafka's internal topics. It also clears MaxBytes, KeyIndex,
// Tiered and compression, which are meant only for the application's own topics.
func (d topicOwner) Internal(o Options, settings map[string]string) Options {
	o.MaxBytes, o.KeyIndex, o.Tiered = 0, false, false
	o.Compression, o.CompressionLevel = record.None, 0
	with, err := d.With(o, settings)
	if err != nil {
		return d.KeepingAll(o)
	}
	return with
}

func (d topicOwner) HasStore() bool { return d.opts.Remote.Store != nil }

func (topicOwner) KeepingAll(o Options) Options {
	o.CleanupPolicy, o.RemoteDeleteOnDisable = CleanupNone, false
	return o
}

// CheckChange applies Kafka's rules for turning tiered storage on and off. A topic without partitions
// is being created or deleted, so its earlier options do not count.
func (d topicOwner) CheckChange(topic string, before, now Options) error {
	switch was := before.Tiered && d.hasTopic(topic); {
	case now.Tiered && !was && d.opts.Remote.Store == nil:
		return properties.RefuseTiersWithoutStore()
	case was && !now.Tiered && !now.RemoteDeleteOnDisable:
		return properties.RefuseTiersOff()
	case now.MaxBytes > 0 && before.MaxBytes == 0 && brokermeta.IsInternal(topic): // its coordinator would stop at the limit
		return &OptionError{Field: properties.MaxBytes, Value: fmt.Sprint(now.MaxBytes), Want: "no limit for an internal topic"}
	case topic == erasure.JobsTopic && now.CleanupPolicy.Deletes() && !before.CleanupPolicy.Deletes() && d.hasTopic(topic):
		return &OptionError{Field: "cleanup.policy", Value: now.CleanupPolicy.String(), Want: "compact, because retention would delete jobs that wait"}
	}
	return nil
}

var errPolicyChanged = fmt.Errorf("%w: the topic is not compacted any more", ErrCompactionAborted)

func (d topicOwner) Changed(earlier map[string]*Options) {
	if !slices.ContainsFunc(slices.Collect(maps.Keys(earlier)), d.hasTopic) {
		return
	}
	for _, p := range d.all() {
		l, before := p.log.Load(), earlier[p.topic]
		if before == nil || l == nil || l.closed() {
			continue
		}
		now := d.TopicOptions(p.topic)
		if before.CleanupPolicy.Compacts() && !now.CleanupPolicy.Compacts() {
			l.abortCompaction(errPolicyChanged) // as LogManager.updateTopicConfig
		}
		d.maintenance.flushMayBeDue(now.FlushInterval)
		l.followKeys()
	}
}

// IfUnused calls forget if the topic has no partition. This is safe because a new partition is
// registered before its log asks for the topic's settings.
func (d topicOwner) IfUnused(topic string, forget func()) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.mu.perTopic[topic] == 0 {
		forget()
	}
}

// BrokerSettings are the broker settings that a directory stores, under Kafka's names. Kafka calls them
// dynamic. They override the program's options, and Node overrides Cluster.
//
// A Dir applies the defaults of topics among them, such as log.retention.ms. It stores the others for a
// server. docs/reference/settings.md lists the settings that can be stored.
type BrokerSettings struct {
	// Cluster has the settings for all brokers, as "kafka-configs --entity-default" sets them.
	Cluster map[string]string
	// Node has the settings for the broker that serves the directory, whatever its id.
	Node map[string]string
}

// BrokerSettings returns what StoreBrokerSettings has stored. The caller owns the maps, which are never
// nil.
func (d dirHooks) BrokerSettings() BrokerSettings {
	stored, own := d.topics.Broker(), BrokerSettings{map[string]string{}, map[string]string{}}
	maps.Copy(own.Cluster, stored.Cluster)
	maps.Copy(own.Node, stored.Node)
	return own
}

// CheckBrokerSettings is a dry run of StoreBrokerSettings.
func (d dirHooks) CheckBrokerSettings(s BrokerSettings) error { return d.storeBroker(s, true) }

// StoreBrokerSettings replaces the stored broker settings. They apply immediately, and again after every
// later OpenDir, to each topic that does not override them. They do not apply to the topics in
// DirOptions.Topics, or after SetTopicOptions.
//
// It refuses a setting that cannot change at run time, and a default that contradicts the settings of a
// topic. These errors match ErrOption, and nothing has changed after them.
func (d dirHooks) StoreBrokerSettings(s BrokerSettings) error {
	if err := d.change(func() error { return d.storeBroker(s, false) }); err != nil {
		return fmt.Errorf("store broker settings: %w", err)
	}
	d.logger().Info("broker settings changed", "cluster", s.Cluster, "node", s.Node)
	d.retainSoon(d.Topics()...)
	return nil
}

func (d *Dir) storeBroker(s BrokerSettings, dryRun bool) error {
	before := d.topics.Broker()
	if err := checkBrokerSettings(s.Cluster, before.Cluster); err != nil {
		return err
	}
	if err := checkBrokerSettings(s.Node, before.Node); err != nil {
		return err
	}
	return d.topics.StoreBroker(topicfile.Broker{Cluster: maps.Clone(s.Cluster), Node: maps.Clone(s.Node)}, d.Topics(), dryRun)
}

// checkBrokerSettings accepts every setting that is unchanged, because a newer seglog may have stored it.
func checkBrokerSettings(settings, before map[string]string) error {
	known := properties.OfRunningBrokers()
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, s := settings[key], known.Get(key)
		if old, ok := before[key]; ok && old == value {
			continue
		}
		if s == nil {
			return &UnknownPropertyError{Key: key, Near: known.Similar(key)}
		}
		want, ok := s.Check(value)
		switch {
		case !s.Changeable():
			want, ok = "its present value: this setting changes only with a restart", false
		case ok && s.Topic == "retention.ms" && s.Normal(value) == "0": // as in DirOptionsFromProperties
			want, ok = "-1, or 1 or more", false
		}
		if !ok {
			return &OptionError{Field: key, Value: fmt.Sprintf("%.100q", value), Want: want}
		}
	}
	return nil
}
