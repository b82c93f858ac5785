package repair

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/refetch"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
	"github.com/seglog/seglog/verify"
)

// storeTimeout is how long a download may make no progress.
const storeTimeout = 10 * time.Second

// copies is the log in its store. The store is asked only when something is lost.
type copies struct {
	refetch.Log
	found bool
}

func newCopies(ctx context.Context, l *closedLog, opts RepairOptions) *copies {
	if opts.Remote == nil {
		return nil
	}
	return &copies{Log: refetch.Log{Ctx: ctx, Files: l.Dir, Store: backup.NewReader(opts.Remote, storeTimeout), DryRun: !opts.Apply}}
}

func (c *copies) find() error {
	if c.found {
		return nil
	}
	c.found = true
	return c.FindCopy()
}

// fetchWhole fetches a log that has lost all its segments, or its directory. It reports true if the repair
// has nothing more to do, as in a dry run.
func (r *repairing) fetchWhole(l *closedLog) (done bool, err error) {
	if found, _ := l.ListSegments(); r.store == nil || len(found.Bases) > 0 {
		return false, nil
	}
	vacant, err := refetch.IsVacant(l.FS, l.Path)
	if err == nil {
		err = r.store.find()
	}
	if err != nil || r.store.Copy == nil || r.store.Copy.Log == nil {
		return false, err
	}
	if r.opts.Apply {
		if err := l.Claim(func() error { return nil }); err != nil {
			return false, err
		}
		l.locked = true
	}
	if r.opts.Apply && vacant {
		if err := r.store.Seed(); err != nil {
			return false, err
		}
	}
	if vacant && !r.opts.Apply {
		l.State = r.store.Copy.Log.State()
	} else if err := l.ReadState(); err != nil {
		return false, err
	}
	r.report.Downloaded, err = r.store.Absent(logfiles.Segments{})
	if len(r.report.Downloaded) == 0 || err != nil {
		return false, err
	}
	r.report.Applied, r.report.Damage, r.report.End = r.opts.Apply, 1, r.store.Copy.Log.End
	return !r.opts.Apply, nil
}

// useCopies fetches what the plan would give up, as far as the store has it intact. It reports whether it has
// changed a file. A dry run only checks the copies, and corrects the report.
func (r *repairing) useCopies() (changed bool, err error) {
	report := &r.report
	lostList := slices.ContainsFunc(report.Left, func(p verify.Problem) bool { return p.File == layout.TiersName })
	switch {
	case len(report.Removed)+len(report.Gaps) == 0 && report.Missing.First == report.Missing.Next && !lostList && !refetch.LacksStart(r.log.Dir, r.dir):
		return false, nil
	case r.store == nil:
		r.noteInStore()
		return false, nil
	}
	if err := r.store.find(); err != nil {
		return false, err
	}
	var names []string
	for i, base := range r.dir.Bases {
		name := layout.LogName(base)
		covered, err := r.fetchDamaged(i)
		if err != nil {
			return false, err
		} else if covered > 0 {
			names = append(names, name)
			report.Removed = slices.DeleteFunc(report.Removed, func(d DamagedRange) bool { return d.File == name && d.Position < covered })
		}
	}
	absent, err := r.store.Absent(r.dir)
	if err != nil {
		return false, err
	}
	names = append(names, absent...)
	slices.Sort(names)
	names = slices.Compact(names)
	r.dropFetchedGaps(absent)
	report.Downloaded = append(report.Downloaded, names...)
	return r.opts.Apply && len(names) > 0, nil
}

// fetchDamaged replaces the bad ranges of segment i. See refetch.Log.Damaged for the result.
func (r *repairing) fetchDamaged(i int) (covered int64, err error) {
	var ranges []refetch.Range
	for _, d := range r.segments[i].ranges {
		to := d.Position + d.Length
		if to >= r.sizes[i] { // the file may have been cut
			to = math.MaxInt64
		}
		ranges = append(ranges, refetch.Range{From: d.Position, To: to})
	}
	if len(ranges) == 0 || r.dir.Suffix[r.dir.Bases[i]] != "" {
		return 0, nil
	}
	for _, m := range r.corrected[r.name(i)] {
		ranges = append(ranges, refetch.Range{From: m.Position, To: m.Position + record.HeaderSize})
	}
	return r.store.Damaged(r.dir.Bases[i], r.baseAt(i+1), ranges)
}

// dropFetchedGaps removes from the report the lost offsets that the files bring back.
func (r *repairing) dropFetchedGaps(names []string) {
	report := &r.report
	for _, name := range names {
		f, _ := layout.ParseFile(name)
		if f.Kind != layout.Log {
			report.Left = slices.DeleteFunc(report.Left, func(p verify.Problem) bool { return p.File == name })
			continue
		}
		i, present := slices.BinarySearch(r.dir.Bases, f.Base)
		if present {
			i++
		}
		report.Gaps = slices.DeleteFunc(report.Gaps, func(gap segment.OffsetRange) bool { return gap.Next == r.baseAt(i) })
		if c := r.store.Copy; i == len(r.dir.Bases) && c != nil && c.Log.End >= report.Missing.Next {
			report.Missing, report.Filled = segment.OffsetRange{}, segment.OffsetRange{}
		}
	}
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
