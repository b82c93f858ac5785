package repair

import (
	"cmp"
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/internal/verify"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// findings holds the problems that Verify found in a log, grouped by how they can be repaired.
type findings struct {
	ctx        context.Context
	log        *closedLog
	dir        logfiles.Segments
	mine       bool // this process holds the log's lock
	jobs       int
	onProgress func(done, total int64) // may be nil

	// scope limits the check to the log and index files of the segments [first, end) of dir. An end of
	// 0 means the whole directory.
	scope struct{ first, end int }

	view       vfs.FS                   // used to read the log files; shows the corrected lengths
	corrected  map[string][]MendedBatch // by file name
	endMissing bool
	endFound   int64 // with endMissing, the first offset that is missing

	sizes       []int64  // sizes of the log files; later appends are ignored
	done, total int64    // bytes read so far, and total bytes to read
	writer      bool     // someone else is writing
	damage      int      // number of problems with severity Damage
	outcomes    outcomes // nil until a marker may be lost
	goodBatches int64    // number of good batches, as counted by Verify

	lostOutcomes []LostOutcome
	decided      []int64 // see RepairReport.Decided

	bad      map[int64][]badRange // bad ranges of each log file, by base offset, in file order
	stale    map[int64]bool       // base offsets of segments whose indexes must be rebuilt
	aside    []string             // files to be put aside
	noEpochs bool                 // the leader epochs cannot be read
	left     []verify.Problem
	gaps     []segment.OffsetRange // offsets lost with a whole segment
	replaced []int64               // base offsets of segments that are another version than the recorded one
	overlap  []int64               // base offsets of segments that overlap the next one

	// floors and limits resolve overlaps between segments: segment i keeps the batches with offsets in
	// [floors[i], limits[i]). Without an entry, the floor is the base offset of segment i, and the
	// limit is the base offset of the next segment.
	floors, limits map[int]int64
}

// badRange is a byte range of a log file that holds no valid batch.
type badRange struct {
	pos, end     int64 // end == pos if the end of the batch is unknown
	kind, reason string
	problem      verify.Problem
}

// checkOnce runs Verify on the directory. The caller will then read the logs a second time.
func (f *findings) checkOnce() error {
	f.bad, f.stale = map[int64][]badRange{}, map[int64]bool{}
	part := verify.Part{Dir: f.log.Path, Locked: f.mine, Segments: f.dir, First: f.scope.first, End: f.scope.end}
	if f.scope.end == 0 {
		f.scope.end = len(f.dir.Bases)
	}
	f.sizes = make([]int64, len(f.dir.Bases))
	var bytes int64
	for i := f.scope.first; i < f.scope.end; i++ {
		info, err := f.log.FS.Stat(f.path(i))
		if err != nil {
			return err
		}
		f.sizes[i] = info.Size()
		bytes += info.Size()
	}
	f.total = 2 * bytes
	opts := verify.VerifyOptions{Jobs: f.jobs, FS: f.view, OnProblem: f.sort}
	if f.onProgress != nil {
		opts.Progress = func(done, _ int64) { f.onProgress(min(done, bytes), f.total) }
	}
	report, writer, err := part.Verify(f.ctx, opts)
	if err != nil {
		return err
	}
	f.done, f.writer, f.damage, f.goodBatches = bytes, writer, report.Damage, f.goodBatches+report.Batches
	for i := f.scope.first; i < f.scope.end; i++ {
		if err := f.sortBadRanges(i); err != nil {
			return err
		}
	}
	return f.resolve()
}

// resolve decides which batches to keep where segments overlap. It keeps the batches of the segment
// that has more offsets in the overlap, so that a stray file or a single wrong base offset cannot hide
// records. On a tie it keeps the batches of the later segment, because the file name of that segment
// matches those offsets. A batch whose base offset is evidently wrong is never kept.
func (f *findings) resolve() error {
	f.floors, f.limits = map[int]int64{}, map[int]int64{}
	for _, base := range f.overlap {
		i, _ := slices.BinarySearch(f.dir.Bases, base)
		if i >= f.scope.end-1 {
			continue
		}
		var mine []segment.OffsetRange
		end := f.floor(i)
		if err := f.goodRanges(i, func(r segment.OffsetRange) { mine, end = append(mine, r), max(end, r.Next) }); err != nil {
			return err
		}
		if f.endIsRecorded(i) || f.lastIsMisplaced(i, mine) {
			continue // the default limit rejects the batches that overlap
		}
		// Count the overlap in all later segments that begin below the end of this one.
		last, first := i, int64(math.MaxInt64)
		offsets := int64(0)
		for last+1 < f.scope.end && f.dir.Bases[last+1] < end {
			last++
			err := f.goodRanges(last, func(r segment.OffsetRange) {
				first = min(first, r.First)
				if r.First < end {
					offsets += r.Next - r.First
				}
			})
			if err != nil {
				return err
			}
		}
		for _, r := range mine {
			if r.Next > first {
				offsets -= r.Next - r.First
			}
		}
		if first < end && offsets >= 0 {
			f.limits[i] = first
			continue
		}
		f.limits[i] = f.baseAt(last + 1)
		for j := i + 1; j <= last; j++ {
			f.floors[j] = max(f.floors[j], end)
		}
	}
	return nil
}

// endIsRecorded reports whether the manifest lists segment i with its present size, and says that the
// next segment begins where it does. A batch of segment i that overlaps it then has a wrong base offset.
func (f *findings) endIsRecorded(i int) bool {
	if !f.log.HasManifest() || f.log.Manifest().Rebuilt { // a rebuilt one may list a stray file
		return false
	}
	s, listed := f.log.Manifest().At(f.dir.Bases[i])
	return listed && s.Size == f.sizes[i] && s.Next == f.baseAt(i+1)
}

// lastIsMisplaced reports whether the last of the batches of segment i would fit between the previous batch
// and the next segment. If such a batch overlaps the next segment, readers take its base offset for wrong. So
// it must not be kept in place of that segment's records.
func (f *findings) lastIsMisplaced(i int, batches []segment.OffsetRange) bool {
	n := len(batches)
	if n == 0 {
		return false
	}
	from := f.floor(i)
	if n > 1 {
		from = batches[n-2].Next
	}
	return batches[n-1].Next-batches[n-1].First <= f.baseAt(i+1)-from
}

// goodRanges calls visit with the offset range of each good batch of segment i, ignoring any overlap
// with later segments.
func (f *findings) goodRanges(i int, visit func(segment.OffsetRange)) error {
	s := &batchFilter{f: f, i: i, next: f.floor(i), limit: math.MaxInt64, good: func(b record.Batch, first int64) error {
		visit(segment.OffsetRange{First: first, Next: b.LastOffset() + 1})
		return nil
	}}
	return s.eachGoodBatch()
}

// floor and limit bound the offsets to keep in segment i: [floor, limit).
func (f *findings) floor(i int) int64 { return max(f.floors[i], f.dir.Bases[i]) }

func (f *findings) limit(i int) int64 {
	if limit, known := f.limits[i]; known {
		return limit
	}
	return f.baseAt(i + 1)
}

// baseAt returns the base offset of segment i, or MaxInt64 if i is past the last segment.
func (f *findings) baseAt(i int) int64 {
	if i < len(f.dir.Bases) {
		return f.dir.Bases[i]
	}
	return math.MaxInt64
}

// shadowed reports whether the first offsets of segment i are kept in an earlier, overlapping segment
// instead.
func (f *findings) shadowed(i int) bool { return f.floors[i] > f.dir.Bases[i] }

// sort classifies the problem p by the repair that it needs, and stores it in the matching field of f.
func (f *findings) sort(p verify.Problem) {
	file, _ := layout.ParseFile(p.File)
	switch {
	case p.Kind == "missing_end":
		f.endMissing = true
		f.endFound = p.Offset
	case p.Kind == "segment_gap" && p.Severity == verify.Damage, p.Kind == "missing_start":
		i, _ := slices.BinarySearch(f.dir.Bases, p.Offset+1)
		f.gaps = append(f.gaps, segment.OffsetRange{First: p.Offset, Next: f.dir.Bases[i]})
	case p.Severity == verify.Note, p.Kind == "orphan": // opening the log for writing removes orphans
	case p.Kind == "segment_replaced":
		f.replaced = append(f.replaced, file.Base)
	case p.Kind == "segment_extra": // f.dir has them
	case p.Kind == "manifest_lost": // the repair lists the segments again
	case p.Kind == "truncation_pending": // locking the log completes it
	case file.Kind == layout.Log && f.inLog(file.Base, p):
	case file.Kind == layout.OffsetIndex, file.Kind == layout.TimeIndex:
		f.stale[file.Base] = true
	case file.Kind == layout.TxnIndex: // compared with the log later
	case file.Kind == layout.Snapshot, file.Kind == layout.SeglogState, file.Kind == layout.LeaderEpochCheckpoint:
		f.noEpochs = f.noEpochs || file.Kind == layout.LeaderEpochCheckpoint
		if !slices.Contains(f.aside, p.File) {
			f.aside = append(f.aside, p.File)
		}
	default:
		f.leave(p)
	}
}

// maxLeft is the maximum number of problems in RepairReport.Left.
const maxLeft = 1000

func (f *findings) leave(p verify.Problem) {
	if len(f.left) < maxLeft {
		f.left = append(f.left, p)
	}
}

// inLog records a problem in a log file. It returns false if the problem cannot be repaired.
func (f *findings) inLog(base int64, p verify.Problem) bool {
	switch p.Kind {
	case "segment_overlap": // found again when the batches are read
		f.overlap = append(f.overlap, base)
		return true
	case "bad_codec", "too_large": // not damage: the bytes are as written, but we cannot decode them
		return false
	}
	if p.Length == 0 && p.Kind != "offset_order" {
		return false
	}
	if p.Length == 0 {
		f.goodBatches-- // Verify counted it as good
	}
	f.bad[base] = append(f.bad[base], badRange{pos: p.Position, end: p.Position + p.Length, kind: p.Kind, reason: p.Detail, problem: p})
	return true
}

// sortBadRanges sorts the bad ranges of segment i. If Verify gave no length for a range, it also finds
// the end of that range.
func (f *findings) sortBadRanges(i int) error {
	base := f.dir.Bases[i]
	all, err := f.reorder(i, f.bad[base])
	if len(all) == 0 || err != nil {
		f.bad[base] = all
		return err
	}
	log, err := f.open(i)
	if err != nil {
		return err
	}
	defer log.Close()
	slices.SortStableFunc(all, func(a, b badRange) int { return cmp.Compare(a.pos, b.pos) })
	var apart []badRange
	before := int64(0)
	for _, s := range all {
		if s.end == s.pos {
			s.end, err = endOfBatch(log, s.pos)
			if err != nil {
				return err
			}
		}
		s.end = min(s.end, f.sizes[i])
		s.pos = max(s.pos, before)
		if s.pos < s.end {
			apart = append(apart, s)
			before = s.end
		}
	}
	f.bad[base] = apart
	return nil
}

// reorder replaces Verify's offset_order findings with the errors that a reader gets. The two can
// differ when the offsets of two batches conflict. Verify always reports just one of the batches as
// wrong. A reader returns neither batch if it cannot determine which is wrong, and it also compares a batch
// with a damaged one that follows. A repair must keep only the batches that readers return.
func (f *findings) reorder(i int, all []badRange) ([]badRange, error) {
	inOrder := func(s badRange) bool { return s.kind != "offset_order" }
	conflicts := slices.ContainsFunc(all, func(s badRange) bool { return !inOrder(s) })
	if !conflicts && !slices.ContainsFunc(all, func(s badRange) bool { return s.kind == "crc_mismatch" || s.kind == "bad_magic" }) {
		return all, nil
	}
	var kept []badRange
	for _, s := range all {
		if inOrder(s) {
			kept = append(kept, s)
		} else {
			f.goodBatches++
		}
	}
	err := f.misread(i, func(e *segment.CorruptionError) {
		if slices.ContainsFunc(kept, func(s badRange) bool { return s.pos <= e.Position && e.Position < max(s.end, s.pos+1) }) {
			return
		}
		if !conflicts && !slices.ContainsFunc(all, func(s badRange) bool { return s.pos == e.Position+e.Length }) {
			return
		}
		f.goodBatches--
		kept = append(kept, badRange{
			pos: e.Position, end: e.Position + e.Length, kind: "offset_order", reason: e.Err.Error(),
			problem: verify.Problem{Severity: verify.Damage, Kind: "offset_order", File: e.File, Position: e.Position, Offset: e.FirstOffset, Entry: -1, Length: e.Length, Detail: e.Err.Error()},
		})
	})
	return kept, err
}

// misread calls visit for each corruption error that a reader of segment i gets.
func (f *findings) misread(i int, visit func(*segment.CorruptionError)) (err error) {
	base := f.dir.Bases[i]
	o := f.log.SegmentOptions()
	o.FS = f.view
	o.ReadOnly, o.Open, o.Places, o.Suffix = true, nil, nil, f.dir.Suffix[base]
	s := segment.Open(f.log.Path, base, o)
	if err := s.Acquire(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Retire()) }()
	defer s.Release()
	var c segment.Scanner
	c.Reset(s, 0, f.sizes[i])
	if !slices.Contains(f.overlap, base) {
		c.Bound(segment.Bound{Upper: f.baseAt(i + 1), Sealed: !f.last(i)})
	}
	for _, err := range c.All() {
		if err == nil {
			_, err = c.Checked()
		}
		var damage *segment.CorruptionError
		if errors.As(err, &damage) {
			visit(damage)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// hadRecords reports whether any of the ranges may have held acknowledged records.
func (f *findings) hadRecords(ranges []DamagedRange) (bool, error) {
	last := len(f.dir.Bases) - 1
	for _, d := range ranges {
		if d.File == f.name(last) && d.Position+d.Length == f.sizes[last] && !f.writer {
			tail := tailcheck.Tail{
				FS: f.log.FS, Path: f.path(last), Position: d.Position, Size: f.sizes[last],
				End: d.FirstOffset, Zeros: d.Kind == "zero_tail",
			}
			return tail.LosesRecords(f.log.Synced())
		}
		if f.damage > 0 && d.mayHoldRecords() {
			return true, nil
		}
	}
	return false, nil
}

// name returns the name of the log file of segment i.
func (f *findings) name(i int) string {
	base := f.dir.Bases[i]
	return layout.LogName(base) + f.dir.Suffix[base]
}

func (f *findings) path(i int) string { return filepath.Join(f.log.Path, f.name(i)) }

func (f *findings) last(i int) bool { return i == len(f.dir.Bases)-1 }

// advanced adds n bytes to the progress and reports it.
func (f *findings) advanced(n int64) {
	f.done += n
	if f.onProgress != nil {
		f.onProgress(min(f.done, f.total), f.total)
	}
}
