package share

import (
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

const (
	// readBytes bounds one read of the log.
	readBytes = 1 << 20
	// maxReads bounds the reads without a record to deliver, such as those of an aborted transaction, for
	// which a partition stays locked.
	maxReads = 8
)

// acquisition walks over the batches of one partition, whose lock it holds. It acquires the available
// records, and archives the available offsets that have nothing to deliver.
type acquisition struct {
	*fetch
	*part
	deadline time.Time
	next     int64 // offsets below it have been dealt with
	room     int64 // for records after the window
	stopped  bool
	// aborted lists the aborted transactions of the last read whose markers are still to come.
	aborted []seglog.AbortedTransaction
}

func (f *fetch) acquire(pt *part) error {
	if err := pt.lock(); err != nil {
		return err
	}
	defer pt.mu.Unlock()
	if f.ctx.Err() != nil { // checked under the lock, so that ReleaseAll misses no record
		return nil
	}
	now := time.Now()
	pt.expire(now, &f.set)
	pt.follow(pt.src)
	if pt.tidy(); pt.start == noStart { // replaced since the fetch began
		return nil
	}
	a := acquisition{fetch: f, part: pt, deadline: now.Add(f.set.LockDuration), room: int64(f.set.MaxLocks) - pt.locks()}
	err := a.walk()
	if len(pt.Acquired) > 0 {
		pt.watch(a.deadline)
	}
	pt.saveOrLog()
	return err
}

// wanted returns the next available offsets, if the limits allow to begin another batch.
func (a *acquisition) wanted() (span, bool) {
	s := a.nextAvailable(a.next)
	return s, !a.stopped && a.left > 0 && (a.room > 0 || s.first < a.end())
}

func (a *acquisition) walk() error {
	for barren := 0; ; barren++ {
		s, ok := a.wanted()
		if !ok || s.first >= a.visibleEnd(a.src.log) {
			return nil
		}
		if barren == maxReads {
			a.again = true
			return nil
		}
		a.next = s.first
		res, err := a.read(min(a.left, s.len()))
		if err != nil && a.next < a.src.log.Offsets().Start { // retention has overtaken the read
			a.follow(a.src)
			continue
		}
		if err != nil || len(res.Batches) == 0 {
			return err
		}
		before := a.left
		if err := a.walkBatches(res); err != nil {
			return err
		} else if a.left < before {
			barren--
		}
	}
}

// read reads about so many records. It asks for one batch more, because a read returns only whole batches.
func (a *acquisition) read(records int64) (seglog.ReadResult, error) {
	size := int(min(min(records, mostLocks)*int64(a.recordBytes)+int64(a.batchBytes), readBytes))
	if len(a.Buffer) > 0 || a.MaxBytes > 0 {
		size = min(size, a.MaxBytes-len(a.Buffer))
	}
	size = max(size, 0)
	a.Buffer = slices.Grow(a.Buffer, size)
	opts := a.readOptions()
	return a.src.log.Read(a.next, size, &opts)
}

// walkBatches keeps the batches that have acquired records. They usually are in their place in the buffer
// already, or further on in it.
func (a *acquisition) walkBatches(res seglog.ReadResult) error {
	a.aborted = res.Aborted
	for rest := res.Batches; len(rest) > 0; {
		b, err := record.Parse(rest)
		if err != nil {
			return fmt.Errorf("%w: %s-%d at offset %d: %w", seglog.ErrCorrupt, a.src.topic, a.Number, a.next, err)
		}
		rest = rest[b.Size():]
		hidden := a.hides(b)
		s, ok := a.wanted()
		if !ok || !hidden && len(a.Buffer) > 0 && len(a.Buffer)+b.Size() > a.MaxBytes {
			a.stopped = true
			return nil
		}
		a.next = s.first
		if b.LastOffset() < a.next {
			continue
		}
		before := a.left
		if !hidden {
			a.recordBytes, a.batchBytes = b.Size()/int(max(b.Count(), 1))+1, b.Size()
			a.offer(b)
		}
		if !a.stopped {
			a.skipTo(b.LastOffset() + 1)
		}
		if a.left < before {
			a.Buffer = append(a.Buffer, b.Bytes()...)
		}
	}
	if a.next < res.NextOffset && !a.stopped {
		return fmt.Errorf("%w: %s-%d: the batches before offset %d end at %d", seglog.ErrCorrupt, a.src.topic, a.Number, res.NextOffset, a.next)
	}
	return nil
}

// hides reports a marker or a batch of an aborted transaction. It must see all batches of a read in order.
func (a *acquisition) hides(b record.Batch) bool {
	if !b.IsTransactional() {
		return b.IsControl()
	}
	covers := func(t seglog.AbortedTransaction) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.LastOffset()
	}
	if b.IsControl() {
		a.aborted = slices.DeleteFunc(a.aborted, covers)
		return true
	}
	return slices.ContainsFunc(a.aborted, covers)
}

func (a *acquisition) skipTo(offset int64) {
	if offset > a.next {
		a.skip(a.next, offset-1)
		a.next = offset
	}
}

// offer calls take for each run of records in the batch. Only a batch that may have gaps is decoded.
func (a *acquisition) offer(b record.Batch) {
	first, last, count := b.BaseOffset(), b.LastOffset(), int64(b.Count())
	if count == last-first+1 {
		a.take(first, last, count)
		return
	}
	var runs []Acquired
	var it record.Iterator
	defer it.Close()
	count = 0
	for r, err := range b.Records(&it) {
		switch n := len(runs); {
		case err != nil: // the member gets the batch, and reports the damage
			a.take(a.next, last, last-a.next+1)
			return
		case n > 0 && runs[n-1].Last+1 == r.Offset:
			runs[n-1].Last++
		default:
			runs = append(runs, Acquired{First: r.Offset, Last: r.Offset})
		}
		count++
	}
	for _, run := range runs {
		a.take(run.First, min(run.Last, last), count)
	}
}

// take acquires the available records from first to last, as far as the limits allow. Their batch has
// batchRecords records.
func (a *acquisition) take(first, last, batchRecords int64) {
	if a.stopped {
		return
	}
	for a.skipTo(first); !a.stopped; {
		s := a.nextAvailable(a.next)
		if s.first > last {
			return
		}
		s.last = min(s.last, last)
		isNew := s.first >= a.end()
		n, alone := a.portion(s, isNew, batchRecords)
		a.stopped = n < s.len() || alone
		if n <= 0 {
			return
		}
		s.last = s.first + n - 1
		a.between(s.first, s.last)[0].status = status{state: acquired, count: s.count + 1, unsaved: s.unsaved, member: a.Member, deadline: a.deadline}
		a.left, a.next = a.left-n, s.last+1
		if isNew {
			a.room -= n
		}
		if i := len(a.Acquired) - 1; i >= 0 && a.Acquired[i].Last+1 == s.first && a.Acquired[i].Deliveries == s.count+1 {
			a.Acquired[i].Last = s.last
		} else {
			a.Acquired = append(a.Acquired, Acquired{s.first, s.last, s.count + 1})
		}
	}
}

// portion returns how many records of s the member gets, and whether it gets no others of the partition.
//
// Records that have used half of their deliveries come alone, in portions that halve each time, and singly
// the last time. So a record that makes its consumer fail does not use up the deliveries of its neighbours.
func (a *acquisition) portion(s span, isNew bool, batchRecords int64) (n int64, alone bool) {
	n = min(s.len(), mostLocks)
	if a.Exact {
		n = min(n, a.left)
	}
	if isNew && a.Exact {
		n = min(n, a.room)
	} else if isNew {
		n = min(n, a.room+int64(mostLocks-a.set.MaxLocks))
	}
	limit, count := a.set.DeliveryLimit, int(s.count)
	half := max(2, (limit+1)/2)
	switch {
	case count < half:
		return n, false
	case len(a.Acquired) > 0:
		return 0, true
	case count >= limit-1:
		return min(n, 1), true
	}
	return min(n, max(1, batchRecords>>(count-half+1))), true
}
