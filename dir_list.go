package seglog

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/waiting"
)

// PartitionState says what is known of a directory inside a log directory.
type PartitionState int8

const (
	// PartitionLive is a partition that Dir.Partition returns.
	PartitionLive PartitionState = iota
	// PartitionSetAside was live, and could not be opened.
	PartitionSetAside
	// PartitionDeleted is what DeletePartition, or a broker, has left to be removed.
	PartitionDeleted
	// PartitionFuture is what a broker was moving here from another log directory,
	// to become the live one.
	PartitionFuture
	// PartitionStray is what a broker has found to belong to no topic, and kept.
	PartitionStray
	// PartitionUnknown has a name that is not that of a partition.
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
	// Topic and Partition come from the name. A deleted or stray topic may be cut short.
	Topic     string
	Partition int32
	// Name is that of the directory.
	Name  string
	State PartitionState
	// Open: its log was opened by this Dir.
	Open bool
	// Err is why it was set aside, or what is wrong with the name.
	Err error
}

// Partitions lists the live partitions and those that were set aside, by topic and
// number.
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

// Leftovers lists, by name, the directories that are no live partitions. Maintenance removes
// those of deleted partitions, and leaves the others alone.
func (d *Dir) Leftovers() []PartitionInfo {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.SortedFunc(slices.Values(d.mu.others), func(a, b PartitionInfo) int { return strings.Compare(a.Name, b.Name) })
}

// Topics lists the topics of the partitions that Partitions lists.
func (d *Dir) Topics() []string {
	var topics []string
	for _, p := range d.all() {
		if n := len(topics); n == 0 || topics[n-1] != p.topic {
			topics = append(topics, p.topic)
		}
	}
	return topics
}

// DirStats are figures of a Dir at one moment.
type DirStats struct {
	// Partitions counts those that Partitions lists; Open those of them whose logs
	// were opened, SetAside those that could not be.
	Partitions, Open, SetAside int
	// LateTransactions counts the open logs whose oldest transaction is late; see
	// DirEvents.LateTransaction. Kafka: PartitionsWithLateTransactionsCount.
	LateTransactions int
	// OpenSegments counts the segments of all logs whose files are open.
	OpenSegments int
	// Clean: the directory was shut down properly before it was opened.
	Clean bool
	// Findings are problems with the directory's own files, such as checkpoints and
	// meta.properties. Damaged lines are ignored.
	Findings []error
	// ToRemove counts the files of removed segments and the directories of deleted partitions that
	// await their delayed removal.
	ToRemove int
}

// Stats returns figures of the directory.
func (d *Dir) Stats() DirStats {
	all := d.all()
	st := DirStats{
		Partitions: len(all), OpenSegments: int(d.open.Count()), Clean: d.wasClean,
		Findings: slices.Clone(d.findings), ToRemove: d.maintenance.removals.Len(),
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
	// Topic and Partition are those of the log that was opened last, and Err is why
	// it could not be.
	Topic     string
	Partition int32
	Err       error
}

// Load opens all partitions, RecoveryThreads at a time. It sets aside those that fail, and
// stops only for ctx or Close. It calls progress after each, one call at a time. progress
// may be nil.
func (d *Dir) Load(ctx context.Context, progress func(LoadProgress)) error {
	all := d.all()
	var mu sync.Mutex
	done := 0
	inParallel(d.opts.RecoveryThreads, len(all), func(i int) {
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
	err := waiting.Err(ctx)
	if err == nil {
		err = ErrClosed
	}
	return fmt.Errorf("load %d of %d partitions: %w", done, len(all), err)
}
