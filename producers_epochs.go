package seglog

import (
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the leader epochs of a log.

// EpochEnd is where the records of a leader epoch end.
type EpochEnd struct {
	// Epoch is the log's largest epoch <= the requested epoch. It is -1 if the requested epoch is
	// greater than every epoch in the log.
	Epoch int32
	// EndOffset is the start offset of the next epoch, or the log end. It is -1 if Epoch is -1.
	EndOffset int64
}

// LeaderEpoch returns the leader epoch that new batches get. On a follower it is the latest epoch in
// the log.
func (l *Log) LeaderEpoch() int32 {
	// A server asks all partitions for one Metadata response, which must not wait for a slow one.
	if s := l.settledNow(); s.view != nil {
		return s.epoch
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.Current()
}

// SetLeaderEpoch begins a leader epoch at the log end (KIP-101), and returns when the new epoch is on
// disk. An epoch below the current epoch gives an *EpochError that matches ErrFencedLeaderEpoch.
func (l *Log) SetLeaderEpoch(epoch int32) error {
	l.append.Lock()
	defer l.append.Unlock()
	err := l.writableLocked()
	if err == nil {
		l.epochs.WithdrawLeast(epoch, l.end.Load())
		err = l.fenceLocked(&epoch, true)
	}
	if err == nil {
		err = l.epochs.Begin(epoch, l.end.Load())
	}
	if err != nil {
		return fmt.Errorf("leader epoch %d: %w", epoch, err)
	}
	return nil
}

// EndOffsetForEpoch returns the offset at which a leader epoch ended. A follower uses the answer to
// truncate its diverging records (KIP-101, KIP-279; OffsetsForLeaderEpoch).
func (l *Log) EndOffsetForEpoch(epoch int32) EpochEnd {
	l.append.Lock()
	epochs := l.epochs.Cache
	l.append.Unlock()
	e, offset := epochs.EndOffsetFor(epoch, l.end.Load())
	return EpochEnd{e, offset}
}

// fenceLocked returns an *EpochError if epoch is older than the log's epoch. A newer epoch is an
// error too, unless the argument `newer` is true. A nil epoch is always accepted.
func (l *Log) fenceLocked(epoch *int32, newer bool) error {
	switch {
	case epoch == nil || *epoch == l.epochs.Current():
		return nil
	case *epoch < l.epochs.Current():
		return &EpochError{Err: ErrFencedLeaderEpoch, Epoch: *epoch, Current: l.epochs.Current()}
	case !newer:
		return &EpochError{Err: ErrUnknownLeaderEpoch, Epoch: *epoch, Current: l.epochs.Current()}
	}
	return nil
}

// epochPolicy says which leader epochs a log may choose by itself.
type epochPolicy struct {
	root   string // the log directory, or "" for a standalone log that no server has served
	served bool   // Kafka clients read the log
}

func (l *Log) epochPolicy() (epochPolicy, error) {
	root, err := l.files.ServedDirectory()
	if l.owner != nil {
		return epochPolicy{l.owner.LogDirectory(), root != "" || l.owner.served()}, err
	}
	return epochPolicy{root, root != ""}, err
}

// epochLimit returns the highest epoch with which the directory's Kafka broker can still load the log.
func (l *Log) epochLimit(root string) int32 {
	if l.owner != nil {
		return l.owner.leaderEpochLimit()
	}
	return brokermeta.LeaderEpochLimit(l.opts.FS, root, filepath.Base(l.files.Path))
}

// beginEpochAfterCrash raises the leader epoch of a recovered or truncated log that Kafka clients read. The
// log may have lost records that clients have already fetched. The new epoch lets the clients detect the
// truncation, so that they do not skip the new records that reuse those offsets (KIP-320).
func (l *Log) beginEpochAfterCrash() error {
	if l.opts.Replicated {
		return nil
	}
	policy, err := l.epochPolicy()
	if err != nil || !policy.served {
		return err
	}
	if l.epochs.Current() >= l.epochLimit(policy.root) {
		l.logger().Warn("the leader epoch is not bumped after this crash, so that the original broker can still load the directory; "+
			"if records were lost in a power loss, running consumers may skip new ones", "epoch", l.epochs.Current())
		return nil
	}
	return l.epochs.Advance(l.end.Load())
}

// adoptEpochFloor makes a log of a restored directory continue above every epoch that the lost directory
// may have used. That includes a new log, because the lost directory may have had it too. A log that no
// server serves keeps the epochs that its program has chosen, which are below any floor.
func (l *Log) adoptEpochFloor() error {
	if l.opts.ReadOnly || l.opts.Replicated {
		return nil
	}
	policy, err := l.epochPolicy()
	if err != nil || policy.root == "" {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(l.opts.FS, policy.root)
	if err != nil || floor <= l.epochs.Least || floor > l.epochLimit(policy.root) {
		return err
	}
	latest, _ := l.epochs.Latest()
	if epoch := max(latest.Epoch, l.epochs.Least); policy.served || epoch == 0 || epoch >= backup.EpochsPerClaim {
		l.epochs.Least, l.epochs.Provisional = floor, !policy.served
	}
	return nil
}

// readEpochs reads the leader epoch checkpoint. If the file is lost or damaged, collectEpochs
// rebuilds it later.
func (l *Log) readEpochs() error {
	e := &l.epochs
	e.FS, e.Path = l.opts.FS, filepath.Join(l.files.Path, layout.LeaderEpochCheckpointName)
	e.ReadOnly, e.Replicated, e.Least = l.opts.ReadOnly, l.opts.Replicated, l.opts.LeaderEpoch
	if err := e.Read(l.files.PutAside); err != nil {
		return err
	}
	return l.adoptEpochFloor()
}

// collectEpochs rebuilds the leader epochs from the batch headers, if the checkpoint was lost.
func (l *Log) collectEpochs(segments []*segment.Segment) error {
	if !l.epochs.Lost() {
		return nil
	}
	l.epochs.Found = leaderepoch.Collector{}
	for _, s := range segments {
		if err := l.acquireHere(s); err != nil {
			return err
		}
		err := s.Headers(func(h record.Summary) { l.noteEpoch(h.LeaderEpoch, h.BaseOffset, h.LastOffset) })
		s.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// noteEpoch records the epoch of a stored batch. It ignores a batch below the log start, because a
// log that was emptied forgets its epochs, and may have continued with a lower epoch.
func (l *Log) noteEpoch(epoch int32, first, last int64) {
	if last >= l.files.State.LogStartOffset {
		l.epochs.Found.Add(epoch, first)
	}
}

// LeaderEpochAt returns the leader epoch of the record at offset, or -1 if it is unknown.
func (l *Log) LeaderEpochAt(offset int64) int32 {
	l.append.Lock()
	defer l.append.Unlock()
	if epoch, ok := l.epochs.EpochForOffset(offset); ok {
		return epoch
	}
	return -1
}
