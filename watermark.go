package seglog

import (
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file stores the high watermark of a replicated log without a Dir. A Dir has Kafka's checkpoint for that.

func (l *Log) storesWatermark() bool { return l.opts.Replicated && l.owner == nil && !l.opts.ReadOnly }

// restoreWatermark is called when the log is open.
func (l *Log) restoreWatermark() {
	if !l.storesWatermark() {
		return
	}
	if stored := l.files.StateNow().HighWatermark; stored > l.logStart() {
		if _, err := l.SetHighWatermark(stored); err != nil {
			l.logger().Warn("cannot restore the high watermark, so it is at the log start", "cause", err)
		}
	}
	l.start(func() { l.every(defaultHighWatermarkCheckpoint, l.checkpointWatermark) })
}

func (l *Log) checkpointWatermark() {
	l.tasks.turn.Lock() // a truncation lowers the stored value before the one in memory
	defer l.tasks.turn.Unlock()
	if l.files.LastState().HighWatermark != l.watermark.Load() {
		_ = l.files.ChangeState(l.recordWatermark) // the next call tries again
	}
}

func (l *Log) recordWatermark(st *checkpoint.State) {
	if l.storesWatermark() {
		st.HighWatermark = l.watermark.Load()
	}
}

// lowerStoredWatermark keeps a restart from undoing a fall of the high watermark.
func (l *Log) lowerStoredWatermark() error {
	if !l.storesWatermark() || l.files.StateNow().HighWatermark <= l.watermark.Load() {
		return nil
	}
	return l.files.ChangeState(l.recordWatermark)
}
