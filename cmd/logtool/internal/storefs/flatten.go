package storefs

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/removal"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

func newCache(from backup.Reader, timeout time.Duration) *tier.Cache {
	return tier.NewCache(tier.CacheConfig{Store: from, Bytes: math.MaxInt32, Timeout: cmp.Or(timeout, backup.DefaultTimeout)})
}

// Flat is a file system in which one log has no offloaded segments: they are ordinary files.
type Flat struct {
	overlay
	cache     *tier.Cache
	files     folder
	partition *Partition // nil for a local log
}

// Flatten returns fsys with the offloaded segments of the log in dir as files, or nil if the log needs
// no such view. p is the log if it is in a store, and otherwise nil. If a writer may be running, the
// segments in fsys must be pinned. The caller closes the result.
func Flatten(ctx context.Context, fsys vfs.FS, dir string, p *Partition, store remote.Store, timeout time.Duration) (*Flat, error) {
	recorded := manifest.File{FS: fsys, Path: filepath.Join(dir, layout.ManifestName)}
	if err := recorded.Read(0); err != nil {
		return nil, err
	}
	list, err := removal.ReadTiers(fsys, dir, recorded.Manifest())
	if err != nil || list == nil && p == nil {
		return nil, err
	}
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	f := &Flat{cache: newCache(backup.NewReader(store, timeout), timeout), files: folder{layout.TiersName: nil, layout.OffloadedName: nil}, partition: p}
	if p != nil && p.padded && len(p.Segments) > 0 {
		f.files[layout.LogName(p.End)] = nil
	}
	local := int64(math.MaxInt64)
	for _, e := range entries {
		if file, _ := layout.ParseFile(e.Name()); file.Kind == layout.Log && (file.State == layout.Live || file.State == layout.Swap) {
			local = min(local, file.Base)
		}
	}
	var edits []manifest.Edit
	for s := range list.Between(0, local) {
		f.addSegment(ctx, list, s, local)
		edits = append(edits, manifest.List(manifest.Segment{Base: s.BaseOffset, End: s.LastOffset + 1, Next: min(s.Next, local), Size: s.Size}))
	}
	for _, gap := range emptySegments(fsys, dir, list, local) {
		for _, name := range []string{layout.LogName(gap.First), layout.OffsetIndexName(gap.First), layout.TimeIndexName(gap.First)} {
			f.files[name] = nodeOf(nil)
		}
		edits = append(edits, manifest.List(manifest.Segment{Base: gap.First, End: gap.First, Next: gap.Next}))
	}
	if m := recorded.Manifest(); m.ID != 0 && list != nil { // it has the local start too
		f.files[layout.ManifestName] = nodeOf(m.With(manifest.Start(min(m.Start, list.Start), false)).With(edits...).Encode())
	}
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName} {
		// The state has the local start. A damaged copy stays visible.
		if state, err := checkpoint.ReadState(fsys, filepath.Join(dir, name)); err == nil && list != nil {
			removal.FollowStart(&state, recorded.Manifest())
			state.LogStartOffset, state.Offloaded = min(state.LogStartOffset, list.Start), false
			f.files[name] = nodeOf(checkpoint.AppendState(nil, state))
		}
	}
	f.overlay = overlay{FS: fsys, dirs: map[string]func() (folder, error){}, adds: true}
	abs, _ := vfs.Abs(fsys, dir)
	for _, spelling := range []string{dir, cmp.Or(abs, dir), logfiles.Located(fsys, cmp.Or(abs, dir))} {
		f.dirs[key(spelling)] = func() (folder, error) { return f.files, nil }
	}
	return f, nil
}

// emptySegments returns the offsets below `local` whose segments were offloaded without a copy, because they had no
// batches. They are the known gaps that the list lacks.
func emptySegments(fsys vfs.FS, dir string, list *tier.List, local int64) (gaps []manifest.Range) {
	if list == nil {
		return nil
	}
	var known int64
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName} {
		if state, err := checkpoint.ReadState(fsys, filepath.Join(dir, name)); err == nil {
			known = max(known, state.KnownGaps)
		}
	}
	next := list.Start
	addUpTo := func(base int64) {
		if next < base && base <= known {
			gaps = append(gaps, manifest.Range{First: next, Next: base})
		}
	}
	for s := range list.Between(0, local) {
		addUpTo(s.BaseOffset)
		next = s.Next
	}
	addUpTo(local)
	return gaps
}

func (f *Flat) addSegment(ctx context.Context, list *tier.List, s *tier.Segment, until int64) {
	f.files[layout.LogName(s.BaseOffset)] = &node{s.Size, time.UnixMilli(s.Modified), func() (io.ReaderAt, error) {
		return f.cache.File(tier.Access{Ctx: ctx, Scan: tier.ScanBytes, Until: until}, list, s), nil
	}}
	f.files[layout.OffsetIndexName(s.BaseOffset)] = sectionNode(ctx, f.cache, s, tier.OffsetIndex)
	f.files[layout.TimeIndexName(s.BaseOffset)] = sectionNode(ctx, f.cache, s, tier.TimeIndex)
	if s.Sections[tier.TxnIndex].Size > 0 {
		f.files[layout.TxnIndexName(s.BaseOffset)] = sectionNode(ctx, f.cache, s, tier.TxnIndex)
	}
	if s.Sections[tier.ProducerSnapshot].Size > 0 && (s.Next < until || f.partition != nil) {
		f.files[layout.SnapshotName(s.Next)] = sectionNode(ctx, f.cache, s, tier.ProducerSnapshot)
	}
}

func sectionNode(ctx context.Context, cache *tier.Cache, s *tier.Segment, section int) *node {
	return &node{int64(s.Sections[section].Size), time.UnixMilli(s.Modified), func() (io.ReaderAt, error) {
		return readerFunc(func(p []byte, position int64) (int, error) {
			// The bytes are not kept here, because a command holds the files of all segments open.
			data, err := cache.Section(tier.Access{Ctx: ctx}, s, section)
			if err != nil {
				return 0, err
			}
			return bytes.NewReader(data).ReadAt(p, position)
		}), nil
	}}
}

type readerFunc func([]byte, int64) (int, error)

func (f readerFunc) ReadAt(p []byte, position int64) (int, error) { return f(p, position) }

// maxUnindexed is the most bytes that a segment can have whose remote index is rightly empty.
const maxUnindexed = 32 << 10

// Expects tells package verify that a finding is a property of the view, and not of the log.
func (f *Flat) Expects(name, kind string) bool {
	file, _ := layout.ParseFile(name)
	switch p := f.partition; {
	case kind == "index_empty": // seglog's remote indexes are sparser than local ones
		log := f.files[layout.LogName(file.Base)]
		return log != nil && log.size <= maxUnindexed
	case p == nil:
		return false
	case strings.HasSuffix(kind, "index_missing"): // a backup has no indexes
		return f.files[layout.LogName(file.Base)] == nil
	case kind == "timeindex_largest", kind == "timeindex_empty": // shorten has removed the closing entry
		return p.shortened[file.Base]
	case kind == "segment_gap": // the manifests have no gap, so the broker's log had it too
		return p.Cluster && slices.ContainsFunc(p.Segments, func(s seglog.SegmentInfo) bool {
			return s.BaseOffset == file.Base && s.LastOffset+1 == s.NextOffset
		})
	}
	return false
}

// Close ends the downloads. f may be nil.
func (f *Flat) Close() {
	if f != nil {
		f.cache.Close()
	}
}
