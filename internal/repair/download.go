package repair

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// storeTimeout is how long a download may make no progress.
const storeTimeout = 10 * time.Second

// copies is the log in its store.
type copies struct {
	refetch.Log
	find func() error // sets Copy
}

func newCopies(ctx context.Context, l *closedLog, opts RepairOptions) *copies {
	if opts.Remote == nil {
		return nil
	}
	c := &copies{Log: refetch.Log{Ctx: ctx, Files: l.Dir, Store: backup.NewReader(opts.Remote, storeTimeout), DryRun: !opts.Apply}}
	c.MayShipElsewhere = l.Ships
	c.find = sync.OnceValue(c.FindCopy)
	l.HasCopy = func() (has, known bool) {
		stored, err := c.Store.FindCopy(ctx, l.FS, l.Path)
		return stored.HasRecords(), err == nil
	}
	return c
}

// fetchWhole fetches a log that has lost all its segments, or its directory, and gives up its records if there is no
// copy. It reports true if the repair has nothing more to do, as in a dry run.
func (r *repairing) fetchWhole(l *closedLog) (done bool, err error) {
	if done, err := r.fetchCopy(l); done || err != nil {
		return done, err
	}
	return r.giveUpAll(l)
}

func (r *repairing) fetchCopy(l *closedLog) (done bool, err error) {
	if found, _ := l.ListSegments(); r.store == nil || len(found.Bases) > 0 {
		return false, nil
	}
	vacant, err := refetch.IsVacant(l.FS, l.Path)
	if err == nil {
		err = r.store.find()
	}
	if _, absent := l.FS.Stat(l.Path); err == nil && r.store.Copy == nil && errors.Is(absent, fs.ErrNotExist) {
		// Only the store that the directory ships to can show that there is no copy.
		if top, err := r.store.Store.FindCopy(r.store.Ctx, l.FS, filepath.Dir(l.Path)); top != nil || err != nil {
			return false, err
		}
		return false, fmt.Errorf("%w, and it was not shipped to this store; a whole partition of a one-time backup needs a restore", absent)
	}
	if err != nil || r.store.Copy == nil {
		return false, err
	}
	if r.opts.Apply {
		if err := l.ClaimToRepair(); err != nil {
			return false, err
		}
		l.locked = true
	}
	if err := r.fetchAll(l, vacant); err != nil || len(r.store.Names) == 0 {
		return false, err
	}
	r.report.Applied, r.report.Damage, r.report.End = r.opts.Apply, 1, r.store.Copy.Log.End
	r.noteFetched()
	return !r.opts.Apply, nil
}

// fetchAll fetches every segment that the log lacks. If `seed` is true, the log first gets the copy's state.
func (r *repairing) fetchAll(l *closedLog, seed bool) (err error) {
	if seed && r.opts.Apply {
		err = r.store.Seed()
	}
	var found logfiles.Segments
	if seed && !r.opts.Apply {
		l.State = r.store.Copy.Log.State()
	} else if err == nil {
		found, err = l.Survey()
	}
	if err != nil {
		return err
	}
	return r.fetchMissing(l, found)
}

// fetchMissing fetches the offsets that the log's manifest requires, and those after its end.
func (r *repairing) fetchMissing(l *closedLog, found logfiles.Segments, damaged ...manifest.Range) error {
	before := l.Manifest()
	end, err := l.end(found)
	if err == nil {
		err = r.store.Fetch(found, end, damaged...)
	}
	if err != nil || !r.opts.Apply {
		return err
	}
	if found, err = l.Resurvey(); err != nil {
		return err
	}
	if err := r.store.Accept(found, before); err != nil {
		return err
	}
	return l.ChangeState(func(*checkpoint.State) {}) // makes a rebuilt manifest valid
}

func (r *repairing) noteFetched() {
	r.report.Downloaded = slices.Compact(slices.Sorted(slices.Values(r.store.Names)))
	r.report.Saved = r.store.Saved
	r.report.UnshippedLost = r.store.Rewound
}

// useCopies fetches what the plan would give up, as far as the store has it intact. It reports whether it has
// changed a file. A dry run only checks the copies, and corrects the report.
func (r *repairing) useCopies() (changed bool, err error) {
	report, l := &r.report, r.log
	unchecked := slices.ContainsFunc(l.Manifest().Changes, func(c manifest.Change) bool { return c.Kind == manifest.Lost || c.Kind == manifest.Resumed })
	lostList := slices.ContainsFunc(report.Left, func(p verify.Problem) bool { return p.File == layout.TiersName || p.Kind == "store_conflict" })
	intact := len(report.Removed)+len(report.Gaps) == 0 && report.Missing.First == report.Missing.Next && !lostList && !l.InDoubt() && !unchecked
	if r.store == nil {
		r.noteInStore()
		return false, nil
	}
	// A log that seems intact may be an older copy, unless an open Dir ships it. Its indexes are repaired
	// also while the store is away.
	if intact && (!l.Ships || l.Host != nil || r.store.find() != nil) {
		return false, nil
	}
	known := len(r.store.Names)
	end, err := l.end(r.dir)
	if err == nil {
		err = r.store.find()
	}
	if err == nil {
		err = r.store.Compare(r.dir, end)
	}
	if errors.Is(err, refetch.ErrConflict) {
		return r.opts.Apply, r.takeCopy()
	} else if err != nil {
		return false, err
	}
	for i, base := range r.dir.Bases {
		covered, err := r.fetchDamaged(i)
		if err != nil {
			return false, err
		}
		report.Removed = slices.DeleteFunc(report.Removed, func(d DamagedRange) bool { return d.File == layout.LogName(base) && d.Position < covered })
	}
	if r.opts.Apply {
		err = l.Check(r.dir)
	}
	if err == nil {
		err = r.fetchMissing(l, r.dir, r.removedOffsets()...) // the store may have them in another version of the segment
	}
	r.noteFetched()
	r.dropFetched()
	report.EndLost = report.EndLost && !report.UnshippedLost &&
		!slices.Contains(report.Downloaded, layout.LogName(max(l.Findings.LostSegment, slices.Max(r.dir.Bases))))
	if len(report.Removed)+len(report.Gaps) == 0 {
		report.LostOutcomes = nil
		report.Decided = nil
	}
	return r.opts.Apply && (len(r.store.Names) > known || l.Findings.ManifestLost), err
}

// takeCopy replaces a log that conflicts with its copy.
func (r *repairing) takeCopy() (err error) {
	r.conflicts, err = r.store.TakeCopy(r.dir)
	if err == nil {
		err = r.fetchAll(r.log, !r.opts.Apply)
	}
	r.report = RepairReport{SetAside: r.conflicts, Damage: 1, End: r.store.Copy.Log.End, JournalMissing: r.report.JournalMissing}
	r.noteFetched()
	return err
}

// fetchDamaged replaces the bad ranges of segment i. See refetch.Log.Damaged for the result.
func (r *repairing) fetchDamaged(i int) (covered int64, err error) {
	var ranges []refetch.Bytes
	for _, d := range r.segments[i].ranges {
		to := d.Position + d.Length
		if to >= r.sizes[i] { // the file may have been cut
			to = math.MaxInt64
		}
		ranges = append(ranges, refetch.Bytes{From: d.Position, To: to})
	}
	if len(ranges) == 0 || r.dir.Suffix[r.dir.Bases[i]] != "" {
		return 0, nil
	}
	for _, m := range r.corrected[r.name(i)] {
		ranges = append(ranges, refetch.Bytes{From: m.Position, To: m.Position + record.HeaderSize})
	}
	return r.store.Damaged(r.dir.Bases[i], r.baseAt(i+1), ranges)
}

// dropFetched removes from the report what the fetched files bring back.
func (r *repairing) dropFetched() {
	report, missing := &r.report, []segment.OffsetRange{r.report.Missing}
	for _, got := range r.store.Fetched {
		report.Removed = slices.DeleteFunc(report.Removed, func(d DamagedRange) bool {
			return got.First <= d.FirstOffset && d.LastOffset < got.Next && d.FirstOffset < got.Next
		})
		report.Replaced = slices.DeleteFunc(report.Replaced, func(r segment.OffsetRange) bool { return r.First == got.First })
		report.Gaps, missing = manifest.Without(report.Gaps, got), manifest.Without(missing, got)
	}
	if len(missing) == 0 {
		report.Missing, report.Filled = segment.OffsetRange{}, segment.OffsetRange{}
	} else {
		report.Missing = missing[0]
	}
	report.Left = slices.DeleteFunc(report.Left, func(p verify.Problem) bool { return slices.Contains(report.Downloaded, p.File) })
}

// noteInStore names the tiered segments that the plan takes records from.
func (r *repairing) noteInStore() {
	list, _ := tier.ReadList(r.log.FS, r.log.Path) // the findings have a damaged list
	for s := range list.Between(r.log.State.LogStartOffset, math.MaxInt64) {
		name := layout.LogName(s.BaseOffset)
		inFile := func(d DamagedRange) bool { return d.File == name }
		within := func(gap segment.OffsetRange) bool { return gap.First < s.Next && gap.Next > s.BaseOffset }
		if slices.ContainsFunc(r.report.Removed, inFile) || slices.ContainsFunc(r.report.Gaps, within) {
			r.report.InStore = append(r.report.InStore, name)
		}
	}
}
