package seglog

import (
	"context"
	"math"

	"github.com/seglog/seglog/internal/files/manifest"
)

// This file has the times of sealed segments recorded in the manifest. Package reading knows them.

// appendedTimes returns the times of a segment that is being listed, if this open has seen all its appends.
func (l *Log) appendedTimes(first, next int64) (manifest.Times, bool) {
	t, _, ok := l.reader.KnownTimes(first, next)
	return t, ok && t.First < t.Next
}

// startListingTimes schedules a scan for the times that appendedTimes did not know: those of the records from before
// this open, and of compressed batches that were copied. Each step reads a few megabytes, so that no flush waits long.
// Only a task calls it.
func (l *Log) startListingTimes(from int64) {
	l.tasks.timesFrom = min(from, l.tasks.timesFrom)
	l.schedule(taskTimes, func() {
		next, more := l.reader.ListNextTimes(context.Background(), l.tasks.timesFrom)
		l.tasks.timesFrom = math.MaxInt64
		if more && !l.closed() {
			l.startListingTimes(next)
		}
	})
}
