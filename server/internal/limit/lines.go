package limit

import (
	"sync"
	"time"
)

const (
	linesPerMinute = 100
	// repeatInterval is the least time between two lines about the same subject.
	repeatInterval = 30 * time.Second
)

// Lines keeps clients from filling the disk through the server's log.
type Lines struct {
	mu               sync.Mutex
	since            time.Time
	written, skipped int
	subjects         map[string]time.Time // when each was last written
}

// Allow reports whether to write a line, and how many were skipped before it.
func (l *Lines) Allow() (ok bool, skipped int) { return l.AllowAbout("") }

// AllowAbout is like Allow, but also skips a line whose subject was written recently. The empty subject
// is never a repeat.
func (l *Lines) AllowAbout(subject string) (ok bool, skipped int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Sub(l.since) >= time.Minute {
		l.since, l.written, l.subjects = now, 0, map[string]time.Time{}
	}
	if l.written == linesPerMinute || subject != "" && now.Sub(l.subjects[subject]) < repeatInterval {
		l.skipped++
		return false, 0
	}
	l.subjects[subject] = now
	l.written++
	skipped, l.skipped = l.skipped, 0
	return true, skipped
}
