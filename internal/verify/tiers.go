package verify

import (
	"cmp"
	"errors"
	"math"

	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// view is a file system that shows a remote store as a directory. Expects reports whether a problem is
// only a property of that view.
type view interface {
	Expects(file, kind string) bool
}

// readTiers checks the list of remote segments. The result is nil if the list is missing or damaged.
func (v *verification) readTiers() (*tier.List, error) {
	list, err := removal.ReadTiers(v.opts.FS, v.dir, cmp.Or(v.log, v.files()).Manifest())
	if damage := (*segment.CorruptionError)(nil); errors.As(err, &damage) {
		return nil, v.fileProblem(Damage, "tiers_bad", layout.TiersName, "%v", damage.Err)
	} else if err != nil {
		v.errs = append(v.errs, err)
	}
	return list, nil
}

// tiers reports the offloaded segments, and checks that they reach the first local segment. A writer
// lists a segment before it removes the segment's files, so tiers must run after those were listed.
func (v *verification) tiers(firstBase int64) error {
	list, err := v.readTiers()
	if err == nil && list == nil && v.log.State.Offloaded && !v.writer() && v.report.Damage == 0 {
		return v.fileProblem(Damage, "tiers_bad", layout.TiersName, "it is absent, although the log has offloaded segments")
	}
	if list == nil || list.Start >= firstBase {
		return err
	}
	var count int
	end := list.Start
	for s := range list.Between(list.Start, math.MaxInt64) {
		if s.BaseOffset < firstBase {
			count, end = count+1, min(s.Next, firstBase)
		}
	}
	v.report.Offloaded = count
	err = v.fileProblem(Note, "offloaded", layout.TiersName, "%v are only in the remote store %.300q, and were not checked",
		segment.OffsetRange{First: list.Start, Next: end}, list.Store)
	hole := tier.Hole(list, v.log.State.LogStartOffset, v.log.State.KnownGaps)
	if err != nil || hole.First >= hole.Next || v.writer() {
		return err
	}
	v.readableUpTo(hole.First, true)
	return v.missingStart(layout.TiersName, hole, "are in neither tier: the list is older than the log")
}
