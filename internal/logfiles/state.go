package logfiles

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/vfs"
)

// UnknownOffset is the value of a recovery point that is not known.
const UnknownOffset = math.MaxInt64

// ReadState reads the state files. A log without an intact state file is new, was written by Kafka,
// or has lost its state files. The state then comes from the log directory's checkpoints, or is
// unknown if there are no checkpoints. If no broker has loaded the log since seglog last wrote it,
// the state files take precedence, because the checkpoints were then written by a Dir and may be
// stale.
func (d *Dir) ReadState() (err error) {
	d.noBrokerSince, err = d.has(layout.UntouchedName)
	if err != nil {
		return err
	}
	state, err := d.stateFiles.Read()
	broker := checkpoint.State{RecoveryPoint: UnknownOffset}
	if err != nil || !d.noBrokerSince {
		broker = d.BrokerState()
	}
	switch {
	case err == nil && (d.noBrokerSince || !d.brokerMayHaveWritten(broker)):
		d.lastWriter = bySeglog
	case err == nil:
		d.lastWriter = byBroker
	case errors.Is(err, checkpoint.ErrCorrupt):
		d.Findings.StateLost = true
	case errors.Is(err, fs.ErrNotExist):
		d.Findings.StateLost = d.noBrokerSince || d.hadLockFile && broker == (checkpoint.State{RecoveryPoint: UnknownOffset})
	default:
		return err
	}
	if !d.HasOwnState() {
		state = checkpoint.State{RecoveryPoint: UnknownOffset}
	}
	d.GapsBelow = broker.FirstDirty
	for _, point := range []int64{state.RecoveryPoint, broker.RecoveryPoint} {
		if point < UnknownOffset {
			d.GapsBelow = max(d.GapsBelow, point)
		}
	}
	d.State = checkpoint.State{
		LogStartOffset: max(state.LogStartOffset, broker.LogStartOffset),
		RecoveryPoint:  min(state.RecoveryPoint, broker.RecoveryPoint),
		DurableEnd:     min(state.DurableEnd, broker.RecoveryPoint),
		Producers:      state.Producers,
		Clean:          state.Clean,
		FirstDirty:     d.firstDirty(state, broker),
		KnownGaps:      state.KnownGaps,
		Joined:         state.Joined,
		Packed:         state.Packed,
		Offloaded:      state.Offloaded,
		Truncations:    state.Truncations,
		TruncatedTo:    state.TruncatedTo,
	}
	return nil
}

// brokerMayHaveWritten reports whether the log is in a broker's log directory, or has an entry in the
// parent directory's recovery point checkpoint.
func (d *Dir) brokerMayHaveWritten(broker checkpoint.State) bool {
	_, err := d.FS.Stat(filepath.Join(filepath.Dir(d.Path), layout.MetaPropertiesName))
	return err == nil || broker.RecoveryPoint < UnknownOffset
}

// firstDirty returns the offset below which the log is certainly clean. After a clean shutdown by a
// broker or a Dir, the checkpoint is accurate. Otherwise either source may be stale (seglog's state
// is stale if a broker has truncated and appended since), so the lower offset is used. Treating dirty
// records as clean would drop tombstones before the records they delete, whereas cleaning twice only
// costs time.
func (d *Dir) firstDirty(ours, broker checkpoint.State) int64 {
	switch {
	case broker == checkpoint.State{RecoveryPoint: UnknownOffset}:
		return ours.FirstDirty
	case !d.HasOwnState(), d.BrokerClosed():
		return broker.FirstDirty
	}
	return min(ours.FirstDirty, broker.FirstDirty)
}

// BrokerState returns this partition's entries in the checkpoints of its Kafka log directory, if it
// is in one.
func (d *Dir) BrokerState() checkpoint.State {
	if d.Host != nil {
		return d.Host.CheckpointState()
	}
	state := checkpoint.State{RecoveryPoint: UnknownOffset}
	dir, err := layout.ParseDir(filepath.Base(d.Path))
	if err != nil {
		return state
	}
	lookup := func(name string) (int64, bool) {
		data, err := vfs.ReadFile(d.FS, filepath.Join(filepath.Dir(d.Path), name), MaxCheckpoint)
		if err != nil {
			return 0, false
		}
		entries, _, _ := checkpoint.ParseOffsets(data) // use the valid lines of a damaged file
		for _, e := range slices.Backward(entries) {
			if e.Topic == dir.Topic && e.Partition == dir.Partition {
				return e.Offset, true // a broker uses the last of duplicate entries
			}
		}
		return 0, false
	}
	if offset, ok := lookup(layout.RecoveryPointName); ok {
		state.RecoveryPoint = offset
	}
	state.LogStartOffset, _ = lookup(layout.LogStartName)
	if state != (checkpoint.State{RecoveryPoint: UnknownOffset}) {
		state.FirstDirty, _ = lookup(layout.CleanerOffsetName)
	}
	return state
}

// MaxCheckpoint is the maximum size of a checkpoint file in bytes. It is enough for a few hundred
// thousand partitions.
const MaxCheckpoint = 64 << 20

// ChangeState applies the function `change` to the state and writes the state files, both under d.mu.
// During open, d.mode may defer the write.
func (d *Dir) ChangeState(change func(*checkpoint.State)) error {
	if err := d.CheckPath(); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.State
	change(&next)
	if d.mode == deferWrite {
		if same, closed := d.stateFiles.Says(next); same || closed {
			d.setState(next)
			d.pending.Store(closed)
			return nil
		}
	}
	err := d.stateFiles.Write(next)
	owed := d.mode != writeNow && vfs.IsNoSpace(err)
	if err != nil && !owed {
		return err
	}
	d.setState(next)
	d.pending.Store(owed)
	return nil
}

// WritePending writes the state files if writing them was deferred while the log was being opened.
func (d *Dir) WritePending() error {
	if !d.pending.Load() {
		return nil
	}
	defer func(mode writeMode) { d.mode = mode }(d.mode)
	d.mode = allowFullDisk
	return d.ChangeState(func(*checkpoint.State) {})
}

// SyncState makes both copies of the state durable.
func (d *Dir) SyncState() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stateFiles.Sync()
}

// setState replaces the state. The caller holds d.mu.
func (d *Dir) setState(next checkpoint.State) {
	d.reading.Lock()
	defer d.reading.Unlock()
	d.State = next
}

// StateNow returns a copy of the current state.
func (d *Dir) StateNow() checkpoint.State {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.State
}

// LastState is like StateNow, but does not wait for a change that is being written.
func (d *Dir) LastState() checkpoint.State {
	d.reading.Lock()
	defer d.reading.Unlock()
	return d.State
}

// OnDiskBelow returns the offset below which the log is durable. That is the recovery point or, if
// seglog was the last writer, max(recovery point, log start offset), because seglog fsyncs the
// records below a new log start offset before it advances that offset.
func (d *Dir) OnDiskBelow() int64 {
	if d.Foreign() {
		return d.State.RecoveryPoint
	}
	return max(d.State.RecoveryPoint, d.State.LogStartOffset)
}

// NextBase returns the base offset for a log without segments. If the state file or a producer
// snapshot shows that offsets were in use, the segments were lost, and their offsets are not
// assigned again.
func (d *Dir) NextBase() (int64, error) {
	base, err := d.lastSnapshot()
	base = max(base, d.State.LogStartOffset)
	if d.State.RecoveryPoint < UnknownOffset {
		base = max(base, d.State.RecoveryPoint)
	}
	return base, err
}

// lastSnapshot returns the offset of the latest valid producer snapshot, or 0. All offsets below it
// have been assigned.
func (d *Dir) lastSnapshot() (int64, error) {
	offsets, err := producerstate.List(d.FS, d.Path)
	if err != nil {
		return 0, err
	}
	for _, offset := range slices.Backward(offsets) {
		var damaged *producerstate.CorruptError
		switch _, err := producerstate.ReadFile(d.FS, filepath.Join(d.Path, layout.SnapshotName(offset))); {
		case err == nil:
			return offset, nil
		case !errors.As(err, &damaged):
			return 0, err
		}
	}
	return 0, nil
}
