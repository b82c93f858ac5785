package refetch

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// Log is a log's directory and its copies in a store.
type Log struct {
	Ctx context.Context
	// Files has the state and the manifest of the log, and the findings of its Check.
	Files *logfiles.Dir
	Store backup.Reader
	// Copy is the log in the store's newest point, or nil.
	Copy *backup.Copy
	// MayShipElsewhere says that Store may not be the log's current store, so Accept makes no loss final.
	MayShipElsewhere bool
	// DryRun makes the methods report what they would fetch, and change no file.
	DryRun bool

	// Names has the files that were fetched, wholly or in part, and Fetched has the offsets.
	Names   []string
	Fetched []manifest.Range
	// Saved has the .cut files with the local bytes that were replaced.
	Saved []string
	// Rewound says that the end of the log was fetched, and that it may have had more records.
	Rewound bool
	// Overwritten says that Compare has found the case of manifest.Manifest.Overwrites.
	Overwritten bool

	bases []int64 // of the local segments, including the fetched ones
}

// FindCopy sets l.Copy from the store, for a process that does not ship.
func (l *Log) FindCopy() error {
	list, err := partitionlist.Read(l.Files.FS, filepath.Dir(l.Files.Path))
	if err != nil {
		return err
	}
	stored, err := l.Store.FindCopy(l.Ctx, l.Files.FS, l.Files.Path)
	l.UseCopy(stored, list.Get(filepath.Base(l.Files.Path)).Unshipped())
	return err
}

// UseCopy sets l.Copy. `replaces` says that the store may still have a deleted partition of this name.
func (l *Log) UseCopy(c *backup.Copy, replaces bool) {
	l.Copy = c
	if c == nil || c.Log == nil || replaces && (c.Log.Manifest == 0 || c.Log.Manifest != l.Files.Manifest().ID) {
		l.Copy = nil
	}
}

func (l *Log) path(name string) string { return filepath.Join(l.Files.Path, name) }

// source is a segment in the store.
type source struct {
	backup.StoredSegment
	valid  int64 // a truncation has replaced the records from this offset on
	tiered bool
}

// sources returns the stored segments. Those that were checked when they were tiered come first.
func (l *Log) sources() (all []source) {
	addTiered := func(segments []*tier.Segment, valid int64) {
		for _, s := range segments {
			all = append(all, source{backup.StoredSegment{Range: manifest.Range{First: s.BaseOffset, Next: s.Next}, File: backup.TieredFile(s)}, valid, true})
		}
	}
	list, _ := tier.ReadList(l.Files.FS, l.Files.Path) // opening and verifying report the error
	addTiered(list.Slice(), math.MaxInt64)
	if l.Copy != nil {
		for _, s := range l.Copy.Segments() {
			all = append(all, source{s, l.validBelow(), false})
		}
		addTiered(l.Copy.Remote, l.validBelow())
	}
	return all
}

// validBelow returns the offset from which a truncation may have replaced the copy's records.
func (l *Log) validBelow() int64 {
	at, st := l.Files.Manifest().TruncatedAt(l.Copy.Log.Point()), l.Files.State
	if st.Offloaded { // offloaded segments cannot be truncated
		at = max(at, st.LogStartOffset)
	}
	return at
}

// Fetch fetches what the log must have and lacks, and what a repair without the store has removed. The log has
// the segments `found`, and would end at the offset `end`. The batches with the offsets `damaged` are fetched
// too. Call Compare first. If a file has changed, call Resurvey and then Accept.
func (l *Log) Fetch(found logfiles.Segments, end int64, damaged ...manifest.Range) error {
	l.bases = slices.Clone(found.Bases)
	if err := errors.Join(l.fetchList(), l.adoptStart(found), l.fetchEpochs(end)); err != nil {
		return err
	}
	m, sources, cleaned := l.Files.Manifest(), l.sources(), l.Files.State.FirstDirty
	missing, err := l.replaceVersions(sources)
	if err != nil {
		return err
	}
	for i, r := range slices.Concat(damaged, missing) {
		why := absent
		if i < len(damaged) {
			why = corrupt
		}
		if err := l.fill(sources, r, why); err != nil {
			return err
		}
	}
	for _, r := range m.Ranges(manifest.Lost) {
		why := repaired
		if r.First == manifest.Anywhere {
			why = unrecorded
		}
		if c := l.Copy; c != nil && r.First == manifest.Anywhere && c.Log.FirstDirty < cleaned {
			r.First = cleaned // or the fetch would undo a compaction
		}
		if err := l.fill(sources, manifest.Range{First: r.First, Next: min(r.Next, end)}, why); err != nil {
			return err
		}
	}
	if err := l.rewind(found, end); err != nil {
		return err
	}
	return l.fill(sources, manifest.Range{First: end, Next: math.MaxInt64}, corrupt)
}

// fetchList writes seglog.tiers from the copy, if the file is damaged, absent or older.
func (l *Log) fetchList() error {
	if l.Copy == nil {
		return nil
	}
	fsys, dir, st := l.Files.FS, l.Files.Path, l.Files.State
	list := tier.NewList(l.Copy.Origin, 0, l.Copy.Remote).From(max(l.Copy.Log.Start, l.Files.Manifest().Deleted)).Below(l.validBelow())
	switch have, err := tier.ReadList(fsys, dir); {
	case list == nil:
		return nil
	case errors.As(err, new(*segment.CorruptionError)):
	case err != nil || !st.Offloaded:
		return err
	case have != nil && have.End() >= min(st.LogStartOffset, list.End()) && have.Start >= list.Start:
		return nil
	}
	l.Names = append(l.Names, layout.TiersName)
	if l.DryRun {
		return nil
	}
	return tier.WriteList(fsys, dir, list)
}

// adoptStart hides the records whose deletion only the store has, as after the loss of the state.
func (l *Log) adoptStart(found logfiles.Segments) error {
	if l.Copy == nil || l.DryRun || l.validBelow() < math.MaxInt64 {
		return nil
	}
	start := l.Copy.Log.RequiredStart()
	if l.Copy.Log.Manifest != l.Files.Manifest().ID && !l.Files.HasOwnState() {
		start = l.Copy.Log.State().LogStartOffset
	} else if start <= baseAt(found, 0) && len(found.Bases) > 0 && l.Copy.Log.Manifest == l.Files.Manifest().ID {
		return nil // lost first segments stay reported
	}
	if start <= l.Files.State.LogStartOffset {
		return nil
	}
	l.Names = append(l.Names, layout.ManifestName)
	return l.Files.RecordStart(start)
}

// replaceVersions replaces each segment that is another version than the recorded one, if the store has all its
// offsets. It returns the offsets that may be missing afterwards.
func (l *Log) replaceVersions(sources []source) (missing []manifest.Range, err error) {
	f := l.Files
	missing = slices.Clone(f.Findings.Missing)
	others := f.ReplacedOffsets()
	for _, r := range missing { // only the copy tells a shorter version from a segment that has lost its end
		listed, _ := f.Manifest().At(l.floor(r.First))
		i := slices.IndexFunc(sources, func(s source) bool { return s.First == listed.Base && s.Size == listed.Size })
		if i < 0 || r.First >= listed.End || slices.Contains(f.Findings.Replaced, listed.Base) {
			continue
		}
		if differs, err := l.differs(sources[i].StoredSegment, false); err != nil {
			return nil, err
		} else if differs {
			others = append(others, manifest.Range{First: listed.Base, Next: listed.Next})
		}
	}
	for _, r := range others {
		stored, err := l.replaceVersion(sources, r)
		if err != nil {
			return nil, err
		}
		// Stored batches must not complete a version that stays.
		missing = manifest.Without(missing, r)
		if stored.Next > 0 {
			missing = append(missing, manifest.Without([]manifest.Range{r}, stored)...)
		}
	}
	return missing, nil
}

// replaceVersion replaces the segment with the offsets r. It returns the offsets of the stored segment that it has
// used, if any.
func (l *Log) replaceVersion(sources []source, r manifest.Range) (manifest.Range, error) {
	for _, s := range sources {
		reach := s.Next
		if !s.tiered {
			reach = l.Copy.Log.End
		}
		if s.First != r.First || min(reach, s.valid) < max(r.Next, s.Next) {
			continue
		}
		// The manifest may be the older of the two, and the local segment the result of a compaction.
		if err := l.invalidateAfter(r.First, absent); err != nil {
			return manifest.Range{}, err
		}
		if err := l.whole(s, absent); !isBadCopy(err) {
			return s.Range, err
		}
	}
	return manifest.Range{}, nil
}

// rewind prepares for a fetch of the log's end, if the lost end may have had more records than the copy.
func (l *Log) rewind(found logfiles.Segments, end int64) error {
	if l.Copy == nil || l.Rewound {
		return nil
	}
	f, next := l.Files, max(end, min(l.Copy.Log.End, l.validBelow()))
	_, follows := f.Manifest().Follows(l.Copy.Log.Point())
	switch st := f.State; {
	case len(found.Bases) > 0 && f.Findings.LostSegment == 0 && end >= st.DurableEnd && (end == next || follows && st.Clean == nil):
		return nil // a crash has torn the tail, at most
	case f.Rewinds().IsEmptying():
		return nil
	case st.Clean != nil && st.Clean.EndOffset == next, f.BrokerClosed() && f.BrokerState().RecoveryPoint == next:
		return nil
	case next < st.DurableEnd, next < f.Findings.LostSegment: // the log needs a repair
		return nil
	}
	l.Rewound = true
	if l.DryRun {
		return nil
	}
	return f.RecordLoss(next)
}

// Accept records that the log has what the store can give it. The gaps that the copy has too are no loss, if
// the log has no exact record of those segments. The argument `before` is the manifest from before Fetch.
func (l *Log) Accept(found logfiles.Segments, before *manifest.Manifest) error {
	f, m := l.Files, l.Files.Manifest()
	var point manifest.Point
	if l.Copy != nil {
		point = l.Copy.Log.Point()
		lost := slices.DeleteFunc(slices.Clone(f.Findings.Missing), func(r manifest.Range) bool {
			_, changed := before.Explain(point, r)
			return (changed || point.ID != m.ID) && r.Next <= min(l.Copy.Log.KnownGaps, l.validBelow()) && l.hasSameGap(found, r) &&
				!l.Copy.Log.State().HasLost(r.First, r.Next)
		})
		if len(lost) < len(f.Findings.Missing) && f.Findings.LostSegment == 0 && len(f.Findings.Replaced) == 0 {
			if err := errors.Join(f.Relist(found, math.MaxInt64, max(f.GapsBelow, f.State.RecoveryPoint), lost), f.Check(found)); err != nil {
				return err
			}
		}
	}
	awaitsStore := len(m.Ranges(manifest.Lost)) > 0
	if awaitsStore && l.MayShipElsewhere {
		return nil
	}
	if _, follows := m.Follows(point); !awaitsStore && (follows || l.Copy == nil) {
		return nil
	} else if point.ID != m.ID {
		point.Number = 0
	}
	return f.RecordEdits(manifest.Checked(point.Number))
}

// hasSameGap reports whether the segment before a hole is the stored one, and reaches as far in the store.
func (l *Log) hasSameGap(found logfiles.Segments, hole manifest.Range) bool {
	return slices.ContainsFunc(l.sources(), func(s source) bool {
		if s.First > hole.First || s.Next < hole.Next {
			return false
		}
		info, err := l.Files.FS.Stat(l.path(layout.LogName(s.First) + found.Suffix[s.First]))
		return err == nil && info.Size() == s.Size
	})
}
