package rewound

// This file finds a loss that has left no trace in the log, as when an older copy of it was put back. A group has
// then committed an offset that the log had reached, and the log opens with a lower end.

// Log is the open log of a Tracker's partition.
type Log interface {
	Start() int64
	End() int64
	// EpochZeroEnd is checkpoint.EpochMarks.ZeroEnd.
	EpochZeroEnd() int64
	// RecordLoss rewinds the partition, which had lost its records from `end` on when it was opened.
	RecordLoss(end int64) error
}

// opened is a Log, and the end of its partition at the first open in this Dir.
type opened struct {
	Log
	firstEnd int64
}

func (t *Tracker) attached() *opened {
	if t == nil {
		return nil
	}
	return t.log.Load()
}

// Attach is called with each log that the partition opens, before the first append.
func (t *Tracker) Attach(log Log) error {
	t.comparing.Lock()
	defer t.comparing.Unlock()
	now := &opened{log, log.End()}
	if earlier := t.log.Load(); earlier != nil {
		now.firstEnd = earlier.firstEnd
	}
	t.log.Store(now)
	return t.compareLocked()
}

// FirstEnd returns the end of the partition at its first open in this Dir, or 0 before that.
func (t *Tracker) FirstEnd() int64 {
	if log := t.attached(); log != nil {
		return log.firstEnd
	}
	return 0
}

// Start returns the log start offset, or 0 before the partition is opened.
func (t *Tracker) Start() int64 {
	if log := t.attached(); log != nil {
		return log.Start()
	}
	return 0
}

// Has reports whether the partition is open, and has reached the offset `end`.
func (t *Tracker) Has(end int64) bool {
	log := t.attached()
	return log != nil && end <= log.End()
}

// Expect says that the partition had reached the offset `end` before the Dir was opened. If it lacks records, it is
// rewound now, or when it is opened.
func (t *Tracker) Expect(end int64) error {
	if t == nil {
		return nil
	}
	t.comparing.Lock()
	defer t.comparing.Unlock()
	t.expected = max(t.expected, end)
	return t.compareLocked()
}

func (t *Tracker) compareLocked() error {
	log := t.log.Load()
	if log == nil || t.expected <= log.firstEnd {
		return nil
	}
	if explained := t.Since(0) <= log.firstEnd; explained {
		return nil
	}
	return log.RecordLoss(log.firstEnd)
}
