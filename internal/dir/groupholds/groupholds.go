// Package groupholds turns the positions of groups into holds on a partition, and reports the groups that retention
// passes or waits for.
package groupholds

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
)

// Partition is a partition of a log directory. It outlives each of its logs.
type Partition interface {
	ID() retention.Partition
	// Groups returns the groups that hold its topic.
	Groups() []string
	Coordinators() *retention.Groups
	Rewinds() *rewound.Tracker
	Logger() *slog.Logger
	IsLowOnSpace() bool
}

// Log is the open log of a Partition.
type Log interface {
	Start() int64
	End() int64
	IsEmpty() bool
	IsClosed() bool
	// EpochEnd returns the offset up to which the log has the records that a reader of the leader epoch has seen.
	EpochEnd(epoch int32) (end int64, known bool)
	// Facts describes the segments of both tiers.
	Facts() retention.Log
	// Deletes reports whether the cleanup policy includes retention.
	Deletes() bool
	// NeedsRetention is true if the log deletes, and cannot free the disk by offloading.
	NeedsRetention() bool
}

// Holds are the holds of the groups on one partition.
type Holds struct {
	Partition Partition

	positions atomic.Pointer[positions] // see ReadPositions
	resets    atomic.Int64              // counts the calls of MovedBack
}

// MovedBack makes every group hold all records, until ReadPositions has run again.
func (h *Holds) MovedBack() { h.resets.Add(1) }

// Held is a hold, with the size of the segments that have a record at or above its offset.
type Held struct {
	retention.Info
	Bytes int64
}

// Measure is like All, and adds the sizes.
func (h *Holds) Measure(l Log) (all []Held) {
	for _, hold := range h.All(l) {
		all = append(all, Held{hold, l.Facts().BytesFrom(hold.Offset)})
	}
	return all
}

// positions are the offsets of a partition's groups at one moment. They cannot be read under the lock of a
// removal, because a coordinator takes that lock on a full disk. So the other fields show whether they are still valid.
type positions struct {
	offsets map[string]int64
	unknown []string // the groups without an offset
	read    rewound.Mark
	resets  int64
}

// ReadPositions asks the coordinators how far the groups are.
func (h *Holds) ReadPositions(l Log) {
	groups := h.Partition.Groups()
	if len(groups) == 0 {
		return
	}
	now := &positions{offsets: map[string]int64{}, read: rewound.Now(), resets: h.resets.Load()}
	for _, group := range groups {
		at := h.Partition.Coordinators().Position(group, h.Partition.ID())
		if at.Offset < 0 {
			now.unknown = append(now.unknown, group)
		}
		// A client may commit what it has read before a truncation. Some clients commit epoch 0 for "unknown".
		if at.Epoch > 0 || (at.Epoch == 0 && h.Partition.Rewinds().MayBeOfEpochZero(group, at.Offset)) {
			if shared, known := l.EpochEnd(at.Epoch); known && shared < l.End() {
				at.Offset = min(at.Offset, shared)
			}
		}
		now.offsets[group] = retention.HeldFrom(at.Offset, 0, l.End())
	}
	h.positions.Store(now)
}

// All returns a hold for each group, from the last result of ReadPositions.
func (h *Holds) All(l Log) (holds []retention.Info) {
	known := h.positions.Load()
	for _, group := range h.Partition.Groups() {
		offset := l.Start()
		if known != nil && known.resets == h.resets.Load() {
			offset = max(offset, min(known.offsets[group], h.Partition.Rewinds().Since(known.read)))
		}
		holds = append(holds, retention.Info{Name: group, Offset: offset, Group: true})
	}
	return holds
}

// Retained follows each application of retention.
func (h *Holds) Retained(l Log, earlierStart int64) {
	id := h.Partition.ID()
	if start := l.Start(); start > earlierStart && !brokermeta.IsInternal(id.Topic) {
		for group, offset := range h.Partition.Coordinators().Behind(id, start) {
			condition.Overtaken(h.Partition.Logger(), group, id.Topic, id.Number, offset, start)
		}
	}
	if len(h.Partition.Groups()) > 0 && h.Partition.IsLowOnSpace() {
		h.ReportHeldSpace(l)
	}
	h.reportUnknownGroups(l)
}

// firstCommitWithin is how long a group may take for its first commit before it is reported.
const firstCommitWithin = time.Minute

// reportUnknownGroups names the groups that have no offset, although the oldest segment was written long ago. The
// segment's age also counts the time of earlier runs.
func (h *Holds) reportUnknownGroups(l Log) {
	known := h.positions.Load()
	if known == nil || len(known.unknown) == 0 || !l.Deletes() {
		return
	}
	if l.IsEmpty() {
		return
	}
	facts := l.Facts()
	if modified, known := facts.OldestModTime(); !known || time.Since(time.UnixMilli(modified)) < firstCommitWithin {
		return
	}
	id := h.Partition.ID()
	for _, group := range known.unknown {
		lasts := func() bool {
			return slices.Contains(h.positions.Load().unknown, group) && slices.Contains(h.Partition.Groups(), group)
		}
		if lasts() {
			condition.Advise(h.Partition.Logger(), condition.UnknownGroup, group, id.Topic, id.Number, lasts,
				"a group that holds the topic has no known offset, so it holds every record",
				"advice", "check its name and run its consumers, or remove it from "+properties.RetentionGroups)
		}
	}
}

// ReportHeldSpace names the groups that keep retention from freeing a disk that is low on space.
func (h *Holds) ReportHeldSpace(l Log) {
	if !l.NeedsRetention() {
		return
	}
	id := h.Partition.ID()
	for _, held := range h.Measure(l) {
		if held.Bytes == 0 {
			continue
		}
		lags := func(now retention.Info) bool { return now.Name == held.Name && now.Offset < l.End() }
		lasts := func() bool { return !l.IsClosed() && slices.ContainsFunc(h.All(l), lags) && h.Partition.IsLowOnSpace() }
		condition.Advise(h.Partition.Logger(), condition.HeldSpace, held.Name, id.Topic, id.Number, lasts,
			"the disk is low on space, and a group holds records", "bytes", held.Bytes, "first_offset", held.Offset,
			"advice", "run its consumers, or give up its records by removing it from "+properties.RetentionGroups)
	}
}
