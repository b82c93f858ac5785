package topics

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/layout"
)

// This file keeps an alter from deleting records by a limit or a policy that the user has not named.

const timeKey, bytesKey = "retention.ms", "retention.bytes"

// deletionKeys are the settings that decide which records are deleted.
var deletionKeys = []string{policyKey, timeKey, bytesKey}

// cleanup has the values of a topic's settings.
type cleanup map[string]string

func (v cleanup) has(policy string) bool {
	return strings.Contains(strings.ToLower(v[policyKey]), policy)
}

// limit returns the value of a retention limit, and false if it deletes nothing.
func (v cleanup) limit(key string) (int64, bool) {
	n, err := strconv.ParseInt(v[key], 10, 64)
	return n, err == nil && n >= 0 && v.has("delete")
}

// unnamedChanges returns the keys by which `after` deletes more than `before`, except for those in set.
func unnamedChanges(before, after cleanup, set map[string]string) (keys []string) {
	if _, named := set[policyKey]; !named && after.has("compact") && !before.has("compact") {
		keys = append(keys, policyKey)
	}
	for _, key := range []string{timeKey, bytesKey} {
		_, named := set[key]
		was, limited := before.limit(key)
		if is, limits := after.limit(key); limits && !named && (!limited || is < was) {
			keys = append(keys, key)
		}
	}
	return keys
}

// checkUnnamedLimits refuses a change after which a value that the command does not name would delete records at once.
// It warns if that value will delete records later.
func (c *change) checkUnnamedLimits(ctx context.Context, client *kafka.Client, t kafka.Topic, set map[string]string) error {
	_, setsPolicy := set[policyKey]
	unset := slices.DeleteFunc(slices.Clone(c.unset), func(key string) bool { return !slices.Contains(deletionKeys, key) })
	if !setsPolicy && len(unset) == 0 || c.Forces(logdir.Target{Dir: layout.Dir{Topic: c.name}}) {
		return nil
	}
	force := "--force " + c.name + ", if you are sure"
	unknown := func(cause error) error {
		return c.Refuse(c.app, fmt.Sprintf("cannot tell whether the change would delete records of %s: %v", c.name, cause), force)
	}
	before, after, err := c.beforeAndAfter(ctx, client, t, set, unset)
	if err != nil {
		return unknown(err)
	}
	for _, key := range unnamedChanges(before, after, set) {
		setting := key + "=" + after[key]
		switch deletes, err := c.deletesNow(ctx, client, t, after, key); {
		case err != nil:
			return unknown(err)
		case !deletes:
			c.app.Warnf("%s will delete records of %s from now on", setting, c.name)
		case key == policyKey:
			return c.Refuse(c.app, fmt.Sprintf("the default %s would leave only the last record of each key of %s", setting, c.name), force)
		default:
			keep := "the same command with --set " + key + "=-1"
			if slices.Contains(unset, key) {
				keep += " in place of --unset " + key
			}
			return c.Refuse(c.app, fmt.Sprintf("the change would delete records of %s by %s, which the command does not name", c.name, setting),
				keep+", which keeps them; or "+force)
		}
	}
	return nil
}

// beforeAndAfter returns the settings of a topic as they are, and as they would be after the change.
func (c *change) beforeAndAfter(ctx context.Context, client *kafka.Client, t kafka.Topic, set map[string]string, unset []string) (before, after cleanup, err error) {
	all, err := client.Settings(ctx, c.name)
	if err != nil {
		return nil, nil, err
	}
	before = cleanup{}
	var inherited []string
	for _, s := range all[c.name] {
		before[s.Name] = s.Value
		if s.Own && slices.Contains(unset, s.Name) {
			inherited = append(inherited, s.Name)
		}
	}
	after = maps.Clone(before)
	maps.Copy(after, set)
	if len(inherited) == 0 {
		return before, after, nil
	}
	led := slices.IndexFunc(t.Partitions, func(p *kafka.Partition) bool { return p.Leader >= 0 })
	if led < 0 {
		return nil, nil, errors.New("no partition has a leader")
	}
	ofBroker, err := client.BrokerSettings(ctx, t.Partitions[led].Leader)
	defaults, _ := properties.DefaultsIn(ofBroker)
	for _, key := range inherited {
		after[key] = cmp.Or(defaults[key], properties.OfTopics().Get(key).Default)
	}
	return before, after, err
}

// deletesNow reports whether the topic has records that the setting `key` does not keep.
func (c *change) deletesNow(ctx context.Context, client *kafka.Client, t kafka.Topic, after cleanup, key string) (bool, error) {
	if err := client.Refresh(ctx, t.Partitions); err != nil {
		return false, err
	}
	limit, _ := after.limit(key)
	var figures map[*kafka.Partition]*kafka.Figures
	if key == bytesKey {
		var err error
		if figures, err = client.Figures(ctx, t.Partitions); err != nil {
			return false, err
		}
	}
	for _, p := range t.Partitions {
		switch at := p.Offsets(); {
		case p.Err != nil:
			return false, fmt.Errorf("%s: %w", p, p.Err)
		case at.Start == at.End:
		case key == timeKey:
			first, found, err := p.OffsetForTime(ctx, 0)
			if err != nil || !found || first.Timestamp < c.app.Now().UnixMilli()-limit {
				return true, err
			}
		case key == policyKey, figures[p].Size < 0, figures[p].Size > limit:
			return true, nil
		}
	}
	return false, nil
}
