package table

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/seglog/seglog"
)

// This file has the goroutine that reads the log. It works in rounds, each of which ends at the last stable offset.

// step is the number of records that are read between two checks of a complete table's position.
const step = 4096

var (
	errNoKey       = errors.New("it has no key")
	errUncommitted = errors.New("records that were read are no longer committed")
)

type change[V any] struct {
	key     string
	row     row[V]
	deleted bool
}

func (t *Table[V]) follow(ctx context.Context) {
	defer close(t.stopped)
	if !t.readOnly { // otherwise each refresh would start another round
		t.log.Notify(t.wake)
		defer t.log.StopNotify(t.wake)
	}
	tick := time.NewTicker(t.opts.Interval)
	defer tick.Stop()
	for {
		select {
		case <-t.wake:
		case <-tick.C:
		case <-ctx.Done():
			t.endRound(0, ErrClosed)
			return
		}
		reached, err := t.round(ctx)
		if ctx.Err() == nil {
			t.endRound(reached, err)
		}
	}
}

func (t *Table[V]) round(ctx context.Context) (stable int64, err error) {
	t.mu.Lock()
	t.begun++
	t.mu.Unlock()
	for {
		if t.readOnly { // also after a discard, whose cause may be newer than the last refresh
			if err := t.log.Refresh(); err != nil {
				return 0, err
			}
		}
		stable, err = t.log.LastStableOffset()
		if err == nil {
			err = t.checkHanging(ctx, stable)
		}
		if err == nil && t.position > max(stable, t.log.Offsets().Start) {
			t.discard(errUncommitted)
		}
		if err == nil && t.position == seglog.FromStart {
			err = t.begin()
		}
		if err == nil {
			err = t.readTo(ctx, stable)
		}
		if t.position != seglog.FromStart || err != nil {
			return stable, err
		}
	}
}

// checkHanging returns the error of a read beyond the last stable offset, if a transaction that nothing will end is there.
func (t *Table[V]) checkHanging(ctx context.Context, stable int64) error {
	if t.readOnly || stable == t.log.Offsets().End {
		return nil
	}
	if _, err := t.log.Count(ctx, stable, &seglog.IterOptions{To: stable + 1}); errors.Is(err, seglog.ErrTransactionOpen) {
		return err
	}
	return nil
}

// begin sets the position of an empty table.
func (t *Table[V]) begin() error {
	if err := t.removeSnapshot(); err != nil {
		return err
	}
	start, err := t.log.CheckPosition(seglog.FromStart, "")
	if err == nil {
		t.position, t.revision = start.Offset, start.Revision
	}
	return err
}

// readTo reads up to an offset, or until the table is discarded.
func (t *Table[V]) readTo(ctx context.Context, stable int64) error {
	for {
		changes, next, readErr := t.read(ctx, stable)
		if valid, err := t.advance(changes, next); !valid {
			return cmp.Or(err, ctx.Err())
		}
		if errors.Is(readErr, seglog.ErrOffsetOutOfRange) && t.position > next { // the deleted offsets had no record
			continue
		}
		if readErr != nil || len(changes) < step {
			return readErr
		}
	}
}

// read returns the next changes below the offset `to`, and the position after them, also with an error. It applies
// them at once if the table is not complete.
func (t *Table[V]) read(ctx context.Context, to int64) (changes []change[V], next int64, _ error) {
	next = t.position
	if next >= to {
		return nil, next, nil
	}
	for r, err := range t.log.Records(ctx, next, &seglog.IterOptions{Isolation: seglog.ReadCommitted, To: to}) {
		switch {
		case err != nil:
			return changes, next, err
		case r.Key == nil:
			return changes, next, &DecodeError{Offset: r.Offset, Err: errNoKey}
		case t.complete:
			changes = append(changes, change[V]{string(r.Key), t.decode(&r), r.Value == nil})
		case r.Value == nil:
			delete(t.rows, string(r.Key))
		default:
			t.rows[string(r.Key)] = t.decode(&r)
		}
		next = r.Offset + 1
		if len(changes) == step {
			break
		}
	}
	return changes, next, nil
}

func (t *Table[V]) decode(r *seglog.Record) row[V] {
	result := row[V]{offset: r.Offset}
	if r.Value == nil {
		return result
	}
	encoded := bytes.Clone(r.Value)
	var err error
	result.value, err = t.codec.Decode(encoded)
	if err != nil || t.opts.Snapshot != "" {
		result.more = &more{encoded, err}
	}
	return result
}

// advance checks the position that a read has reached, and applies the changes. If the position is not valid, it empties
// the table instead.
func (t *Table[V]) advance(changes []change[V], next int64) (valid bool, _ error) {
	check, err := t.log.CheckPosition(next, t.revision)
	if err != nil {
		return false, err
	}
	if check.Advice != seglog.GoOn {
		t.discard(check.Cause)
		return false, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range changes {
		t.applyLocked(c)
	}
	t.position, t.revision = check.Offset, check.Revision
	return true, nil
}

func (t *Table[V]) applyLocked(c change[V]) {
	_, had := t.rows[c.key]
	if c.deleted {
		delete(t.rows, c.key)
	} else {
		t.rows[c.key] = c.row
	}
	switch {
	case t.order == nil:
	case c.deleted:
		t.order.Remove(c.key)
	case !had:
		t.order.Set(c.key, nil)
	}
	for w := range t.watchers {
		w.note(c.key, had, !c.deleted)
	}
}

// discard empties the table, and leaves it without a position.
func (t *Table[V]) discard(cause error) {
	t.opts.Logger.Warn("a table reads its log again", "cause", cause)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.complete {
		t.noteAllLocked(true)
	}
	t.complete, t.rows, t.order, t.err = false, map[string]row[V]{}, nil, nil
	t.position = seglog.FromStart
}

func (t *Table[V]) endRound(reached int64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && !t.complete {
		t.complete = true
		t.noteAllLocked(false)
	}
	if err != nil {
		for w := range t.watchers {
			signal(w.wake)
		}
	}
	t.ended, t.reached, t.err = t.begun, reached, err
	close(t.progress)
	t.progress = make(chan struct{})
}
