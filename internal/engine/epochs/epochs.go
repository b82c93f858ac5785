package epochs

import (
	"log/slog"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/leaderepoch"
)

// Log is the interface through which the rules use the log.
type Log interface {
	// End returns the log end.
	End() int64
	// Served reports whether Kafka clients read the log.
	Served() (bool, error)
	// Limit returns the highest epoch with which the directory's Kafka broker can still load the log. It is
	// math.MaxInt32 if there is no such broker.
	Limit() int32
	Logger() *slog.Logger
}

// Options are those of the log that concern its epochs.
type Options struct {
	ReadOnly, Replicated bool
	// Manual says that the program chooses the epochs.
	Manual bool
	// Least is the lowest epoch for new batches. A value above 0 implies Manual.
	Least int32
}

// Epochs are the leader epochs of one log. The caller holds the log's append lock, unless a method says otherwise.
type Epochs struct {
	log       Log
	files     *logfiles.Dir
	opts      Options
	history   leaderepoch.History
	handshake handshake
}

// New returns the epochs of the log that has these files. They are unknown until Read.
func New(log Log, files *logfiles.Dir, opts Options) *Epochs {
	opts.Manual = opts.Manual || opts.Least > 0
	return &Epochs{log: log, files: files, opts: opts}
}

// Current returns the epoch that new batches get.
func (e *Epochs) Current() int32 { return e.history.Current() }

// Entries returns a copy of the list of epochs. It needs no lock in a writable log.
func (e *Epochs) Entries() []leaderepoch.Entry { return e.history.Entries() }

// Status is a copy of the current epoch, and of the facts that the log's state has about epochs.
type Status struct {
	Current   int32
	Automatic bool // whether Current is automatic
	Owner     checkpoint.EpochOwner
	Marks     checkpoint.EpochMarks
}

// Status returns the status of a log that ends at the offset `end`.
func (e *Epochs) Status(end int64) Status {
	h := &e.history
	return Status{Current: h.Current(), Automatic: h.IsAutomatic(h.Current(), end), Owner: h.Owner, Marks: h.Marks}
}

// AnswerCurrent returns the current epoch of a status, and notes that the program knows it. It needs no lock.
func (e *Epochs) AnswerCurrent(s Status) int32 {
	e.handshake.answered(s.Automatic)
	return s.Current
}

// AnswerAt returns the epoch of the record at an offset, or -1, and notes that the program knows it.
func (e *Epochs) AnswerAt(offset int64) int32 {
	epoch, _ := e.history.EpochForOffset(offset)
	e.handshake.answered(e.history.IsAutomatic(epoch, offset))
	return epoch
}

// Around returns the epoch of offset and the end offset of that epoch, or -1 for both.
func (e *Epochs) Around(offset int64) (epoch int32, end int64) {
	epoch, _ = e.history.EpochForOffset(offset)
	_, end = e.history.EndOffsetFor(epoch, e.log.End())
	return epoch, end
}

// After returns the start offset of the first epoch above the given one. There is none after an unknown epoch.
func (e *Epochs) After(epoch int32) (start int64, found bool) {
	_, start = e.history.EndOffsetFor(epoch, -1)
	return start, start >= 0
}

// AnswerEnd returns the largest epoch <= the requested one, and its end offset (KIP-101, KIP-279).
func (e *Epochs) AnswerEnd(requested int32) (epoch int32, end int64) {
	h := &e.history
	e.handshake.answered(false)
	epoch, end = h.EndOffsetFor(requested, e.log.End())
	// If the program chooses the epochs, the follower may have an epoch of its own with the number of an automatic one.
	last, _ := h.EpochForOffset(end - 1)
	if h.Owner == checkpoint.EpochsByProgram && epoch == last && epoch < h.Current() && h.IsAutomatic(epoch, end-1) {
		return h.Marks.Foreign, end
	}
	return epoch, end
}

// Save writes the checkpoint if the epochs have changed. On a full disk, it leaves that to the next append.
func (e *Epochs) Save() error { return e.history.Save() }

// Unsaved reports whether the checkpoint lacks an epoch that Raise has begun.
func (e *Epochs) Unsaved() bool { return e.history.Unsaved() }
