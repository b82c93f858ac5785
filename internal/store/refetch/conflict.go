package refetch

import (
	"errors"
	"math"
	"os"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file decides whether a log continues its copy, and makes one that does not equal to the copy.

var (
	// ErrConflict means that a fetch cannot make the log continue its copy.
	ErrConflict = errors.New("it is older than its copy in the remote store, or has other records")
	// ErrOtherTopic means that the copy has another topic id.
	ErrOtherTopic = errors.New("the remote store has a partition of this name that belongs to another topic; move the directory away, and fetch that partition or delete it")
)

// Compare returns ErrConflict, and records that, unless the log continues its copy or can be completed from it.
// The log has the segments `found`, and would end at the offset `end`.
func (l *Log) Compare(found logfiles.Segments, end int64) error {
	if l.Copy == nil {
		return nil
	}
	m, ours, theirs := l.Files.Manifest(), l.Files.State, l.Copy.Log
	if m.ID != theirs.Manifest && l.hasOtherTopic() {
		return ErrOtherTopic
	} else if len(m.Ranges(manifest.Conflict)) > 0 {
		return ErrConflict
	}
	if e, ok := m.Overwrites(theirs.Point(), end); ok {
		l.Overwritten = true
		if l.DryRun {
			return nil
		}
		return l.Files.RecordEdits(e)
	}
	from, follows := m.Follows(theirs.Point())
	longer := min(theirs.End, l.validBelow()) > end && len(found.Bases) > 0 && l.Files.HasOwnState()
	// The store can learn of an offload before the state does, and a power loss can then take the unsynced records.
	powerLoss := follows && m.ID == theirs.Manifest && ours.Clean == nil && end >= max(theirs.End-theirs.Unsynced, theirs.LocalStart)
	switch {
	case longer && theirs.Start > max(end, ours.DurableEnd):
	case longer && theirs.LocalStart > ours.LogStartOffset && !powerLoss:
	case longer && m.ID != theirs.Manifest && ours.Clean != nil && ours.Clean.EndOffset < theirs.End: // 0.3.0 counted no truncation
	case follows && !l.Files.Thorough && (m.ID == theirs.Manifest || !longer):
		return nil // the store's gate compares the segments when they are shipped
	case follows:
		if !l.Files.Thorough { // a rebuilt manifest cannot tell, so the segment that the copy would continue is compared
			found.Bases = found.Bases[len(found.Bases)-1:]
		}
		if unexplained, err := l.hasUnrecordedChange(found, end); !unexplained || err != nil {
			return err
		}
	case l.Files.HasOwnState() && (theirs.Truncations != m.Truncations || theirs.FirstDirty > ours.FirstDirty):
	default:
		if differing, err := l.differing(found); len(differing) == 0 || err != nil {
			return err
		}
	}
	if l.DryRun {
		return ErrConflict
	}
	return errors.Join(ErrConflict, l.Files.RecordChange(manifest.Conflict, min(from, end), theirs.End))
}

// hasUnrecordedChange reports whether a segment differs from the copy, although the log has recorded no change
// of it. A segment that is not the listed version does not count, because Fetch replaces it. Nor does a file that
// a crash has left below the start, where the manifest explains no change.
func (l *Log) hasUnrecordedChange(found logfiles.Segments, end int64) (bool, error) {
	start := max(l.Copy.Log.State().LogStartOffset, l.Files.Manifest().Start)
	for i, base := range found.Bases {
		r := manifest.Range{First: base, Next: min(baseAt(found, i+1), end)}
		_, changed := l.Files.Manifest().Explain(l.Copy.Log.Point(), r)
		if changed || base >= l.Copy.Log.End || r.Next <= start || slices.Contains(l.Files.Findings.Replaced, base) {
			continue
		}
		if differing, err := l.differing(logfiles.Segments{Bases: []int64{base}}); len(differing) > 0 || err != nil {
			return true, err
		}
	}
	return false, nil
}

func (l *Log) hasOtherTopic() bool {
	f, err := l.Files.FS.OpenFile(l.path(layout.PartitionMetadataName), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	stored := l.Copy.Files[layout.PartitionMetadataName]
	return len(stored.Extents) > 0 && !stored.Extents[0].Matches(f, 0)
}

// differing returns the base offsets of the local segments whose intact batches are not those of the copy.
// Segments after the copy's last one differ if that one does.
func (l *Log) differing(found logfiles.Segments) (bases []int64, err error) {
	stored, theirs, differs := l.Copy.Segments(), l.Copy.Log, false
	for i, base := range found.Bases {
		n := slices.IndexFunc(stored, func(s backup.StoredSegment) bool { return s.First == base })
		switch {
		case n >= 0:
			mayGrow := n+1 == len(stored) && theirs.Truncations <= l.Files.Manifest().Truncations
			differs, err = l.differs(stored[n], mayGrow)
		case baseAt(found, i+1) <= theirs.State().LogStartOffset:
			differs = false
		case base < theirs.End:
			differs, err = l.differs(backup.StoredSegment{Range: manifest.Range{First: base}}, false)
		default:
			differs = differs || theirs.Truncations > l.Files.Manifest().Truncations
		}
		if err != nil {
			return nil, err
		} else if differs {
			bases = append(bases, base)
		}
	}
	return bases, nil
}

// differs compares the intact batches of a local segment with s.
func (l *Log) differs(s backup.StoredSegment, mayGrow bool) (bool, error) {
	local, info, err := l.openLocal(s.First)
	if err != nil {
		return false, err
	}
	defer local.Close()
	p := patching{Log: l, name: layout.LogName(s.First), local: local}
	err = tier.EachBatch(local, s.First, segment.Unbounded.Upper, info.Size(), func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		if damage == nil && position > p.size {
			p.damaged = append(p.damaged, Bytes{p.size, position})
		}
		if damage == nil {
			p.size = position + int64(b.Size())
		}
		return nil
	})
	if err == nil {
		_, err = p.plan(s.File)
	}
	return p.foreign || p.size > s.Size && !mayGrow, err
}

// TakeCopy ends a conflict in favor of the copy. It renames the differing segments to .cut files, whose names it
// returns, and calls Seed. Call Survey and Fetch next.
func (l *Log) TakeCopy(found logfiles.Segments) (aside []string, err error) {
	bases, err := l.differing(found)
	for _, base := range bases {
		aside = append(aside, layout.LogName(base))
	}
	l.Rewound = true
	if err != nil || l.DryRun {
		return aside, err
	}
	end := int64(math.MaxInt64)
	for _, r := range l.Files.Manifest().Ranges(manifest.Conflict) {
		end = min(end, r.First)
	}
	if len(bases) == 0 {
		end = l.Copy.Log.End
	}
	err = l.Files.RecordLoss(min(end, l.Copy.Log.End))
	if err == nil {
		err = l.removeDerived(func(f layout.File) bool { return isIndex(f) || f.Kind == layout.Snapshot })
	}
	for i := 0; err == nil && i < len(aside); i++ {
		err = l.Files.PutAside(l.path(aside[i]))
	}
	for _, base := range found.Bases { // an empty one would divide a stored segment
		if info, _ := l.Files.FS.Stat(l.path(layout.LogName(base))); err == nil && info != nil && info.Size() == 0 {
			err = l.Files.FS.Remove(l.path(layout.LogName(base)))
		}
	}
	if err != nil {
		return aside, err
	}
	// The removals that the log has recorded since the copy stay in force.
	m, kept := l.Files.Manifest(), *l.Copy.Log
	state := kept.State()
	if start := l.Files.State.LogStartOffset; kept.Truncations <= m.Truncations {
		if list, _ := tier.ReadList(l.Files.FS, l.Files.Path); list != nil {
			start = min(start, max(list.Start, m.Deleted))
		} else if l.Files.State.Offloaded {
			start = m.Deleted
		}
		kept.Start = max(kept.Start, min(start, kept.End))
		state = kept.State()
	}
	state.DurableEnd = min(kept.End, l.validBelow())
	if state.DurableEnd < kept.End {
		state.Truncations, state.TruncatedTo, state.RecoveryPoint = kept.Truncations+1, state.DurableEnd, min(state.RecoveryPoint, state.DurableEnd)
	}
	return aside, l.seed(kept.Start, state)
}
