package seglog

import (
	"cmp"
	"errors"
	"slices"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file passes the rewinds of partitions to the consumers and coordinators of a Dir.

// OnRewind registers the function that the Dir calls when a partition may have lost acknowledged records. Unless
// `wait` is true, the partition is being opened or truncated, and f must not wait for a coordinator.
// offsetslog.Open calls it.
func (d dirHooks) OnRewind(f func(wait bool) error) { d.onRewind.Store(&f) }

// OnOpenTransaction registers the function that says whether the transaction coordinator will end a transaction from before
// OpenDir. Readers call it, so it must not wait. txn.Open calls OnOpenTransaction, and Coordinator.Close passes nil.
func (d dirHooks) OnOpenTransaction(willEnd func(topic string, n int32, t Transaction) bool) {
	d.willEnd.Store(&willEnd)
}

func (p *partition) askCoordinator(t Transaction) (running, willEnd bool) {
	f := p.dir.willEnd.Load()
	if f == nil || *f == nil {
		return false, false
	}
	return true, (*f)(p.topic, p.partition, t)
}

// Rewinds is a hook for consumers and coordinators: it has the truncations and losses of a partition since
// OpenDir. An application does not need it. It returns nil if there is no such partition.
func (d dirHooks) Rewinds(topic string, n int32) *rewound.Tracker {
	p, err := d.partition(topicPartition{topic, n})
	if err != nil {
		return nil
	}
	return p.tracker()
}

// Revised returns a partition for the check of a consumer's position. If log is nil, the result has the log that is open.
func (d dirHooks) Revised(topic string, n int32, log *Log) (r revisions.Partition) {
	if p, err := d.partition(topicPartition{topic, n}); err == nil {
		r = revisions.Partition{Serial: p.serial, TopicID: p.readTopicID(), Rewinds: p.tracker()}
		log = cmp.Or(log, p.log.Load())
	} else {
		r.Absent = errors.Is(err, ErrNoPartition)
	}
	if log != nil {
		r.Log = revised{log}
	}
	return r
}

func (d *Dir) ledger() rewound.Ledger {
	return rewound.Ledger{FS: d.opts.FS, Dir: d.path, Exclusive: true}
}

func (p *partition) tracker() *rewound.Tracker { return &p.rewinds }

// HasCoordinators reports whether a coordinator may have stored anything in the Dir.
func (p *partition) HasCoordinators() bool {
	return slices.ContainsFunc(p.dir.all(), func(other *partition) bool {
		if !other.hasCoordinator() {
			return false
		}
		if l := other.log.Load(); l != nil {
			return l.writes.End() > 0
		}
		return !p.dir.wasClean || other.checkpointed.CheckpointedHighWatermark() != 0
	})
}

// truncated announces a truncation, before the log takes the next append.
func (p *partition) truncated(end int64) error {
	p.rewinds.Note(end) // for a consumer that commits while the offsets are lowered
	p.rewinds.End()
	err := p.announceRewinds(false)
	p.rewinds.Note(end) // for a consumer that has fetched its offset meanwhile
	return err
}

// announceRewinds reports the new rewinds of a partition, and tells the coordinators.
func (p *partition) announceRewinds(wait bool) error {
	if p.dir.opts.ReadOnly || !p.dir.exists(p.dir.file(layout.RewoundName)) {
		return nil
	}
	lowest := int64(rewound.Never)
	fresh, err := p.dir.ledger().Opened(p.String(), func() bool {
		return slices.ContainsFunc(p.dir.all(), (*partition).hasCoordinator)
	})
	for _, r := range fresh {
		if !r.Truncated {
			p.logRewind(r.End)
		}
		lowest = min(lowest, r.End)
	}
	if lowest != rewound.Never {
		defer p.rewinds.Note(lowest)
	}
	if err != nil && !vfs.IsNoSpace(err) { // a log must open on a full disk
		return err
	}
	return p.dir.tellCoordinators(wait)
}

func (d *Dir) tellCoordinators(wait bool) error {
	if f := d.onRewind.Load(); f != nil {
		return (*f)(wait)
	}
	ledger := d.ledger()
	ledger.InUse = func(r rewound.Rewind) bool {
		name, _ := layout.ParseDir(r.Log)
		return d.Hooks().Rewinds(name.Topic, name.Partition).Running(r.ID) || d.onRewind.Load() != nil
	}
	_, err := ledger.Merge()
	return err
}

// logRewind logs a rewind. That of Dir.Repair does not affect health, because the operator has its report.
func (p *partition) logRewind(end int64) {
	logger := p.dir.logger().With("topic", p.topic, "partition", p.partition, "continues_at", end)
	if aside := p.setAside.Load(); aside != nil && errors.Is(aside.err, ErrOffline) {
		condition.Notice.Warn(logger, "a repair has given up records, so clients are reset")
	} else {
		logger.Warn("a partition may have lost acknowledged records")
	}
}

// rewindShareGroups is called before partitions are created. Share groups know a partition only by its topic id, so
// they would take one for the deleted partition that had the same name and id.
func (d *Dir) rewindShareGroups(parts []*partition) error {
	if !d.hasTopic(brokermeta.ShareTopic) {
		return nil
	}
	var rewinds []rewound.Rewind
	for _, p := range parts {
		if was := d.roster.Get(p.name()); was.WasDeleted() && was.TopicID == p.readTopicID() {
			r := rewound.New(0)
			r.Log = p.String()
			r.Truncated = true
			r.Opened = true
			r.Done = []string{brokermeta.TransactionsTopic}
			rewinds = append(rewinds, r)
		}
	}
	if len(rewinds) == 0 {
		return nil
	}
	if err := d.ledger().Record(rewinds...); err != nil {
		return err
	}
	return d.tellCoordinators(false)
}
