package verify

import (
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/segment"
)

// This file finds the segments and offsets that the manifest requires and the log lacks.

// history is what the log has recorded.
type history struct {
	log      *logfiles.Dir
	recorded bool // the log has a valid manifest
	listed   logfiles.Segments
	// CleanedTo is the offset up to which seglog or a broker has compacted the log.
	CleanedTo int64
	// Closed is the offset up to which seglog has synced the log, or 0.
	Closed int64
	// Left is true if seglog wrote the log and did not close it. The log may then end in preallocated space.
	Left bool
	// Clean is what seglog has recorded when it closed the log, or nil.
	Clean *checkpoint.CleanClose
}

// readHistory takes a state that cannot be read for unknown. The check of its files reports the error.
func (v *verification) readHistory() history {
	log := v.files()
	log.Ships, log.Still = backup.Ships(log.FS, log.Path), v.still
	_ = log.ReadState()
	h := history{log: log, recorded: log.HasManifest(), CleanedTo: log.CleanedTo(), Left: log.HasOwnState() && log.State.Clean == nil}
	if !log.Foreign() {
		h.Closed, h.Clean = log.State.RecoveryPoint, log.State.Clean
	}
	return h
}

// start reports lost first segments, and segments that are another version than the recorded one. v.history
// must have been read before the segments were listed.
func (v *verification) start() error {
	first := v.listed.Bases[0]
	if v.log.Check(v.listed) != nil {
		return nil // the check of the unreadable segment reports the error
	}
	f := &v.log.Findings
	if f.ManifestLost && len(v.listed.Bases) > 1 && !v.writer() {
		if err := v.fileProblem(Warning, "manifest_lost", layout.ManifestName, "it is absent, damaged or older than the log: rebuilt when the log is next opened for writing"); err != nil {
			return err
		}
	}
	for _, r := range v.log.Manifest().Ranges(manifest.Conflict) {
		if v.log.Ships {
			return v.fileProblem(Damage, "store_conflict", layout.ManifestName, "from offset %d on, the log is older than its copy in the remote store or has other records: repair it with the store", r.First)
		}
	}
	if !v.log.InDoubt() || !v.still && v.log.Changed() {
		return nil
	}
	for _, r := range f.Missing {
		if r.Next > first {
			break
		}
		if err := v.missingStart(layout.LogName(r.First), r, "are missing at the start: they were not deleted, so their segments are lost or were moved away"); err != nil {
			return err
		}
	}
	return v.replaced(f.Replaced)
}

// partStart is like start for a check of only the segments with the given base offsets.
func (v *verification) partStart(bases []int64) error {
	// The caller has listed the segments before the manifest was read, so a writer may have replaced some since.
	if !v.recorded || v.writer() || v.log.Check(v.listed) != nil {
		return nil
	}
	outside := func(base int64) bool { return !slices.Contains(bases, base) }
	return v.replaced(slices.DeleteFunc(v.log.Findings.Replaced, outside))
}

func (v *verification) replaced(bases []int64) error {
	for _, base := range bases {
		p := Problem{Severity: Damage, Kind: "segment_replaced", File: layout.LogName(base), Position: -1, Offset: base, Entry: -1,
			Detail: logfiles.ErrReplaced.Error()}
		if err := v.found(base, p); err != nil {
			return err
		}
	}
	return nil
}

func (v *verification) missingStart(file string, r segment.OffsetRange, why string) error {
	return v.foundMissing(-1, Problem{Severity: Damage, Kind: "missing_start", File: file, Position: -1, Offset: r.First, Entry: -1, Detail: r.String() + " " + why}, r.Next-1)
}

// lostSegment reports a lost last segment, unless the offsets that it had were reported.
func (v *verification) lostSegment() error {
	base := v.log.Findings.LostSegment
	if base == 0 || v.endMissing || v.writerMayHaveCut() {
		return nil
	}
	return v.foundMissing(-1, Problem{
		Severity: Damage, Kind: "missing_end", File: layout.LogName(base), Position: -1, Offset: base, Entry: -1,
		Detail: fmt.Sprintf("the segment is lost, with any records from offset %d on", base),
	}, -1)
}

// gap reports offsets that are missing between two segments, unless something explains them.
func (v *verification) gap(before, job *segmentCheck) error {
	if before == nil || before.next >= job.base || before.damagedFrom >= 0 {
		return nil
	}
	hole := segment.OffsetRange{First: before.next, Next: job.base}
	p := Problem{Severity: Warning, Kind: "segment_gap", File: before.name, Position: -1, Offset: before.next, Entry: -1}
	why := "compacted away, or lost"
	if v.isLost(before, hole) {
		p.Severity, why = Damage, "no removal is recorded there, so a segment is lost"
		if _, shortened, _ := v.log.HolderOf(hole); shortened {
			why = "this segment has lost its end"
		}
		v.readableUpTo(before.next, true)
		for _, f := range slices.Backward(v.listed.Orphans) {
			if f.Base >= hole.First && f.Base < hole.Next {
				v.lostBases, why = append(v.lostBases, f.Base), fmt.Sprintf("their segment is lost, and only %s remains", f.Name)
			}
		}
	} else if before.thinned || v.isIntended(hole) {
		return nil
	}
	p.Detail = fmt.Sprintf("%v are missing before the next segment: %s", hole, why)
	return v.foundMissing(before.base, p, hole.Next-1)
}

func (v *verification) isLost(before *segmentCheck, hole segment.OffsetRange) bool {
	since := v.log.Manifest().Now()
	if v.recorded && len(v.log.Unexplained(since, hole)) == 0 {
		return false
	} else if v.recorded && !v.writer() {
		return true
	}
	// A writer may have recorded more since, and a rebuilt manifest needs the end of the segment.
	now, pair := v.readHistory(), v.listed
	pair.Bases, pair.Ends = []int64{before.base, hole.Next}, map[int64]int64{before.base: hole.First}
	v.CleanedTo = now.CleanedTo
	if v.writer() {
		pair.Orphans = nil // a writer deletes the .log before its indexes
	}
	if now.log.Check(pair) != nil {
		return false
	}
	if m := now.log.Manifest(); m.ID != since.ID {
		since = m.Now()
	}
	return len(now.log.Unexplained(since, hole)) > 0
}

// isIntended reports whether a gap comes from compaction, replication or an erasure by release 0.9.0, and not from an
// accepted loss.
func (v *verification) isIntended(hole segment.OffsetRange) bool {
	m := v.log.Manifest()
	if v.log.State.Erasures > 0 && hole.Next <= v.log.State.KnownGaps {
		return true
	}
	unexplained, repaired := m.Explain(manifest.Point{Truncations: m.Truncations}, hole)
	return hole.Next <= v.CleanedTo || v.recorded && m.OnlySwapped(hole) || v.recorded && len(unexplained) == 0 && !repaired
}
