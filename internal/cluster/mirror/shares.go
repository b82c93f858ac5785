package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/cluster/dirtopics"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/dynamic"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// This file moves share groups. They differ from other groups in two ways: they have start offsets instead of
// committed offsets, and their settings decide which records they get.

// shareStore reads and changes the share groups of a target.
type shareStore interface {
	DescribeGroup(ctx context.Context, group string) (offsetslog.GroupDescription, error)
	Progress(ctx context.Context, group string) ([]share.Progress, error)
	SetStarts(ctx context.Context, group string, starts []share.Start) error
	// Settings returns the settings that are set on the group itself. AddSettings sets either all of the
	// given settings or none.
	Settings(ctx context.Context, group string) (map[string]string, error)
	AddSettings(ctx context.Context, group string, settings map[string]string) error
	HasTopic(ctx context.Context, topic string) bool
}

// isRefusal reports whether err means that an operation on a share group is unsupported or not allowed, in
// the source or in the target. Such an error causes a warning, and does not fail the copy.
func isRefusal(err error) bool {
	return !isTransient(err) && (errors.As(err, new(offsetslog.Error)) || kafka.IsUnsupported(err))
}

// startsAsCommits adapts a shareStore to groupStore, by treating start offsets as committed offsets.
type startsAsCommits struct{ shareStore }

func (s startsAsCommits) Fetch(ctx context.Context, r offsetslog.FetchRequest) (all []offsetslog.Fetched, err error) {
	switch d, err := s.DescribeGroup(ctx, r.Group); {
	case errors.Is(err, offsetslog.ErrGroupNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case d.Type != offsetslog.ShareGroup:
		return nil, fmt.Errorf("%w: in the target, the name belongs to a %s group", offsetslog.ErrInvalidGroupID, d.Type)
	}
	progress, err := s.Progress(ctx, r.Group)
	for _, p := range progress {
		all = append(all, offsetslog.Fetched{TopicPartition: p.TopicPartition, Committed: offsetslog.Committed{Offset: p.Start}})
	}
	return all, err
}

func (s startsAsCommits) Commit(ctx context.Context, r offsetslog.CommitRequest) error {
	starts := make([]share.Start, len(r.Offsets))
	for i, o := range r.Offsets {
		starts[i] = share.Start{TopicPartition: o.TopicPartition, Offset: o.Offset}
	}
	return s.SetStarts(ctx, r.Group, starts)
}

// moveShareGroup moves the start offsets of a share group, and then its settings.
func (g *groupMover) moveShareGroup(ctx context.Context, group string, offsets []offsetslog.GroupOffset) error {
	store, err := g.sink.shares()
	if err == nil {
		err = g.moveOffsets(ctx, startsAsCommits{store}, group, offsets)
	}
	if isRefusal(err) && !errors.Is(err, offsetslog.ErrNonEmptyGroup) {
		g.c.warnf("the share group %q is not moved: %v", group, err)
		return nil
	} else if err != nil {
		return err
	}
	if err = g.moveSettings(ctx, store, group); isRefusal(err) {
		g.c.warnf("the share group %q is moved without its settings: %v", group, err)
		return nil
	}
	return err
}

// moveSettings adds the settings that the group lacks in the target.
func (g *groupMover) moveSettings(ctx context.Context, store shareStore, group string) error {
	settings, err := g.c.source.GroupSettings(ctx, group)
	if err != nil || len(settings) == 0 {
		return err
	}
	has, err := store.Settings(ctx, group)
	if err != nil {
		return err
	}
	missing := map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if value, set := has[key]; !set {
			missing[key] = settings[key]
		} else if row := properties.OfGroups().Get(key); value != settings[key] && (row == nil || row.Normal(value) != row.Normal(settings[key])) {
			g.c.warnf("the share group %q keeps %s=%s in the target; the source has %s", group, key, value, settings[key])
		}
	}
	if topic := cmp.Or(has[properties.DeadLetterTopic], settings[properties.DeadLetterTopic]); topic != "" &&
		!slices.ContainsFunc(g.c.topics, func(t Topic) bool { return t.Name == topic }) && !store.HasTopic(ctx, topic) {
		g.c.warnf("the share group %q lacks its dead-letter topic %s in the target: copy or create that topic", group, topic)
	}
	if len(missing) == 0 {
		return nil
	}
	// Try all settings together first, because some depend on each other. For example, a heartbeat interval
	// may be valid only together with the group's session timeout.
	if err := store.AddSettings(ctx, group, missing); !isBadSetting(err) {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		if err := store.AddSettings(ctx, group, map[string]string{key: missing[key]}); isBadSetting(err) {
			g.c.warnf("the share group %q loses %s=%s, which the target refuses: %v", group, key, missing[key], err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

var errBadSetting = errors.New("invalid setting")

func isBadSetting(err error) bool {
	return kafka.IsBadSetting(err) || errors.Is(err, errBadSetting) || errors.Is(err, dynamic.ErrFull)
}

// dirShares is the shareStore of a directory.
type dirShares struct {
	*share.Coordinator
	store    *offsetslog.Store
	topics   dirtopics.Topics
	settings *dynamic.Store
}

func (s *dirSink) shares() (_ shareStore, err error) {
	if _, err := s.groups(); err != nil {
		return nil, err
	}
	var partitions []offsetslog.TopicPartition
	for _, p := range s.dir.Partitions() {
		partitions = append(partitions, offsetslog.TopicPartition{Topic: p.Topic, Partition: p.Partition})
	}
	d := &s.shared
	d.topics = dirtopics.Of(partitions, s.dir.Incarnation)
	// A coordinator that is already open holds a pointer to d.topics. After the assignment above, it therefore
	// sees the topics that the copy has added since the coordinator was opened.
	if d.Coordinator != nil {
		return d, nil
	}
	d.settings, err = dynamic.Open(s.dir.Options().FS, s.dir.Path())
	if err != nil {
		return nil, err
	}
	d.store = s.store
	d.Coordinator, err = share.OpenToChange(s.dir, s.store, &d.topics)
	return d, err
}

func (d *dirShares) DescribeGroup(ctx context.Context, group string) (offsetslog.GroupDescription, error) {
	return d.store.DescribeGroup(ctx, group)
}

func (d *dirShares) HasTopic(_ context.Context, topic string) bool {
	_, partitions := d.topics.Lookup(topic)
	return partitions > 0
}

func (d *dirShares) Settings(_ context.Context, group string) (map[string]string, error) {
	return d.settings.State().Groups[group], nil
}

func (d *dirShares) AddSettings(_ context.Context, group string, settings map[string]string) error {
	for key, value := range settings {
		row := properties.OfGroups().Get(key)
		if row == nil {
			return fmt.Errorf("%w: a group has no such setting", errBadSetting)
		}
		if want, ok := row.Check(value); !ok {
			return fmt.Errorf("%w: want %s", errBadSetting, want)
		}
	}
	return d.settings.Update(false, func(state *dynamic.State) error {
		all := maps.Clone(settings)
		maps.Copy(all, state.Groups[group])
		state.Groups[group] = all
		return nil
	})
}
