package leaderepoch

import (
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file has the automatic epochs: those that a log has begun by itself. The program or another log may use
// the same numbers for other records.

// IsAutomatic reports whether a batch of this epoch at this offset belongs to an automatic epoch.
func (h *History) IsAutomatic(epoch int32, offset int64) bool {
	return epoch > h.Marks.Foreign && (h.Owner == checkpoint.EpochsByLog || offset < h.Marks.AutomaticEnd)
}

// Record copies the owner and the marks to the state of a log that has just been opened, and ends at `end`.
func (h *History) Record(st *checkpoint.State, end int64) {
	latest, _ := h.EpochForOffset(end - 1)
	switch byLog := h.Owner == checkpoint.EpochsByLog; {
	case byLog && st.Epochs == 0: // nothing says that the log has begun these epochs
		h.Marks.Foreign = max(latest, 0)
	case !byLog && st.Epochs == checkpoint.EpochsByLog && latest > h.Marks.Foreign:
		h.Marks.AutomaticEnd = end
	}
	h.Marks.AutomaticEnd = min(h.Marks.AutomaticEnd, end)
	st.Epochs = h.Owner
	st.Marks = h.Marks
}

// Withdraw gives up an epoch that the log has begun by itself in favour of a lower one that the program has chosen.
// It does nothing if a record has a higher epoch than that one.
func (h *History) Withdraw(epoch int32, end int64) {
	last, _ := h.EpochForOffset(end - 1)
	if max(last, 0) <= epoch && epoch < h.current {
		h.Least = min(h.Least, epoch)
		h.current = epoch
		h.unsaved = true
		h.TruncateFromEnd(end)
	}
}

// MergeAutomatic makes the automatic epochs below Marks.AutomaticEnd part of the epoch Marks.Foreign.
func (h *History) MergeAutomatic() {
	entries := h.Entries()
	for i, e := range entries {
		if h.IsAutomatic(e.Epoch, e.StartOffset) {
			entries[i].Epoch = h.Marks.Foreign
		}
	}
	h.Restore(slices.CompactFunc(entries, func(a, b Entry) bool { return a.Epoch == b.Epoch }))
	h.unsaved = true
}
