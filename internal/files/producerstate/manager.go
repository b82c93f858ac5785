package producerstate

import (
	"cmp"
	"io/fs"
	"iter"
	"math"
	"time"

	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// Options are the settings of a Manager. The zero value is ready to use.
type Options struct {
	// FS is the file system that holds the snapshots. nil means the operating system's file system.
	FS vfs.FS
	// Entries is an optional listing of the log's directory. If it is nil, New lists the directory.
	Entries []fs.DirEntry
	// ReadOnly means that no file is written, renamed or removed. Snapshots that
	// would be removed are ignored instead.
	ReadOnly bool

	// ProducerIDExpiration is producer.id.expiration.ms: how long an idle producer is remembered, in
	// milliseconds. 0 means a day.
	ProducerIDExpiration int64
	// MaxTransactionTimeout is transaction.max.timeout.ms, in milliseconds. 0 means
	// 15 minutes. It is used by HasLateTransaction only.
	MaxTransactionTimeout int64
}

const (
	defaultExpiration = 24 * 60 * 60 * 1000
	defaultTimeout    = 15 * 60 * 1000
	lateBuffer        = 5 * 60 * 1000
)

// A Manager holds a log's producer state as of one offset, the Manager's end offset. It is not safe
// for concurrent use; the caller must hold the log's append lock.
type Manager struct {
	dir  string
	opts Options

	// end is the offset below which the state reflects every record.
	end       int64
	producers map[int64]*producer
	all       []*producer // all producers, unordered
	swept     int         // the current pass of RemoveExpired has examined all[swept:]
	// began is the monotonic clock reading from which the fields `searched` and producer.safeUntil
	// are measured.
	began    time.Time
	searched time.Duration // MakeRoom does not search for idle producers again before this time

	oldest, newest *producer // the list of open transactions, by first offset
	unreplicated   completed

	// snapshots are the offsets of the snapshot files, ascending.
	snapshots []int64
	// lastSnapshot is the offset of the last snapshot. No snapshot is taken until m.end >
	// lastSnapshot.
	lastSnapshot int64
	// generation counts truncations. A snapshot that was captured before a truncation is not
	// published after that truncation.
	generation uint64
	// recent is the content of RecentName for the newest snapshot, or nil. recentTime is when it was
	// captured or written, in milliseconds since the epoch.
	recent     []byte
	recentTime int64
	// answered is the offset of a snapshot that New found without RecentName, or 0. Its writer expected no
	// retries, so a replay of the batches below it gives no reason to expect any.
	answered int64
}

// New returns an empty Manager. It lists the snapshots in the log's directory, but does not load any;
// TruncateAndReload does that.
func New(dir string, o Options) (*Manager, error) {
	o.FS = cmp.Or(o.FS, vfs.FS(vfs.OS))
	o.ProducerIDExpiration = cmp.Or(o.ProducerIDExpiration, defaultExpiration)
	o.MaxTransactionTimeout = cmp.Or(o.MaxTransactionTimeout, defaultTimeout)
	var err error
	entries := o.Entries
	if entries == nil {
		entries, err = o.FS.ReadDir(dir)
	}
	o.Entries = nil
	m := &Manager{dir: dir, opts: o, snapshots: snapshotsAmong(entries), began: time.Now()}
	m.clear(0)
	if err == nil {
		err = m.readRecent(entries)
	}
	if m.recent == nil {
		m.answered, _ = m.LatestSnapshot()
	}
	return m, err
}

// clear resets everything but the snapshots, and preallocates for n producers.
func (m *Manager) clear(n int) {
	m.producers = make(map[int64]*producer, n)
	m.all, m.swept = make([]*producer, 0, n), 0
	m.oldest, m.newest = nil, nil
	m.unreplicated = completed{}
}

// Apply updates the state with a batch that is in the log. The caller must pass each batch exactly
// once, in log order. It may skip only batches that do not affect the state; see Advance. Apply
// cannot fail: the log is authoritative, even where Check would refuse the batch.
//
// Call Ends before applying a marker that ends a transaction.
func (m *Manager) Apply(b Batch) {
	m.end = b.LastOffset + 1
	if !b.concerns() {
		return
	}
	p := m.producers[b.ProducerID]
	if p == nil {
		p = m.add(b.ProducerID)
	}
	p.adopt(b.ProducerEpoch)
	p.lastTimestamp, p.safeUntil = b.Timestamp, time.Since(m.began)+m.retryWindow()
	switch {
	case b.marker():
		p.coordinatorEpoch = b.CoordinatorEpoch
		if p.open() {
			m.complete(p, b.BaseOffset)
		}
	default:
		p.remember(&b)
		if b.Transactional && !p.open() {
			p.txnFirst, p.txnStart = b.BaseOffset, b.Timestamp
			m.link(p)
		}
	}
}

// Advance raises the Manager's end offset to offset. Use it to skip a gap, or records that do not
// affect the state.
func (m *Manager) Advance(offset int64) { m.end = max(m.end, offset) }

// End returns the offset below which the state reflects every record.
func (m *Manager) End() int64 { return m.end }

func (m *Manager) add(id int64) *producer {
	p := &producer{
		id: id, index: len(m.all), epoch: record.NoProducerEpoch, coordinatorEpoch: NoCoordinatorEpoch,
		txnFirst: NoOffset, txnStart: record.NoTimestamp, lastTimestamp: record.NoTimestamp,
	}
	m.producers[id] = p
	m.all = append(m.all, p)
	return p
}

func (m *Manager) remove(p *producer) {
	delete(m.producers, p.id)
	last := len(m.all) - 1
	m.all[p.index] = m.all[last]
	m.all[p.index].index = p.index
	m.all[last] = nil
	m.all = m.all[:last]
}

// RemoveExpired removes the producers whose last timestamp is <= now - ProducerIDExpiration, except
// producers with an open transaction. A producer whose records have no timestamp expires immediately.
// It returns the number of producers removed.
//
// One call examines at most `limit` producers, so that the caller can release its lock between calls;
// removing a million producers takes most of a second. To make a full pass, call RemoveExpired until
// the result `done` is true. Kafka runs a pass every 10 minutes.
func (m *Manager) RemoveExpired(now int64, limit int) (removed int, done bool) {
	return m.sweep(now, math.MaxInt64, limit)
}

// RemoveIdle is like RemoveExpired, but keeps any producer that may still retry a batch, no matter
// how old its record timestamps are.
func (m *Manager) RemoveIdle(now int64, limit int) (removed int, done bool) {
	return m.sweep(now, time.Since(m.began), limit)
}

func (m *Manager) sweep(now int64, running time.Duration, limit int) (removed int, done bool) {
	step, _ := wallclock.Step(time.Duration(m.opts.ProducerIDExpiration) * time.Millisecond)
	now -= step.Milliseconds()
	if m.swept == 0 || m.swept > len(m.all) {
		m.swept = len(m.all)
	}
	for ; m.swept > 0 && limit > 0; limit-- {
		m.swept--
		// m.remove fills the slot with the last element, which this pass has already examined or
		// which was added after the pass began.
		if p := m.all[m.swept]; !p.open() && p.safeUntil <= running && m.expired(p.lastTimestamp, now) {
			m.remove(p)
			removed++
		}
	}
	return removed, m.swept == 0
}

func (m *Manager) expired(last, now int64) bool { return last <= now-m.opts.ProducerIDExpiration }

// IsEmpty reports whether there is no producer, and no transaction that is still
// waiting for the high watermark.
func (m *Manager) IsEmpty() bool { return len(m.all) == 0 && m.unreplicated.empty() }

// Len returns the number of producers.
func (m *Manager) Len() int { return len(m.all) }

// Producer returns the state of a producer, or false if the producer is unknown.
func (m *Manager) Producer(id int64) (Entry, bool) {
	p := m.producers[id]
	if p == nil {
		return Entry{}, false
	}
	return p.entry(), true
}

// Producers yields all producers, in no particular order. The Manager must not be modified during the
// iteration.
func (m *Manager) Producers() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, p := range m.all {
			if !yield(p.entry()) {
				return
			}
		}
	}
}
