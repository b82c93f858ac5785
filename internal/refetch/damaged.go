package refetch

import (
	"bytes"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Range is the bytes [From, To) of a file. It may reach past the end of the file.
type Range struct{ From, To int64 }

// Damaged replaces damaged ranges of a segment by the store's bytes. next is the base offset of the following
// segment. The result is 0 if the store has nothing better. Otherwise the file now equals the store's copy up
// to that position.
func (l *Log) Damaged(base, next int64, damaged []Range) (covered int64, err error) {
	for _, s := range l.segments() {
		if s.base == base {
			return l.repairRanges(s, next, damaged)
		}
	}
	return 0, nil
}

// TornTail fetches what follows the last intact batch of a log that was not closed, unless a truncation may
// have removed it. That batch ends at `position` in the segment `base`, before the offset `end`.
func (l *Log) TornTail(base, position, end int64) (fetched bool, err error) {
	l.dropForeignCopy()
	if l.Copy == nil || l.Files.Foreign() || l.Copy.Log.End <= end || l.Copy.Log.Truncations != l.Files.State.Truncations {
		return false, nil
	}
	covered, err := l.Damaged(base, math.MaxInt64, []Range{{position, math.MaxInt64}})
	return covered > 0, err
}

func (l *Log) repairRanges(s stored, next int64, damaged []Range) (covered int64, err error) {
	name := layout.LogName(s.base)
	if s.tiered != nil && s.next == next { // its batches were checked before it was tiered
		if err := l.download(name, *s.tiered); err == nil {
			return s.tiered.Size, nil
		} else if !isBadCopy(err) {
			return 0, err
		}
	}
	if s.shipped == nil {
		return 0, nil
	}
	if s, err = l.withoutTruncated(s); err != nil {
		return 0, err
	}
	local, err := l.Files.FS.OpenFile(l.path(name), os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	closeLocal := sync.OnceValue(local.Close)
	defer closeLocal()
	info, err := local.Stat()
	if err != nil {
		return 0, err
	}
	p := patching{Log: l, name: name, local: local, size: info.Size(), damaged: damaged}
	if covered, err = p.plan(*s.shipped); err != nil || len(p.patches) == 0 {
		return 0, err
	}
	return covered, l.replace(name, info.ModTime().UnixNano(), func(to io.WriterAt) error {
		defer closeLocal() // some file systems of Windows cannot replace an open file
		return p.write(to)
	})
}

// patching compares a damaged file with its last shipped version, which may be shorter, or may be older than
// a compaction. The version is used only if it differs in nothing but the damaged ranges.
type patching struct {
	*Log
	name    string
	local   vfs.File
	size    int64
	damaged []Range
	patches []patch
}

// patch is an extent that replaces the first `size` bytes at a position.
type patch struct {
	extent         backup.Extent
	position, size int64
}

func (p *patching) open(e backup.Extent) vfs.File {
	return p.Store.Open(p.Ctx, p.name, backup.File{Size: e.Size, Extents: []backup.Extent{e}})
}

func (p *patching) isDamaged(from, to int64) bool {
	return slices.ContainsFunc(p.damaged, func(r Range) bool { return r.From < to && from < r.To })
}

// plan finds the patches. It leaves none if f is another version of the file.
func (p *patching) plan(f backup.File) (covered int64, err error) {
	extend := slices.ContainsFunc(p.damaged, func(r Range) bool { return r.To > p.size })
	var position int64
	whole := true
	for _, e := range f.Extents {
		size := min(e.Size, f.Size-position)
		if !extend {
			size = min(size, p.size-position)
		}
		if size <= 0 {
			break
		}
		if size < e.Size || !e.Matches(p.local, position) {
			differs, foreign, err := p.compare(e, position, size)
			switch {
			case isBadCopy(err) && position+size > p.size: // nothing after it can be used
				return covered, nil
			case isBadCopy(err):
				whole = false
			case err != nil:
				return 0, err
			case foreign:
				p.patches = nil
				return 0, nil
			case differs:
				p.patches = append(p.patches, patch{e, position, size})
			}
		}
		if position += size; whole {
			covered = position
		}
	}
	return max(covered, 1), nil
}

// compare reports whether an extent differs from the local bytes, and whether it does outside the damage.
func (p *patching) compare(e backup.Extent, position, size int64) (differs, foreign bool, err error) {
	ours, theirs := make([]byte, max(0, min(size, p.size-position))), make([]byte, size)
	if _, err := vfs.ReadFull(p.open(e), theirs, 0); err != nil {
		return false, false, err
	}
	if len(ours) > 0 {
		if _, err := vfs.ReadFull(p.local, ours, position); err != nil {
			return false, false, err
		}
	}
	for i, b := range ours {
		if at := position + int64(i); b != theirs[i] && !p.isDamaged(at, at+1) {
			return true, true, nil
		}
	}
	return !bytes.Equal(ours, theirs), false, nil
}

func (p *patching) write(to io.WriterAt) error {
	if p.DryRun {
		return nil
	}
	err := copyRange(to, 0, p.local, 0, p.size)
	for i := 0; err == nil && i < len(p.patches); i++ {
		x := p.patches[i]
		err = copyRange(to, x.position, p.open(x.extent), 0, x.size)
	}
	return err
}

// repairedSegments returns the base offsets of the segments from which a repair has removed bytes, if there
// was a repair since the last shipment.
func (l *Log) repairedSegments() (map[int64]bool, error) {
	if l.Copy == nil || l.Files.State.KnownGaps <= l.Copy.Log.KnownGaps {
		return nil, nil
	}
	entries, err := l.Files.FS.ReadDir(l.Files.Path)
	bases := map[int64]bool{}
	for _, e := range entries {
		if f, ok := layout.CutOf(e.Name()); ok && f.Kind == layout.Log {
			bases[f.Base] = true
		}
	}
	return bases, err
}

var errOtherBatches = errors.New("the copy is not the segment before its repair")

// undoRepair puts back the batches that a repair without the store has removed. The file becomes the stored
// version, followed by the later local batches. next is the base offset of the following segment.
func (l *Log) undoRepair(s stored, next int64) (bool, error) {
	name := layout.LogName(s.base)
	if s.base < l.Files.State.FirstDirty && l.Copy.Log.FirstDirty != l.Files.State.FirstDirty || s.next > next {
		return false, nil
	}
	s, err := l.withoutTruncated(s)
	if err != nil {
		return false, err
	}
	local, err := l.Files.FS.OpenFile(l.path(name), os.O_RDONLY, 0)
	if err != nil {
		return false, err
	}
	closeLocal := sync.OnceValue(local.Close)
	defer closeLocal()
	info, err := local.Stat()
	if err != nil {
		return false, err
	}
	for _, f := range s.versions() {
		remote := l.Store.Open(l.Ctx, name, f)
		tail, err := l.tailAfter(s, remote, f.Size, local, info.Size())
		if errors.Is(err, errOtherBatches) || isBadCopy(err) {
			continue
		} else if err != nil {
			return false, err
		}
		if err := l.removeDerived(s.base); err != nil {
			return false, err
		}
		return true, l.replace(name, info.ModTime().UnixNano(), func(to io.WriterAt) error {
			defer closeLocal() // as in repairRanges
			if err := copyRange(to, 0, remote, 0, f.Size); err != nil {
				return err
			}
			return copyRange(to, f.Size, local, tail, info.Size()-tail)
		})
	}
	return false, nil
}

// tailAfter returns the position of the first local batch that follows the stored version. It returns
// errOtherBatches unless that version is intact, and has all earlier local batches and more.
func (l *Log) tailAfter(s stored, remote vfs.File, remoteSize int64, local vfs.File, size int64) (tail int64, err error) {
	sums, end := map[int64]uint32{}, s.base
	err = tier.EachBatch(remote, s.base, s.next, remoteSize, func(b record.Batch, _ int64, damage *segment.CorruptionError) error {
		if damage != nil {
			return errOtherBatches
		}
		sums[b.BaseOffset()], end = b.CRC(), b.NextOffset()
		return nil
	})
	if err != nil {
		return 0, err
	}
	tail, localEnd := size, s.base
	err = tier.EachBatch(local, s.base, segment.Unbounded.Upper, size, func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		switch {
		case tail < size:
			return nil
		case damage != nil, b.BaseOffset() < end && b.NextOffset() > end:
			return errOtherBatches
		case b.BaseOffset() >= end:
			tail = position
		case sums[b.BaseOffset()] == b.CRC():
			delete(sums, b.BaseOffset())
		case b.Count() > 0 && !b.IsControl(): // a repair adds only empty batches and markers
			return errOtherBatches
		}
		localEnd = b.NextOffset()
		return nil
	})
	if truncated := max(localEnd, l.durableEnd()) < end; err == nil && (len(sums) == 0 || truncated) {
		err = errOtherBatches
	}
	return tail, err
}

// removeDerived removes the files that hold positions in a segment. They are rebuilt when they are needed.
func (l *Log) removeDerived(base int64) error {
	if l.DryRun {
		return nil
	}
	return errors.Join(l.Files.Points.Forget(), l.remove(layout.OffsetIndexName(base)), l.remove(layout.TimeIndexName(base)),
		l.remove(layout.TxnIndexName(base)), l.Files.FS.SyncDir(l.Files.Path))
}
