package cli

import (
	"context"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// outcomes tells whether a batch's transaction was aborted. It reads ahead to the marker,
// so it is right without a .txnindex, and also after a transaction that hangs.
type outcomes struct {
	log     *seglog.Log
	open    map[int64]int64    // first offsets of open transactions, by producer; nil until needed
	markers map[int64][]marker // those from the last question up to next, by producer
	count   int                // of markers
	asked   int64
	next    int64
	it      record.Iterator
}

type marker struct {
	offset  int64
	aborted bool
}

const (
	markersAhead = 256 << 10 // bytes that are read at least, since each start costs a look-up
	maxMarkers   = 1 << 18
)

func (o *outcomes) aborted(ctx context.Context, b record.Batch) (bool, error) {
	if !b.IsTransactional() || b.IsControl() {
		return false, nil
	}
	producer, offset := b.ProducerID(), b.BaseOffset()
	if o.open == nil {
		o.open = map[int64]int64{}
		open, _ := o.log.Transactions() // only saves a search to the end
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
		if err := o.readAhead(ctx, producer); err != nil {
			return false, err
		}
	}
	return len(o.markers[producer]) > 0 && o.markers[producer][0].aborted, nil
}

func (o *outcomes) readAhead(ctx context.Context, producer int64) error {
	read := 0
	for b, err := range o.log.Batches(ctx, o.next, &seglog.IterOptions{SkipDamaged: true}) {
		if isDamage(err) {
			continue // told when the reading gets there
		} else if err != nil {
			return err
		}
		o.next, read = b.NextOffset(), read+b.Size()
		if b.IsControl() && o.it.Reset(b) == nil && o.it.Next() {
			kind, _, _ := record.ParseControl(o.it.Record().Key)
			o.markers[b.ProducerID()] = append(o.markers[b.ProducerID()], marker{b.BaseOffset(), kind == record.Abort})
			o.count++
		}
		if read >= markersAhead && len(o.markers[producer]) > 0 {
			break
		}
	}
	return nil
}
