package shipment

import (
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
)

// capture is the state of a log at one moment.
type capture struct {
	fingerprint
	// The next five fields are those of State.
	queued        []*producerstate.Snapshot
	recent        []byte
	syncFirst     int64
	overtaken     bool
	transactional bool
}

// fingerprint is compared between captures. It changes whenever the content of the log's backup would change.
type fingerprint struct {
	files      files
	activeSize int64
	state      backup.Log
}

// files is compared between captures. It changes whenever a file other than the active segment may have changed.
type files struct {
	log    Log
	view   *reading.View
	epoch  int32
	queued int
	closed bool
}

// captureAll captures the state of each log. The result is consistent across the logs: if it includes an append,
// it includes all earlier appends to any log. A call that holds the append lock counts as not begun, so the only
// I/O that captureAll waits for is that of capture.awaitSync. A closed log is an error unless mayBeClosed
// accepts its index. The function `still`, if not nil, is called while no append can finish, and returns false
// if the list of partitions has changed.
func captureAll(logs []Log, mayBeClosed func(i int, s State) bool, still func() bool) (at time.Time, all []capture, err error) {
	all = make([]capture, len(logs))
	for _, l := range logs {
		l.Observe()
	}
	for _, l := range logs {
		l.Freeze()
	}
	at = time.Now()
	for i, l := range logs {
		var s State
		s, err = l.State()
		if err == nil && s.Closed && !mayBeClosed(i, s) {
			err = fmt.Errorf("%w: %s was closed", backup.ErrChanged, l.Files().Path)
		}
		if err != nil {
			break
		}
		all[i] = newCapture(l, s)
	}
	if err == nil && still != nil && !still() {
		err = fmt.Errorf("%w: a partition was created or deleted", backup.ErrChanged)
	}
	for _, l := range logs {
		l.Thaw()
	}
	for i := 0; i < len(all) && err == nil; i++ {
		all[i].addStoredState()
		err = all[i].awaitSync()
	}
	return at, all, err
}

func newCapture(l Log, s State) capture {
	v := s.View
	c := capture{queued: s.Queued, recent: s.Recent, transactional: s.Transactional, overtaken: s.Overtaken}
	c.files = files{log: l, view: v, epoch: s.Epochs.Current, queued: len(s.Queued), closed: s.Closed}
	c.activeSize = s.ActiveSize
	if !s.Closed && !s.Failed {
		c.syncFirst = s.SyncFirst
	}
	c.state = backup.Log{
		Start: min(v.Start, s.End), End: s.End, HighWatermark: s.HighWatermark, RecoveryPoint: v.Set.Active.Base(),
		Producers: s.Producers, LeaderEpoch: s.Epochs.Current, Epochs: s.Epochs.Owner, EpochMarks: s.Epochs.Marks,
		Truncations: v.Point.Truncations, Manifest: v.Point.ID, Change: v.Point.Number,
	}
	if v.Offloads() {
		c.state.LocalStart = v.Local
	}
	return c
}

// addStoredState adds the values from the state file.
func (c *capture) addStoredState() {
	l := c.files.log
	readOnly := l.Traits().ReadOnly
	st := l.Files().LastState()
	c.state.ExactErasures = st.Erasures
	st.EndErasure()
	c.state.Compaction, c.state.Erasures = st.Compaction, st.Erasures
	if readOnly { // in a writable log, the stored values may be newer than the captured epoch
		c.state.Epochs = st.Epochs
		c.state.EpochMarks = st.Marks
	} else if st.Producers {
		c.state.Producers = true
	}
	c.state.KnownGaps, c.state.Joined, c.state.Expired = st.KnownGaps, st.Joined, min(st.Expired, c.state.End)
	c.state.ExpiredByCut, c.state.TimedAbove, c.state.Lineage = st.ExpiredByCut, st.TimedAbove, l.Files().Lineage()
	if l.Files().Foreign() && readOnly { // compute KnownGaps as opening the log for writing would
		c.state.KnownGaps = l.KnownGaps(c.state.End)
	}
	if l.View().Swaps == c.files.view.Swaps {
		// After a swap, FirstDirty and Packed describe newer segments than the captured set.
		c.state.FirstDirty, c.state.Packed = min(st.FirstDirty, c.state.End), min(st.Packed, c.state.End)
	}
}

// awaitSync returns once the captured batches that have AppendOptions.ShipAfterSync are on the local disk.
func (c *capture) awaitSync() error {
	if l := c.files.log; c.syncFirst > l.Synced() {
		if err := l.SyncTo(c.syncFirst); err != nil {
			return fmt.Errorf("%w: %v", backup.ErrChanged, err)
		}
	}
	return nil
}

// shipped tells the log that the remote store has this capture.
func (c *capture) shipped() { c.files.log.Shipped(c.state, c.files.view, c.overtaken) }

// valid reports whether the bytes of the captured segments are unchanged. Closing the log invalidates
// the capture, because recovery may truncate the log when it is reopened. So does any change after which the
// names of the captured files can lead to other files.
func (f files) valid() bool {
	l := f.log
	return l.View().Generation == f.view.Generation && l.IsClosed() == f.closed && !l.IsSuperseded()
}
