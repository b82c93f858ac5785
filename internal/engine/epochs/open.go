package epochs

import (
	"path/filepath"

	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
)

// This file has the steps of an open, in their order.

// Read reads the leader epoch checkpoint, and finds out who chooses the epochs.
func (e *Epochs) Read() error {
	h := &e.history
	h.FS = e.files.FS
	h.Path = filepath.Join(e.files.Path, layout.LeaderEpochCheckpointName)
	h.ReadOnly = e.opts.ReadOnly
	h.Replicated = e.opts.Replicated
	h.Least = e.opts.Least
	if err := h.Read(e.files.PutAside); err != nil || e.opts.ReadOnly {
		return err
	}
	var floor int32
	if root := e.files.Root(); root != "" && !e.opts.Replicated {
		var err error
		if floor, err = checkpoint.ReadEpochFloor(e.files.FS, root); err != nil {
			return err
		}
	}
	h.Marks = e.files.State.Marks
	h.Owner = e.findOwner(floor)
	if h.Marks.Relabeling {
		h.MergeAutomatic()
	}
	return e.adoptFloor(floor)
}

// findOwner returns who chooses the epochs. If that is not recorded, an epoch that neither a broker nor an
// earlier release can have begun is the program's.
func (e *Epochs) findOwner(floor int32) checkpoint.EpochOwner {
	latest, _ := e.history.Latest()
	recorded := e.files.State.Epochs
	automatic := recorded == checkpoint.EpochsByLog && latest.Epoch > e.history.Marks.Foreign
	switch root := e.files.Root(); {
	case automatic && latest.Epoch > e.opts.Least: // it yields to the first epoch that a call names
		return checkpoint.EpochsByLog
	case e.opts.Manual:
		return checkpoint.EpochsByProgram
	case recorded != 0:
		return recorded
	case latest.Epoch <= 0, e.files.Findings.StateLost, floor > 0 && latest.Epoch >= rewound.EpochStep:
		return checkpoint.EpochsByLog
	case root == "" || !brokermeta.HadBroker(e.files.FS, root):
		return checkpoint.EpochsByProgram
	}
	return checkpoint.EpochsByLog
}

// adoptFloor makes a log of a restored or rewound directory continue above every epoch that may have been lost.
// That includes a new log, because a lost one may have had its name.
func (e *Epochs) adoptFloor(floor int32) error {
	if floor <= e.history.Least {
		return nil
	}
	served, err := e.log.Served()
	if err == nil && e.logChooses(served) && floor <= e.log.Limit() {
		e.history.Least = floor
	}
	return err
}

// Lost reports whether the checkpoint was lost or damaged. The caller must then pass every batch to NoteBatch.
func (e *Epochs) Lost() bool { return e.history.Lost() }

// ForgetBatches undoes all calls of NoteBatch.
func (e *Epochs) ForgetBatches() { e.history.Found = leaderepoch.Collector{} }

// NoteBatch notes the epoch of a stored batch. It ignores a batch below the log start, because a
// log that was emptied forgets its epochs, and may have continued with a lower epoch.
func (e *Epochs) NoteBatch(epoch int32, first, last int64) {
	if marks := &e.files.State.Marks; marks.Relabeling && first < marks.AutomaticEnd {
		epoch = min(epoch, marks.Foreign)
	}
	if last >= e.files.State.LogStartOffset {
		e.history.Found.Add(epoch, first)
	}
}

// AddBatches adds those epochs of the noted batches that the checkpoint lacks.
func (e *Epochs) AddBatches() { e.history.AddFound() }

// Settle trims the epochs to the log's offsets, and sets the current epoch. It keeps the epochs of the segments that a
// Kafka broker may have offloaded, because the broker neither serves nor keeps remote segments without them.
func (e *Epochs) Settle(start, end int64) error {
	if entries := e.history.Entries(); !e.opts.ReadOnly && len(entries) > 0 && entries[0].StartOffset < start {
		if tiered, known := e.files.TieredByBroker(); tiered || !known {
			start = entries[0].StartOffset
		}
	}
	return e.history.Settle(start, end)
}

// Record copies the owner and the marks to the state of a log that ends at the offset `end`.
func (e *Epochs) Record(st *checkpoint.State, end int64) { e.history.Record(st, end) }

// Adopt takes over the epochs that a later open of the same read-only log has read.
func (e *Epochs) Adopt(fresh *Epochs) { e.history = fresh.history }

// NextIn returns the start of the first epoch that has begun between this open of a read-only log and a later one.
func (e *Epochs) NextIn(fresh *Epochs) (start int64, found bool) {
	latest, found := e.history.Latest()
	if !found {
		return 0, false
	}
	next, found := fresh.history.Next(latest.Epoch)
	return next.StartOffset, found
}
