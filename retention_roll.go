package seglog

import (
	"context"
	"errors"
)

// retainAfterRoll applies RetentionBytes in the background, so that a burst does not fill the disk
// between two rounds of a Dir's maintenance. It first waits for the check that the previous roll
// started, so that a writer cannot outrun the removals. The caller holds no lock.
func (l *Log) retainAfterRoll() {
	o := l.settings()
	if !l.maintain.rolled.Swap(false) || o.RetentionBytes < 0 || !o.CleanupPolicy.Deletes() || l.owner == nil || !l.owner.maintains() {
		return
	}
	select {
	case l.maintain.checking <- struct{}{}:
	case <-l.life.stop:
		return
	}
	l.start(func() {
		removed, err := l.applyRetentionBytes()
		<-l.maintain.checking // release the semaphore before the event, because the callback may append
		l.notifyRemoved(removed)
		if err != nil && !errors.Is(err, ErrFailed) {
			l.owner.reportFailure("retention", err)
		}
	})
}

func (l *Log) applyRetentionBytes() (res RetentionResult, err error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	if err := l.mayMaintain(); err != nil {
		return res, err
	}
	o := l.settings()
	// During the default delay of a minute, a burst can write many times the limit, so skip that
	// delay. Any other configured delay still applies.
	l.removal.undelayed.Store(o.FileDeleteDelay == defaultFileDeleteDelay || o.FileDeleteDelay < 0)
	defer l.removal.undelayed.Store(false)
	policy := o.retentionPolicy()
	policy.Time = Forever
	return l.retain(context.Background(), policy)
}
