// Package logreader reads a log in the same way whether it is in files or on a broker.
package logreader

import (
	"context"
	"iter"
	"strconv"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

// Reader is a log that is open for reading: a *seglog.Log, or a partition of a broker.
type Reader interface {
	Offsets() seglog.Offsets
	LastStableOffset() (int64, error)
	OffsetForTime(timestamp int64) (seglog.TimestampOffset, bool, error)
	Batches(ctx context.Context, from int64, opts *seglog.IterOptions) iter.Seq2[record.Batch, error]
	Transactions() ([]seglog.Transaction, error)
	CheckPosition(position int64, revision string) (seglog.PositionCheck, error)
	Revision(position int64) string
	// Refresh picks up what was written meanwhile. For a broker, call RefreshBrokers first.
	Refresh() error
	Close() error
}

// OpenReader is OpenTarget for a log that may be on a broker. The caller closes the result.
func OpenReader(a *app.App, t logdir.Target) (Reader, error) {
	if t.Broker != nil {
		return BrokerReader(a, t.Broker), t.Broker.Err
	}
	return logdir.OpenTarget(a, t)
}

// BrokerReader returns the Reader of a partition that has been refreshed.
func BrokerReader(a *app.App, p *kafka.Partition) Reader { return brokerReader{p, a.Context()} }

type brokerReader struct {
	*kafka.Partition
	ctx context.Context
}

func (r brokerReader) OffsetForTime(timestamp int64) (seglog.TimestampOffset, bool, error) {
	return r.Partition.OffsetForTime(r.ctx, timestamp)
}

func (r brokerReader) Transactions() ([]seglog.Transaction, error) {
	return r.Partition.Transactions(r.ctx)
}

// CheckPosition checks the bounds and the leader epoch. A broker tells nothing of its compactions and erasures.
func (r brokerReader) CheckPosition(position int64, revision string) (seglog.PositionCheck, error) {
	at := r.Offsets()
	kept := at.End // the offset up to which the log is the one that was read
	if epoch, err := strconv.ParseInt(revision, 10, 32); err == nil && epoch >= 0 && revision != r.Revision(position) {
		shared, err := r.EndOffsetForEpoch(r.ctx, int32(epoch))
		if err != nil {
			return seglog.PositionCheck{}, err
		} else if shared.EndOffset >= 0 {
			kept = min(kept, shared.EndOffset)
		}
	}
	switch {
	case position > kept:
		cause, back := &seglog.TruncationError{Offset: position, TruncatedTo: kept, End: at.End}, max(kept, at.Start)
		return seglog.PositionCheck{Advice: seglog.GoBack, Cause: cause, Offset: back, Unread: back}, nil
	case position < at.Start:
		cause := &seglog.OffsetError{Offset: position, Start: at.Start, End: at.End}
		return seglog.PositionCheck{Advice: seglog.ReadAgain, Cause: cause, Offset: at.Start, Unread: at.Start}, nil
	}
	return seglog.PositionCheck{Offset: position, Unread: position, Revision: r.Revision(position)}, nil
}

// Revision is the leader epoch at the end of the log. The offsets that a reader has passed belong to it or to earlier ones.
func (r brokerReader) Revision(int64) string { return BrokerRevision(r.LeaderEpoch()) }

// BrokerRevision returns the revision of a position that was reached in a leader epoch, which is -1 if it is unknown.
func BrokerRevision(epoch int32) string { return strconv.Itoa(int(epoch)) }

func (r brokerReader) Refresh() error { return r.Err }
func (brokerReader) Close() error     { return nil }
