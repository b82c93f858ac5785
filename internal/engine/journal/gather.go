package journal

import (
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
)

// This file lets the callers of one group join the next. Those that run on another processor would otherwise just miss it,
// and the writers would split into two groups that each wait for both syncs.

const (
	// A writer stops yielding if no entry comes for a quarter of the last sync's time, or for maxPatience. In all it
	// yields for at most gatherFactor times as long.
	maxPatience, gatherFactor = 50 * time.Microsecond, 8
	// maxYields ends the yielding where the clock stands still, as in testing/synctest.
	maxYields = 1000
	// maxPause is the most groups that are written without gathering, if callers do not append again at once.
	maxPause = 63
)

// gathering is what the previous groups have shown. Journal.mu guards it.
type gathering struct {
	expected int64         // Journal.entries once each caller of the last group has appended again
	lastSync time.Duration // the time for writing that group
	pause    int           // doubles with each attempt that has not gathered all callers
	paused   int           // the groups since the last attempt
}

// gatherLocked yields to the woken callers of the last group. It releases j.mu meanwhile.
func (j *Journal) gatherLocked(woken int) {
	g := &j.gathering
	expected, patience, attempts := g.expected, min(g.lastSync/4, maxPatience), g.paused >= g.pause
	j.mu.Unlock()
	began, seen, seenAt := time.Now(), j.entries.Load(), time.Duration(0)
	for i := 0; i < maxYields && seen < expected; i++ {
		waiting.YieldTo(woken, &j.entries)
		now := time.Since(began)
		if entries := j.entries.Load(); entries != seen {
			seen, seenAt = entries, now
		}
		if !attempts || now-seenAt >= patience || now >= gatherFactor*patience {
			break
		}
	}
	j.mu.Lock()
	switch {
	case j.entries.Load() >= expected:
		g.pause = 0
	case attempts:
		g.pause, g.paused = min(2*g.pause+1, maxPause), 0
	default:
		g.paused++
	}
}
