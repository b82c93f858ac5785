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

// UnknownOffset is the recovery point of a log of which it is not known.
const UnknownOffset = math.MaxInt64

// ReadState reads the state files. A log without any, or with damaged ones only,
// is new or was written by Kafka, or they are lost: then the broker's checkpoints
// tell, if they are there, and else nobody knows. Where no broker was since, a Dir has
// written them, a while ago perhaps: its logs' own state files say more.
func (d *Dir) ReadState() (err error) {
	if d.noBrokerSince, err = d.has(layout.UntouchedName); err != nil {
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
	}
	return nil
}

// brokerMayHaveWritten reports whether the log lies in a broker's directory, or has a line
// in the checkpoints around it.
func (d *Dir) brokerMayHaveWritten(broker checkpoint.State) bool {
	_, err := d.FS.Stat(filepath.Join(filepath.Dir(d.Path), layout.MetaPropertiesName))
	return err == nil || broker.RecoveryPoint < UnknownOffset
}

// firstDirty is the offset below which the log is clean for sure. A log directory that
// was shut down properly, by a broker or a Dir, has it in its checkpoint. Else one of
// the two may be out of date, ours if a broker has truncated the log meanwhile and
// appended again: what was never cleaned must not pass for clean, or its tombstones
// would go before what they delete. To clean twice costs time only.
func (d *Dir) firstDirty(ours, broker checkpoint.State) int64 {
	switch {
	case broker == checkpoint.State{RecoveryPoint: UnknownOffset}:
		return ours.FirstDirty
	case !d.HasOwnState(), d.BrokerClosed():
		return broker.FirstDirty
	}
	return min(ours.FirstDirty, broker.FirstDirty)
}

// BrokerState is what the checkpoints of a Kafka log directory say of this
// partition, if it lies in one.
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
		entries, _, _ := checkpoint.ParseOffsets(data) // good lines of a bad file count
		for _, e := range slices.Backward(entries) {
			if e.Topic == dir.Topic && e.Partition == dir.Partition {
				return e.Offset, true // of several, a broker takes the last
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

// MaxCheckpoint bounds a checkpoint file: one line for each of a few hundred
// thousand partitions.
const MaxCheckpoint = 64 << 20

// ChangeState changes the state and, in one step, its files.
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
			d.State = next
			d.pending.Store(closed)
			return nil
		}
	}
	err := d.stateFiles.Write(next)
	owed := d.mode != writeNow && vfs.IsNoSpace(err)
	if err != nil && !owed {
		return err
	}
	d.State = next
	d.pending.Store(owed)
	return nil
}

// WritePending writes a state that an open has deferred.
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

// StateNow is the state as it is at this moment.
func (d *Dir) StateNow() checkpoint.State {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.State
}

// OnDiskBelow is the recovery point, or the log start if that is higher, which is moved
// when all below it has been synced.
func (d *Dir) OnDiskBelow() int64 {
	if d.Foreign() {
		return d.State.RecoveryPoint
	}
	return max(d.State.RecoveryPoint, d.State.LogStartOffset)
}

// NextBase is where a log without segments begins. If the state file, or a snapshot of
// producers, knows of offsets that were in use, the segments are lost; their offsets are
// not given out again.
func (d *Dir) NextBase() (int64, error) {
	base, err := d.lastSnapshot()
	base = max(base, d.State.LogStartOffset)
	if d.State.RecoveryPoint < UnknownOffset {
		base = max(base, d.State.RecoveryPoint)
	}
	return base, err
}

// lastSnapshot is the offset of the latest snapshot of producers that is good, or 0.
// Everything below it was written once.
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
