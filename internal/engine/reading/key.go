package reading

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
)

// SearchKey yields the records that match q, until yield returns false. Without an index it scans the log. With
// `committed` it leaves out aborted transactions.
func (l *Reader) SearchKey(ctx context.Context, index *keyindex.Index, q keyindex.Query, committed bool, yield func(record.Record) bool) error {
	s := keyindex.Search{Log: searchedLog{l, l.generation(), q.To, q.To}, Index: index, Committed: committed}
	return s.Run(ctx, q, yield)
}

// SearchCommitted is like SearchKey with `committed`, but goes on beyond the last stable offset `stable`. There it also
// yields the records whose transaction has no marker below `limit`, and sets `open` for them.
func (l *Reader) SearchCommitted(ctx context.Context, index *keyindex.Index, q keyindex.Query, stable, limit int64, yield func(r record.Record, open bool) bool) error {
	log := searchedLog{l, l.generation(), q.To, stable}
	var failed error
	err := keyindex.Search{Log: log, Index: index, Committed: true}.Run(ctx, q, func(r record.Record) bool {
		if r.Offset < stable {
			return yield(r, false)
		}
		outcome := l.Outcome(ctx, r.Offset, limit)
		open := errors.Is(outcome, fault.ErrTransactionOpen)
		switch failed = log.Err(); {
		case failed != nil:
			return false
		case outcome == nil, open:
			return yield(r, open)
		case !notCommitted(outcome):
			failed = outcome
		}
		return failed == nil
	})
	return cmp.Or(err, failed)
}

// notCommitted reports whether a result of Outcome says that the log has no committed record at that offset.
func notCommitted(outcome error) bool {
	return errors.Is(outcome, fault.ErrAborted) || errors.Is(outcome, fault.ErrTransactionOpen) ||
		errors.Is(outcome, fault.ErrNoRecord) || errors.Is(outcome, fault.ErrOffsetOutOfRange)
}

// searchedLog implements keyindex.Reader for one search. The field `to` is the offset at which the
// search ends. Aborted records are left out only below the offset `stable`.
type searchedLog struct {
	log                    *Reader
	generation, to, stable int64
}

func (s searchedLog) Start() int64 { return s.log.logStart() }

func (s searchedLog) Changed(err error) bool { return RecordsWentAway(err) }

func (s searchedLog) Segment(offset int64) (from, to int64) {
	v := s.log.View.Load()
	for r := range v.Offloaded(offset) {
		if r.BaseOffset > offset {
			return 0, r.BaseOffset
		}
		return r.BaseOffset, r.Next
	}
	return v.Set.Around(offset)
}

func (s searchedLog) Records(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Record, error] {
	split := from
	if committed {
		split = max(from, min(to, s.stable))
	}
	return func(yield func(record.Record, error) bool) {
		more := true
		if from < split {
			s.log.Records(ctx, from, IterOptions{To: bound.Before(split)}, func(r record.Record, err error) bool {
				more = yield(r, err) && err == nil
				return more
			})
		}
		if more && split < to {
			s.log.Records(ctx, split, IterOptions{To: bound.Before(to), Limit: Limit{Isolation: LogEnd}}, yield)
		}
	}
}

func (s searchedLog) Record(offset int64, committed bool) (record.Record, bool) {
	q := request{Reader: lookup.Get(), offset: offset}
	defer q.Put()
	v := s.log.View.Load()
	found := s.log.lookUp(&q, v)
	if found && q.Transactional && committed && offset < s.stable {
		found = s.log.outcome(context.Background(), s.log.versionOf(v), offset, math.MaxInt64) == nil
	}
	return q.Record, found
}

func (s searchedLog) Err() error {
	if err := s.log.Log.Closed(); err != nil {
		return err
	}
	if s.log.End.Load() < s.to { // a truncation lowers the end before it publishes its offset, so wait for it
		s.log.Log.SettledEnd()
	}
	return s.log.truncatedBelow(s.to, s.generation)
}

// RecordsWentAway reports whether retention or a truncation has caused err.
func RecordsWentAway(err error) bool {
	return errors.Is(err, fault.ErrOffsetOutOfRange) || errors.Is(err, fault.ErrTruncated)
}

// ProducerAt returns the producer id of the batch with an offset, or record.NoProducerID.
func (l *Reader) ProducerAt(offset int64) (id int64, failed error) {
	id = record.NoProducerID
	l.Batches(context.Background(), offset, IterOptions{Limit: Limit{Isolation: LogEnd}, To: offset + 1}, func(b record.Batch, err error) bool {
		if failed = err; err == nil {
			id = b.ProducerID()
		}
		return false
	})
	return id, failed
}

// BatchID identifies the first batch whose last offset is at or above offset. It returns io.EOF if there is none.
func (l *Reader) BatchID(offset int64) (keyindex.BatchID, error) {
	r := lookup.Get()
	defer r.Put()
	if err := l.Retrying(func() error { return l.seek(&r.Scan, offset) }); err != nil {
		return keyindex.BatchID{}, err
	}
	s := r.Scan.Segment()
	defer s.Release()
	b, err := r.Scan.Checked()
	if err != nil {
		return keyindex.BatchID{}, err
	}
	return keyindex.BatchID{Segment: s.Base(), Position: r.Scan.Position(), CRC: b.CRC(), Size: uint32(b.Size())}, nil
}
