package seglog

import (
	"math"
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
		l.handshake.answered(s.automatic)
		return s.epoch
	}
	l.append.Lock()
	defer l.append.Unlock()
	l.handshake.answered(l.epochs.IsAutomatic(l.epochs.Current(), l.writes.End()))
	return l.epochs.Current()
}

// EndOffsetForEpoch returns the offset at which a leader epoch ended. A follower uses the answer to
// truncate its diverging records (KIP-101, KIP-279; OffsetsForLeaderEpoch).
func (l *Log) EndOffsetForEpoch(epoch int32) EpochEnd {
	l.append.Lock()
	defer l.append.Unlock()
	l.handshake.answered(false)
	e, offset := l.epochs.EndOffsetFor(epoch, l.writes.End())
	return EpochEnd{l.programEpochLocked(e, offset), offset}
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

// isServed reports whether Kafka clients read the log.
func (l *Log) isServed() (bool, error) {
	if l.owner != nil && l.owner.served() {
		return true, nil
	}
	root, err := l.files.ServedDirectory()
	return root != "", err
}

// choosesEpochs reports whether the log may begin epochs by itself. A log that Kafka clients read always does,
// because their protocol shows a lost end in no other way.
func (l *Log) choosesEpochs(served bool) bool {
	return !l.opts.Replicated && (served || (l.epochs.Owner == checkpoint.EpochsByLog && !l.hasManualEpochs()))
}

func (l *Log) hasManualEpochs() bool { return l.opts.ManualEpochs || l.opts.LeaderEpoch > 0 }

// epochLimit returns the highest epoch with which the directory's Kafka broker can still load the log.
func (l *Log) epochLimit() int32 {
	switch {
	case l.owner != nil:
		return l.owner.leaderEpochLimit()
	case l.files.Root() == "":
		return math.MaxInt32
	}
	return brokermeta.LeaderEpochLimit(l.opts.FS, l.files.Root(), filepath.Base(l.files.Path))
}

// beginEpoch raises the leader epoch of a log that may have lost records which readers have seen, to `least` or
// higher. By the new epoch readers detect the loss, and do not skip the records that reuse the offsets (KIP-320).
func (l *Log) beginEpoch(least int32) error {
	served, err := l.isServed()
	if err != nil || !l.choosesEpochs(served) {
		return err
	}
	limit := l.epochLimit()
	if l.epochs.Current() >= limit {
		if served {
			l.logger().Warn("the leader epoch is not bumped after this crash, so that the original broker can still load the directory; "+
				"if records were lost in a power loss, running consumers may skip new ones", "epoch", l.epochs.Current())
		}
		return nil
	}
	if err := l.epochs.Advance(min(max(least, l.epochs.Current()+1), limit), l.writes.End()); err != nil || !served {
		return err
	}
	return l.epochs.Save() // Kafka clients learn of an epoch before it has a record
}

// findEpochOwner returns who chooses the epochs. If that is not recorded, an epoch that neither a broker nor an
// earlier release can have begun is the program's.
func (l *Log) findEpochOwner(floor int32) checkpoint.EpochOwner {
	latest, _ := l.epochs.Latest()
	automatic := l.files.State.Epochs == checkpoint.EpochsByLog && latest.Epoch > l.epochs.Marks.Foreign
	switch root := l.files.Root(); {
	case automatic && latest.Epoch > l.opts.LeaderEpoch: // it yields to the first epoch that a call names
	case l.hasManualEpochs():
		return checkpoint.EpochsByProgram
	case l.files.State.Epochs != 0:
		return l.files.State.Epochs
	case latest.Epoch <= 0, l.files.Findings.StateLost, floor > 0 && latest.Epoch >= backup.EpochsPerClaim:
	case root == "" || !brokermeta.HadBroker(l.opts.FS, root):
		return checkpoint.EpochsByProgram
	}
	return checkpoint.EpochsByLog
}

// adoptEpochFloor makes a log of a restored or rewound directory continue above every epoch that may have been lost.
// That includes a new log, because a lost one may have had its name.
func (l *Log) adoptEpochFloor(floor int32) error {
	if floor <= l.epochs.Least {
		return nil
	}
	served, err := l.isServed()
	if err == nil && l.choosesEpochs(served) && floor <= l.epochLimit() {
		l.epochs.Least = floor
	}
	return err
}

// readEpochs reads the leader epoch checkpoint. If the file is lost or damaged, collectEpochs
// rebuilds it later.
func (l *Log) readEpochs() error {
	e := &l.epochs
	e.FS, e.Path = l.opts.FS, filepath.Join(l.files.Path, layout.LeaderEpochCheckpointName)
	e.ReadOnly, e.Replicated, e.Least = l.opts.ReadOnly, l.opts.Replicated, l.opts.LeaderEpoch
	if err := e.Read(l.files.PutAside); err != nil || l.opts.ReadOnly {
		return err
	}
	var floor int32
	if root := l.files.Root(); root != "" && !l.opts.Replicated {
		var err error
		if floor, err = checkpoint.ReadEpochFloor(l.opts.FS, root); err != nil {
			return err
		}
	}
	e.Marks = l.files.State.Marks
	e.Owner = l.findEpochOwner(floor)
	if e.Marks.Relabeling {
		e.MergeAutomatic()
	}
	return l.adoptEpochFloor(floor)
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
	if marks := &l.files.State.Marks; marks.Relabeling && first < marks.AutomaticEnd {
		epoch = min(epoch, marks.Foreign)
	}
	if last >= l.files.State.LogStartOffset {
		l.epochs.Found.Add(epoch, first)
	}
}

// LeaderEpochAt returns the leader epoch of the record at offset, or -1 if it is unknown.
func (l *Log) LeaderEpochAt(offset int64) int32 {
	l.append.Lock()
	defer l.append.Unlock()
	epoch, _ := l.epochs.EpochForOffset(offset)
	l.handshake.answered(l.epochs.IsAutomatic(epoch, offset))
	return epoch
}
