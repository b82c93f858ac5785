// Package refetch takes back from the remote store what a log has lost. It is the one place that tells an
// absent file from a deleted one: a file that the store has counts as deleted only if the log's own state
// records a deletion that covers it. Opening a log and repairing it both use the package before they
// accept a loss.
package refetch

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/partitionlist"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Log is a log's directory and its copies in a store.
type Log struct {
	Ctx context.Context
	// Files has the state that the log has recorded.
	Files *logfiles.Dir
	Store backup.Reader
	// Copy is the log in the store's newest point, or nil.
	Copy *backup.Copy
	// DryRun makes the methods report what they would fetch, and change no file.
	DryRun bool
	// MarkedLoss is set once a method has created a file that marks a gap; see markLost.
	MarkedLoss bool
}

// FindCopy sets l.Copy from the store, for a process that does not ship.
func (l *Log) FindCopy() error {
	list, err := partitionlist.Read(l.Files.FS, filepath.Dir(l.Files.Path))
	if err != nil || list.Get(filepath.Base(l.Files.Path)).Unshipped() { // the store has an earlier partition
		return err
	}
	l.Copy, err = l.Store.FindCopy(l.Ctx, l.Files.FS, l.Files.Path)
	return err
}

func (l *Log) path(name string) string { return filepath.Join(l.Files.Path, name) }

// dropForeignCopy forgets a copy that belongs to another topic.
func (l *Log) dropForeignCopy() {
	if l.Copy == nil {
		return
	}
	if l.Copy.Log == nil {
		l.Copy = nil
		return
	}
	stored := l.Copy.Files[layout.PartitionMetadataName]
	f, err := l.Files.FS.OpenFile(l.path(layout.PartitionMetadataName), os.O_RDONLY, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if len(stored.Extents) > 0 && !stored.Extents[0].Matches(f, 0) {
		l.Copy = nil
	}
}

// stored is a segment in the store. Its offsets are in [base, next). It has no version if a truncation has
// removed all its records.
type stored struct {
	base, next int64
	tiered     *backup.File // the sealed segment, from the log's list of tiered segments
	shipped    *backup.File // the file as it was last shipped
	truncated  bool         // the shipped file continues after `next`; see withoutTruncated
}

func (s stored) versions() (all []backup.File) {
	for _, f := range []*backup.File{s.tiered, s.shipped} {
		if f != nil {
			all = append(all, *f)
		}
	}
	return all
}

// shippedSegments returns the segments of l.Copy, from last to first.
func (l *Log) shippedSegments() (all []stored) {
	next := l.Copy.Log.End
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(l.Copy.Files))) {
		if file, _ := layout.ParseFile(name); file.Kind == layout.Log {
			f := l.Copy.Files[name]
			all = append(all, stored{base: file.Base, next: next, shipped: &f})
			next = file.Base
		}
	}
	return all
}

// segments returns the stored segments in order.
func (l *Log) segments() []stored {
	l.dropForeignCopy()
	byBase := map[int64]stored{}
	if l.Copy != nil {
		truncatedAt := l.truncatedAt()
		for _, s := range l.shippedSegments() {
			switch {
			case s.next <= truncatedAt:
			case s.base < truncatedAt:
				s.next, s.truncated = truncatedAt, true
			default:
				s.shipped = nil
			}
			byBase[s.base] = s
		}
	}
	list, _ := tier.ReadList(l.Files.FS, l.Files.Path) // opening and verifying report the error
	for _, r := range list.Slice() {
		f := backup.TieredFile(r)
		s := stored{base: r.BaseOffset, next: r.Next, tiered: &f}
		if other := byBase[s.base]; !other.truncated {
			s.shipped = other.shipped
		}
		byBase[s.base] = s
	}
	return slices.SortedFunc(maps.Values(byBase), func(a, b stored) int { return cmp.Compare(a.base, b.base) })
}

// durableEnd returns the offset below which the log has recorded that it has all records. A truncation lowers
// it before it removes any.
func (l *Log) durableEnd() int64 {
	st := l.Files.State
	end := st.DurableEnd
	if st.RecoveryPoint < logfiles.UnknownOffset {
		end = max(end, st.RecoveryPoint)
	}
	return end
}

// Suspect reports whether the directory alone shows that files are absent. Only then is it worth waiting for
// a store that is away.
func Suspect(files *logfiles.Dir, found logfiles.Segments) bool {
	if files.Foreign() { // without its state, a log cannot show that its first records were deleted
		return files.Findings.StateLost && files.Untouched() && baseAt(found, 0) > files.State.LogStartOffset
	}
	if _, err := tier.ReadList(files.FS, files.Path); err != nil || len(files.Findings.Missing) > 0 || LacksStart(files, found) {
		return true
	}
	clean := files.State.Clean
	return clean != nil && len(found.Bases) > 0 && clean.Segment > found.Bases[len(found.Bases)-1]
}

// LacksStart reports whether the first records are absent, although the log has recorded no later start. An
// open would move the start, which then could not be told from a deletion.
func LacksStart(files *logfiles.Dir, found logfiles.Segments) bool {
	st := files.State
	first := max(st.DurableEnd, st.RecoveryPoint)
	if len(found.Bases) > 0 {
		first = found.Bases[0]
	}
	if files.Foreign() || first <= st.LogStartOffset && !st.Offloaded {
		return false
	}
	list, err := tier.ReadList(files.FS, files.Path)
	return err == nil && (list == nil || first > st.LogStartOffset && !list.Covers(st.LogStartOffset, first))
}

// Absent fetches the list of tiered segments, the segments and the ends of segments that the log lacks
// without a recorded deletion, and what a repair without the store has removed. It returns the names of
// these files. A segment whose copies are all lost or damaged stays absent.
func (l *Log) Absent(found logfiles.Segments) (names []string, err error) {
	if l.Files.Foreign() && !l.Files.Untouched() && len(found.Bases) > 0 { // a broker records no deletion here
		return nil, nil
	}
	l.dropForeignCopy()
	if fetched, err := l.absentList(); err != nil {
		return nil, err
	} else if fetched {
		names = append(names, layout.TiersName)
	}
	repaired, err := l.repairedSegments()
	if err != nil {
		return names, err
	}
	var fetched bool
	segments := l.segments()
	for n, s := range segments {
		continues := fetched && l.CopyIsLonger(s.base)
		fetched = false
		switch i, present := slices.BinarySearch(found.Bases, s.base); {
		case s.next <= l.Files.State.LogStartOffset && (s.base < s.next || len(found.Bases) > 0): // retention, DeleteRecords or offloading
		case present && found.Suffix[s.base] != "":
		case present:
			fetched, err = l.absentPart(s, found, i, repaired[s.base])
		default:
			fetched, err = l.absentSegment(s, segments[n+1:], found, i, continues)
		}
		if err != nil {
			return names, err
		} else if fetched {
			names = append(names, layout.LogName(s.base))
		}
	}
	return names, nil
}

// absentList writes seglog.tiers from the copy, if the file is damaged, or absent although the log has
// offloaded segments.
func (l *Log) absentList() (bool, error) {
	if l.Copy == nil {
		return false, nil
	}
	fsys, dir, local := l.Files.FS, l.Files.Path, l.Files.State.LogStartOffset
	list := tier.NewList(l.Copy.Origin, 0, l.Copy.Remote).From(l.Copy.Log.Start).Below(l.truncatedAt())
	if list == nil || list.End() < local {
		return false, nil
	}
	switch have, err := tier.ReadList(fsys, dir); {
	case errors.As(err, new(*segment.CorruptionError)):
	case err != nil || have != nil || !l.Files.State.Offloaded:
		return false, err
	}
	if l.DryRun {
		return true, nil
	}
	return true, tier.WriteList(fsys, dir, list)
}

// absentSegment fetches the segment s, which would come before found.Bases[i], unless it was deleted.
// `later` has the stored segments after s. `continues` says that the segment before s was just fetched, and
// that no truncation can have removed s.
func (l *Log) absentSegment(s stored, later []stored, found logfiles.Segments, i int, continues bool) (bool, error) {
	st, above := l.Files.State, baseAt(found, i)
	orphan := slices.ContainsFunc(found.Orphans, func(f layout.File) bool { return f.Base == s.base })
	switch {
	case s.next > above: // a truncation or a compaction has put other segments in its place
		return false, nil
	case l.mayBeTruncated(s):
		return false, nil
	case i == len(found.Bases) && i > 0 && s.base >= l.durableEnd() && !orphan && (st.Clean == nil || st.Clean.Segment != s.base) &&
		!continues && !l.followsLog(s, found): // a truncation
		return false, nil
	case i > 0:
		end, err := l.Files.EndOf(found, i-1)
		if err != nil || end > s.base || l.Files.ReadHistory().LeftOut(end, above) {
			return false, err
		}
	}
	if s.base < st.FirstDirty && !orphan && l.mayBeCompacted(found, i) {
		return false, nil
	}
	if s.next < above && (len(later) == 0 || later[0].next > above) { // the store lacks the offsets after s
		if err := l.markLost(above-1, above); err != nil {
			return false, err
		}
	}
	return l.fetchSegment(s)
}

// fetchSegment downloads the first intact version of s, and marks what it lacks. After the store has lost an
// entry, a version may be only the beginning of the segment.
func (l *Log) fetchSegment(s stored) (bool, error) {
	s, err := l.withoutTruncated(s)
	if err != nil {
		return false, err
	}
	for _, f := range s.versions() {
		if f.Size == 0 && s.base < s.next && l.gapIsLoss(s.next) {
			continue
		}
		if err := l.download(layout.LogName(s.base), f); isBadCopy(err) {
			continue
		} else if err != nil || l.DryRun || !l.gapIsLoss(s.next) {
			return err == nil, err
		}
		end, err := l.Files.EndOf(logfiles.Segments{Bases: []int64{s.base}}, 0)
		if err == nil && end < s.next {
			err = l.markLost(end, s.next)
		}
		return true, err
	}
	return false, l.markLost(s.base, s.next)
}

// gapIsLoss reports whether no compaction, repair or replication explains a gap before the segment `above`.
func (l *Log) gapIsLoss(above int64) bool {
	explained := max(l.Files.State.KnownGaps, l.Files.State.FirstDirty)
	if l.Copy != nil && l.Files.Foreign() { // the local state may be lost
		explained = max(explained, l.Copy.Log.KnownGaps, l.Copy.Log.FirstDirty)
	}
	return explained < above && above < math.MaxInt64
}

// markLost creates an index file without a log file at an offset that cannot be fetched, so that every open
// reports the gap as a missing segment. `above` is the base offset of the next segment.
func (l *Log) markLost(offset, above int64) error {
	if l.DryRun || offset == above || !l.gapIsLoss(above) {
		return nil
	}
	l.MarkedLoss = true
	if err := vfs.MakeEmpty(l.Files.FS, l.path(layout.OffsetIndexName(offset))); err != nil {
		return err
	}
	return l.Files.FS.SyncDir(l.Files.Path)
}

// followsLog reports whether the last local segment is, with its whole content, the stored segment before s.
// A truncation that removes s always changes that segment, because one to s.base keeps s as an empty segment.
func (l *Log) followsLog(s stored, found logfiles.Segments) bool {
	name := layout.LogName(found.Bases[len(found.Bases)-1])
	if l.Copy == nil || l.Copy.Files[name].Size == 0 {
		return false
	}
	f, err := l.Files.FS.OpenFile(l.path(name), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	var position int64
	for _, e := range l.Copy.Files[name].Extents {
		if !e.Matches(f, position) {
			return false
		}
		position += e.Size
	}
	end, err := l.Files.EndOf(found, len(found.Bases)-1)
	return err == nil && end == s.base
}

// mayBeCompacted reports whether a compaction since the last shipment may have removed the segment before
// found.Bases[i]. It would have replaced the preceding segment.
func (l *Log) mayBeCompacted(found logfiles.Segments, i int) bool {
	if i == 0 {
		return false
	} else if l.Copy == nil || l.Copy.Log.FirstDirty != l.Files.State.FirstDirty {
		return true
	}
	return found.Suffix[found.Bases[i-1]] != "" || !l.isUnchanged(found.Bases[i-1])
}

// isUnchanged reports whether a local segment has the size and the modification time of its copy.
func (l *Log) isUnchanged(base int64) bool {
	name := layout.LogName(base)
	info, err := l.Files.FS.Stat(l.path(name))
	f := l.Copy.Files[name]
	return err == nil && info.Size() == f.Size && info.ModTime().UnixNano() == f.Modified
}

// absentPart completes the segment found.Bases[i] if its file was cut, or if a repair has removed batches.
func (l *Log) absentPart(s stored, found logfiles.Segments, i int, repaired bool) (bool, error) {
	name := layout.LogName(s.base)
	if repaired {
		if merged, err := l.undoRepair(s, baseAt(found, i+1)); merged || err != nil {
			return merged, err
		}
	}
	if l.mayBeTruncated(s) || len(s.versions()) == 0 {
		return false, nil
	}
	info, err := l.Files.FS.Stat(l.path(name))
	if err != nil || info.Size() >= s.versions()[0].Size {
		return false, err
	}
	end, err := l.Files.EndOf(found, i)
	want := baseAt(found, i+1)
	if i+1 == len(found.Bases) {
		want = l.durableEnd()
	} else if s.base < l.Files.State.FirstDirty && segment.Rewritten(info) { // a compaction has removed the last batches
		return false, err
	}
	if err != nil || end >= want || l.Files.ReadHistory().LeftOut(end, want) {
		return false, err
	}
	covered, err := l.repairRanges(s, baseAt(found, i+1), []Range{{info.Size(), math.MaxInt64}})
	return covered > 0, err
}

func baseAt(found logfiles.Segments, i int) int64 {
	if i < len(found.Bases) {
		return found.Bases[i]
	}
	return math.MaxInt64
}

func isBadCopy(err error) bool { return errors.As(err, new(*backup.DamageError)) }

func (l *Log) download(name string, f backup.File) error {
	if f.Size == 0 {
		return l.replace(name, f.Modified, func(io.WriterAt) error { return nil })
	}
	return l.replace(name, f.Modified, func(to io.WriterAt) error {
		return copyRange(to, 0, l.Store.Open(l.Ctx, name, f), 0, f.Size)
	})
}

// copyRange copies `size` bytes from the position `at` of `from` to the position `position` of `to`.
func copyRange(to io.WriterAt, position int64, from io.ReaderAt, at, size int64) error {
	buf := make([]byte, min(size, 256<<10))
	for done := int64(0); done < size; done += int64(len(buf)) {
		chunk := buf[:min(int64(len(buf)), size-done)]
		if _, err := vfs.ReadFull(from, chunk, at+done); err != nil {
			return err
		}
		if _, err := vfs.WriteFull(to, chunk, position+done); err != nil {
			return err
		}
	}
	return nil
}

type discard struct{}

func (discard) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// replace durably gives a file the content that the function `fill` writes. modified is in nanoseconds.
func (l *Log) replace(name string, modified int64, fill func(io.WriterAt) error) error {
	if l.DryRun {
		return fill(discard{})
	}
	fsys, temporary := l.Files.FS, l.path(layout.SpareLogName) // the next open removes such a file
	f, err := fsys.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err = fill(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		_ = fsys.SetModTime(temporary, time.Unix(0, modified)) // it matters only for records without timestamps
		err = fsys.Rename(temporary, l.path(name))
	}
	if err != nil {
		_ = fsys.Remove(temporary)
		return err
	}
	return fsys.SyncDir(l.Files.Path)
}

func (l *Log) remove(name string) error {
	if err := l.Files.FS.Remove(l.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
