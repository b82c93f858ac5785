package seglog

import (
	"context"
	"math"
)

// This file has the times of sealed segments recorded in the manifest. Package reading knows them.

// startListingTimes schedules a scan for the times that the appends did not show: those of the records from before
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
