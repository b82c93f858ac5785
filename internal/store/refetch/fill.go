package refetch

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file puts stored batches into the log's segments.

// cause is why the log lacks some batches.
type cause int

const (
	absent     cause = iota
	corrupt          // other bytes may be in their place
	repaired         // a repair has removed them
	unrecorded       // a repair may have removed them before the manifest was rebuilt
)

// fill fetches the stored batches with the offsets r.
func (l *Log) fill(sources []source, r manifest.Range, why cause) error {
	todo := []manifest.Range{{First: max(r.First, l.Files.State.LogStartOffset), Next: r.Next}}
	for _, s := range sources {
		for _, r := range todo {
			from, to, known := max(r.First, s.First), min(r.Next, s.Next, s.valid), len(l.Fetched)
			if s.First == s.Next && from == to && r.Next == math.MaxInt64 && to > l.floor(to) { // the empty active segment
				return l.whole(s, absent)
			}
			for ; from < to; from = l.after(from) {
				if err := l.fillSegment(s, manifest.Range{First: from, Next: min(to, l.after(from))}, why); err != nil && !isBadCopy(err) {
					return err
				}
			}
			for _, got := range l.Fetched[known:] {
				todo = manifest.Without(todo, got)
			}
		}
	}
	return nil
}

// floor returns the base offset of the local segment that has an offset, or -1.
func (l *Log) floor(offset int64) int64 {
	if i, _ := slices.BinarySearch(l.bases, offset+1); i > 0 {
		return l.bases[i-1]
	}
	return -1
}

// after returns the first base offset above an offset.
func (l *Log) after(offset int64) int64 {
	i, _ := slices.BinarySearch(l.bases, offset+1)
	return baseAt(logfiles.Segments{Bases: l.bases}, i)
}

// fillSegment fetches the offsets r of s, which belong into one local segment.
func (l *Log) fillSegment(s source, r manifest.Range, why cause) error {
	base := l.floor(r.First)
	if base < s.First && base >= 0 && !l.DryRun {
		if end, err := l.Files.EndOf(logfiles.Segments{Bases: []int64{base}}, 0); err != nil {
			return err
		} else if end <= s.First {
			base = -1
		}
	}
	if base < 0 || base < s.First && l.DryRun {
		base, r = s.First, manifest.Range{First: s.First, Next: min(s.Next, s.valid, l.after(r.First))}
		if r.Next == s.Next && (s.Size > 0 || l.Copy != nil && s.Next <= l.Copy.Log.KnownGaps) {
			if err := l.whole(s, why); !isBadCopy(err) {
				return err
			}
		}
	}
	if has, err := l.hasAll(s, base, why != unrecorded); has || err != nil {
		return err
	}
	runs, err := l.runsOf(s, base, r)
	for _, run := range runs {
		if err := l.splice(s, base, run, why); err != nil {
			return err
		}
	}
	return err
}

// hasAll reports whether the local segment begins with all bytes of s. A sealed segment of the same size and
// offsets is compared only if `suspect` is true.
func (l *Log) hasAll(s source, base int64, suspect bool) (bool, error) {
	local, info, err := l.openLocal(base)
	if err != nil {
		return false, err
	}
	defer local.Close()
	if base != s.First || info.Size() < s.Size {
		return false, nil
	} else if !suspect && info.Size() == s.Size && l.after(base) == s.Next && s.Next <= l.Files.GapsBelow {
		return true, nil
	}
	var position int64
	for _, e := range s.Extents {
		if !e.Matches(local, position) {
			return false, nil
		}
		position += e.Size
	}
	return true, nil
}

// whole downloads a segment.
func (l *Log) whole(s source, why cause) error {
	err := l.download(layout.LogName(s.First), s.File, func(next vfs.File) error {
		return l.prepare(s, s.First, next, Bytes{To: math.MaxInt64}, why)
	})
	if err == nil {
		l.noteFetched(s.First, s.Range)
	}
	return err
}

func (l *Log) noteFetched(base int64, r manifest.Range) {
	if i, found := slices.BinarySearch(l.bases, base); !found {
		l.bases = slices.Insert(l.bases, i, base)
	}
	l.Names, l.Fetched = append(l.Names, layout.LogName(base)), append(l.Fetched, r)
}

// run is intact batches that follow each other in a stored file, at the bytes [From, To).
type run struct {
	manifest.Range
	Bytes
	// kept, if not nil, is what a truncation has left of the next stored batch. It follows those bytes, and Range
	// includes its offsets.
	kept []byte
}

func (r run) size() int64 { return r.To - r.From + int64(len(r.kept)) }

var errStop = errors.New("no more batches are needed")

// runsOf finds the batches of s that lie within r, and what a truncation at the end of r has kept of a batch. It
// returns those that it has found also after an error.
func (l *Log) runsOf(s source, base int64, r manifest.Range) (runs []run, err error) {
	at, err := l.locate(base, run{Range: r})
	if err != nil {
		return nil, err
	}
	// Usually the two files have the same bytes up to there, which then need no download.
	for _, start := range slices.Compact([]int64{min(at.From, s.Size), 0}) {
		rest := io.NewSectionReader(l.Store.Open(l.Ctx, layout.LogName(s.First), s.File), start, s.Size-start)
		file := vfs.ReadOnlyFile(layout.LogName(s.First), rest.Size(), time.Time{}, rest)
		err = tier.EachBatch(file, s.First, segment.Unbounded.Upper, rest.Size(), func(b record.Batch, position int64, damage *segment.CorruptionError) error {
			switch from := start + position; {
			case len(runs) == 0 && start > 0 && (damage != nil || b.BaseOffset() != r.First):
				return errStop
			case damage != nil:
			case b.NextOffset() > r.Next:
				if kept := l.keptOf(s, b, r); kept != nil {
					runs = join(runs, run{manifest.Range{First: b.BaseOffset(), Next: r.Next}, Bytes{from, from}, kept})
				}
				return errStop
			case b.BaseOffset() >= r.First:
				runs = join(runs, run{manifest.Range{First: b.BaseOffset(), Next: b.NextOffset()}, Bytes{from, from + int64(b.Size())}, nil})
			}
			return nil
		})
		if errors.Is(err, errStop) {
			err = nil
		}
		if len(runs) > 0 || err != nil {
			break
		}
	}
	return runs, err
}

// join appends r, or extends the last run if r follows it in the stored file.
func join(runs []run, r run) []run {
	if n := len(runs); n > 0 && runs[n-1].To == r.From {
		runs[n-1].Next, runs[n-1].To, runs[n-1].kept = r.Next, r.To, r.kept
		return runs
	}
	return append(runs, r)
}

// keptOf splits the stored batch b as a truncation at the end of r has done. It returns nil if there was no such
// truncation since s was stored, or if b does not begin in r or cannot be split.
func (l *Log) keptOf(s source, b record.Batch, r manifest.Range) []byte {
	truncated := slices.ContainsFunc(l.Files.Manifest().Ranges(manifest.Truncated), func(t manifest.Range) bool { return t.First == r.Next })
	if !truncated || r.Next != s.valid || b.BaseOffset() < r.First {
		return nil
	}
	kept, err := logfiles.SliceBatch(b, b.BaseOffset(), r.Next)
	if err != nil {
		return nil
	}
	return kept.Bytes()
}

// locate returns the bytes of a local segment that a run replaces. From is -1 if a local batch has offsets on
// both sides of the run's first or last offset.
func (l *Log) locate(base int64, r run) (at Bytes, err error) {
	local, info, err := l.openLocal(base)
	if err != nil {
		return at, err
	}
	defer local.Close()
	at.To = info.Size()
	torn, straddled := false, false
	err = tier.EachBatch(local, base, segment.Unbounded.Upper, info.Size(), func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		switch {
		case damage != nil:
			torn = torn || position == at.From
		case b.NextOffset() <= r.First:
			at.From, torn = position+int64(b.Size()), false
		case b.BaseOffset() >= r.Next:
			at.To = position
			return errStop
		case b.Count() != 0 && (b.BaseOffset() < r.First || b.NextOffset() > r.Next): // a repair's empty batch is replaced
			straddled = true
		}
		return nil
	})
	if torn { // keep the damage after the run, which may hide further records
		at.To = min(at.To, at.From+r.size())
	}
	if straddled && r.size() > 0 {
		at.From = -1
	}
	if errors.Is(err, errStop) {
		err = nil
	}
	return at, err
}

// splice puts a run of s into the local segment `base`, in place of what that has for the same offsets.
func (l *Log) splice(s source, base int64, r run, why cause) error {
	at, err := l.locate(base, r)
	if err != nil || at.From < 0 {
		return err
	}
	local, info, err := l.openLocal(base)
	if err != nil {
		return err
	}
	closeLocal := sync.OnceValue(local.Close)
	defer closeLocal()
	name, length, rest := layout.LogName(base), r.To-r.From, info.Size()-at.To
	if !l.DryRun {
		err = l.replace(name, info.ModTime().UnixNano(), func(to io.WriterAt) error {
			defer closeLocal() // some file systems of Windows cannot replace an open file
			return errors.Join(copyRange(to, 0, local, 0, at.From), copyRange(to, at.From+r.size(), local, at.To, rest),
				copyRange(to, at.From, l.Store.Open(l.Ctx, name, s.File), r.From, length),
				copyRange(to, at.From+length, bytes.NewReader(r.kept), 0, int64(len(r.kept))))
		}, func(next vfs.File) error { return l.prepare(s, base, next, at, why) })
	}
	if err == nil {
		l.noteFetched(base, r.Range)
	}
	return err
}

// prepare is called before the file `next`, which has batches of s in place of the bytes `replaced`, becomes the
// segment `base`. Unless that restores the segment as it was, the batches may be ones that a compaction or a repair
// has removed. What was derived from their absence is then void.
func (l *Log) prepare(s source, base int64, next vfs.File, replaced Bytes, why cause) error {
	if err := l.keep(base, next, []Bytes{replaced}); err != nil {
		return err
	}
	if err := l.removeDerived(func(f layout.File) bool { return isIndex(f) && f.Base == base }); err != nil {
		return err
	}
	r := manifest.Range{First: max(base, s.First), Next: min(s.Next, l.after(base))}
	if why < repaired && base == s.First {
		if restores, err := l.isListed(next, r); restores || err != nil {
			return err
		}
	}
	// The batches may replace the empty one that a repair has written for more offsets. Their loss stays accepted.
	keeps := why != repaired || l.Files.InDoubt()
	if err := l.Files.Changing(manifest.Rewritten, r, keeps); err != nil {
		return err
	}
	return l.invalidateAfter(base, why)
}

// isListed reports whether the manifest lists the file for the offsets r, or nothing.
func (l *Log) isListed(file vfs.File, r manifest.Range) (bool, error) {
	listed := l.Files.Manifest().Within(r)
	if len(listed) == 0 {
		return true, nil
	}
	info, err := file.Stat()
	if err != nil || listed[0].Base != r.First || listed[0].Size != info.Size() {
		return false, err
	} else if !listed[0].Content.Known() {
		return listed[0].End <= r.Next, nil
	}
	return logfiles.HasContent(file, listed[0])
}

// invalidateAfter discards what was derived from the absence of batches in the segment `base`. For example, a
// compaction removes an aborted transaction from a later segment's index together with its records.
func (l *Log) invalidateAfter(base int64, why cause) error {
	if l.DryRun {
		return nil
	}
	snapshots, err := producerstate.List(l.Files.FS, l.Files.Path)
	if err == nil {
		err = l.Files.ChangeState(func(st *checkpoint.State) {
			st.FirstDirty = min(st.FirstDirty, base)
			st.Packed = min(st.Packed, base)
			st.Producers = st.Producers || len(snapshots) > 0
			if st.Clean != nil && st.Clean.Segment == base && why >= repaired { // the last batch may become another one
				st.Clean = &checkpoint.CleanClose{EndOffset: st.Clean.EndOffset, Segment: base, Size: st.Clean.Size}
			}
		})
	}
	if err != nil {
		return err
	}
	first := l.after(-1)
	return l.removeDerived(func(f layout.File) bool {
		return f.Base > base && (f.Kind == layout.TxnIndex || f.Kind == layout.Snapshot && why >= repaired && base >= first)
	})
}
