package mirror

import (
	"context"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/cluster/kafka"
)

// This file fits the transactions to a target that throttles the copy. The client's timeouts leave out the pauses
// that brokers request, but the coordinator aborts a transaction after its timeout in any case.

// timer measures the time since its start, and the pauses that the target has requested in that time.
type timer struct {
	began  time.Time
	paused time.Duration // all earlier pauses
}

func (s *clusterSink) startTimer() timer {
	passed, remaining := s.Throttle.Pauses()
	return timer{time.Now(), passed + remaining}
}

// pausesSince returns the pauses that were requested since the timer's start, including the rest of the last one.
func (s *clusterSink) pausesSince(t timer) time.Duration { return s.startTimer().paused - t.paused }

// awaitThrottle waits for the end of the current pause, which would otherwise be part of the next transaction.
func (s *clusterSink) awaitThrottle(ctx context.Context) error {
	_, remaining := s.Throttle.Pauses()
	return waiting.Sleep(ctx, remaining)
}

// adaptBudget sets the budget after a round that has taken `took`, and whose sending began at `sending`. A broker
// accepts a burst at once and then requests a pause for it, so the rest of that pause counts as part of the round.
func (s *clusterSink) adaptBudget(full bool, took time.Duration, sending timer) {
	passed, remaining := s.Throttle.Pauses()
	took += remaining
	switch {
	case s.pausesSince(sending) > 0 && took > usualRound:
		s.budget = max(int(float64(min(s.budget, s.packer.size))*usualRound.Seconds()/took.Seconds()), minBudget)
	case passed+remaining > 0: // a fast round says little about a target with a quota
		s.budget = nextBudget(s.budget, full, took, min(2*s.budget, maxBudget))
	default:
		s.budget = nextBudget(s.budget, full, took, maxBudget)
	}
}

// explainTimeout returns errRestart in place of the error of a transaction that has outlasted its timeout because
// of pauses. The next session begins with the smallest budget. If the transaction had that budget already, a single
// batch takes that long, and the next session gets a longer timeout.
func (s *clusterSink) explainTimeout(err error, opened timer) error {
	took := time.Since(opened.began)
	if !kafka.IsPassing(err) || took < s.transactionTimeout || s.pausesSince(opened) < took/2 {
		return err
	}
	if s.budget == minBudget {
		if s.transactionTimeout == maxTransactionTimeout {
			return err
		}
		s.transactionTimeout = min(2*took, maxTransactionTimeout)
	}
	return errRestart
}
