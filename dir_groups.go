package seglog

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/brokermeta"
)

// This file turns the positions of groups into holds, and reports the groups that retention passes or waits for.

// RetentionGroups returns the sorted groups that hold a topic. Name them in its setting seglog.retention.groups:
//
//	dir.UpdateTopicSettings("jobs", map[string]string{"seglog.retention.groups": "workers,audit"})
//
// Retention and Options.MaxBytes then remove only the records that all of them have committed. Compaction removes no
// tombstone that one of them has yet to read. DeleteBefore, truncation and offloading ignore the groups. A hold ends only
// when you remove the group's name, and each change is logged. "*" is a name, not a pattern.
//
//   - A group holds all records of a partition in which it has no commit, or one beyond the end. So start its
//     consumers at the earliest offset. The same is true of a deleted group.
//   - It also holds all records if no coordinator can read its offsets. That includes each share group under package
//     embedded, and a Log that is opened without its Dir.
//   - A commit is synced before it counts. One in a transaction counts once that is committed.
//   - If a reset, a truncation or a restore lowers the group's offset, the hold moves back too.
//   - The group's offsets in the topic do not expire.
//   - A share group holds the records from its oldest unfinished one on.
//   - The group of a consumer.Queue also holds its retry topics, but not its dead letters.
//
// No reader receives markers and aborted records, so those after the last delivered record stay held until a commit passes
// them. Package consumer and share groups commit past them. A Kafka client must commit its position, and not the offset
// after its last record.
func (d *Dir) RetentionGroups(topic string) []string { return d.topics.Groups().Of(topic) }

// GroupHold is what one of [Dir.RetentionGroups] keeps in a partition.
type GroupHold struct {
	Group, Topic string
	Partition    int32
	// Offset is the first offset that is kept.
	Offset int64
	// Bytes is the size of the segments, in both tiers, that have a record at or above Offset.
	Bytes int64
}

// GroupHolds lists the holds of all groups, sorted by topic, partition and group. It opens their partitions, and
// leaves out those that cannot be opened.
func (d *Dir) GroupHolds() (all []GroupHold) {
	for p, l := range d.heldLogs {
		p.readPositions(l)
		all = append(all, p.measureHolds(l)...)
	}
	return all
}

// GroupPositions is where the coordinators of groups report how far those have read.
func (d dirHooks) GroupPositions() *retention.Groups { return &d.groups }

// heldLogs opens and yields the partitions that groups hold.
func (d *Dir) heldLogs(yield func(*partition, *Log) bool) {
	for _, p := range d.all() {
		if len(d.RetentionGroups(p.topic)) == 0 {
			continue
		}
		if l := p.openForMaintenance(); l != nil && !yield(p, l) {
			return
		}
	}
}

// groupPositions are the offsets of a partition's groups at one moment. They cannot be read under the lock of a
// removal, because a coordinator takes that lock on a full disk. So the other fields show whether they are still valid.
type groupPositions struct {
	offsets map[string]int64
	unknown []string // the groups without an offset
	read    rewound.Mark
	resets  int64
}

func (p *partition) forGroups() retention.Partition {
	return retention.Partition{Topic: p.topic, Number: p.partition, Serial: p.serial}
}

// readPositions asks the coordinators how far the groups are.
func (p *partition) readPositions(l *Log) {
	groups := p.dir.RetentionGroups(p.topic)
	if len(groups) == 0 {
		return
	}
	now := &groupPositions{offsets: map[string]int64{}, read: rewound.Now(), resets: p.resets.Load()}
	for _, group := range groups {
		at := p.dir.groups.Position(group, p.forGroups())
		if at.Offset < 0 {
			now.unknown = append(now.unknown, group)
		}
		// A client may commit what it has read before a truncation. Some clients commit epoch 0 for "unknown".
		if at.Epoch > 0 || (at.Epoch == 0 && p.rewinds.MayBeOfEpochZero(group, at.Offset)) {
			if shared := l.EndOffsetForEpoch(at.Epoch); shared.Epoch >= 0 && shared.EndOffset < l.writes.End() {
				at.Offset = min(at.Offset, shared.EndOffset)
			}
		}
		now.offsets[group] = retention.HeldFrom(at.Offset, 0, l.writes.End())
	}
	p.positions.Store(now)
}

// groupHolds returns a hold for each group, from the last result of readPositions.
func (p *partition) groupHolds(l *Log) (holds []retention.Info) {
	known := p.positions.Load()
	for _, group := range p.dir.RetentionGroups(p.topic) {
		offset := l.logStart()
		if known != nil && known.resets == p.resets.Load() {
			offset = max(offset, min(known.offsets[group], p.rewinds.Since(known.read)))
		}
		holds = append(holds, retention.Info{Name: group, Offset: offset, Group: true})
	}
	return holds
}

func (p *partition) measureHolds(l *Log) (all []GroupHold) {
	for _, h := range p.groupHolds(l) {
		held := l.bothTiers(l.retentionView()).BytesFrom(h.Offset)
		all = append(all, GroupHold{Group: h.Name, Topic: p.topic, Partition: p.partition, Offset: h.Offset, Bytes: held})
	}
	return all
}

// groupMoved is retention.Groups.Moved.
func (d *Dir) groupMoved(group, topic string, n int32, back bool) {
	if !slices.Contains(d.RetentionGroups(topic), group) {
		return
	}
	if p, err := d.partition(topicPartition{topic, n}); err == nil {
		p.holdsMoved(back)
	}
	d.groups.Notify(group, topic, n)
}

// holdsMoved tells the partition's log that a group has moved, or has moved back.
func (p *partition) holdsMoved(back bool) {
	if back {
		p.resets.Add(1)
	}
	if l := p.log.Load(); l != nil {
		l.holdsMoved(back)
	}
}

// awaitNewGroups follows a change of a topic's settings. It returns when every removal respects the topic's groups.
func (d *Dir) awaitNewGroups(change topicconfig.GroupChange) {
	for _, p := range d.all() {
		if change.Concerns(p.topic) { // also its retry topics
			p.holdsMoved(true)
			for _, group := range change.After.Of(p.topic) {
				d.groups.Notify(group, p.topic, p.partition)
			}
		}
	}
}

// logNewGroups logs a change of a topic's groups. It is a warning if a hold ends.
func (d *Dir) logNewGroups(topic string, change topicconfig.GroupChange) {
	before, now := change.Before.Of(topic), change.After.Of(topic)
	log := d.groupLogger().With("topic", topic)
	level := slog.LevelInfo
	if slices.ContainsFunc(before, func(group string) bool { return !slices.Contains(now, group) }) {
		level = slog.LevelWarn
	}
	condition.Notice.Log(log, level, "the groups that hold a topic have changed", "before", before, "now", now)
	for _, group := range now {
		switch {
		case slices.Contains(before, group):
		case properties.LooksLikePattern(group):
			condition.Notice.Warn(log, "a name in seglog.retention.groups is not a pattern; an absent group holds every record", "group", group)
		case properties.LooksLikeList(group):
			condition.Notice.Warn(log, "only commas separate the names in seglog.retention.groups; an absent group holds every record", "group", group)
		}
	}
}

// retained follows each application of retention.
func (p *partition) retained(l *Log, earlierStart int64) {
	if start := l.logStart(); start > earlierStart && !brokermeta.IsInternal(p.topic) {
		for group, offset := range p.dir.groups.Behind(p.forGroups(), start) {
			condition.Overtaken(p.dir.groupLogger(), group, p.topic, p.partition, offset, start)
		}
	}
	if len(p.dir.RetentionGroups(p.topic)) > 0 && p.dir.isLowOnSpace() {
		p.reportHeldSpace(l)
	}
	p.reportUnknownGroups(l)
}

// firstCommitWithin is how long a group may take for its first commit before it is reported.
const firstCommitWithin = time.Minute

// reportUnknownGroups names the groups that have no offset, although the oldest segment was written long ago. The
// segment's age also counts the time of earlier runs.
func (p *partition) reportUnknownGroups(l *Log) {
	known := p.positions.Load()
	if known == nil || len(known.unknown) == 0 || !l.settings().CleanupPolicy.Deletes() {
		return
	}
	if at := l.Offsets(); at.Start == at.End {
		return
	}
	facts := l.bothTiers(l.retentionView())
	if modified, known := facts.OldestModTime(); !known || time.Since(time.UnixMilli(modified)) < firstCommitWithin {
		return
	}
	for _, group := range known.unknown {
		lasts := func() bool {
			return slices.Contains(p.positions.Load().unknown, group) && slices.Contains(p.dir.RetentionGroups(p.topic), group)
		}
		if lasts() {
			condition.Advise(p.dir.groupLogger(), condition.UnknownGroup, group, p.topic, p.partition, lasts,
				"a group that holds the topic has no known offset, so it holds every record",
				"advice", "check its name and run its consumers, or remove it from "+properties.RetentionGroups)
		}
	}
}

// setIdleGroups is retention.Groups.SetIdle.
func (d *Dir) setIdleGroups(changes map[string]int64) error {
	if err := d.begin(); err != nil {
		return err
	}
	defer d.working.Done()
	return d.topics.SetIdleGroups(changes)
}

// groupLogger returns the logger of the coordinators, if they have one.
func (d *Dir) groupLogger() *slog.Logger {
	return d.Hooks().ReportingLogger(cmp.Or(d.groups.Attached().Logger, d.opts.Logger))
}

// isLowOnSpace reports whether the disk is full, or less than a tenth of it is free.
func (d *Dir) isLowOnSpace() bool {
	free, err := d.opts.FS.FreeSpace(d.path)
	return (err == nil && free < d.opts.FS.TotalSpace(d.path)/10) || errors.Is(d.CheckSpace(), ErrNoSpace)
}

// checkHeldSpace lets a health check name the groups without waiting for the next round of retention.
func (d *Dir) checkHeldSpace() {
	if !d.topics.Groups().Any() || d.opts.ReadOnly || !d.isLowOnSpace() {
		return
	}
	for p, l := range d.heldLogs {
		p.readPositions(l)
		p.reportHeldSpace(l)
	}
}

// reportHeldSpace names the groups that keep retention from freeing a disk that is low on space.
func (p *partition) reportHeldSpace(l *Log) {
	if o := l.settings(); !o.CleanupPolicy.Deletes() || (o.offloadsMore() && l.shipping.to != nil) {
		return
	}
	for _, h := range p.measureHolds(l) {
		if h.Bytes == 0 {
			continue
		}
		lags := func(now retention.Info) bool { return now.Name == h.Group && now.Offset < l.writes.End() }
		lasts := func() bool { return !l.closed() && slices.ContainsFunc(p.groupHolds(l), lags) && p.dir.isLowOnSpace() }
		condition.Advise(p.dir.groupLogger(), condition.HeldSpace, h.Group, p.topic, p.partition, lasts,
			"the disk is low on space, and a group holds records", "bytes", h.Bytes, "first_offset", h.Offset,
			"advice", "run its consumers, or give up its records by removing it from "+properties.RetentionGroups)
	}
}
