// Package leaderepoch remembers at which offset each leader epoch of a log
// began.
//
// A follower that rejoins asks the leader for the end offset of the follower's last epoch, and
// truncates its log to that offset (KIP-101, KIP-279). The entries are kept in memory and in the file
// leader-epoch-checkpoint, which docs/reference/format/checkpoints.md describes.
//
// The rules are those of Kafka's LeaderEpochFileCache.java.
package leaderepoch

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// NoEpoch and NoOffset are Kafka's values for an unknown epoch and an unknown offset.
const (
	NoEpoch  int32 = -1
	NoOffset int64 = -1
)

// ErrNegative is returned on an attempt to assign a negative epoch or start offset.
var ErrNegative = errors.New("negative leader epoch or start offset")

// An Entry says that the records from StartOffset on, up to the next entry, were
// written in Epoch.
type Entry struct {
	Epoch       int32
	StartOffset int64
}

// A Cache is the list of the epochs of one log. All methods may be called concurrently. Only Flush
// does file I/O.
type Cache struct {
	mu struct {
		sync.Mutex
		// entries is strictly increasing in both epoch and start offset. No element is ever
		// overwritten, so a copy of the slice header is a snapshot.
		entries []Entry
		// version counts the changes of entries.
		version uint64
	}

	latest atomic.Pointer[Entry] // the last entry, or nil if there are no entries; updated under mu

	// flush is held while the file is written, so that older entries never overwrite newer entries.
	// It is acquired before mu. mu is not held during the write.
	flush struct {
		sync.Mutex
		version uint64 // the version of the entries that are in the file
		encoder encoder
	}
}

// New returns a cache with the entries assigned in order. If that resolves a conflict among them,
// the cache is dirty, since it differs from the file they came from.
func New(entries []Entry) (*Cache, error) {
	c := new(Cache)
	for _, e := range entries {
		if _, err := c.Assign(e.Epoch, e.StartOffset); err != nil {
			return nil, err
		}
	}
	if slices.Equal(c.mu.entries, entries) {
		c.flush.version = c.mu.version
	}
	return c, nil
}

// Assign records that epoch begins at startOffset. It does nothing if the latest entry already has
// this epoch and a start offset <= startOffset. Otherwise it first removes the conflicting entries:
// every entry with Epoch >= epoch or StartOffset >= startOffset.
//
// Assign reports whether it changed anything. It is cheap if nothing changes, so it may be called for
// every batch. A change must be flushed before the records count as durable. Assign returns
// ErrNegative if an argument is negative.
func (c *Cache) Assign(epoch int32, startOffset int64) (changed bool, err error) {
	if epoch < 0 || startOffset < 0 {
		return false, fmt.Errorf("assign leader epoch %d from offset %d: %w", epoch, startOffset, ErrNegative)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.mu.entries)
	if n > 0 && c.mu.entries[n-1].Epoch == epoch && c.mu.entries[n-1].StartOffset <= startOffset {
		return false, nil
	}
	for n > 0 && (c.mu.entries[n-1].Epoch >= epoch || c.mu.entries[n-1].StartOffset >= startOffset) {
		n--
	}
	if n < len(c.mu.entries) {
		c.mu.entries = c.mu.entries[:n:n]
	}
	c.mu.entries = append(c.mu.entries, Entry{epoch, startOffset})
	c.changedLocked()
	return true, nil
}

// changedLocked must be called after each change of the entries, with c.mu held.
func (c *Cache) changedLocked() {
	c.mu.version++
	var latest *Entry
	if e, ok := c.atLocked(len(c.mu.entries) - 1); ok {
		latest = &e
	}
	c.latest.Store(latest)
}

// Snapshot is like Entries, but does not copy. The caller must not modify the result.
func (c *Cache) Snapshot() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.mu.entries)
}

// Restore resets the cache to entries, an earlier result of Entries or Snapshot. The caller uses it
// to undo Assign after a failed write.
func (c *Cache) Restore(entries []Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.entries = slices.Clone(entries)
	c.changedLocked()
}

// TruncateFromEnd removes the epochs that began at endOffset or later, after the log was truncated to
// that offset. A negative offset removes nothing. It reports whether it changed anything.
//
// Losing this change in a crash does no harm, as long as the caller truncates the cache to the log
// end offset when it opens the log again. The same goes for TruncateFromStart.
func (c *Cache) TruncateFromEnd(endOffset int64) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.mu.entries)
	if endOffset < 0 || n == 0 || c.mu.entries[n-1].StartOffset < endOffset {
		return false
	}
	n = c.firstLocked(func(e Entry) bool { return e.StartOffset >= endOffset })
	c.mu.entries = c.mu.entries[:n:n]
	c.changedLocked()
	return true
}

// TruncateFromStart is called after the log start offset has advanced to startOffset. It makes the
// epoch that contains startOffset begin at startOffset, and removes all earlier epochs. It reports
// whether it changed anything.
func (c *Cache) TruncateFromStart(startOffset int64) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.firstLocked(func(e Entry) bool { return e.StartOffset > startOffset })
	if n == 0 || n == 1 && c.mu.entries[0].StartOffset == startOffset {
		return false
	}
	c.mu.entries = slices.Clone(c.mu.entries[n-1:])
	c.mu.entries[0].StartOffset = startOffset
	c.changedLocked()
	return true
}

// Clear removes every entry.
func (c *Cache) Clear() (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.entries) == 0 {
		return false
	}
	c.mu.entries = nil
	c.changedLocked()
	return true
}

// EndOffsetFor answers an OffsetsForLeaderEpoch request. It returns the largest known epoch <= the
// requested epoch, and the end offset of that epoch. The end offset of the latest epoch is
// logEndOffset. If the requested epoch is below the first known epoch, its records are gone, and the
// result is the requested epoch and the start offset of the first known epoch. If the requested epoch
// is above the latest epoch, the result is NoEpoch and NoOffset.
func (c *Cache) EndOffsetFor(epoch int32, logEndOffset int64) (int32, int64) {
	if epoch == NoEpoch {
		return NoEpoch, NoOffset
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.mu.entries)
	if n > 0 && c.mu.entries[n-1].Epoch == epoch {
		return epoch, logEndOffset
	}
	higher := c.firstLocked(func(e Entry) bool { return e.Epoch > epoch })
	if higher == n {
		return NoEpoch, NoOffset
	}
	end := c.mu.entries[higher].StartOffset
	if higher == 0 {
		return epoch, end
	}
	return c.mu.entries[higher-1].Epoch, end
}

// EpochForOffset returns the epoch of the record at offset. It returns false for an offset before the
// first entry.
func (c *Cache) EpochForOffset(offset int64) (int32, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.firstLocked(func(e Entry) bool { return e.StartOffset > offset })
	if n == 0 {
		return NoEpoch, false
	}
	return c.mu.entries[n-1].Epoch, true
}

// Next returns the entry of the smallest epoch above epoch, if there is one.
func (c *Cache) Next(epoch int32) (Entry, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.atLocked(c.firstLocked(func(e Entry) bool { return e.Epoch > epoch }))
}

// Latest returns the last entry, if there is one.
func (c *Cache) Latest() (Entry, bool) {
	if e := c.latest.Load(); e != nil {
		return *e, true
	}
	return Entry{NoEpoch, NoOffset}, false
}

// Entries returns a copy of all entries, which the caller owns.
func (c *Cache) Entries() []Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.mu.entries)
}

// Flush durably writes the entries to the file at path, unless the file is up to date. When Flush
// returns, every entry assigned before the call is in the file, written either by this call or by a
// concurrent call. If Flush fails, the old file is intact and the cache stays dirty.
//
// Flush waits for the disk, so the caller should not hold a log's locks.
func (c *Cache) Flush(fsys vfs.FS, path string) error {
	c.flush.Lock()
	defer c.flush.Unlock()
	c.mu.Lock()
	version := c.mu.version
	if version == c.flush.version {
		c.mu.Unlock()
		return nil
	}
	data := c.flush.encoder.encode(c.mu.entries)
	c.mu.Unlock()
	if err := vfs.WriteFileAtomic(fsys, path, data); err != nil {
		return err
	}
	c.flush.version = version
	return nil
}

// firstLocked returns the index of the first entry that satisfies the predicate, or the number of
// entries if no entry does. Once the predicate is true for an entry, it must be true for all later
// entries.
func (c *Cache) firstLocked(reached func(Entry) bool) int {
	return sort.Search(len(c.mu.entries), func(i int) bool { return reached(c.mu.entries[i]) })
}

// atLocked returns entry i, if there is one.
func (c *Cache) atLocked(i int) (Entry, bool) {
	if i < 0 || i >= len(c.mu.entries) {
		return Entry{NoEpoch, NoOffset}, false
	}
	return c.mu.entries[i], true
}
