package topicconfig_test

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

type settings = topicconfig.Settings

const policy, byTime, bySize = "cleanup.policy", "retention.ms", "retention.bytes"

// owner uses settings as its options.
type owner struct{}

func (owner) With(base, given settings) (settings, error) {
	for key, value := range given {
		if p := properties.OfTopics().Get(key); p == nil {
			return nil, fmt.Errorf("unknown setting %s", key)
		} else if want, ok := p.Check(value); !ok {
			return nil, fmt.Errorf("%s: want %s", key, want)
		}
	}
	return with(base, given), nil
}

func (owner) Format(o settings) settings                   { return maps.Clone(o) }
func (owner) Internal(defaults, given settings) settings   { return with(defaults, given) }
func (owner) KeepingAll(o settings) settings               { return with(o, settings{policy: ""}) }
func (owner) HasStore() bool                               { return false }
func (owner) CheckChange(string, settings, settings) error { return nil }
func (owner) Changed(map[string]*settings)                 {}
func (owner) IfUnused(string, func())                      {}

func with(base, given settings) settings {
	all := maps.Clone(base)
	maps.Copy(all, given)
	return all
}

var defaults = settings{policy: "delete", byTime: "1000", bySize: "-1"}

func load(t *testing.T, dir string, fixed map[string]settings) *topicconfig.Set[settings] {
	s := topicconfig.New(vfs.OS, dir, owner{}, defaults, fixed, topicconfig.Kafka{})
	require.NoError(t, s.Load())
	return s
}

func TestEachSourceOfSettingsOverridesTheOnesBelow(t *testing.T) {
	dir := t.TempDir()
	s := load(t, dir, nil)
	live := s.Live("orders")
	requireTimes := func(orders, other string) {
		t.Helper()
		require.Equal(t, []string{orders, other}, []string{(*live.Load())[byTime], s.Options("other")[byTime]})
	}
	requireTimes("1000", "1000")
	require.NoError(t, s.StoreBroker(topicfile.Broker{Cluster: settings{"log.retention.ms": "2000"}}, nil, false))
	requireTimes("2000", "2000")
	_, err := s.Store("orders", settings{byTime: "3000"})
	require.NoError(t, err)
	requireTimes("3000", "2000")
	require.NoError(t, s.Alter("orders", settings{byTime: "4000"}, nil))
	requireTimes("4000", "2000")

	s = load(t, dir, nil) // a change at run time is not stored
	live = s.Live("orders")
	requireTimes("3000", "2000")
	require.Equal(t, "5000", load(t, dir, map[string]settings{"orders": with(defaults, settings{byTime: "5000"})}).Options("orders")[byTime])
	_, err = s.Update("orders", nil, []string{byTime})
	require.NoError(t, err)
	requireTimes("2000", "2000")
}

func TestARefusedChangeHasNoEffect(t *testing.T) {
	dir, own := t.TempDir(), settings{byTime: "3000"}
	s := load(t, dir, nil)
	_, err := s.Store("orders", own)
	require.NoError(t, err)

	_, err = s.Update("orders", settings{bySize: "10", byTime: "soon"}, nil)
	require.ErrorContains(t, err, byTime)
	_, err = s.Update("orders", settings{bySize: "10"}, []string{bySize})
	require.ErrorContains(t, err, "set and unset")
	require.ErrorContains(t, s.Alter("orders", settings{bySize: "10"}, []string{"retention"}), "unknown setting")
	require.ErrorContains(t, s.StoreBroker(topicfile.Broker{Node: settings{"log.retention.bytes": "much"}}, nil, false), "log.retention.bytes")
	for _, s := range []*topicconfig.Set[settings]{s, load(t, dir, nil)} {
		require.Equal(t, own, s.Own("orders"))
		require.Equal(t, with(defaults, own), s.Options("orders"))
	}
}

func TestAStoredValueThatIsNotUnderstoodKeepsAllRecords(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, topicfile.Write(vfs.OS, dir, topicfile.Content{Topics: map[string]topicfile.Topic{
		"value": {Settings: settings{byTime: "two moons"}},
		"key":   {Settings: settings{"of.a.later.release": "1"}},
	}}))
	s := load(t, dir, nil)
	require.Empty(t, s.Options("value")[policy])
	require.Equal(t, defaults, s.Options("key"))
	require.Equal(t, "1", s.All("key")["of.a.later.release"])
}

func TestOptionsInCodeMayNotDeleteWhatAStoredSettingKeeps(t *testing.T) {
	dir := t.TempDir()
	_, err := load(t, dir, nil).Store("orders", settings{byTime: "3000"})
	require.NoError(t, err)
	startWith := func(limit string) error {
		return load(t, dir, map[string]settings{"orders": with(defaults, settings{byTime: limit})}).Conflicts([]string{"orders"})
	}
	require.ErrorContains(t, startWith("2999"), "retention.ms=3000")
	require.NoError(t, startWith("3000"))
	require.NoError(t, startWith("-1"))
}

func TestAStartThatOmitsASettingDeletesNoMoreThanEarlierOnes(t *testing.T) {
	for name, c := range map[string]struct{ earlier, given, want settings }{
		"a longer limit":            {settings{byTime: "5000"}, nil, settings{byTime: "5000"}},
		"no limit":                  {settings{byTime: "-1"}, nil, settings{byTime: "-1"}},
		"a shorter limit":           {settings{byTime: "10"}, nil, settings{}},
		"a limit that is given":     {settings{byTime: "5000"}, settings{byTime: "10"}, settings{}},
		"a policy without deletion": {settings{policy: "compact", byTime: "1000"}, nil, settings{policy: ""}},
		"only the new limit":        {settings{policy: "compact"}, settings{bySize: "10"}, settings{byTime: "-1"}},
	} {
		require.Equal(t, c.want, topicconfig.Omitted(c.earlier, with(defaults, c.given), c.given), name)
	}
}

func TestGroupsHoldATopicAndItsRetriesUntilTheyAreUnset(t *testing.T) {
	s := load(t, t.TempDir(), nil)
	change, err := s.Store("orders", settings{properties.RetentionGroups: "mail,audit"})
	require.NoError(t, err)
	require.True(t, change.Concerns("orders"))
	require.False(t, change.Concerns("other"))

	_, err = s.Store("orders", settings{byTime: "3000"})
	require.NoError(t, err)
	require.Equal(t, []string{"audit", "mail"}, s.Groups().Of("orders"))
	require.Equal(t, []string{"mail"}, s.Groups().Of("orders.mail.retry.12"))
	require.Empty(t, s.Groups().Of("orders.other.retry.1"))

	_, err = s.Update("orders", nil, []string{properties.RetentionGroups})
	require.NoError(t, err)
	require.False(t, s.Groups().Any())
}
