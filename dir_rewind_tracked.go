package seglog

import "github.com/seglog/seglog/internal/files/checkpoint"

// tracked is a partition's log, as the partition's rewound.Tracker uses it.
type tracked struct{ log *Log }

func (t tracked) Start() int64 { return t.log.logStart() }

func (t tracked) End() int64 { return t.log.writes.End() }

func (t tracked) EpochZeroEnd() int64 { return t.log.files.StateNow().Marks.ZeroEnd }

// RecordLoss does for an open log what an open does after a loss.
func (t tracked) RecordLoss(end int64) error {
	l := t.log
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.files.RecordLoss(end); err != nil {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(l.opts.FS, l.files.Root())
	if err != nil {
		return err
	}
	if err := l.epochs.Raise(floor); err != nil {
		return err
	}
	if err := l.applyRewinds(false); err != nil {
		return err
	}
	return l.owner.announceRewinds(false)
}
