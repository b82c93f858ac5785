package logfiles

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// AnnounceSwap is RecordSwap for a program that has used package compaction on a closed log, and swaps the files
// itself. The .cleaned segments `bases` in the directory `cleaned` may replace the sources, which end at `next`. The
// next open finds out whether they have.
//
// AnnounceSwap does nothing if seglog has never written the log, or if the log is open.
func AnnounceSwap(fsys vfs.FS, sources []*segment.Segment, next int64, cleaned string, bases []int64) (err error) {
	path, err := vfs.Abs(fsys, filepath.Dir(sources[0].LogPath()))
	if err != nil {
		return err
	}
	d := New(fsys, Located(fsys, path), false)
	if ours, err := d.has(layout.SeglogStateName); !ours || err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Unlock()) }()
	if err := d.Lock(); errors.As(err, new(*vfs.LockError)) {
		return nil
	} else if err != nil {
		return err
	}
	if err := d.ReadState(); err != nil || !d.HasOwnState() {
		return err
	}
	// A log of a release before 0.5.0 gets its manifest now. If it may lack its first segments,
	// that is left to an open, which can ask the store.
	if !d.Foreign() && d.State.Manifest == 0 && sources[0].Base() <= d.State.LogStartOffset {
		if _, err := d.Resurvey(); err != nil {
			return err
		}
	}
	if d.recorded {
		if err := d.refuseLosses(sources, next); err != nil {
			return err
		}
		if err := d.recordSwapFrom(New(fsys, cleaned, false), bases, next); err != nil {
			return err
		}
	}
	return d.ChangeState(func(st *checkpoint.State) { st.KnownGaps = max(st.KnownGaps, next) })
}

// refuseLosses returns an error if the sources lack records, because their swap would make that look intended.
func (d *Dir) refuseLosses(sources []*segment.Segment, next int64) error {
	var s Segments
	for _, source := range sources {
		s.Bases = append(s.Bases, source.Base())
	}
	// The program may still make the swaps that were announced earlier, so they are settled only in a copy.
	now := New(d.FS, d.Path, false)
	now.State = d.State
	now.manifest.Adopt(&d.manifest)
	if err := now.settleSwaps(s); err != nil {
		return err
	}
	s.Bases = append(s.Bases, next)
	sealed, replaced, err := now.measure(s, nil, true)
	for _, found := range sealed {
		lost, _ := now.Manifest().Explain(now.Manifest().Now(), manifest.Range{First: found.End, Next: found.Next})
		damage := &segment.CorruptionError{
			File: layout.LogName(found.Base), BaseOffset: found.Base, FirstOffset: -1, LastOffset: -1, Err: ErrReplaced,
		}
		if slices.Contains(replaced, found.Base) {
			return damage
		} else if len(lost) > 0 && found.End < d.Manifest().End() {
			damage.Err = fmt.Errorf("%v are missing after it, and were not deleted", lost[0])
			return damage
		}
	}
	return err
}
