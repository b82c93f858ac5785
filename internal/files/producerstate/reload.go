package producerstate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
)

// A Reload is the result of TruncateAndReload.
type Reload struct {
	// From is the offset from which the caller must apply batches, up to the log end. A batch that
	// ends below From is already reflected in the state, or no longer matters.
	From int64
	// Damaged lists the errors of the snapshots that were removed as unusable.
	Damaged []*CorruptError
}

// TruncateAndReload resets the state for a log with the offset range [start, end). It durably removes
// the snapshots with an offset > end or <= start. Unless the state is already at the offset `end`, it
// then loads the newest snapshot, or starts empty if there is no snapshot. Producers that have
// expired at the time `now` are not loaded, unless they may still retry a batch. The caller must then
// apply the batches from Reload.From on.
//
// Like Kafka, it keeps producers that wrote below the log start, as long as the process runs or a
// snapshot above the log start contains them.
//
// Completed transactions that are waiting for the high watermark keep waiting if their markers are
// still in the log. As in Kafka, a newly opened log does not know about transactions that completed
// before the snapshot that it loaded. Call OnHighWatermark after applying the batches.
//
// An error comes from reading or removing a snapshot. The state is then empty and does not match
// the log.
func (m *Manager) TruncateAndReload(start, end, now int64) (Reload, error) {
	m.generation++
	err := m.removeDurably(func(offset int64) bool { return offset > end || offset <= start })
	if err == nil && end == m.end {
		m.OnLogStart(start)
		return Reload{From: end}, nil
	}
	waiting := m.unreplicated
	m.clear(0)
	m.end, m.lastSnapshot = start, start
	if err != nil {
		return Reload{}, err
	}
	var r Reload
	for n := len(m.snapshots); n > 0; n = len(m.snapshots) {
		offset := m.snapshots[n-1]
		err := m.load(offset, now)
		if err == nil {
			break
		}
		var corrupt *CorruptError
		if errors.As(err, &corrupt) {
			r.Damaged = append(r.Damaged, corrupt)
		} else if !errors.Is(err, fs.ErrNotExist) {
			return r, err
		}
		if err := m.removeSnapshots(func(o int64) bool { return o == offset }); err != nil {
			return r, err
		}
	}
	r.From = m.end
	// Transactions with markers from r.From on are completed again when the caller applies them.
	m.unreplicated = waiting.before(r.From)
	return r, nil
}

// load replaces the state with a snapshot. On an error the state is unchanged.
func (m *Manager) load(offset, now int64) error {
	path := filepath.Join(m.dir, layout.SnapshotName(offset))
	entries, err := ReadFile(m.opts.FS, path)
	if err != nil {
		return err
	}
	if err := plausible(entries, offset); err != nil {
		err.File = path
		return err
	}
	m.adopt(entries, offset, now)
	m.lastSnapshot = offset
	return nil
}

// Load replaces the state with a snapshot at offset that is not in the log's directory.
func (m *Manager) Load(snapshot []byte, offset, now int64) error {
	entries, err := Parse(snapshot)
	if err != nil {
		return err
	}
	if err := plausible(entries, offset); err != nil {
		return err
	}
	m.adopt(entries, offset, now)
	return nil
}

func (m *Manager) adopt(entries []Entry, offset, now int64) {
	m.clear(len(entries))
	for _, e := range entries {
		m.add(e.ProducerID).restore(e)
	}
	m.addRecent(now)
	m.RemoveIdle(now, len(m.all))
	m.linkAll()
	m.end = offset
}

// linkAll rebuilds the linked list of open transactions.
func (m *Manager) linkAll() {
	var open []*producer
	for _, p := range m.all {
		if p.open() {
			open = append(open, p)
		}
	}
	slices.SortFunc(open, func(a, b *producer) int { return cmp.Compare(a.txnFirst, b.txnFirst) })
	for _, p := range open {
		m.link(p)
	}
}

// plausible rejects entries that are impossible in a snapshot at offset. Despite a valid checksum,
// the file may come from another log or may have been renamed.
func plausible(entries []Entry, offset int64) *CorruptError {
	seen := make(map[int64]struct{}, len(entries))
	for i, e := range entries {
		at := entriesAt + i*entrySize
		_, twice := seen[e.ProducerID]
		seen[e.ProducerID] = struct{}{}
		switch {
		case e.ProducerID < 0:
			return &CorruptError{Position: at, Rule: fmt.Sprintf("producer id %d is negative", e.ProducerID)}
		case twice:
			return &CorruptError{Position: at, Rule: fmt.Sprintf("producer %d has two entries", e.ProducerID)}
		case e.LastOffset >= offset:
			return &CorruptError{Position: at + 14, Rule: fmt.Sprintf("last offset %d in a snapshot at %d", e.LastOffset, offset)}
		case e.HasBatch() && (e.OffsetDelta < 0 || int64(e.OffsetDelta) > e.LastOffset):
			return &CorruptError{Position: at + 22, Rule: fmt.Sprintf("offset delta %d, last offset %d", e.OffsetDelta, e.LastOffset)}
		case e.CurrentTxnFirstOffset >= offset:
			return &CorruptError{Position: at + 38, Rule: fmt.Sprintf("a transaction starts at offset %d in a snapshot at %d", e.CurrentTxnFirstOffset, offset)}
		}
	}
	return nil
}

// TruncateFullyAndStartAt resets the state for an empty log that starts at offset. It durably removes
// all snapshots.
func (m *Manager) TruncateFullyAndStartAt(offset int64) error {
	m.generation++
	m.clear(0)
	m.end, m.lastSnapshot = offset, 0
	return m.removeDurably(func(int64) bool { return true })
}

// OnLogStart is called when the log start has moved up to offset. Producers and open transactions
// stay, even if all their records are gone, because a producer must continue its sequence.
//
// If there is no snapshot at the new log start offset, Kafka does not create one, so it loses the
// state of those producers on restart.
func (m *Manager) OnLogStart(offset int64) {
	m.unreplicated.below(offset)
	m.end = max(m.end, offset)
	if latest, ok := m.LatestSnapshot(); ok {
		m.lastSnapshot = latest
	}
}
