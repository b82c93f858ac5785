package refetch

import (
	"bytes"
	"io"
	"slices"
	"sync"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// Bytes is the bytes [From, To) of a file. It may reach past the end of the file.
type Bytes struct{ From, To int64 }

// Damaged replaces damaged ranges of a segment by the store's bytes. next is the base offset of the following
// segment. The result is 0 if the store has nothing better. Otherwise the file now equals the store's copy up
// to that position.
func (l *Log) Damaged(base, next int64, damaged []Bytes) (covered int64, err error) {
	for _, s := range l.sources() {
		switch {
		case s.First != base, s.tiered && (s.Next != next || s.valid < next):
		case s.tiered:
			if err := l.whole(s, corrupt); !isBadCopy(err) {
				return s.Size, err
			}
		default:
			if covered, err = l.patch(s, damaged); covered > 0 || err != nil {
				return covered, err
			}
		}
	}
	return 0, nil
}

func (l *Log) patch(s source, damaged []Bytes) (covered int64, err error) {
	if s.valid < s.Next {
		runs, err := l.runsOf(s, s.First, manifest.Range{First: s.First, Next: s.valid})
		if err != nil && !isBadCopy(err) {
			return 0, err
		} else if len(runs) == 0 {
			return 0, nil
		}
		s.Size = runs[len(runs)-1].To
	}
	local, info, err := l.openLocal(s.First)
	if err != nil {
		return 0, err
	}
	closeLocal := sync.OnceValue(local.Close)
	defer closeLocal()
	p := patching{Log: l, name: layout.LogName(s.First), local: local, size: info.Size(), damaged: damaged}
	if covered, err = p.plan(s.File); err != nil || len(p.patches) == 0 {
		return 0, err
	}
	l.Names = append(l.Names, p.name)
	if err := l.removeDerived(func(layout.File) bool { return false }); err != nil {
		return 0, err
	}
	return covered, l.replace(p.name, info.ModTime().UnixNano(), func(to io.WriterAt) error {
		defer closeLocal() // as in splice
		return p.write(to)
	}, func(next vfs.File) error { return l.keep(s.First, next, damaged) })
}

// patching compares a damaged file with its last shipped version, which may be shorter, or may be older than
// a compaction. The version is used only if it differs in nothing but the damaged ranges.
type patching struct {
	*Log
	name    string
	local   vfs.File
	size    int64
	damaged []Bytes
	patches []patch
	foreign bool // the versions differ outside the damaged ranges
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
	return slices.ContainsFunc(p.damaged, func(r Bytes) bool { return r.From < to && from < r.To })
}

// plan finds the patches. It leaves none if f is another version of the file.
func (p *patching) plan(f backup.File) (covered int64, err error) {
	extend := slices.ContainsFunc(p.damaged, func(r Bytes) bool { return r.To > p.size })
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
				p.patches, p.foreign = nil, true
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
