package txn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
)

// Read returns the transactional ids that a directory stores, sorted. It changes nothing,
// and also works on a read-only Dir beside a broker. If a partition cannot be read, it
// returns the ids of the others with the error.
func Read(ctx context.Context, dir *seglog.Dir) ([]Metadata, error) {
	if dir == nil {
		return nil, errNoDir
	}
	var all []Metadata
	var errs []error
	for _, n := range statePartitions(dir) {
		ids := map[string]Metadata{}
		log, err := freshLog(dir, Topic, n)
		if err == nil {
			err = replay(ctx, log, log.Offsets().Start, ids)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s-%d: %w", Topic, n, err))
			continue
		}
		all = slices.AppendSeq(all, maps.Values(ids))
	}
	slices.SortFunc(all, compareIDs)
	return all, errors.Join(errs...)
}

func freshLog(dir *seglog.Dir, topic string, n int32) (*seglog.Log, error) {
	log, err := dir.Hooks().Partition(topic, n)
	if err == nil && dir.TopicOptions(topic).ReadOnly {
		err = log.Refresh()
	}
	return log, err
}

// Status says what will become of a transaction that is open in a partition.
type Status string

// The values of Status.
const (
	// Running: its producer or its timeout will end it.
	Running Status = "running"
	// Committing and Aborting: the coordinator has decided, and will write the marker.
	Committing Status = "committing"
	Aborting   Status = "aborting"
	// Hanging: no coordinator will end it. That includes a transaction that a program runs
	// directly on a Log.
	Hanging Status = "hanging"
	// Unknown: the directory lacks all or a part of __transaction_state, so it cannot tell.
	Unknown Status = "unknown"
)

// OpenTransaction is a transaction that is open in one partition.
type OpenTransaction struct {
	TopicPartition
	seglog.Transaction
	// ID is the transactional id that has the producer id, or "".
	ID     string
	Status Status
}

// FindOpen lists the open transactions of the given partitions, or of all, and compares
// them with __transaction_state. It changes nothing, and also works on a read-only Dir
// beside a broker. If a log cannot be read, it returns what it found with the error.
func FindOpen(ctx context.Context, dir *seglog.Dir, partitions ...TopicPartition) ([]OpenTransaction, error) {
	return FindOpenAmong(ctx, dir, nil, partitions...)
}

// FindOpenAmong is FindOpen for a broker with several log directories. The others may hold
// its metadata and parts of __transaction_state.
func FindOpenAmong(ctx context.Context, dir *seglog.Dir, others []*seglog.Dir, partitions ...TopicPartition) ([]OpenTransaction, error) {
	if dir == nil {
		return nil, errNoDir
	}
	if len(partitions) == 0 {
		for _, p := range dir.Partitions() {
			partitions = append(partitions, TopicPartition{Topic: p.Topic, Partition: p.Partition})
		}
	}
	var open []OpenTransaction
	var errs []error
	for _, tp := range partitions {
		if err := waiting.Err(ctx); err != nil {
			return nil, err
		}
		transactions, err := openIn(dir, tp)
		errs = append(errs, err)
		for _, t := range transactions {
			open = append(open, OpenTransaction{TopicPartition: tp, Transaction: t})
		}
	}
	if len(open) > 0 {
		errs = append(errs, classify(ctx, append([]*seglog.Dir{dir}, others...), open))
	}
	// One that looks hanging may have ended while the states were read.
	return slices.DeleteFunc(open, func(o OpenTransaction) bool {
		if o.Status != Hanging {
			return false
		}
		still, err := openIn(dir, o.TopicPartition)
		return err == nil && !slices.ContainsFunc(still, func(t seglog.Transaction) bool { return t.FirstOffset == o.FirstOffset })
	}), errors.Join(errs...)
}

func classify(ctx context.Context, dirs []*seglog.Dir, open []OpenTransaction) error {
	var refreshed, err error
	var here []int32
	owners, cluster := map[int64]Metadata{}, clusterOf(dirs[0])
	for i, dir := range dirs {
		if dir.TopicOptions(Topic).ReadOnly { // the topic may have gained a partition
			refreshed = errors.Join(refreshed, dir.Refresh())
		}
		ids, unread := Read(ctx, dir)
		for _, m := range ids {
			owners[m.ProducerID] = m
		}
		here, err = append(here, statePartitions(dir)...), errors.Join(err, unread)
		if i > 0 && cluster.metadata == nil {
			if other := clusterOf(dir); other.metadata != nil || other.blind {
				cluster = other
			}
		}
	}
	complete := err == nil && !cluster.blind && len(cluster.missingState(here)) == 0 && (len(here) > 0 || cluster.metadata != nil)
	for i := range open {
		o := &open[i]
		owner, known := owners[o.ProducerID]
		o.ID, o.Status = owner.ID, Unknown
		if known || complete {
			o.Status = owner.StatusIn(o.TopicPartition, o.ProducerEpoch)
		}
	}
	return errors.Join(refreshed, err)
}

// StatusIn says what will become of a transaction that the id's producer has open in a partition, with the
// given epoch.
func (m Metadata) StatusIn(tp TopicPartition, epoch int16) Status {
	switch {
	case !m.State.Open() || !m.has(tp) || m.Epoch < epoch:
		return Hanging
	case m.State == Ongoing:
		return Running
	case m.State == PrepareCommit:
		return Committing
	}
	return Aborting
}

func openIn(dir *seglog.Dir, tp TopicPartition) ([]seglog.Transaction, error) {
	log, err := freshLog(dir, tp.Topic, tp.Partition)
	if isDeleted(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return log.Transactions()
}
