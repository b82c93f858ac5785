package segment

import (
	"errors"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// Opening and validating a segment takes a hundred times as long as a look-up in it. So a segment that
// has served look-ups is not closed completely when it goes unused. It stays idle, with its files
// closed and its mappings kept, and it also keeps its position cache entries. A read that needs a file
// descriptor opens the file for that one call. Identifiers that contain `rest` or `resting` refer to
// this state.
const (
	// maxResting limits how many segments in the process may be idle, with their files closed and their
	// mappings kept. Each such segment uses up to three mappings, and Linux allows 65,530 mappings per
	// process.
	maxResting = 8192
	// budgetPerResting limits the idle segments that keep their mappings, per position cache. The limit
	// is the cache's size in bytes divided by budgetPerResting.
	budgetPerResting = 6 << 10
)

var restingInProcess atomic.Int64

// KeepMappings lets idle segments that have served look-ups keep their mappings. Call it before
// p is used.
func (p *Places) KeepMappings() { p.mayRest = true }

// addResting adds n to the number of segments that are idle, with their files closed and their mappings
// kept. That number is counted both for this cache and for the whole process. addResting reports
// whether both counts are still within their limits.
func (p *Places) addResting(n int64) bool {
	own, all := p.resting.Add(n), restingInProcess.Add(n)
	return own <= p.budget/budgetPerResting && all <= maxResting
}

// ReserveMapping counts the mapping of another file of a log against the limit on idle segments, and reports
// whether there was room. p may be nil.
func (p *Places) ReserveMapping() bool {
	if p == nil || !p.mayRest {
		return false
	}
	if !p.addResting(1) {
		p.addResting(-1)
		return false
	}
	return true
}

// ReleaseMapping undoes a successful ReserveMapping.
func (p *Places) ReleaseMapping() {
	if p != nil {
		p.addResting(-1)
	}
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
	case s.open.onlyRead && s.servedLookups() && p.mayRest && !s.faulted():
		if p.addResting(1) {
			return s.restLocked()
		}
		p.addResting(-1)
		p.restWanted.Store(true)
	}
	return s.closeFilesLocked()
}

func (s *Segment) servedLookups() bool {
	return s.memory.owner.Load() != 0 || (s.memory.lookedUp.Load() && s.memory.current.Load() != nil)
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
