package share

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/offsetslog"
)

// updatesPerSnapshot is Kafka's share.coordinator.snapshot.update.records.per.snapshot.
const updatesPerSnapshot = 500

// partition is a share-partition: the state of one group in one topic partition.
//
// A change is made in memory first, and then appended to the state topic. If the append fails, the next append
// writes a full snapshot. The state topic can therefore lag behind the state in memory, but is never ahead of
// that state. If the process crashes while the state topic lags, some records are delivered again.
type partition struct {
	key
	c    *Coordinator
	home *seglog.Log // the partition of the state topic that stores this state

	mu sync.Mutex
	stored
	savedStart int64 // the start offset at the last save
	// needsSnapshot means that the next record in the state topic must be a snapshot, not an update.
	needsSnapshot bool
	// starting is true while the group's initial start offset may not be on disk yet; see startAt.
	starting bool
	// written is the end offset of the log p.home after the last save. The saved state is on disk once that
	// log is synced up to this offset.
	written int64
	// serial identifies the log that the group reads; see seglog.Incarnation.Serial. After Open, this field is
	// 0 until the Coordinator first looks up that log.
	serial int64
	topic  string // the name of that log's topic, for messages
	// doubtful means that an unreadable record may have lowered the start offset. The next save ends that.
	doubtful bool
	// resets counts how often the window was replaced or truncated. Coordinator.archive uses it to detect
	// such a change while p.mu was unlocked.
	resets int
	// rewound has the pending rewinds that were applied; see adjustToRewinds.
	rewound []rewound.Rewind
	gone    bool // the state was removed

	timer   *time.Timer // expires locks at `due`
	due     time.Time   // zero while the timer is stopped
	waiters []chan<- struct{}

	// recordBytes is the average record size in the last batch that was read, and batchBytes is the size of
	// that batch. Both are in bytes, and are used to estimate the size of the next read.
	recordBytes, batchBytes int
	encoded                 []byte
}

var errGone = fmt.Errorf("%w: the group has no state for the partition; a heartbeat that assigns the partition creates one", offsetslog.ErrUnknownPartition)

// lock locks p.mu. If it returns an error, p.mu is not held.
func (p *partition) lock() error {
	p.mu.Lock()
	err := errGone
	if p.c.running.Err() != nil {
		err = offsetslog.ErrNotAvailable
	} else if !p.gone {
		return nil
	}
	p.mu.Unlock()
	return err
}

// replace discards the window, and starts an empty one at `start`, which may be noStart.
func (p *partition) replace(start int64) {
	p.window, p.needsSnapshot = window{start: start}, true
	p.resets++
}

// adjustToLog updates the window after the log was re-created, truncated or shortened by retention. If the
// log now ends below the start offset, the start offset moves back to the log end. New records will reuse the
// lost offsets, and without this move the group would skip them.
func (p *partition) adjustToLog(src source) {
	// The log was re-created, but its topic id is unchanged. This happens if a program re-creates a topic
	// that has no id. All of its records are new to a group that has a state for the old one.
	if p.serial != 0 && p.serial != src.serial {
		p.replace(0)
	}
	p.serial = src.serial
	p.topic = src.topic
	p.adjustToRewinds(src.topic)
	if p.start == noStart {
		return
	}
	at := src.log.Offsets()
	if p.truncate(at.End) {
		p.needsSnapshot = true
		p.resets++
	}
	if n := p.skip(p.start, at.Start-1); n > 0 {
		condition.Advise(p.c.opts.Logger, condition.OvertakenGroup, p.group, src.topic, p.Number, nil,
			"records were deleted before a share group had finished them",
			"offsets", n, "log_start_offset", at.Start, "first_offset", p.start, "last_offset", at.Start-1)
	}
}

// fail ends a delivery that was released, was rejected or has timed out. Records that were rejected or have
// reached the delivery limit are archived, after their dead letters if the group has a dead-letter topic. All
// other records become available again.
func (p *partition) fail(s *span, set *Settings, rejected bool) {
	if !rejected && int(s.count) >= set.DeliveryLimit {
		p.c.givenUp.Add(s.len())
		condition.Advise(p.c.opts.Logger, condition.DeliveryLimit, p.group, p.topic, p.Number, nil,
			"a share group has given up records at its delivery limit",
			"first_offset", s.first, "last_offset", s.last, "deliveries", s.count, "dead_letter_topic", set.DeadLetterTopic)
	}
	switch {
	case !rejected && int(s.count) < set.DeliveryLimit:
		s.become(available)
	case set.DeadLetterTopic == "":
		s.become(archived)
	default:
		s.become(archiving)
		s.rejected = rejected
		p.c.deadLetters.add(p)
	}
}

// expire releases the acquired records whose locks have expired.
func (p *partition) expire(now time.Time, set *Settings) {
	if p.due.IsZero() || now.Before(p.due) {
		return
	}
	p.due = time.Time{}
	var next time.Time
	for i := range p.spans {
		switch s := &p.spans[i]; {
		case s.state != acquired:
		case !now.Before(s.deadline):
			p.fail(s, set, false)
		case next.IsZero() || s.deadline.Before(next):
			next = s.deadline
		}
	}
	if !next.IsZero() {
		p.armTimer(next)
	}
}

// armTimer makes the timer fire no later than the deadline.
func (p *partition) armTimer(deadline time.Time) {
	switch {
	case !p.due.IsZero() && !deadline.Before(p.due):
		return
	case p.timer != nil:
		p.timer.Reset(time.Until(deadline))
	default:
		p.timer = time.AfterFunc(time.Until(deadline), func() {
			set := p.c.Settings(p.group)
			if p.lock() == nil {
				defer p.mu.Unlock()
				p.expire(time.Now(), &set)
				p.saveOrLog()
			}
		})
	}
	p.due = deadline
}

func (p *partition) stopTimer() {
	p.due = (time.Time{})
	if p.timer != nil {
		p.timer.Stop()
	}
}

// wake signals the waiting fetches to try again.
func (p *partition) wake() {
	for _, ch := range p.waiters {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}

func (p *partition) notify(ch chan<- struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters = append(p.waiters, ch)
}

func (p *partition) stopNotify(ch chan<- struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters = slices.DeleteFunc(p.waiters, func(other chan<- struct{}) bool { return other == ch })
}

// save completes a change to the window: it advances the start offset, and appends the change to the state
// topic. It does not wait for the disk.
func (p *partition) save() error {
	p.normalize()
	changed := slices.ContainsFunc(p.spans, func(s span) bool { return s.unsaved })
	if !changed && p.start == p.savedStart && !p.needsSnapshot {
		return nil
	}
	kind := uint16(updateKey)
	if p.needsSnapshot || p.updates >= updatesPerSnapshot {
		kind = snapshotKey
	}
	v := value{epochs: p.epochs, start: p.start, finished: p.finished(), written: time.Now().UnixMilli(), batches: p.takeBatches(kind == snapshotKey)}
	if kind == snapshotKey && p.written > 0 {
		v.snapshot++
	}
	p.normalize()
	if changed || p.start != p.savedStart {
		p.wake()
	}
	p.savedStart = p.start
	p.encoded = p.key.append(p.encoded[:0], kind)
	keyBytes := len(p.encoded)
	p.encoded = v.append(p.encoded, kind)
	err := p.append(p.encoded[:keyBytes], p.encoded[keyBytes:])
	if cap(p.encoded) > 4<<10 {
		p.encoded = nil
	}
	p.needsSnapshot = err != nil
	if err != nil {
		return err
	}
	p.snapshot, p.updates = v.snapshot, p.updates+1
	if kind == snapshotKey {
		p.updates = 0
	}
	return nil
}

// takeBatches returns the unsaved spans in their stored form, which Kafka calls state batches, and marks them
// as saved. If `all` is true, it also returns the spans that were saved before. Locks are not stored, so an
// acquired record is stored as available, and its current delivery is not counted.
func (p *partition) takeBatches(all bool) (batches []span) {
	for i := range p.spans {
		s := &p.spans[i]
		b := span{s.first, s.last, status{state: s.state, count: s.count}}
		if b.state == acquired {
			b.state, b.count = available, b.count-1
		}
		switch n := len(batches); {
		case !all && !s.unsaved, b.status == status{}:
		case n > 0 && batches[n-1].status == b.status && batches[n-1].last+1 == b.first:
			batches[n-1].last = b.last
		default:
			batches = append(batches, b)
		}
		s.unsaved = false
	}
	return batches
}

var never = seglog.SyncNever

func (p *partition) append(key, value []byte) error {
	at, err := p.home.Append([]seglog.Record{{Timestamp: time.Now().UnixMilli(), Key: key, Value: value}}, &seglog.AppendOptions{Sync: &never})
	if err != nil {
		return fmt.Errorf("store the state of share group %.200q: %w", p.group, err)
	}
	p.written = at.LastOffset + 1
	p.doubtful = false
	return nil
}

// saveOrLog calls partition.save and logs the error. Use it for a change that no caller waits for. It logs only
// the first of consecutive failures.
func (p *partition) saveOrLog() {
	failedBefore := p.needsSnapshot
	if err := p.save(); err != nil && !failedBefore {
		p.c.opts.Logger.Error("the state of a share group is only in memory", "cause", err)
	}
}

// remove appends a tombstone for the share-partition. Pass the result to Coordinator.await to wait until the
// tombstone is on disk.
func (p *partition) remove() (syncPoint, error) {
	if err := p.lock(); err != nil {
		return syncPoint{}, err
	}
	defer p.mu.Unlock()
	if err := p.append(p.key.append(nil, snapshotKey), nil); err != nil {
		return syncPoint{}, err
	}
	p.gone, p.spans = true, nil
	p.stopTimer()
	p.wake()
	return p.syncPoint(), nil
}

func (p *partition) syncPoint() syncPoint { return syncPoint{p.home, p.written} }
