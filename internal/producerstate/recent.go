package producerstate

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/crc32c"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Kafka's snapshot has only the last batch of each producer, but a client may retry five. The log cannot
// supply the other four, because retention and compaction remove them. So each snapshot is written
// together with the file RecentName, which has all five. docs/format/producer-snapshot.md has its layout.
//
// There is one such file, for the newest snapshot. It also completes an older snapshot, because the caller
// then applies the batches in between. An entry counts only if it contains the batch that the snapshot has
// for the producer, so an outdated file does no harm.

// RecentName is the name of the file with the recent batches of each producer.
const RecentName = "seglog.producers"

const (
	recentVersion    = 1
	recentHeaderSize = 6
)

// IsRecentFile reports whether name is RecentName, or the temporary name under which that file is written.
func IsRecentFile(name string) bool {
	return name == RecentName || name == RecentName+layout.TempSuffix
}

// Recent returns the content of RecentName as of the newest snapshot, written or not. It returns nil if
// there is none. The caller must not change it.
func (m *Manager) Recent() []byte { return m.recent }

func (m *Manager) recentPath() string { return filepath.Join(m.dir, RecentName) }

// readRecent reads RecentName, if it is among the entries. It ignores a damaged file.
func (m *Manager) readRecent(entries []fs.DirEntry) error {
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == RecentName && e.Type().IsRegular() }) {
		return nil
	}
	data, err := vfs.ReadFile(m.opts.FS, m.recentPath(), 4*maxFile)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrTooLarge) {
		return nil
	}
	be := binary.BigEndian
	if err == nil && len(data) >= recentHeaderSize && be.Uint32(data) == crc32c.Sum(data[4:]) && be.Uint16(data[4:]) == recentVersion {
		m.recent = data
	}
	return err
}

// encodeRecent returns the content of RecentName for the current state, or nil if a snapshot lacks nothing.
func (m *Manager) encodeRecent() []byte {
	data := make([]byte, recentHeaderSize)
	running, now := time.Since(m.began), time.Now()
	for _, p := range m.all {
		var until int64
		if p.safeUntil > running && p.entry().LastOffset >= m.answered {
			until = now.Add(p.safeUntil - running).UnixMilli()
		}
		if p.known > 1 || p.known == 1 && until > 0 {
			data = p.appendBatches(appendVarints(data, p.id, int64(p.epoch), until))
		}
	}
	if len(data) == recentHeaderSize {
		return nil
	}
	binary.BigEndian.PutUint16(data[4:], recentVersion)
	binary.BigEndian.PutUint32(data, crc32c.Sum(data[4:]))
	return data
}

// addRecent completes the producers of a snapshot from m.recent. now is in milliseconds since the epoch.
func (m *Manager) addRecent(now int64) {
	if m.recent == nil {
		return
	}
	running := time.Since(m.began)
	for r := (varints{data: m.recent[recentHeaderSize:]}); len(r.data) > 0; {
		var saved producer
		id, epoch, until := r.next(), int16(r.next()), r.next()
		saved.readBatches(&r)
		if r.failed {
			return
		}
		p := m.producers[id]
		if p == nil || p.epoch != epoch || p.known != 1 {
			continue
		}
		last := p.batches[0]
		i := slices.IndexFunc(saved.batches[:saved.known], func(b batch) bool {
			return b.lastOffset == last.lastOffset && b.lastSequence == last.lastSequence && b.offsetDelta == last.offsetDelta
		})
		if i < 0 {
			continue
		}
		p.batches, p.known = saved.batches, uint8(i+1)
		if now < until && until <= now+2*longestRetry.Milliseconds() { // a later time comes from a wrong clock
			p.safeUntil = running + min(time.Duration(until-now)*time.Millisecond, m.retryWindow())
		}
	}
}
