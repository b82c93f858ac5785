package leaderepoch

import (
	"errors"
	"io/fs"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/vfs"
)

// History keeps the epochs of an open log consistent with its batches and its checkpoint file. Apart
// from the methods of Cache, it is not safe for concurrent use.
type History struct {
	FS         vfs.FS
	Path       string // path of the checkpoint file
	ReadOnly   bool
	Replicated bool
	Least      int32 // the lowest epoch for new batches
	// Owner says who chooses the epochs.
	Owner checkpoint.EpochOwner
	Marks checkpoint.EpochMarks

	*Cache // nil before Read
	// Found collects the epochs of the batches that were read while the log was being opened.
	Found Collector

	current  int32
	lost     bool
	advanced bool
	unsaved  bool // the next append must write the file first
}

// Current returns the epoch that new batches get.
func (h *History) Current() int32 { return h.current }

// Lost reports whether Read found no epochs. In that case the caller must add every batch of the log
// to Found.
func (h *History) Lost() bool { return h.lost }

// Read reads the checkpoint file. If the file is damaged and the log is writable, Read calls setAside
// on the file.
func (h *History) Read(setAside func(path string) error) error {
	entries, err := ReadFile(h.FS, h.Path)
	damaged := errors.Is(err, checkpoint.ErrCorrupt)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !damaged {
		return err
	}
	h.Cache, err = New(entries)
	if err != nil {
		h.Cache, damaged = new(Cache), true
	}
	if h.ReadOnly {
		return nil
	}
	h.lost = damaged || len(entries) == 0
	if damaged { // a crash may leave a broker's file empty
		return setAside(h.Path)
	}
	return nil
}

// AddFound adds the epochs in Found that the file lacks.
func (h *History) AddFound() {
	for _, e := range h.Found.Entries() {
		if latest, ok := h.Latest(); !ok || e.Epoch > latest.Epoch {
			h.Assign(e.Epoch, e.StartOffset) // cannot fail, because neither argument is negative
		}
	}
	h.Found = Collector{}
}

// Settle trims the epochs to the offset range of a log that was opened or emptied.
func (h *History) Settle(start, end int64) error {
	h.current = max(h.current, h.Least)
	if !h.Replicated {
		h.raise()
	}
	// Truncating in this order leaves an empty log without epochs, whether the epochs came from the
	// file or from batches.
	h.TruncateFromStart(start)
	h.TruncateFromEnd(end)
	if h.raise(); h.ReadOnly {
		return nil
	}
	return h.Truncate(end)
}

// Truncate calls Cut and Save.
func (h *History) Truncate(end int64) error {
	if err := h.Cut(end); err != nil {
		return err
	}
	return h.Save()
}

// Cut drops the epochs that start at or after the offset `end`. It does not write the file.
//
// An unreplicated log continues its current epoch at `end`. A replica falls back to the last epoch
// for which it has records, because only the leader's end offset for that epoch shows where the
// replica must truncate (KIP-101).
func (h *History) Cut(end int64) error {
	h.TruncateFromEnd(end)
	if h.Replicated {
		h.fallBack()
		return nil
	}
	_, err := h.Assign(h.current, end)
	return err
}

// Advance starts a higher epoch at the end of an unreplicated log. The file is written by Save, or before the
// epoch's first record; see Unsaved.
func (h *History) Advance(epoch int32, end int64) error {
	h.current = epoch
	h.advanced = true
	h.unsaved = true
	_, err := h.Assign(epoch, end)
	return err
}

// Unsaved reports whether the file lacks the epoch that Advance began.
func (h *History) Unsaved() bool { return h.advanced && h.unsaved }

func (h *History) raise() {
	if latest, ok := h.Latest(); ok {
		h.current = max(h.current, latest.Epoch)
	}
}

func (h *History) fallBack() {
	h.current = h.Least
	h.raise()
}

// Save writes the file if the epochs have changed. If the disk is full, it returns nil and the next
// append writes the file.
func (h *History) Save() error {
	if err := h.write(); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}

func (h *History) write() error {
	err := h.Flush(h.FS, h.Path)
	h.unsaved = err != nil
	return err
}

// Begin records that epoch begins at offset. It makes that durable before any record of the epoch is
// written, since a follower's truncation depends on it. Begin does no I/O if the epoch is already
// recorded.
func (h *History) Begin(epoch int32, offset int64) error {
	if h.knows(epoch, offset) {
		return nil
	}
	before := h.Snapshot()
	if _, err := h.Assign(epoch, offset); err != nil {
		return err
	}
	save := h.write
	if h.advanced && epoch == h.current { // such an epoch must not block appends that still fit, such as a group's commits
		save = h.SaveOrRemove
	}
	if err := save(); err != nil {
		h.Restore(before)
		return err
	}
	h.current = max(epoch, h.current)
	return nil
}

// SaveOrRemove is like Save, but leaves no outdated file. On a full disk it removes the file to make room for the
// new one. While there is none, an open takes the epochs from the batches.
func (h *History) SaveOrRemove() error {
	if err := h.write(); !vfs.IsNoSpace(err) {
		return err
	}
	if err := vfs.RemoveDurably(h.FS, h.Path); err != nil {
		return err
	}
	if err := h.Save(); err != nil {
		return err
	}
	h.unsaved = false
	return nil
}

func (h *History) knows(epoch int32, offset int64) bool {
	latest, ok := h.Latest()
	return ok && latest.Epoch == epoch && latest.StartOffset <= offset && !h.unsaved
}

// Starts lists where each epoch begins in a set of batches.
type Starts []Entry

// With returns s updated for the next batch. It adds an entry only if the batch starts a new epoch.
func (s Starts) With(epoch int32, offset int64) Starts {
	if epoch >= 0 && (len(s) == 0 || epoch != s[len(s)-1].Epoch) {
		return append(s, Entry{epoch, offset})
	}
	return s
}

// Replicate records the epochs of batches fetched from the leader, and then calls the function
// `write` to append the batches at the offset `end`. On an error it restores the previous epochs.
func (h *History) Replicate(starts Starts, end int64, write func() error) (err error) {
	if len(starts) == 0 || len(starts) == 1 && h.knows(starts[0].Epoch, end-1) {
		return write()
	}
	before, current := h.Snapshot(), h.current
	h.TruncateFromEnd(end) // an epoch without records must not conflict with the leader's epochs
	for i := 0; err == nil && i < len(starts); i++ {
		err = h.beginReplicated(starts[i])
	}
	if err == nil {
		err = write()
	}
	if err != nil {
		h.Restore(before)
		h.current = current
		_ = h.write() // the next append tries again
	}
	return err
}

// beginReplicated is like Begin, but first drops the latest epoch if it is the only epoch greater
// than e.Epoch. The leader is then continuing an earlier epoch, so the latest epoch must have come
// from a damaged batch header.
func (h *History) beginReplicated(e Entry) error {
	latest, _ := h.Latest()
	if above, ok := h.Next(e.Epoch); ok && above == latest {
		h.TruncateFromEnd(latest.StartOffset)
		h.unsaved = true
		if _, some := h.Latest(); !some {
			e.StartOffset = latest.StartOffset
		}
		if h.current == latest.Epoch {
			h.fallBack()
		}
	}
	return h.Begin(e.Epoch, e.StartOffset)
}
