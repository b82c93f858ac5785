package verify

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/logfiles"
)

// brokerFacts holds what the broker's files in the log directory say about a log. It is filled in only
// if the log's last writer was a broker.
type brokerFacts struct {
	// flushed is the checkpointed recovery point: all lower offsets were on disk. 0 if unknown.
	flushed int64
	start   int64 // the checkpointed log start offset
	stopped bool  // the broker shut down cleanly
	// dense reports whether the log must have every offset, because neither compaction nor remote
	// storage can have removed any.
	dense func() bool
}

func (v *verification) readBrokerFacts() brokerFacts {
	files := v.files()
	if v.writer() || files.Untouched() {
		return brokerFacts{}
	}
	state := files.BrokerState()
	if state.RecoveryPoint == logfiles.UnknownOffset {
		return brokerFacts{}
	}
	_, err := v.opts.FS.Stat(filepath.Join(filepath.Dir(v.dir), layout.CleanShutdownName))
	return brokerFacts{flushed: state.RecoveryPoint, start: state.LogStartOffset, stopped: err == nil, dense: sync.OnceValue(v.isDense)}
}

// isDense computes brokerFacts.dense. It consults the topic's settings in the cluster metadata as well
// as the cleaner checkpoint, because a follower replicates the gaps of a compacted topic without
// having cleaned anything itself.
func (v *verification) isDense() bool {
	root := filepath.Dir(v.dir)
	name, _ := layout.ParseDir(filepath.Base(v.dir))
	_, bad, err := checkpoint.ReadOffsets(v.opts.FS, filepath.Join(root, layout.CleanerOffsetName))
	if err != nil || len(bad) > 0 || v.CleanedTo > 0 || brokermeta.IsInternal(name.Topic) {
		return false
	}
	metadata, _ := brokermeta.Read(v.opts.FS, root)
	topic := metadata.Topic(name.Topic)
	if topic == nil {
		return v.broker.stopped
	}
	policy := cmp.Or(topic.Settings["cleanup.policy"], metadata.BrokerSettings()["log.cleanup.policy"])
	return !strings.Contains(policy, "compact") && !strings.EqualFold(topic.Settings["remote.storage.enable"], "true")
}

// brokersEnd compares the end of the log with the broker's checkpoint, unless damage at the end was
// already reported.
func (v *verification) brokersEnd() error {
	tail, want := v.tail, v.broker.flushed
	if v.endMissing || tail.err != nil || tail.unreadable > 0 && tail.reach == 0 || max(tail.next, v.broker.start) >= want {
		return nil
	}
	return v.found(tail.base, Problem{
		Severity: Damage, Kind: "missing_end", File: tail.name, Position: -1, Offset: tail.next, Entry: -1,
		Detail: fmt.Sprintf("offsets %d to %d are missing at the end: the broker's checkpoint says that the log was on disk up to %d", tail.next, want-1, want),
	})
}

// brokersStart detects leading segments that were removed by something other than the broker. A broker
// advances the start of its oldest leader epoch whenever it removes segments.
func (v *verification) brokersStart(firstBase int64) error {
	if !v.broker.stopped || v.Explained >= firstBase || v.broker.start >= firstBase {
		return nil
	}
	epochs, err := leaderepoch.ReadFile(v.opts.FS, filepath.Join(v.dir, layout.LeaderEpochCheckpointName))
	if err != nil || len(epochs) == 0 || epochs[0].StartOffset >= firstBase || !v.broker.dense() {
		return nil
	}
	return v.fileProblem(Damage, "missing_start", layout.LeaderEpochCheckpointName,
		"offsets %d to %d are missing at the start: the broker still had them when it stopped", epochs[0].StartOffset, firstBase-1)
}
