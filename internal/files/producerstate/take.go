package producerstate

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// A Snapshot is a copy of the state, to be written without the lock.
type Snapshot struct {
	offset     int64
	generation uint64
	data       []byte
	recent     []byte // the content of RecentName, or nil to leave that file as it is
	fs         vfs.FS
	path       string
	written    bool
}

// Offset returns the offset of the snapshot, which reflects every record below it.
func (s *Snapshot) Offset() int64 { return s.offset }

// Bytes returns the content of the snapshot's file. The caller must not change it.
func (s *Snapshot) Bytes() []byte { return s.data }

// Capture advances the Manager's end offset to at least offset, and copies the state. The copy takes
// 46 bytes per producer, and a tenth of a second for a million producers. Capture returns nil if the
// end offset has not moved since the last snapshot, or if the Manager is read-only. The caller then
// runs
//
//	s.Write(sync)     // without the lock: makes <offset>.snapshot.tmp
//	m.Publish(s)      // with the lock: renames it
//
// so that appends do not wait for the disk.
func (m *Manager) Capture(offset int64) *Snapshot {
	m.Advance(offset)
	if m.end <= m.lastSnapshot || m.opts.ReadOnly {
		return nil
	}
	s := m.captured(m)
	m.captureRecent()
	s.recent = m.recent
	return s
}

// CaptureOf captures the state of `other`, a second Manager for the same log, in order to recreate a
// missing snapshot at the end offset of `other`. It returns nil if `other` is empty or m is
// read-only. The end offset of m does not change.
func (m *Manager) CaptureOf(other *Manager) *Snapshot {
	if other.IsEmpty() || m.opts.ReadOnly {
		return nil
	}
	return m.captured(other)
}

func (m *Manager) captured(of *Manager) *Snapshot {
	data := appendHeader(make([]byte, 0, headerSize+len(of.all)*entrySize), len(of.all))
	for _, p := range of.all {
		data = appendEntry(data, p.entry())
	}
	seal(data)
	return &Snapshot{
		offset: of.end, generation: m.generation, data: data,
		fs: m.opts.FS, path: filepath.Join(m.dir, layout.SnapshotName(of.end)),
	}
}

// Current reports whether s is still valid, that is, the log has not been truncated since s was
// captured. A failed Write may be retried as long as s is valid.
func (m *Manager) Current(s *Snapshot) bool { return s.generation == m.generation }

// Write writes the snapshot under a temporary name, and fsyncs it if sync is set. Without sync, a
// power loss may leave an unparsable snapshot, which costs a replay from the previous snapshot. Only
// one snapshot may be in progress. After an error there is no file.
func (s *Snapshot) Write(sync bool) error {
	temp := s.path + layout.TempSuffix
	err := writeTemp(s.fs, temp, s.data, sync)
	if err == nil && s.recent != nil {
		err = writeTemp(s.fs, s.recentTemp(), s.recent, sync)
	}
	if err != nil {
		_ = s.discard() // if this fails, the .tmp name marks a file as a leftover
		return err
	}
	s.written = true
	return nil
}

func (s *Snapshot) recentTemp() string {
	return filepath.Join(filepath.Dir(s.path), RecentName+layout.TempSuffix)
}

// discard removes the temporary files.
func (s *Snapshot) discard() error {
	if s.recent != nil {
		_ = s.fs.Remove(s.recentTemp()) // the next snapshot overwrites it
	}
	return s.fs.Remove(s.path + layout.TempSuffix)
}

// Publish renames a written snapshot to its final name. If the log was truncated since the capture,
// the snapshot may describe removed records, so Publish deletes it and returns false. The name is
// durable once the caller has synced the directory; a lost snapshot only costs time.
func (m *Manager) Publish(s *Snapshot) (published bool, err error) {
	if !s.written {
		return false, nil
	}
	s.written = false
	if !m.Current(s) {
		return false, s.discard()
	}
	switch latest, _ := m.LatestSnapshot(); {
	case s.recent == nil:
	case s.offset < latest: // a write that was retried must not replace newer batches
		err = m.opts.FS.Remove(s.recentTemp())
	default:
		err = m.opts.FS.Rename(s.recentTemp(), m.recentPath())
	}
	if err == nil {
		err = m.opts.FS.Rename(s.path+layout.TempSuffix, s.path)
	}
	if err != nil {
		_ = s.discard()
		return false, err
	}
	if at, found := slices.BinarySearch(m.snapshots, s.offset); !found {
		m.snapshots = slices.Insert(m.snapshots, at, s.offset)
	}
	m.lastSnapshot = max(m.lastSnapshot, s.offset)
	return true, nil
}

// Take calls Capture, Write and Publish. If the argument `sync` is set, it fsyncs the file and the
// directory. It reports whether a snapshot was taken.
func (m *Manager) Take(offset int64, sync bool) (taken bool, err error) {
	s := m.Capture(offset)
	if s == nil {
		return false, nil
	}
	if err := s.Write(sync); err != nil {
		return false, err
	}
	if taken, err = m.Publish(s); err == nil && sync {
		err = m.opts.FS.SyncDir(m.dir)
	}
	return taken, err
}

// HasSnapshot reports whether there is a snapshot at offset.
func (m *Manager) HasSnapshot(offset int64) bool {
	_, found := slices.BinarySearch(m.snapshots, offset)
	return found
}

// LatestSnapshot returns the offset of the newest snapshot.
func (m *Manager) LatestSnapshot() (int64, bool) {
	if n := len(m.snapshots); n > 0 {
		return m.snapshots[n-1], true
	}
	return 0, false
}

// RemoveStraySnapshots removes the snapshots that the log does not need (see Stray), given the base
// offsets of its segments. It is called once while the log is being opened, as soon as the segments
// are known.
func (m *Manager) RemoveStraySnapshots(bases []int64) error {
	stray := Stray(m.snapshots, bases)
	return m.removeDurably(func(offset int64) bool { return slices.Contains(stray, offset) })
}

// DeleteSnapshots removes the snapshots at the given offsets, if they exist. For example, when
// retention removes a segment, it removes the snapshot at the segment's base offset. After a
// truncation, use TruncateAndReload.
func (m *Manager) DeleteSnapshots(offsets ...int64) error {
	return m.removeSnapshots(func(o int64) bool { return slices.Contains(offsets, o) })
}

// DeleteSnapshotsUpTo durably removes the snapshots at or below an offset that have a producer.
func (m *Manager) DeleteSnapshotsUpTo(offset int64) error {
	return m.removeDurably(func(o int64) bool {
		if o > offset {
			return false
		}
		entries, _ := ReadFile(m.opts.FS, filepath.Join(m.dir, layout.SnapshotName(o))) // a reload reports the error
		return len(entries) > 0
	})
}

// removeDurably calls removeSnapshots and fsyncs the directory. It also fsyncs for a file that was
// already gone, since that removal may not be durable.
func (m *Manager) removeDurably(drop func(offset int64) bool) error {
	before := len(m.snapshots)
	err := m.removeSnapshots(drop)
	if len(m.snapshots) < before && !m.opts.ReadOnly {
		err = errors.Join(err, m.opts.FS.SyncDir(m.dir))
	}
	return err
}

// removeSnapshots removes the snapshots for which the function `drop` returns true. A snapshot that
// cannot be removed stays in m.snapshots.
func (m *Manager) removeSnapshots(drop func(offset int64) bool) error {
	var errs []error
	m.snapshots = slices.DeleteFunc(m.snapshots, func(offset int64) bool {
		if !drop(offset) {
			return false
		}
		if m.opts.ReadOnly {
			return true
		}
		err := m.opts.FS.Remove(filepath.Join(m.dir, layout.SnapshotName(offset)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
			return false
		}
		return true
	})
	return errors.Join(errs...)
}
