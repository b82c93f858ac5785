package segment

import (
	"errors"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// Opening and checking a segment takes a hundred times as long as a look-up in it. So an idle
// segment that has served look-ups rests instead of closing. It gives up its descriptors, and
// keeps its mappings and its places. A read that needs a descriptor opens one for that call.
const (
	// maxResting is for the whole process. Each takes up to three mappings, and Linux allows 65,530.
	maxResting = 8192
	// budgetPerResting is how many bytes of Places entitle one segment to rest.
	budgetPerResting = 6 << 10
)

var restingInProcess atomic.Int64

// KeepMappings lets idle segments that have served look-ups keep their mappings. Call it before
// p is used.
func (p *Places) KeepMappings() { p.mayRest = true }

// addResting counts segments that rest, and reports whether they are within the limits.
func (p *Places) addResting(n int64) bool {
	own, all := p.resting.Add(n), restingInProcess.Add(n)
	return own <= p.budget/budgetPerResting && all <= maxResting
}

// idleLocked frees the descriptors of an open segment that nobody has used lately. It opens
// nothing, since the process may have no descriptor left.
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
	s.setOpen(false) // it no longer counts, but readers may use it
	s.open.isOpen, s.open.resting = true, true
	s.trackLocked()
	s.open.log, err = vfs.Detach(s.opts.FS, s.open.log)
	if err := errors.Join(err, s.open.txn.Detach()); err != nil {
		return errors.Join(err, s.closeFilesLocked())
	}
	return nil
}
