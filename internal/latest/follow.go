package latest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/record"
)

// This file has the goroutine that reads the log. It works in rounds, each of which ends at the high watermark.

var (
	errNoKey        = errors.New("it has no key")
	errUncommitted  = errors.New("records that were read are no longer committed")
	errStartLowered = errors.New("the log has records again that retention had deleted")
)

// follower is what only that goroutine uses.
type follower[V any] struct {
	// decided and read become those of the next State. Their offsets are seglog.FromStart in an empty view.
	decided, read place
	// scanned is the offset up to which `open` and `deleted` are complete. It is below read.offset only after a
	// snapshot or an error.
	scanned int64
	open    map[int64]*transaction[V] // by producer
	deleted map[string]int64          // the offsets of the applied tombstones that are not below decided.offset

	rows, timed *btree.BTreeG[*Row[V]] // as last published, or nil
	start       int64                  // the log start, below which rows were dropped
	oldest      int64                  // no row has a lower offset
	newest      int64                  // no row has a higher offset
	changes     map[string]*Row[V]     // since then; nil for a deletion
	changed     []string               // their keys in order, unless rows is nil
	room        int                    // the keys for which `changes` was made, while rows is nil
	void        *atomic.Bool
}

func (v *View[V]) reset() {
	start := place{offset: seglog.FromStart}
	v.follower = follower[V]{
		decided: start, read: start, open: map[int64]*transaction[V]{}, deleted: map[string]int64{},
		oldest: math.MaxInt64, changes: map[string]*Row[V]{}, void: new(atomic.Bool),
	}
}

// discard empties the view.
func (v *View[V]) discard(cause error) {
	condition.Notice.Warn(v.opts.Logger, "a "+v.opts.Name+" reads its log again", "cause", cause)
	v.void.Store(true)
	v.setStatus(nil, nil)
	v.hashedMu.Lock()
	v.hashed = nil
	v.hashedMu.Unlock()
	v.reset()
}

func (v *View[V]) follow(ctx context.Context) {
	if !v.readOnly { // otherwise each refresh would start another round
		v.log.Notify(v.wake)
		defer v.log.StopNotify(v.wake)
	}
	again := time.NewTimer(v.opts.Interval)
	defer again.Stop()
	for {
		select {
		case <-v.wake:
		case <-again.C:
		case <-ctx.Done():
			v.setStatus(v.status.Load().state, ErrClosed)
			return
		}
		v.begun.Add(1)
		err := v.round(ctx)
		if err != nil && ctx.Err() == nil {
			v.setStatus(v.status.Load().state, err)
		}
		if v.readOnly || err != nil {
			again.Reset(v.opts.Interval)
		}
	}
}

// round publishes a State, unless it fails.
func (v *View[V]) round(ctx context.Context) error {
	for ctx.Err() == nil {
		if v.readOnly { // also after a discard, whose cause may be newer than the last refresh
			if err := v.log.Refresh(); err != nil {
				return err
			}
		}
		lowerings, start := v.lowerings(), v.log.Offsets().Start
		stable, err := v.log.LastStableOffset()
		if err != nil {
			return err
		}
		watermark := v.log.HighWatermark()        // second, so that the markers of all records below `stable` are below it
		whole := watermark == v.log.Offsets().End // so it divides no batch
		if v.read.offset > max(watermark, start) || v.decided.offset > max(stable, start) {
			v.discard(errUncommitted)
		} else if start < v.start {
			v.discard(errStartLowered)
		}
		if v.read.offset == seglog.FromStart {
			if err := v.begin(); err != nil {
				return err
			}
		}
		readErr := v.readDecided(ctx, stable)
		if readErr == nil {
			readErr = v.readUndecided(ctx, stable, watermark)
		}
		if readErr == nil && whole && v.lowerings() == lowerings { // the last offsets may have no batch
			v.decided.offset, v.scanned, v.read.offset = max(v.decided.offset, stable), watermark, max(v.read.offset, watermark)
		}
		valid, err := v.check()
		switch {
		case err != nil:
			return err
		case !valid, readErr == errOvertaken, v.lowerings() != lowerings: // a lowering can end a read without an error
		case errors.Is(readErr, seglog.ErrOffsetOutOfRange) && v.log.Offsets().Start > start:
		case readErr != nil:
			return readErr
		default:
			v.publish(lowerings)
			return nil
		}
	}
	return ctx.Err()
}

// begin sets the position of an empty view.
func (v *View[V]) begin() error {
	if err := v.removeSnapshot(); err != nil {
		return err
	}
	start, err := v.log.CheckPosition(seglog.FromStart, "")
	if err == nil {
		v.decided = place{start.Offset, start.Revision}
		v.read = v.decided
	}
	return err
}

// check checks the positions that the reads have reached, and renews their revisions. If one is not valid, it empties the
// view instead.
func (v *View[V]) check() (valid bool, _ error) {
	v.read.offset = max(v.read.offset, v.decided.offset)
	places, same := []*place{&v.decided, &v.read}, v.decided == v.read
	if same {
		places = places[:1]
	}
	for _, p := range places {
		check, err := v.log.CheckPosition(p.offset, p.revision)
		if err != nil {
			return false, err
		}
		if check.Advice != seglog.GoOn {
			v.discard(check.Cause)
			return false, nil
		}
		*p = place{check.Offset, check.Revision}
	}
	if v.decided.offset >= v.read.offset {
		v.read = v.decided
	}
	return true, nil
}

// readDecided applies the committed records below the last stable offset.
func (v *View[V]) readDecided(ctx context.Context, stable int64) error {
	if start := v.log.Offsets().Start; v.decided.offset < start { // the deleted offsets may have had no record
		if valid, err := v.check(); !valid {
			return cmp.Or(err, errOvertaken)
		}
	}
	from := v.decided.offset
	if from >= stable {
		return nil
	}
	var it record.Iterator
	defer it.Close()
	for b, err := range v.log.Batches(ctx, from, &seglog.IterOptions{To: stable}) {
		if err == nil && !b.IsControl() {
			err = v.applyBatch(b, &it, v.decided.offset, false)
		}
		if err != nil {
			return err
		}
		v.decided.offset = b.NextOffset()
	}
	maps.DeleteFunc(v.deleted, func(_ string, offset int64) bool { return offset < v.decided.offset })
	return nil
}

// errOvertaken means that a round must begin again, because the log has changed under it.
var errOvertaken = errors.New("the log has changed during a round")

// readUndecided reads the batches from the last stable offset to the high watermark.
func (v *View[V]) readUndecided(ctx context.Context, stable, watermark int64) error {
	if stable = max(stable, v.decided.offset); v.scanned < stable {
		clear(v.open) // readDecided has applied what they have committed
		v.scanned = stable
	}
	if v.scanned >= watermark {
		return nil
	}
	var it record.Iterator
	defer it.Close()
	for b, err := range v.log.Batches(ctx, v.scanned, &seglog.IterOptions{To: watermark, Isolation: seglog.ReadUncommitted}) {
		if err == nil && b.BaseOffset() > v.scanned { // if the gap is stable by now, compaction may have removed a marker
			if now, failed := v.log.LastStableOffset(); failed != nil || now > v.scanned {
				err = cmp.Or(failed, errOvertaken)
			}
		}
		switch {
		case err != nil:
		case b.IsControl():
			err = v.endTransaction(b, &it)
		case b.IsTransactional():
			err = v.keepBatch(b, &it)
		default:
			err = v.applyBatch(b, &it, v.scanned, true)
		}
		if err != nil {
			return err
		}
		v.scanned = b.NextOffset()
		v.read.offset = max(v.read.offset, v.scanned)
	}
	return nil
}

// applyBatch applies the records of a committed batch, from an offset on. See apply for `early`.
func (v *View[V]) applyBatch(b record.Batch, it *record.Iterator, from int64, early bool) error {
	for r, err := range b.Records(it) {
		switch {
		case err != nil:
			return err
		case r.Offset < from:
		case r.Key == nil:
			return &DecodeError{Offset: r.Offset, Err: errNoKey}
		case r.Offset >= v.read.offset || !v.hasLater(string(r.Key), r.Offset):
			v.apply(v.rowToApply(r), early)
			v.read.offset = max(v.read.offset, r.Offset+1)
		}
	}
	return nil
}

// keepBatch adds a batch to its open transaction.
func (v *View[V]) keepBatch(b record.Batch, it *record.Iterator) error {
	t := v.open[b.ProducerID()]
	if t == nil {
		t = &transaction[V]{rows: byKey[V]()}
		v.open[b.ProducerID()] = t
	}
	t.batches = append(t.batches, seglog.OffsetRange{First: b.BaseOffset(), Next: b.NextOffset()})
	for r, err := range b.Records(it) {
		switch {
		case err != nil:
			return err
		case r.Key == nil:
			t.keyless = &DecodeError{Offset: r.Offset, Err: errNoKey}
		default:
			t.rows.Set(v.decode(v.rowOf(r)))
		}
	}
	return nil
}

// endTransaction acts on a control batch.
func (v *View[V]) endTransaction(b record.Batch, it *record.Iterator) error {
	t := v.open[b.ProducerID()]
	if t == nil {
		return nil
	}
	for r, err := range b.Records(it) {
		if err != nil {
			return err
		}
		switch outcome, _, err := record.ParseControl(r.Key); {
		case err != nil:
			return err
		case outcome == record.Commit && t.keyless != nil:
			return t.keyless
		case outcome == record.Commit:
			for row := range t.rows.Scan {
				if row.Offset >= v.decided.offset && !v.hasLater(row.Key, row.Offset) {
					v.apply(row, true)
				}
			}
		case outcome != record.Abort:
			continue
		}
		delete(v.open, b.ProducerID())
	}
	return nil
}

// rowOf returns the row of a record, whose value is not decoded yet.
func (v *View[V]) rowOf(r *seglog.Record) *Row[V] {
	row := &Row[V]{Key: string(r.Key), Offset: r.Offset}
	if r.Value == nil {
		row.more = tombstone
		return row
	}
	var m more
	if len(r.Headers) > 0 {
		row.readTime(r, &m)
	}
	if v.opts.Decode != nil {
		row.more = &more{bytes.Clone(r.Value), m.badDue, m.err, true}
	} else if m.err != nil {
		row.more = &more{badDue: m.badDue, err: m.err}
	}
	return row
}

// decode completes a row that no State has yet, and returns it.
func (v *View[V]) decode(row *Row[V]) *Row[V] {
	if m := row.more; m != nil && m.undecoded {
		var err error
		row.Value, err = v.opts.Decode(m.encoded)
		m.undecoded, m.err = false, cmp.Or(m.err, err)
		if m.err == nil && v.opts.Snapshot == "" {
			row.more = nil
		}
	}
	return row
}
