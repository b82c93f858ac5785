package logfiles

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/vfs"
)

// UnknownOffset is the value of a recovery point that is not known.
const UnknownOffset = math.MaxInt64

// ReadState reads the state files. A log without an intact state file is new, was written by Kafka,
// or has lost its state files. The state then comes from the log directory's checkpoints, or is
// unknown if there are no checkpoints. If no broker has loaded the log since seglog last wrote it,
// the state files take precedence, because the checkpoints were then written by a Dir and may be
// stale.
//
// After Claim or Lock, ReadState also completes a truncation or a roll that the manifest has committed.
func (d *Dir) ReadState() error {
	if err := d.readState(false); err != nil || !d.incomplete || !d.completes {
		return err
	}
	return d.complete()
}

// readState implements ReadState. `cleanedElsewhere` says that a broker has compacted the log in another directory.
func (d *Dir) readState(cleanedElsewhere bool) (err error) {
	d.noBrokerSince, err = d.has(layout.UntouchedName)
	if err != nil {
		return err
	}
	state, err := d.stateFiles.Read()
	if err := d.manifest.Read(state.Manifest); err != nil {
		return err
	}
	if state.Clean == nil {
		d.manifest.AfterCrash()
	}
	m, broker := d.Manifest(), d.BrokerState()
	kept := m.ID != 0 && err != nil || state.Manifest != 0 // the last seglog to write the log kept a manifest
	d.brokerHadIt = !d.noBrokerSince &&
		(cleanedElsewhere || d.InBrokersDirectory() || err != nil && !kept && !d.wasShipped(broker))
	d.brokerCleaned = cleanedElsewhere || d.brokerHadIt && broker.FirstDirty > state.FirstDirty
	d.recorded = kept && !d.brokerHadIt && m.ID != 0 && m.Number >= state.Manifest
	d.incomplete = d.recorded && err == nil && removal.IsIncomplete(m.NewEnd, state, d.noBrokerSince)
	if d.incomplete {
		state.Truncations = m.Truncations
		removal.Follow(&state, m.NewEnd)
	}
	// The checkpoints lag the state, unless that is lost, or the log has been replaced by an older copy of itself.
	var checkpointed int64
	if !d.brokerHadIt && (kept || d.noBrokerSince) && broker.RecoveryPoint < UnknownOffset && broker.RecoveryPoint > state.RecoveryPoint {
		checkpointed = broker.RecoveryPoint
		if d.incomplete || d.Rewinds().TruncatedTo() < checkpointed { // the latter while the log was detached
			checkpointed = 0
		}
	}
	switch {
	case err == nil && !d.brokerHadIt && (kept || d.noBrokerSince || !d.brokerMayHaveWritten(broker)):
		d.lastWriter = bySeglog
		broker = checkpoint.State{RecoveryPoint: UnknownOffset}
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
		// A state that is written before the batches are read must not claim that there are no producers.
		state = checkpoint.State{RecoveryPoint: UnknownOffset, Producers: true}
	}
	d.wasClosed = state.Clean != nil
	d.GapsBelow = broker.FirstDirty
	for _, point := range []int64{state.RecoveryPoint, broker.RecoveryPoint} {
		if point < UnknownOffset {
			d.GapsBelow = max(d.GapsBelow, point)
		}
	}
	state.LogStartOffset = max(state.LogStartOffset, broker.LogStartOffset)
	state.RecoveryPoint = min(state.RecoveryPoint, broker.RecoveryPoint)
	state.DurableEnd = min(state.DurableEnd, broker.RecoveryPoint)
	state.FirstDirty = d.firstDirty(state, broker)
	state.Sequence = 0 // stateFiles numbers the writes
	d.State = state
	st := &d.State
	if d.recorded { // the state may be lost or older
		if st.Truncations != m.Truncations {
			st.Truncations, st.TruncatedTo = m.Truncations, 0
		}
		if !d.incomplete && d.isUndoneRoll(m) {
			d.manifest.Note(true, manifest.Unlist(m.End()-1))
			m = d.Manifest()
		}
		st.Offloaded = st.Offloaded || !d.HasOwnState() && m.Offloaded
		removal.FollowStart(st, m)
		st.KnownGaps = max(st.KnownGaps, m.GapsBelow())
		d.GapsBelow, checkpointed = max(d.GapsBelow, m.End(), st.LogStartOffset), max(checkpointed, m.End())
		if st.LogStartOffset != m.Start {
			d.manifest.Note(false, manifest.Start(st.LogStartOffset, st.Offloaded))
		}
	}
	d.asRead = [...]int64{m.Number, st.LogStartOffset, st.KnownGaps, st.Truncations, int64(len(m.Swap))}
	noted, err := d.readDurableEnd()
	if err != nil {
		return err
	}
	d.broker, checkpointed = nil, max(checkpointed, noted)
	st.DurableEnd = max(st.DurableEnd, checkpointed)
	if st.Clean != nil && st.Clean.EndOffset < checkpointed {
		st.Clean = nil
	}
	return nil
}

// isUndoneRoll reports whether m ends with a roll after a gap that the state has not confirmed, and whose new
// segment is absent. Releases before 0.11.0 left that if they crashed in the roll, or undid it on a full disk.
func (d *Dir) isUndoneRoll(m *manifest.Manifest) bool {
	if end := m.End(); end <= d.State.RecoveryPoint || end > m.GapsBelow() {
		return false
	}
	exists, err := d.has(layout.LogName(m.End()))
	return err == nil && !exists
}

// wasShipped reports whether a log without a state and a manifest has lost these files after a shipment. If not, it
// was copied from a broker.
func (d *Dir) wasShipped(checkpointed checkpoint.State) bool {
	if !d.Ships {
		return false
	}
	if d.HasCopy != nil {
		if has, known := d.HasCopy(); known {
			return has
		}
	}
	claimed, err := d.has(layout.RemoteStateName)
	return claimed || err != nil || checkpointed.RecoveryPoint > 0 && checkpointed.RecoveryPoint < UnknownOffset
}

// InBrokersDirectory reports whether a broker can have loaded the log.
func (d *Dir) InBrokersDirectory() bool {
	root := filepath.Dir(d.Path)
	meta, err := checkpoint.ReadMetaProperties(d.FS, filepath.Join(root, layout.MetaPropertiesName))
	zooKeeper := err == nil && meta.Version == 0
	return zooKeeper || d.Host != nil && d.Host.IsBrokers() || brokermeta.HadBroker(d.FS, root)
}

// Untouched reports whether no broker has loaded the log since seglog last wrote it.
func (d *Dir) Untouched() bool { return d.noBrokerSince || !d.Foreign() }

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
		// Use the valid lines of a damaged file. An unreadable file has none.
		entries, _, _ := checkpoint.ReadOffsets(d.FS, filepath.Join(filepath.Dir(d.Path), name))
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
	start := manifest.Start(next.LogStartOffset, next.Offloaded)
	if d.recorded && next.LogStartOffset < d.Manifest().Start { // the higher of the two counts
		d.manifest.Note(true, start)
		if err := d.flushManifest(); err != nil {
			return err
		}
	}
	next.Manifest = 0
	if d.recorded {
		_ = d.flushManifest() // the state names only what is on disk
		next.Manifest = d.manifest.Durable
		if d.incomplete {
			next.Manifest = min(next.Manifest, d.Manifest().NewEnd.Number-1)
		}
	} else if !d.brokerHadIt {
		next.Manifest = d.State.Manifest
	}
	if next.Manifest != 0 { // the manifest has the losses
		next.LostFrom, next.LostTo = 0, 0
	}
	if err := d.writeState(next); err != nil {
		return err
	}
	if m := d.Manifest(); d.recorded && (m.Start != next.LogStartOffset || m.Offloaded != next.Offloaded) {
		d.manifest.Note(false, start)
		_ = d.flushManifest() // the state has it
	}
	if n := d.Manifest().NewEnd.Number; d.recorded && n != 0 && n <= next.Manifest && !d.pending.Load() {
		d.manifest.Note(false, manifest.Completed()) // so that an older state does not repeat it
		_ = d.flushManifest()
	}
	return nil
}

func (d *Dir) writeState(next checkpoint.State) error {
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

// SaveState writes the state as it is in memory.
func (d *Dir) SaveState() error { return d.ChangeState(func(*checkpoint.State) {}) }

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
	base = max(base, d.State.LogStartOffset, d.State.DurableEnd)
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

// StoredState reads the state from the disk, where another process may have changed it. It needs no lock.
func (d *Dir) StoredState() (_ checkpoint.State, ok bool) {
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName} {
		if st, err := checkpoint.ReadState(d.FS, filepath.Join(d.Path, name)); err == nil {
			return st, true
		}
	}
	return checkpoint.State{}, false
}
