package segment

import (
	"errors"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// Opening and validating a segment takes a hundred times as long as a look-up in it. So an idle
// segment that has served look-ups is not closed completely. It closes its descriptors but keeps
// its mappings and its position cache entries; Tracker calls this state "resting". A read that
// needs a descriptor opens one for that call.
const (
	// maxResting limits the resting segments in the process. Each uses up to three mappings, and
	// Linux allows 65,530.
	maxResting = 8192
	// budgetPerResting is the position cache budget, in bytes, required per resting segment.
	budgetPerResting = 6 << 10
)

var restingInProcess atomic.Int64

// KeepMappings lets idle segments that have served look-ups keep their mappings. Call it before
// p is used.
func (p *Places) KeepMappings() { p.mayRest = true }

// addResting adds n to two counts of resting segments: the count of this cache, and the count of the
// whole process. It reports whether each count is still within its limit.
func (p *Places) addResting(n int64) bool {
	own, all := p.resting.Add(n), restingInProcess.Add(n)
	return own <= p.budget/budgetPerResting && all <= maxResting
}

// idleLocked closes the descriptors of an open segment that was not used recently. It opens
// nothing, since the process may be out of descriptors.
func (s *Segment) idleLocked() error {
	p := s.opts.Places
	switch {
	case s.open.resting:
		if !p.restWanted.Load() || !p.restWanted.Swap(false) {
			return nil
		}
	case s.open.onlyRead && s.memory.owner.Load() != 0 && p.mayRest && !s.faulted():
		if p.addResting(1) {
			return s.restLocked()
		}
		p.addResting(-1)
		p.restWanted.Store(true)
	}
	return s.closeFilesLocked()
}

func (s *Segment) faulted() bool {
	return s.memory.failed.Load() || s.open.index == nil || s.open.index.Faulted() || s.open.time != nil && s.open.time.Faulted()
}

func (s *Segment) restLocked() (err error) {
	s.setOpen(false) // no longer counted as open, but readers may still use it
	s.open.isOpen, s.open.resting = true, true
	s.trackLocked()
	s.open.log, err = vfs.Detach(s.opts.FS, s.open.log)
	if err := errors.Join(err, s.open.txn.Detach()); err != nil {
		return errors.Join(err, s.closeFilesLocked())
	}
	return nil
}
