package seglog

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file lists, counts and loads the partitions of a Dir.

// PartitionState is the state of a subdirectory of a log directory.
type PartitionState int8

const (
	// PartitionLive is a partition that Dir.Partition returns.
	PartitionLive PartitionState = iota
	// PartitionSetAside is a partition that is offline because its log could not be opened.
	PartitionSetAside
	// PartitionDeleted is a partition that DeletePartition or a broker has deleted. Its files await
	// removal.
	PartitionDeleted
	// PartitionFuture is a future replica: a copy that a broker was moving here from another log
	// directory.
	PartitionFuture
	// PartitionStray is a partition that a broker marked as stray, because it belongs to no known
	// topic.
	PartitionStray
	// PartitionUnknown is a directory whose name is not a valid partition name, that has only files of other kinds,
	// or that has come back after its partition was deleted.
	PartitionUnknown
)

func (s PartitionState) String() string {
	switch s {
	case PartitionLive:
		return "live"
	case PartitionSetAside:
		return "set aside"
	case PartitionDeleted:
		return "deleted"
	case PartitionFuture:
		return "future"
	case PartitionStray:
		return "stray"
	case PartitionUnknown:
		return "unknown"
	}
	return "PartitionState(?)"
}

// PartitionInfo describes a directory inside a log directory.
type PartitionInfo struct {
	// Topic and Partition are parsed from Name. For a deleted or stray partition, Topic may be
	// truncated.
	Topic     string
	Partition int32
	// Name is the name of the directory.
	Name  string
	State PartitionState
	// Open is true if this Dir has the partition's log open.
	Open bool
	// Err is the reason why the partition was set aside, or why the directory is no partition.
	Err error
}

// Partitions lists the live and the set-aside partitions, sorted by topic and partition number.
func (d *Dir) Partitions() []PartitionInfo {
	all := d.all()
	infos := make([]PartitionInfo, len(all))
	for i, p := range all {
		info := PartitionInfo{Topic: p.topic, Partition: p.partition, Name: p.topicPartition.String()}
		l := p.log.Load()
		info.Open = l != nil && !l.closed()
		if aside := p.setAside.Load(); aside != nil {
			info.State, info.Err = PartitionSetAside, aside.err
		}
		infos[i] = info
	}
	return infos
}

// Leftovers lists the subdirectories that are not live partitions, sorted by name. Maintenance
// removes the directories of deleted partitions, and does not touch the other directories.
func (d *Dir) Leftovers() []PartitionInfo {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.SortedFunc(slices.Values(d.mu.others), func(a, b PartitionInfo) int { return strings.Compare(a.Name, b.Name) })
}

// warnOfMissingPartitions logs the partitions that have no directory and were not deleted. It also logs a journal
// that is kept for such partitions.
func (d *Dir) warnOfMissingPartitions() error {
	missing, err := d.roster.Missing(namesOf(d.all()), d.metadata)
	if err != nil {
		return err
	}
	for _, p := range missing {
		repair := scrub.RepairCommand(d.file(topicPartition{p.Topic, p.Partition}.String()))
		advice := "put it back and restart, or give up its records with " + repair
		if d.roster.IsCopied() {
			advice = "put it back and restart, fetch it with " + repair + " (add --remote URL unless a server has the store), or delete the topic"
		}
		d.missingPartition(p, "directory").Raise(d.logger(), "the directory of a partition is missing, with all its records",
			"advice", advice, "topic", p.Topic, "partition", p.Partition, "checkpointed_offset", p.Offset)
	}
	missing, err = journal.KeptFor(d.opts.FS, d.path)
	for _, p := range missing {
		d.missingPartition(p, "journal").Raise(d.logger(), "the journal is kept for a missing partition, until one of that name exists; put the original back first",
			"advice", "to discard the journal, stop the writer and run logtool replay "+fault.ShellWord(d.path)+" --yes",
			"topic", p.Topic, "partition", p.Partition)
	}
	return err
}

// missingPartition lasts until Close, or until the partition is given up or its topic is deleted.
// If the Dir still expects the partition, the
// condition ends when that partition opens or is deleted.
func (d *Dir) missingPartition(p checkpoint.OffsetEntry, what string) condition.Condition {
	tp, hadOthers := topicPartition{p.Topic, p.Partition}, d.hasTopic(p.Topic)
	wasLost := d.roster.IsLost(tp.name())
	lasts := func() bool {
		givenUp := wasLost && !d.roster.IsLost(tp.name())
		return !givenUp && (!hadOthers || d.hasTopic(p.Topic))
	}
	if expected, err := d.partition(tp); err == nil { // it is absent, not lost
		lasts = func() bool { return expected.log.Load() == nil && expected.phase.Load() != phaseAbsent }
	}
	return condition.Condition{Cause: condition.MissingPartition, Subject: what + " " + tp.String(), Lasts: lasts}
}

// Topics lists the topics that have a live or set-aside partition.
func (d *Dir) Topics() []string {
	var topics []string
	for _, p := range d.all() {
		if n := len(topics); n == 0 || topics[n-1] != p.topic {
			topics = append(topics, p.topic)
		}
	}
	return topics
}

// DirStats are the statistics of a Dir at one moment.
type DirStats struct {
	// Partitions counts the partitions that Dir.Partitions lists. Open counts the partitions whose
	// log is open, and SetAside counts the partitions whose log could not be opened.
	Partitions, Open, SetAside int
	// LateTransactions counts the open logs whose oldest transaction is late; see
	// DirEvents.LateTransaction. Kafka: PartitionsWithLateTransactionsCount.
	LateTransactions int
	// OpenSegments counts the segments of all logs whose files are open.
	OpenSegments int
	// Clean: the directory was shut down properly before it was opened.
	Clean bool
	// RestoredPartitions and RestoredAppends count what OpenDir put back from the journal, because the
	// segment files lacked it after a power cut.
	RestoredPartitions int
	RestoredAppends    int64
	// Findings are problems with the directory's own files, such as checkpoints and
	// meta.properties. Damaged lines are ignored.
	Findings []error
	// ToRemove counts the files of removed segments and the directories of deleted partitions that
	// await their delayed removal.
	ToRemove int
}

// Stats returns the directory's current statistics.
func (d *Dir) Stats() DirStats {
	all := d.all()
	st := DirStats{
		Partitions: len(all), OpenSegments: int(d.open.Count()), Clean: d.wasClean,
		Findings: slices.Clone(d.findings), ToRemove: d.maintenance.removals.Len(),
		RestoredPartitions: d.restored.partitions, RestoredAppends: d.restored.appends,
	}
	for _, p := range all {
		if l := p.log.Load(); l != nil && !l.closed() {
			st.Open++
			if l.hasLateTransaction() {
				st.LateTransactions++
			}
		}
		if p.setAside.Load() != nil {
			st.SetAside++
		}
	}
	return st
}

// LoadProgress is how far Dir.Load has come.
type LoadProgress struct {
	Done, Total int
	// Topic and Partition identify the log that Load has just tried to open. Err is the error from
	// opening that log, or nil.
	Topic     string
	Partition int32
	Err       error
}

// Load opens all partitions, RecoveryThreads at a time. It sets aside a partition that fails to open,
// and stops early only if ctx ends or the Dir is closed. If progress is not nil, Load calls it after
// each partition. The calls do not overlap.
func (d *Dir) Load(ctx context.Context, progress func(LoadProgress)) error {
	all := d.all()
	var mu sync.Mutex
	done := 0
	waiting.ForEach(d.opts.RecoveryThreads, len(all), func(i int) {
		if ctx.Err() != nil || d.running.Err() != nil {
			return
		}
		p := all[i]
		_, err := p.open()
		mu.Lock()
		defer mu.Unlock()
		done++
		if progress != nil {
			progress(LoadProgress{Done: done, Total: len(all), Topic: p.topic, Partition: p.partition, Err: err})
		}
	})
	if done == len(all) {
		return nil
	}
	err := cmp.Or(waiting.Err(ctx), ErrClosed)
	return fmt.Errorf("load %d of %d partitions: %w", done, len(all), err)
}
