package server

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/dynamic"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// This file has the settings of single groups. As in Kafka, a group need not exist to have settings, and
// they outlast the group.

// settingsOf returns a group's own settings. Those in a Kafka broker's metadata apply until a client changes
// any of them.
func (s *Server) settingsOf(state *dynamic.State, group string) map[string]string {
	if settings, changed := state.Groups[group]; changed {
		return settings
	}
	return s.inherited[group]
}

func (s *Server) groupsWithSettings() []string {
	state := s.dynamic.State()
	groups := slices.AppendSeq(slices.Collect(maps.Keys(state.Groups)), maps.Keys(s.inherited))
	slices.Sort(groups)
	return slices.DeleteFunc(slices.Compact(groups), func(group string) bool { return len(s.settingsOf(state, group)) == 0 })
}

// numberIn returns 0 for a setting that is not given.
func numberIn(settings map[string]string, key string) int64 {
	value, set := settings[key]
	if !set {
		return 0
	}
	n, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 32)
	return max(n, 0)
}

// shareSettingsIn returns what a group's settings give, with zeros for what they leave to the broker.
func shareSettingsIn(settings map[string]string) share.Settings {
	is := func(key, value string) bool { return strings.EqualFold(strings.TrimSpace(settings[key]), value) }
	lookback, given := properties.Lookback(settings[properties.ShareReset])
	if given {
		lookback = cmp.Or(lookback, share.Latest)
	}
	return share.Settings{
		Lookback: lookback, ReadUncommitted: !is(properties.ShareIsolation, "read_committed"), NoRenew: is(properties.ShareRenew, "false"),
		LockDuration:  millis(numberIn(settings, properties.ShareLockDuration)),
		DeliveryLimit: int(numberIn(settings, properties.ShareDeliveryLimit)), MaxLocks: int(numberIn(settings, properties.ShareMaxLocks)),
		SessionTimeout: millis(numberIn(settings, properties.ShareSession)), HeartbeatInterval: millis(numberIn(settings, properties.ShareHeartbeat)),
		DeadLetterTopic: strings.TrimSpace(settings[properties.DeadLetterTopic]), CopyRecords: is(properties.DeadLetterCopy, "true"),
	}
}

// shareSettings is share.Options.GroupSettings.
func (s *Server) shareSettings(group string) share.Settings {
	state := s.dynamic.State()
	set := shareSettingsIn(s.settingsOf(state, group))
	if shareVersion.levelIn(state) < 2 {
		set.DeadLetterTopic = ""
	}
	return set
}

// timesIn returns the times that a group's settings give, with 0 for those that they leave to the broker.
func timesIn(settings map[string]string) offsetslog.ConsumerTimes {
	of := func(key string) time.Duration { return millis(numberIn(settings, key)) }
	return offsetslog.ConsumerTimes{SessionTimeout: of(properties.GroupSession), HeartbeatInterval: of(properties.GroupHeartbeat)}
}

// groupTimes is offsetslog.Options.GroupTimes.
func (s *Server) groupTimes(group string) offsetslog.ConsumerTimes {
	return timesIn(s.settingsOf(s.dynamic.State(), group))
}

func checkGroupName(name string) error {
	if name == "" || !utf8.ValidString(name) {
		return refuse(invalidRequest, "the name of the group is empty, or is not UTF-8")
	}
	return nil
}

func (c *conn) alterGroup(a alteration, dryRun bool) error {
	if err := checkGroupName(a.name); err != nil {
		return err
	}
	err := c.dynamic.Update(dryRun, func(state *dynamic.State) error {
		before, settings := c.settingsOf(state, a.name), map[string]string{}
		maps.Copy(settings, before)
		if err := a.apply(properties.OfGroups(), settings, nil); err != nil {
			return err
		}
		if len(settings) == 0 && len(c.inherited[a.name]) == 0 {
			delete(state.Groups, a.name)
			return nil
		}
		if most := c.opts.Groups.MaxGroups; before == nil && len(state.Groups) >= most {
			return refuse(policyViolation, "the server is limited to the settings of %d groups (seglog.max.groups)", most)
		}
		state.Groups[a.name] = settings
		return c.checkGroupSettings(settings, before)
	})
	if errors.Is(err, dynamic.ErrFull) {
		return refuse(policyViolation, "%v", err)
	}
	if err == nil && !dryRun {
		c.log.Info("changed the settings of a group", "user", c.may.User(), "group", a.name, "settings", c.dynamic.State().Groups[a.name])
		c.warnOfDeadLetterTopic(a.name)
	}
	return err
}

// warnOfDeadLetterTopic logs a dead-letter topic that cannot be used. It is no error, because the topic may
// be created later.
func (s *Server) warnOfDeadLetterTopic(group string) {
	if topic := s.shareSettings(group).DeadLetterTopic; topic != "" {
		if err := s.shares.CheckDeadLetterTopic(topic); err != nil {
			condition.Notice.Warn(s.log, "a share group would give up records without dead letters", "group", group, "cause", err)
		}
	}
}

// checkGroupSettings accepts every setting that is unchanged, because a newer seglog may have stored it.
func (s *Server) checkGroupSettings(settings, before map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, row := settings[key], properties.OfGroups().Get(key)
		if old, ok := before[key]; ok && old == value {
			continue
		}
		if row == nil {
			return refuse(invalidConfig, "a group has no setting %.300q", key)
		}
		if want, ok := row.Check(value); !ok {
			return refuse(invalidConfig, "%s is %.100q, want %s", key, value, want)
		}
	}
	asked := timesIn(settings)
	if session := s.groups.Options().TimesWith(asked).SessionTimeout; asked.HeartbeatInterval >= session {
		return refuse(invalidConfig, "%s must be less than %s, %d", properties.GroupHeartbeat, properties.GroupSession, session.Milliseconds())
	}
	set := shareSettingsIn(settings)
	if session := set.Over(s.shares.Options().Defaults).SessionTimeout; set.HeartbeatInterval >= session {
		return refuse(invalidConfig, "%s must be less than %s, %d", properties.ShareHeartbeat, properties.ShareSession, session.Milliseconds())
	}
	return nil
}

// describeGroupSettings lists the values in effect.
func (c *conn) describeGroupSettings(broker brokerSettings, group string) (entries []configEntry) {
	own := c.settingsOf(c.dynamic.State(), group)
	times, set := c.groups.Options().TimesWith(timesIn(own)), c.shares.Settings(group)
	inEffect := map[string]int64{
		properties.GroupSession: times.SessionTimeout.Milliseconds(), properties.GroupHeartbeat: times.HeartbeatInterval.Milliseconds(),
		properties.ShareSession: set.SessionTimeout.Milliseconds(), properties.ShareHeartbeat: set.HeartbeatInterval.Milliseconds(),
		properties.ShareLockDuration: set.LockDuration.Milliseconds(), properties.ShareDeliveryLimit: int64(set.DeliveryLimit),
		properties.ShareMaxLocks: int64(set.MaxLocks),
	}
	for _, s := range properties.OfGroups().Rows {
		var synonyms []synonym
		value, isOwn := own[s.Name]
		if n, ofBroker := inEffect[s.Name]; ofBroker {
			value, synonyms = strconv.FormatInt(n, 10), broker.synonyms("group."+s.Name)
		} else if !isOwn {
			value = s.Default
		}
		if isOwn {
			synonyms = slices.Insert(synonyms, 0, synonym{Name: s.Name, Value: kmsg.StringPtr(s.Normal(value)), Source: kmsg.ConfigSourceGroupConfig})
		}
		entries = append(entries, newEntry(s.Name, s, value, synonyms))
	}
	slices.SortFunc(entries, byName)
	return entries
}
