package server

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server/internal/dynamic"
)

// This file has the settings of single groups. As in Kafka, a group need not exist to have settings, and
// they outlast the group.

// timesIn returns the times that a group's settings give, with 0 for those that they leave to the broker.
func timesIn(settings map[string]string) offsetslog.ConsumerTimes {
	of := func(key string) time.Duration {
		n, _ := strconv.ParseInt(strings.TrimSpace(settings[key]), 10, 32)
		return millis(max(n, 0))
	}
	return offsetslog.ConsumerTimes{SessionTimeout: of(properties.GroupSession), HeartbeatInterval: of(properties.GroupHeartbeat)}
}

// groupTimes is offsetslog.Options.GroupTimes.
func (s *Server) groupTimes(group string) offsetslog.ConsumerTimes {
	if settings := s.dynamic.State().Groups[group]; settings != nil {
		return timesIn(settings)
	}
	return offsetslog.ConsumerTimes{}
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
		before, settings := state.Groups[a.name], map[string]string{}
		maps.Copy(settings, before)
		if err := a.apply(properties.OfGroups(), settings, nil); err != nil {
			return err
		}
		if len(settings) == 0 {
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
	}
	return err
}

// checkGroupSettings accepts every setting that is unchanged, because a newer seglog may have stored it.
func (s *Server) checkGroupSettings(settings, before map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, row := settings[key], properties.OfGroups().Get(key)
		if old, ok := before[key]; ok && old == value {
			continue
		}
		if row == nil {
			return refuse(invalidConfig, "a group has only the settings %s and %s, not %.300q", properties.GroupSession, properties.GroupHeartbeat, key)
		}
		if want, ok := row.Check(value); !ok {
			return refuse(invalidConfig, "%s is %.100q, want %s", key, value, want)
		}
	}
	asked := timesIn(settings)
	if session := s.groups.Options().TimesWith(asked).SessionTimeout; asked.HeartbeatInterval >= session {
		return refuse(invalidConfig, "%s must be less than %s, %d", properties.GroupHeartbeat, properties.GroupSession, session.Milliseconds())
	}
	return nil
}

// describeGroupSettings lists the values in effect.
func (c *conn) describeGroupSettings(broker brokerSettings, group string) (entries []configEntry) {
	own := c.dynamic.State().Groups[group]
	times := c.groups.Options().TimesWith(timesIn(own))
	inEffect := map[string]time.Duration{properties.GroupSession: times.SessionTimeout, properties.GroupHeartbeat: times.HeartbeatInterval}
	for _, s := range properties.OfGroups().Rows {
		value, synonyms := strconv.FormatInt(inEffect[s.Name].Milliseconds(), 10), broker.synonyms("group."+s.Name)
		if _, set := own[s.Name]; set {
			synonyms = slices.Insert(synonyms, 0, synonym{Name: s.Name, Value: &value, Source: kmsg.ConfigSourceGroupConfig})
		}
		entries = append(entries, newEntry(s.Name, s, value, synonyms))
	}
	return entries
}
