package producerstate

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Kafka's snapshot has only the last batch of each producer, but a client may retry five. The log cannot
// supply the other four, because retention and compaction remove them. So each snapshot is written
// together with the file RecentName, which has all five. The package comment has its layout.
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

func recentChecksum(data []byte) uint32 {
	return crc32c.Sum(data[4:])
}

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
	if err == nil && len(data) >= recentHeaderSize && be.Uint32(data) == recentChecksum(data) && be.Uint16(data[4:]) == recentVersion {
		var info fs.FileInfo
		if info, err = m.opts.FS.Stat(m.recentPath()); err == nil {
			m.recent, m.recentTime = data, info.ModTime().UnixMilli()
		}
	}
	return err
}

// captureRecent sets m.recent from the current state. It is nil if a snapshot lacks nothing.
func (m *Manager) captureRecent() {
	m.recent, m.recentTime = m.encodeRecent(), time.Now().UnixMilli()
}

func (m *Manager) encodeRecent() []byte {
	data := make([]byte, recentHeaderSize)
	running := time.Since(m.began)
	for _, p := range m.all {
		var mayRetry int64
		if p.safeUntil > running && p.entry().LastOffset >= m.answered {
			mayRetry = 1
		}
		if p.known > 1 || p.known == 1 && mayRetry == 1 {
			data = p.appendBatches(appendVarints(data, p.id, int64(p.epoch), mayRetry))
		}
	}
	if len(data) == recentHeaderSize {
		return nil
	}
	binary.BigEndian.PutUint16(data[4:], recentVersion)
	binary.BigEndian.PutUint32(data, recentChecksum(data))
	return data
}

// addRecent completes the producers of a snapshot from m.recent. now is in milliseconds since the epoch.
func (m *Manager) addRecent(now int64) {
	if m.recent == nil {
		return
	}
	var safeUntil time.Duration
	if age, window := now-m.recentTime, m.retryWindow().Milliseconds(); -window < age && age < window {
		safeUntil = time.Since(m.began) + time.Duration(window-max(age, 0))*time.Millisecond
	}
	for r := (varints{data: m.recent[recentHeaderSize:]}); len(r.data) > 0; {
		var saved producer
		id, epoch, mayRetry := r.next(), int16(r.next()), r.next()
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
		if mayRetry == 1 {
			p.safeUntil = safeUntil
		}
	}
}
