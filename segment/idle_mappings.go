package segment

import (
	"errors"

	"github.com/seglog/seglog/internal/vfs"
)

// Opening and validating a segment takes a hundred times as long as a look-up in it. So a segment that
// has served look-ups is not closed completely when it goes unused. It stays idle, with its files
// closed and its mappings kept, and it also keeps its position cache entries. A read that needs a file
// descriptor opens the file for that one call. Identifiers that contain `rest` or `resting` refer to
// this state.
//
// The mappings of its indexes then count toward the budget of the process, as that of its log always does.

// budgetPerResting limits the idle segments that keep their mappings, per position cache. The limit
// is the cache's size in bytes divided by budgetPerResting.
const budgetPerResting = 6 << 10

// KeepMappings lets idle segments that have served look-ups keep their mappings. Call it before
// p is used.
func (p *Places) KeepMappings() { p.mayRest = true }

// ReserveMapping counts an idle segment, or the mapping of another file of a log, against this cache's limit on idle
// segments, and reports whether there was room. p may be nil.
func (p *Places) ReserveMapping() bool {
	if p == nil || !p.mayRest {
		return false
	}
	if p.resting.Add(1) > p.budget/budgetPerResting {
		p.resting.Add(-1)
		return false
	}
	return true
}

// ReleaseMapping undoes a successful ReserveMapping.
func (p *Places) ReleaseMapping() {
	if p != nil {
		p.resting.Add(-1)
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
	case !s.open.onlyRead || !s.servedLookups() || !p.mayRest || s.faulted():
	case !p.ReserveMapping():
		p.restWanted.Store(true)
	default:
		if lease := vfs.Reserve(s, s.indexMappings(), (*Segment).evictResting); lease != nil {
			return s.restLocked(lease)
		}
		p.ReleaseMapping()
	}
	return s.closeFilesLocked()
}

// indexMappings returns at least what the indexes have mapped.
func (s *Segment) indexMappings() vfs.MapBudget {
	const offsetEntryBytes, timeEntryBytes = 8, 12
	bytes := s.open.index.Len() * offsetEntryBytes
	if s.open.time != nil {
		bytes += s.open.time.Len() * timeEntryBytes
	}
	return vfs.MapBudget{Bytes: int64(bytes + 2*vfs.PageSize()), Count: 2}
}

// evictResting closes an idle segment completely, unless it is being read.
func (s *Segment) evictResting(evenIfUsed bool) {
	if used := s.used.Swap(false); (used && !evenIfUsed) || !s.open.TryLock() {
		return
	}
	defer s.open.Unlock()
	if s.open.resting {
		_ = s.closeFilesLocked() // the files were only read
	}
}

func (s *Segment) servedLookups() bool { return s.memory.owner.Load() != 0 || s.memory.wanted.Load() }

func (s *Segment) faulted() bool {
	return s.memory.failed.Load() || s.open.index == nil || s.open.index.Faulted() || s.open.time != nil && s.open.time.Faulted()
}

func (s *Segment) restLocked(lease *vfs.Lease) (err error) {
	s.setOpen(false) // no longer counted as open, but readers may still use it
	s.open.restLease = lease
	s.open.isOpen, s.open.resting = true, true
	s.trackLocked()
	s.open.log, err = vfs.Detach(s.opts.FS, s.open.log)
	if err := errors.Join(err, s.open.txn.Detach()); err != nil {
		return errors.Join(err, s.closeFilesLocked())
	}
	return nil
}
