package seglog

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"

	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/engine/topicconfig"
)

// This file connects a Dir to the groups that hold back retention. Package groupholds has their rules.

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
		for _, h := range p.groups.Measure(heldLog{l}) {
			all = append(all, GroupHold{Group: h.Name, Topic: p.topic, Partition: p.partition, Offset: h.Offset, Bytes: h.Bytes})
		}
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
		p.groups.MovedBack()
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
		p.groups.ReportHeldSpace(heldLog{l})
	}
}

func (p *partition) readPositions(l *Log)                { p.groups.ReadPositions(heldLog{l}) }
func (p *partition) groupHolds(l *Log) []retention.Info  { return p.groups.All(heldLog{l}) }
func (p *partition) retained(l *Log, earlierStart int64) { p.groups.Retained(heldLog{l}, earlierStart) }

// heldPartition implements groupholds.Partition.
type heldPartition struct{ *partition }

func (p heldPartition) Groups() []string                { return p.dir.RetentionGroups(p.topic) }
func (p heldPartition) Coordinators() *retention.Groups { return &p.dir.groups }
func (p heldPartition) Rewinds() *rewound.Tracker       { return &p.rewinds }
func (p heldPartition) Logger() *slog.Logger            { return p.dir.groupLogger() }
func (p heldPartition) IsLowOnSpace() bool              { return p.dir.isLowOnSpace() }

func (p heldPartition) ID() retention.Partition {
	return retention.Partition{Topic: p.topic, Number: p.topicPartition.partition, Serial: p.serial}
}

// heldLog implements groupholds.Log.
type heldLog struct{ *Log }

func (l heldLog) Start() int64         { return l.logStart() }
func (l heldLog) End() int64           { return l.writes.End() }
func (l heldLog) IsClosed() bool       { return l.closed() }
func (l heldLog) Facts() retention.Log { return l.bothTiers(l.retentionView()) }
func (l heldLog) Deletes() bool        { return l.settings().CleanupPolicy.Deletes() }

func (l heldLog) IsEmpty() bool {
	at := l.Offsets()
	return at.Start == at.End
}

func (l heldLog) EpochEnd(epoch int32) (int64, bool) {
	shared := l.EndOffsetForEpoch(epoch)
	return shared.EndOffset, shared.Epoch >= 0
}

func (l heldLog) NeedsRetention() bool {
	o := l.settings()
	return o.CleanupPolicy.Deletes() && !(o.offloadsMore() && l.shipping.to != nil)
}
