package replay

import (
	"errors"
	"log/slog"
	"math"
	"sync"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/segment"
)

// Owner is the open log whose transaction indexes are checked and rebuilt.
type Owner interface {
	Set() *segmentset.Set
	Start() int64
	// UpperOf returns the exclusive upper offset of a segment, given the next segment or nil.
	UpperOf(next *segment.Segment) int64
	// Generation counts truncations.
	Generation() int64
	IsClosed() bool
	Logger() *slog.Logger
	// Acquire is Log.Acquire.
	Acquire(*segment.Segment) error
	Replay([]*segment.Segment) Log
	// ProducersAt returns a separate copy of the producer state at the base of a segment.
	ProducersAt(segments []*segment.Segment, base int64) (*producerstate.Manager, error)
	// NoteSum records the checksum of a segment's transaction index.
	NoteSum(*segment.Segment)
	// SavePoint saves a resume point at the log end. The caller holds the append lock.
	SavePoint()
}

// Indexes checks and rebuilds the transaction indexes of an open log.
type Indexes struct {
	Owner            Owner
	Maintain, Append sync.Locker // the log's locks, in their order
	ReadOnly         bool

	unlistable unlistable // saves each abort another scan of the active segment; Append guards it
}

// Settle makes the transaction index of s reliable, after a *UnlistedError. The caller must not have a
// segment acquired.
func (x *Indexes) Settle(s *segment.Segment) error {
	if err := x.check(s); err != nil {
		return err
	}
	return x.List(s)
}

// check compares a transaction index that has no checksum with a replay of s, and replaces it if they disagree.
// Appends go on during the replay.
func (x *Indexes) check(s *segment.Segment) error {
	x.Maintain.Lock() // excludes truncation, retention and Refresh
	defer x.Maintain.Unlock()
	if x.Owner.IsClosed() || !x.Owner.Set().Has(s) {
		return nil // the caller tries again
	}
	listed, end, unchecked, err := x.unchecked(s)
	if err != nil || !unchecked {
		return err
	}
	segments := x.Owner.Set().Slice()
	var found []segment.AbortedTxn
	var wrong bool
	var unknown error
	m, err := x.Owner.ProducersAt(segments, s.Base())
	if err == nil {
		if found, err = x.Owner.Replay(segments).FindAborted(m, s.Base(), end); errors.Is(err, ErrOutcomeUnknown) {
			unknown, err = err, nil
		}
	}
	if err == nil {
		wrong, err = x.Owner.Replay(segments).Contradicts(listed, found, m, x.Owner.Start(), end)
	}
	// Where batches are damaged, the index knows more than the replay. Readers report that damage.
	damaged := errors.Is(err, segment.ErrCorrupt) || wrong && unknown != nil
	if err != nil && !damaged {
		return err
	}

	x.Append.Lock()
	defer x.Append.Unlock()
	if wrong && !damaged {
		set := x.Owner.Set()
		var appended []segment.AbortedTxn
		if upper := x.Owner.UpperOf(set.After(s.Base())); upper > end {
			if appended, err = x.Owner.Replay(set.Slice()).FindAborted(m, end, upper); err != nil {
				return err
			}
		}
		return x.replace(set, s, append(found, appended...))
	}
	if err := x.Owner.Acquire(s); err != nil {
		return err
	}
	err = nil
	if s.Hooks().Unchecked() { // otherwise it was lost meanwhile
		err = s.Hooks().AcceptAborted(!damaged)
	}
	s.Release()
	if err == nil && !x.ReadOnly {
		x.Owner.NoteSum(s)
	}
	return err
}

// unchecked returns the entries of an unchecked transaction index, and the end of s at the same moment.
func (x *Indexes) unchecked(s *segment.Segment) (listed []segment.AbortedTxn, end int64, unchecked bool, err error) {
	x.Append.Lock()
	defer x.Append.Unlock()
	if err := x.Owner.Acquire(s); err != nil {
		return nil, 0, false, err
	}
	defer s.Release()
	if !s.Hooks().Unchecked() {
		return nil, 0, false, nil
	}
	listed, _, err = s.Aborted(nil, 0, math.MaxInt64)
	if errors.Is(err, segment.ErrUnlisted) { // damaged while it was open; List rebuilds it
		return nil, 0, false, nil
	}
	return listed, x.Owner.UpperOf(x.Owner.Set().After(s.Base())), err == nil, err
}

// List rebuilds the lost transaction index of s. It replays the log starting at the newest
// producer snapshot below s. The caller must not have a segment acquired.
func (x *Indexes) List(s *segment.Segment) error {
	x.Maintain.Lock() // excludes truncation, retention and Refresh
	defer x.Maintain.Unlock()
	set := x.Owner.Set()
	if x.Owner.IsClosed() || set.Floor(s.Base()) != s {
		return nil // the caller tries again
	}
	if s == set.Active && !x.ReadOnly { // block appends only if s is the active segment
		x.Append.Lock()
		defer x.Append.Unlock()
	}
	if err := x.Owner.Acquire(s); err != nil {
		return err
	}
	unlisted := s.Hooks().Unlisted()
	s.Release()
	if !unlisted {
		return nil
	}
	return x.rebuild(set, s)
}

// ListActive rebuilds the active segment's list of aborted transactions, if it is missing,
// before an abort is appended. seglog's readers would rebuild it, but a broker treats a missing
// list as empty. If damage may hide a marker, the list stays missing, because a partial list would
// pass for a complete one. The caller holds the append lock.
func (x *Indexes) ListActive() error {
	for {
		set := x.Owner.Set()
		now := unlistable{set.Active, x.Owner.Generation()}
		if x.unlistable == now {
			return nil
		}
		if _, _, err := set.Active.Aborted(nil, 0, 0); !errors.Is(err, segment.ErrUnlisted) {
			return err
		}
		err := x.rebuild(set, set.Active)
		if errors.Is(err, ErrOutcomeUnknown) { // committed readers report it
			x.unlistable = now
			return nil
		}
		// The maintain lock is not held, so an older segment may be removed during the replay. Retry
		// if the segment set has changed.
		if err == nil || x.Owner.Set() == set {
			return err
		}
	}
}

// unlistable is a segment whose transaction index cannot be rebuilt, unless a truncation removes the damage.
type unlistable struct {
	segment    *segment.Segment
	generation int64
}

// rebuild fails if damage may hide a marker.
func (x *Indexes) rebuild(set *segmentset.Set, s *segment.Segment) error {
	segments := set.Slice()
	m, err := x.Owner.ProducersAt(segments, s.Base())
	if err != nil {
		return err
	}
	txns, err := x.Owner.Replay(segments).FindAborted(m, s.Base(), x.Owner.UpperOf(set.After(s.Base())))
	if err != nil {
		return err
	}
	return x.replace(set, s, txns)
}

// replace makes txns the transaction index of s.
func (x *Indexes) replace(set *segmentset.Set, s *segment.Segment, txns []segment.AbortedTxn) (err error) {
	if err := x.Owner.Acquire(s); err != nil {
		// The replay may have closed s to stay within the limit on open segments.
		return err
	}
	s.Release()
	x.Owner.Logger().Info("rebuilt the transaction index", "segment", s.Name(), "transactions", len(txns))
	if err = s.Hooks().ListAborted(txns); err == nil && s == set.Active && !x.ReadOnly {
		x.Owner.SavePoint() // the previous resume point says that the segment has no transaction index
	}
	if err == nil && !x.ReadOnly {
		x.Owner.NoteSum(s)
	}
	return err
}
