package share

import (
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

const (
	// readBytes limits the size in bytes of one read from the log.
	readBytes = 1 << 20
	// maxReads limits how long a fetch holds partition.mu. One acquisition (see below) makes at most maxReads
	// reads that find no record to deliver. A long aborted transaction, for example, causes many such reads.
	maxReads = 8
)

// acquisition is one pass of a fetch over the batches of one partition, with partition.mu held. The pass
// acquires the available records. It archives the available offsets that have no record to deliver.
type acquisition struct {
	*fetch
	*part
	deadline time.Time
	next     int64 // the next offset that the pass examines
	room     int64 // how many more records the window can take before it reaches Settings.MaxLocks
	stopped  bool
	// aborted lists the aborted transactions in the last read. A transaction is removed from the list when
	// the pass reaches its abort marker.
	aborted []seglog.AbortedTransaction
}

func (f *fetch) acquire(pt *part) error {
	if err := pt.lock(); err != nil {
		return err
	}
	defer pt.mu.Unlock()
	// Check the context while holding pt.mu. The caller cancels a fetch before it calls ReleaseAll, so the
	// fetch cannot acquire records after ReleaseAll has handled this partition.
	if f.ctx.Err() != nil {
		return nil
	}
	now := time.Now()
	pt.expire(now, &f.set)
	pt.adjustToLog(pt.src)
	if pt.normalize(); pt.start == noStart { // the window was replaced after the fetch began
		return nil
	}
	a := acquisition{fetch: f, part: pt, deadline: now.Add(f.set.LockDuration), room: int64(f.set.MaxLocks) - pt.locks()}
	err := a.walk()
	if len(pt.Acquired) > 0 {
		pt.armTimer(a.deadline)
	}
	pt.saveOrLog()
	return err
}

// wanted returns the next span of available offsets. It also reports whether the fetch may read another batch
// within its limits.
func (a *acquisition) wanted() (span, bool) {
	s := a.nextAvailable(a.next)
	return s, !a.stopped && a.left > 0 && (a.room > 0 || s.first < a.end())
}

// walk reads the log and acquires records until it reaches a limit or the visible end of the log.
func (a *acquisition) walk() error {
	for emptyReads := 0; ; emptyReads++ {
		s, ok := a.wanted()
		if !ok || s.first >= a.visibleEnd(a.src.log) {
			return nil
		}
		if emptyReads == maxReads {
			a.retryNow = true
			return nil
		}
		a.next = s.first
		res, err := a.read(min(a.left, s.len()))
		if err != nil && a.next < a.src.log.Offsets().Start { // retention has just deleted the offset
			a.adjustToLog(a.src)
			continue
		}
		if err != nil || len(res.Batches) == 0 {
			return err
		}
		before := a.left
		if err := a.walkBatches(res); err != nil {
			return err
		} else if a.left < before {
			emptyReads--
		}
	}
}

// read reads approximately the given number of records, starting at a.next. It estimates their size in
// bytes, and adds room for one more batch, because the log returns only whole batches.
func (a *acquisition) read(records int64) (seglog.ReadResult, error) {
	size := int(min(min(records, mostLocks)*int64(a.recordBytes)+int64(a.batchBytes), readBytes))
	if len(a.Buffer) > 0 || a.MaxBytes > 0 {
		size = min(size, a.MaxBytes-len(a.Buffer))
	}
	size = max(size, 0)
	a.Buffer = slices.Grow(a.Buffer, size)
	opts := a.readOptions()
	opts.SkipChecksums = a.NoChecksums
	return a.src.log.Read(a.next, size, &opts)
}

// walkBatches acquires records from the batches of one read. It appends each batch from which it has acquired
// a record to a.Buffer. Usually res.Batches already lies in the spare capacity of a.Buffer. The append then
// copies within the buffer, and closes the gaps that skipped batches leave.
func (a *acquisition) walkBatches(res seglog.ReadResult) error {
	a.aborted = res.Aborted
	for rest := res.Batches; len(rest) > 0; {
		b, err := record.Parse(rest)
		if err != nil {
			return fmt.Errorf("%w: %s-%d at offset %d: %w", seglog.ErrCorrupt, a.src.topic, a.Number, a.next, err)
		}
		rest = rest[b.Size():]
		hidden := a.isHidden(b)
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

// isHidden reports whether b is a transaction marker or belongs to an aborted transaction. It must be called
// for every batch of a read, in order.
func (a *acquisition) isHidden(b record.Batch) bool {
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

// skipTo advances a.next to the offset, and archives the available offsets on the way.
func (a *acquisition) skipTo(offset int64) {
	if offset > a.next {
		a.skip(a.next, offset-1)
		a.next = offset
	}
}

// offer calls acquisition.take for each range of consecutive offsets that have records in the batch. It decodes
// the batch only if the record count differs from the number of offsets, as it can after compaction.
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
		case err != nil: // deliver the damaged batch anyway; the member's client reports the damage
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

// take acquires the available records at the offsets [first, last], as far as the limits allow. batchRecords is
// the number of records in the batch that contains them.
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

// portion returns how many records of s the member gets. The result `alone` means that the member gets no other
// records of the partition in this fetch. The parameter isNew means that s lies past the end of the window.
//
// If one bad record makes a consumer fail, the good records from the same fetch are redelivered too. To keep
// the good records from reaching DeliveryLimit, this method returns fewer records as the delivery count rises.
// The reduction begins when the delivery count reaches half of DeliveryLimit, but never below a count of 2. The
// member then gets at most half a batch, on the next delivery a quarter, and so on. On its last allowed
// delivery, a record is delivered alone.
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
