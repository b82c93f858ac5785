package seglog

import (
	"context"
	"fmt"
)

// This file knows which logs of a Dir the program may hold, so that an operator's command closes none of them.

// give records that a log goes to the program.
func give(l *Log, err error) (*Log, error) {
	if err == nil && !l.given.Load() {
		l.given.Store(true)
	}
	return l, err
}

// RefuseGiven returns an error if the program has obtained the present log of a partition. Hooks().Partition and
// Hooks().CreatePartition do not count: their callers cope with a log that is closed.
func (d dirHooks) RefuseGiven(topic string, n int32) error {
	if p, err := d.partition(topicPartition{topic, n}); err == nil {
		if l := p.log.Load(); l != nil && !l.closed() && l.given.Load() {
			return fmt.Errorf("refused: the running program uses %s, and this would close its log: stop the program first", p.topicPartition)
		}
	}
	return nil
}

type keepingGiven struct{}

// KeepingGiven returns a context with which Repair and Reindex fail as RefuseGiven does, instead of closing such a log.
func (dirHooks) KeepingGiven(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepingGiven{}, true)
}

func (p *partition) mayClose(ctx context.Context) error {
	if ctx.Value(keepingGiven{}) == nil {
		return nil
	}
	return p.dir.Hooks().RefuseGiven(p.topic, p.partition)
}
