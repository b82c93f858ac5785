package verify

import (
	"fmt"

	"github.com/seglog/seglog/internal/engine/logfiles"
)

// brokerFacts holds what the broker's files in the log directory say about a log. It is filled in only
// if the log's last writer was a broker.
type brokerFacts struct {
	// flushed is the checkpointed recovery point: all lower offsets were on disk. 0 if unknown.
	flushed int64
	start   int64 // the checkpointed log start offset
}

func (v *verification) readBrokerFacts() brokerFacts {
	if v.log.Untouched() || v.writer() {
		return brokerFacts{}
	}
	state := v.log.BrokerState()
	if state.RecoveryPoint == logfiles.UnknownOffset {
		return brokerFacts{}
	}
	return brokerFacts{flushed: state.RecoveryPoint, start: state.LogStartOffset}
}

// brokersEnd compares the end of the log with the broker's checkpoint, unless damage at the end was
// already reported.
func (v *verification) brokersEnd() error {
	tail, want := v.tail, v.broker.flushed
	if v.endMissing || tail.err != nil || tail.unreadable > 0 && tail.reach == 0 || max(tail.next, v.broker.start) >= want {
		return nil
	}
	return v.foundMissing(tail.base, Problem{
		Severity: Damage, Kind: "missing_end", File: tail.name, Position: -1, Offset: tail.next, Entry: -1,
		Detail: fmt.Sprintf("offsets %d to %d are missing at the end: the broker's checkpoint says that the log was on disk up to %d", tail.next, want-1, want),
	}, want-1)
}
