package seglog

import (
	"fmt"
	"log/slog"
	"math"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file connects a log to its leader epochs. Package epochs has their rules.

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
		return l.epochs.AnswerCurrent(s.epochs)
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.AnswerCurrent(l.epochs.Status(l.writes.End()))
}

// EndOffsetForEpoch returns the offset at which a leader epoch ended. A follower uses the answer to
// truncate its diverging records (KIP-101, KIP-279; OffsetsForLeaderEpoch).
func (l *Log) EndOffsetForEpoch(epoch int32) EpochEnd {
	l.append.Lock()
	defer l.append.Unlock()
	found, end := l.epochs.AnswerEnd(epoch)
	return EpochEnd{found, end}
}

// LeaderEpochAt returns the leader epoch of the record at offset, or -1 if it is unknown.
func (l *Log) LeaderEpochAt(offset int64) int32 {
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.AnswerAt(offset)
}

// collectEpochs rebuilds the leader epochs from the batch headers, if the checkpoint was lost.
func (l *Log) collectEpochs(segments []*segment.Segment) error {
	if !l.epochs.Lost() {
		return nil
	}
	l.epochs.ForgetBatches()
	for _, s := range segments {
		if err := l.acquireHere(s); err != nil {
			return err
		}
		err := s.Headers(func(h record.Summary) { l.epochs.NoteBatch(h.LeaderEpoch, h.BaseOffset, h.LastOffset) })
		s.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// relabel does what epochs.ErrRelabel asks for. The caller holds no lock.
func (l *Log) relabel() error {
	if err := l.rewriter.Relabel(); err != nil {
		return fmt.Errorf("rewrite the batches of the epochs that the log has begun by itself: %w", err)
	}
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	return l.epochs.Relabeled()
}

// epochsLog implements epochs.Log.
type epochsLog struct{ l *Log }

func (e epochsLog) End() int64           { return e.l.writes.End() }
func (e epochsLog) Logger() *slog.Logger { return e.l.logger() }

func (e epochsLog) Served() (bool, error) {
	if e.l.owner != nil && e.l.owner.served() {
		return true, nil
	}
	root, err := e.l.files.ServedDirectory()
	return root != "", err
}

func (e epochsLog) Limit() int32 {
	switch l := e.l; {
	case l.owner != nil:
		return l.owner.leaderEpochLimit()
	case l.files.Root() == "":
		return math.MaxInt32
	default:
		return brokermeta.LeaderEpochLimit(l.opts.FS, l.files.Root(), filepath.Base(l.files.Path))
	}
}
