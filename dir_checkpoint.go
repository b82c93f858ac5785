package seglog

import (
	"errors"

	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/dir/roster"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file connects a Dir to Kafka's offset checkpoints. Package checkpoints has their rules.

// readCheckpoints reads the checkpoint files, and warns of the damaged files that the open has found so far.
func (d *Dir) readCheckpoints() error {
	findings, err := d.checkpoints.Read()
	if err != nil {
		return err
	}
	d.findings = append(d.findings, findings...)
	for _, err := range d.findings {
		condition.Notice.Warn(d.logger(), "damaged file in the log directory", "cause", err)
	}
	return nil
}

// writeCheckpoint durably writes a checkpoint file, unless its content is unchanged.
func (d *Dir) writeCheckpoint(kind checkpoints.Kind) error {
	d.reserve.Release()
	return d.checkpoints.Write(kind)
}

func (d *Dir) writeCheckpoints() error {
	return errors.Join(
		d.writeCheckpoint(checkpoints.RecoveryPoint),
		d.writeCheckpoint(checkpoints.LogStart),
		d.writeCheckpoint(checkpoints.HighWatermark),
		d.writeCheckpoint(checkpoints.Cleaned),
	)
}

// forget durably removes the lines of partitions, which were deleted or are about to be created, from all checkpoints.
func (d *Dir) forget(parts []*partition) error {
	lines := make([]*checkpoints.Partition, len(parts))
	for i, p := range parts {
		lines[i] = p.checkpointed
	}
	return d.checkpoints.Forget(lines)
}

// checkpointedPartitions yields the partitions that the checkpoints list.
func (d *Dir) checkpointedPartitions(yield func(*checkpoints.Partition) bool) {
	lost := map[roster.Name]bool{}
	if !d.roster.IsBrokers() { // a broker moves partitions between its directories, and drops their lines
		for _, name := range d.roster.AllLost() {
			lost[name] = true
		}
	}
	for _, p := range d.all() {
		delete(lost, p.name())
		if !yield(p.checkpointed) {
			return
		}
	}
	for name := range lost {
		if !yield(checkpoints.Lost(name.Topic, name.N)) {
			return
		}
	}
}

func (p *partition) CheckpointState() checkpoint.State {
	return p.dir.checkpoints.State(p.checkpointed)
}

func (p *partition) LowerEnd(filesEnd, offset int64) error {
	return p.dir.checkpoints.LowerEnd(p.checkpointed, filesEnd, offset)
}

func (p *partition) LowerStart(offset int64) error {
	return p.dir.checkpoints.LowerStart(p.checkpointed, offset)
}

func (p *partition) compacted() {
	_ = p.dir.report("cleaner checkpoint", p.dir.writeCheckpoint(checkpoints.Cleaned))
}

func (p *partition) checkpointedLog() checkpoints.Log {
	if l := p.log.Load(); l != nil {
		return checkpointedLog{l}
	}
	return nil
}

// checkpointedLog implements checkpoints.Log.
type checkpointedLog struct{ *Log }

func (l checkpointedLog) StoredState() checkpoint.State { return l.files.StateNow() }
func (l checkpointedLog) FirstBase() int64              { return l.set().First().Base() }
