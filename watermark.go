package seglog

import (
	"time"

	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file stores the high watermark of a replicated log without a Dir. A Dir has Kafka's checkpoint for that.

const defaultHighWatermarkCheckpoint = 5 * time.Second

func (l *Log) storesWatermark() bool { return l.opts.Replicated && l.owner == nil && !l.opts.ReadOnly }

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
