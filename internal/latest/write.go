package latest

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog"
)

// This file has the appends. Each returns once the view has its records.

// Write appends records as one batch, and returns the offset of the last. If only the wait for the view fails, the
// error matches seglog.ErrUnconfirmed. If a truncation has removed the records by then, it matches seglog.ErrTruncated too.
func (v *View[V]) Write(ctx context.Context, records []seglog.Record, condition seglog.Condition) (offset int64, _ error) {
	if v.status.Load().err == ErrClosed {
		return -1, ErrClosed
	}
	lowerings := v.lowerings()
	at, err := v.log.AppendContext(ctx, records, &seglog.AppendOptions{If: condition})
	if err != nil {
		return -1, err
	}
	if err := v.awaitWrite(ctx, at, &records[len(records)-1], lowerings); err != nil {
		return at.LastOffset, fmt.Errorf("%w: it has offset %d: %w", seglog.ErrUnconfirmed, at.LastOffset, err)
	}
	return at.LastOffset, nil
}

// awaitWrite waits until the view has the last record of an append. The log had some lowerings before that append.
func (v *View[V]) awaitWrite(ctx context.Context, at seglog.AppendResult, last *seglog.Record, lowerings int64) error {
	has := func(s *State[V]) bool { return s.read.offset > at.LastOffset || s.lowerings != lowerings }
	if now := v.status.Load(); now.err == nil && now.state != nil && now.state.lowerings == lowerings && has(now.state) && v.lowerings() == lowerings {
		return nil // the view has read it during the sync
	}
	for {
		s, err := v.await(ctx, v.nextRound(), has)
		if err != nil || s.lowerings == lowerings {
			return err
		}
		lowerings = s.lowerings
		if err := v.checkKept(at, last); err != nil || s.read.offset > at.LastOffset {
			return err
		}
	}
}

// checkKept returns an error unless the log still has the last record of an append.
func (v *View[V]) checkKept(at seglog.AppendResult, last *seglog.Record) error {
	for r, err := range v.log.Records(context.Background(), at.LastOffset, &seglog.IterOptions{Isolation: seglog.ReadLogEnd, To: at.LastOffset + 1}) {
		if err != nil && !errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return err
		}
		same := bytes.Equal(r.Key, last.Key) && bytes.Equal(r.Value, last.Value) && (r.Value == nil) == (last.Value == nil)
		if err == nil && same && r.Timestamp <= at.Timestamp {
			return nil
		}
	}
	return &seglog.TruncationError{Offset: at.LastOffset + 1, TruncatedTo: at.BaseOffset, End: v.log.Offsets().End}
}

// Reads are the rows on which a change depends.
type Reads[V any] struct {
	state *State[V]
	start int64 // of the log, which may be newer than the state
	keys  [][]byte
	rows  []*Row[V]
}

// Get returns the row of a key, or nil, and makes the change depend on it.
func (r *Reads[V]) Get(key string) *Row[V] {
	row := r.state.Get(key)
	if row != nil && row.Offset < r.start {
		row = nil
	}
	r.keys, r.rows = append(r.keys, append([]byte{}, key...)), append(r.rows, row)
	return row
}

// Change appends the records that `plan` returns, on the condition that the rows which it has read are unchanged.
// Otherwise it calls plan again. If plan returns no record, or an error, those rows were the latest at some moment during the
// call, and the offset is -1. Change waits for an open transaction that has written one of those keys.
func (v *View[V]) Change(ctx context.Context, plan func(*Reads[V]) ([]seglog.Record, error)) (offset int64, _ error) {
	s, err := v.State(ctx)
	for caughtUp := false; ; caughtUp = true {
		if err != nil {
			return -1, err
		}
		reads := &Reads[V]{state: s, start: v.log.Offsets().Start}
		records, refusal := plan(reads)
		if open := reads.undecided(); open != nil {
			s, err = v.awaitOutcome(ctx, open)
			continue
		}
		if refusal != nil || len(records) == 0 {
			if caughtUp || len(reads.keys) == 0 {
				return -1, refusal
			}
			s, err = v.CatchUp(ctx)
			if err == nil && reads.holdIn(s) {
				return -1, refusal
			}
			continue
		}
		var condition seglog.Condition
		if len(reads.keys) > 0 {
			condition = s.Unchanged(reads.keys...)
		}
		if offset, err := v.Write(ctx, records, condition); !errors.Is(err, seglog.ErrConflict) {
			return offset, err
		}
		s, err = v.CatchUpToEnd(ctx)
	}
}

// undecided returns a record in an open transaction that may yet replace a row which was read, or nil.
func (r *Reads[V]) undecided() *Row[V] {
	for i := 0; i < len(r.keys) && len(r.state.open) > 0; i++ {
		if open := r.state.undecided(string(r.keys[i])); open != nil {
			return open
		}
	}
	return nil
}

func (r *Reads[V]) holdIn(s *State[V]) bool {
	for i, key := range r.keys {
		if s.Get(string(key)) != r.rows[i] {
			return false
		}
	}
	return true
}

// awaitOutcome waits until the transaction of a record has ended. It fails if nothing will end it.
func (v *View[V]) awaitOutcome(ctx context.Context, open *Row[V]) (*State[V], error) {
	var hanging *seglog.HangingTransactionError
	if _, err := v.log.Get(open.Offset); errors.As(err, &hanging) {
		return nil, fmt.Errorf("key %.100q: %w", open.Key, hanging)
	}
	return v.await(ctx, v.nextRound(), func(s *State[V]) bool { return s.undecided(open.Key) != open })
}
