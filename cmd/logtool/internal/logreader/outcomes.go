package logreader

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/record"
)

// Outcomes determines whether a batch's transaction was aborted. It reads ahead to the marker, so it is
// correct without a .txnindex and after a hanging transaction.
type Outcomes struct {
	log     Reader
	once    bool               // only one batch is asked for, so reading further ahead gains nothing
	open    map[int64]int64    // first offsets of open transactions, by producer; nil until needed
	markers map[int64][]marker // the markers in [asked, next), by producer
	count   int                // number of cached markers
	lost    []int64            // where the known damage and the lost segments begin, sorted
	stable  int64              // the last stable offset, when `open` was read
	asked   int64
	next    int64
	it      record.Iterator
}

type marker struct {
	offset  int64
	aborted bool
}

const (
	markersAhead = 256 << 10 // minimum read-ahead in bytes, because each read starts with an index lookup
	maxMarkers   = 1 << 18
)

// NewOutcomes returns the Outcomes of a log. The caller closes them.
func NewOutcomes(log Reader) Outcomes { return Outcomes{log: log} }

// OutcomeAt reports whether the record at offset belongs to an aborted transaction, or to one without a known end.
func OutcomeAt(ctx context.Context, log Reader, offset int64) (aborted, open bool, _ error) {
	o := Outcomes{log: log, once: true}
	defer o.Close()
	for b, err := range log.Batches(ctx, offset, &seglog.IterOptions{To: offset + 1, Isolation: seglog.ReadUncommitted}) {
		if err == nil {
			aborted, err = o.Aborted(ctx, b)
		}
		return aborted, err != nil || (!aborted && o.Open(b)), err
	}
	return false, false, nil
}

// Close releases the memory for decoding markers.
func (o *Outcomes) Close() { o.it.Close() }

// Aborted reports whether a batch belongs to an aborted transaction.
func (o *Outcomes) Aborted(ctx context.Context, b record.Batch) (bool, error) {
	if !b.IsTransactional() || b.IsControl() {
		return false, nil
	}
	producer, offset := b.ProducerID(), b.BaseOffset()
	if o.open == nil {
		if log, ok := o.log.(*seglog.Log); ok {
			stats, err := log.Stats()
			if err != nil {
				return false, err
			}
			for _, m := range stats.Recovery.Missing {
				o.noteLoss(m.First)
			}
		}
		stable, err := o.log.LastStableOffset()
		if err != nil {
			return false, err
		}
		o.open, o.stable = map[int64]int64{}, stable
		open, _ := o.log.Transactions() // only an optimization: avoids scanning to the end
		for _, t := range open {
			o.open[t.ProducerID] = t.FirstOffset
		}
	}
	if first, open := o.open[producer]; open && offset >= first {
		return false, nil
	}
	if o.markers == nil || offset < o.asked || offset >= o.next {
		o.markers, o.count, o.next = map[int64][]marker{}, 0, b.NextOffset()
	}
	o.asked = offset
	for len(o.markers[producer]) > 0 && o.markers[producer][0].offset < offset {
		o.markers[producer] = o.markers[producer][1:]
	}
	if len(o.markers[producer]) == 0 {
		if o.count > maxMarkers {
			o.markers, o.count, o.next = map[int64][]marker{}, 0, b.NextOffset()
		}
		var cut *seglog.TruncationError
		if err := o.readAhead(ctx, producer); errors.As(err, &cut) { // its position is beyond the caller's
			return false, fmt.Errorf("%w: it was truncated to offset %d during the search for a transaction's marker; read again from offset %d",
				seglog.ErrTruncated, cut.TruncatedTo, min(cut.TruncatedTo, offset))
		} else if err != nil {
			return false, err
		}
	}
	return len(o.markers[producer]) > 0 && o.markers[producer][0].aborted, nil
}

// Unknown reports whether the marker of a batch's transaction may be lost. Call it after Aborted for that batch.
func (o *Outcomes) Unknown(b record.Batch) bool {
	if !b.IsTransactional() || b.IsControl() {
		return false
	}
	end := int64(math.MaxInt64)
	if markers := o.markers[b.ProducerID()]; len(markers) > 0 {
		end = markers[0].offset
	}
	i, _ := slices.BinarySearch(o.lost, b.NextOffset())
	return i < len(o.lost) && o.lost[i] < end
}

// Open reports whether a batch's transaction has no known end. Call it after Aborted has returned false for that batch.
func (o *Outcomes) Open(b record.Batch) bool {
	if !b.IsTransactional() || b.IsControl() {
		return false
	}
	if first, open := o.open[b.ProducerID()]; open && b.BaseOffset() >= first {
		return true
	}
	return b.BaseOffset() >= o.stable && len(o.markers[b.ProducerID()]) == 0 || o.Unknown(b)
}

func (o *Outcomes) noteLoss(offset int64) {
	if i, found := slices.BinarySearch(o.lost, offset); !found {
		o.lost = slices.Insert(o.lost, i, offset)
	}
}

func (o *Outcomes) readAhead(ctx context.Context, producer int64) error {
	end := o.log.Offsets().End
	for span := int64(4); o.once && span < (end-o.next)/2; span *= 2 { // an iteration downloads ahead, up to its end
		to := o.next + span
		if err := o.readUpTo(ctx, producer, to); err != nil || len(o.markers[producer]) > 0 {
			return err
		}
		o.next = max(o.next, to)
	}
	return o.readUpTo(ctx, producer, math.MaxInt64)
}

func (o *Outcomes) readUpTo(ctx context.Context, producer, to int64) error {
	read := 0
	for b, err := range o.log.Batches(ctx, o.next, &seglog.IterOptions{To: to, SkipDamaged: true, Isolation: seglog.ReadUncommitted}) {
		if app.IsDamage(err) {
			o.noteLoss(o.next)
			continue // reported when the main scan reaches it
		} else if err != nil {
			return err
		}
		o.next, read = b.NextOffset(), read+b.Size()
		if b.IsControl() && o.it.Reset(b) == nil && o.it.Next() {
			kind, _, _ := record.ParseControl(o.it.Record().Key)
			o.markers[b.ProducerID()] = append(o.markers[b.ProducerID()], marker{b.BaseOffset(), kind == record.Abort})
			o.count++
		}
		if (o.once || read >= markersAhead) && len(o.markers[producer]) > 0 {
			break
		}
	}
	return nil
}

// Refresh forgets which transactions are open. Call it after the log was refreshed.
func (o *Outcomes) Refresh() { o.open = nil }
