package offsets

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
)

// This file finds what the groups of seglog.retention.groups hold, from the files of a directory.

// Holds has the offsets of the groups that hold some logs. A group without an entry holds everything.
type Holds struct {
	app     *app.App
	offsets map[heldBy]int64
}

type heldBy struct{ path, group string }

// ReadHolds reads offsets only if one of the topics names a group.
func ReadHolds(ctx context.Context, a *app.App, logs []logdir.Target) Holds {
	byHome := map[string][]logdir.Target{}
	for _, t := range logs {
		if len(t.RetentionGroups()) > 0 {
			byHome[t.Home.Path] = append(byHome[t.Home.Path], t)
		}
	}
	h := Holds{a, map[heldBy]int64{}}
	for home, held := range byHome {
		if err := h.read(ctx, home, held); err != nil {
			a.Verbosef("cannot read the offsets of the groups that hold topics: %v", err)
		}
	}
	return h
}

func (h Holds) read(ctx context.Context, home string, logs []logdir.Target) error {
	rewinds, err := rewound.Ledger{FS: h.app.FS, Dir: home}.Pending()
	if err != nil {
		return err
	}
	d, err := OpenReadOnly(ctx, h.app, home)
	if err != nil {
		return err
	}
	for _, t := range logs {
		for _, group := range t.RetentionGroups() {
			offset, coordinator := d.heldOffset(ctx, group, offsetslog.TopicPartition{Topic: t.Topic, Partition: t.Partition})
			for _, r := range rewinds {
				if r.Log == t.Name() && r.Concerns(coordinator) {
					offset = min(offset, r.End)
				}
			}
			h.offsets[heldBy{t.Path, group}] = offset
		}
	}
	return d.CloseLogs()
}

// heldOffset returns the offset of a group, or -1 if it is in doubt, and the name of its coordinator in rewinds.
func (d *Dir) heldOffset(ctx context.Context, group string, tp offsetslog.TopicPartition) (offset int64, coordinator string) {
	var fetched []offsetslog.Fetched
	var err error
	if d.isShare(ctx, group) {
		coordinator = share.Topic
		fetched, err = d.fetchShare(ctx, group)
		err = cmp.Or(err, d.unreadShares)
	} else {
		coordinator = fmt.Sprintf("%s-%d", offsetslog.Topic, offsetslog.PartitionFor(group, d.count))
		fetched, err = d.Fetch(ctx, offsetslog.FetchRequest{Group: group, Partitions: []offsetslog.TopicPartition{tp}})
	}
	i := slices.IndexFunc(fetched, func(f offsetslog.Fetched) bool { return f.TopicPartition == tp })
	if st := d.store.Stats(); err != nil || i < 0 || st.Damaged+st.Undecodable > 0 {
		return -1, coordinator
	}
	return fetched[i].Offset, coordinator
}

// Of is seglog.Dir.GroupHolds for one log. segments is the result of log.Segments.
func (h Holds) Of(t logdir.Target, log *seglog.Log, segments []seglog.SegmentInfo) (all []seglog.GroupHold) {
	at := log.Offsets()
	for _, group := range t.RetentionGroups() {
		offset := retention.HeldFrom(h.offsets[heldBy{t.Path, group}], at.Start, at.End)
		held := ondisk.RetentionFacts(h.app, log, segments).BytesFrom(offset)
		all = append(all, seglog.GroupHold{Group: group, Topic: t.Topic, Partition: t.Partition, Offset: offset, Bytes: held})
	}
	return all
}

// Keeps reports whether one of the holds keeps a segment.
func Keeps(holds []seglog.GroupHold, s seglog.SegmentInfo) bool {
	return slices.ContainsFunc(holds, func(h seglog.GroupHold) bool { return h.Offset < s.NextOffset })
}

// HeldTopics returns those of the topics that the group holds, sorted.
func (d *Dir) HeldTopics(ctx context.Context, group string, topics []string) []string {
	topics = slices.Compact(slices.Sorted(slices.Values(topics)))
	groupsOf := func(topic string) []string {
		return d.targets[offsetslog.TopicPartition{Topic: topic}].RetentionGroups()
	}
	if d.cluster != nil {
		groupsOf = d.groupsOnBroker(ctx, topics).Of
	}
	return slices.DeleteFunc(topics, func(topic string) bool { return !slices.Contains(groupsOf(topic), group) })
}

// groupsOnBroker leaves out the topics whose settings the user may not see.
func (d *Dir) groupsOnBroker(ctx context.Context, topics []string) *topicconfig.Groups {
	all, err := d.client.Settings(ctx, topics...)
	if err != nil {
		d.app.Verbosef("cannot read the groups that hold the topics: %v", err)
	}
	stored := map[string]topicfile.Topic{}
	for topic, settings := range all {
		stored[topic] = topicfile.Topic{Settings: map[string]string{}}
		for _, s := range settings {
			stored[topic].Settings[s.Name] = s.Value
		}
	}
	return topicconfig.GroupsIn(stored)
}
