package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
)

// A tiered segment is a sealed segment that the store has as an object of its own, together with an indexes
// object and a manifest. After merging has uploaded the segment, it goes through these steps:
//
//  1. Config.Tier calls Writer.Whole and Writer.Complete, and adds the segment to the log's list.
//  2. The next point records that list as Folder.Remote. From then on the clean-up keeps the objects, even
//     if the folder no longer has the segment's file.
//  3. Config.Tier calls Writer.FindLost, and then removes the local file.
//
// Steps 1 and 3 never run at the same time as the clean-up.

// readPatience is how long a Reader retries a failing request. It is short, because a consumer waits.
const readPatience = 3 * time.Second

// Reader implements tier.Store.
type Reader struct{ c *client }

// NewReader returns a Reader that cancels a request which makes no progress for `timeout`.
func NewReader(store remote.Store, timeout time.Duration) Reader {
	c := newClient(store, timeout)
	c.patience = min(c.patience, readPatience)
	return Reader{c}
}

// Read calls the function `use` with a range of an object. Each retry calls `use` again, from the start of
// the range.
func (r Reader) Read(ctx context.Context, key string, position, length int64, use func(io.Reader) error) error {
	return r.c.read(ctx, key, position, length, use)
}

// Requests returns how many requests were made, and how many of them failed.
func (r Reader) Requests() (all, failed int64) { return r.c.requests.Load(), r.c.failures.Load() }

// Origin returns the origin of the segments that w tiers. It is zero before the claim.
func (w *Writer) Origin() tier.Origin { return *cmp.Or(w.origin.Load(), &tier.Origin{}) }

// Whole returns the stored File of each source, in order. It stops at the first source that does not have its
// own segment object in the store. If merging has tried and failed to read that source, Whole also returns an
// error. The sources must be non-empty sealed segments of the folder dir.
func (w *Writer) Whole(ctx context.Context, dir string, sources []Source) (files []File, err error) {
	err = w.inTurn(ctx, func() error {
		for _, s := range sources {
			shipped := w.local[dir][s.Name]
			f, _ := w.state.file(dir, s.Name)
			switch {
			case shipped.ID != s.ID || !shipped.Sealed || f.Size != s.Size || w.unmerged[fileKey{dir, s.Name}]:
				return nil
			case !f.isWhole() && s.Valid != nil && !s.Valid():
				return ErrChanged
			case !f.isWhole():
				return fmt.Errorf("%s cannot be read, or differs from its copy in the store; run logtool verify", s.Name)
			}
			files = append(files, f)
		}
		return nil
	})
	return files, err
}

// Describe reads a local segment for the remote tier, and checks that it equals the stored file f. The
// segment holds the offsets [base, next).
func Describe(ctx context.Context, s Source, f File, base, next int64) (*tier.Description, error) {
	r := &reader{Source: s}
	if err := r.open(); err != nil {
		return nil, err
	}
	defer r.close()
	d, err := tier.Describe(ctx, r.file, base, next, s.Size, &comparer{name: s.Name, want: f.Extents})
	if changed := r.check(); changed != nil {
		return nil, changed
	} else if err != nil {
		return nil, err
	}
	d.Modified = time.Unix(0, f.Modified).UnixMilli()
	return d, nil
}

// comparer compares the bytes that are written to it with the checksums of extents.
type comparer struct {
	name string
	want []Extent
	size int64 // of the part of want[0] that has been written
	sum  uint32
}

func (c *comparer) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		n := min(int64(len(rest)), c.want[0].Size-c.size)
		c.size, c.sum, rest = c.size+n, crc32c.Update(c.sum, rest[:n]), rest[n:]
		if c.size < c.want[0].Size {
			break
		}
		if c.sum != c.want[0].CRC {
			return 0, fmt.Errorf("%s differs from its copy in the store", c.name)
		}
		c.want, c.size, c.sum = c.want[1:], 0, 0
	}
	return len(b), nil
}

// Complete uploads the indexes object and the manifest of the segment that is stored as the file f.
//
// The store may already have a different indexes object from an earlier attempt. Complete must not replace
// that object, because earlier points may use it. Instead, Complete makes the next point upload the segment
// again under a new key, and returns ErrChanged.
func (w *Writer) Complete(ctx context.Context, d *tier.Description, f File) (*tier.Segment, error) {
	key := f.Extents[0].Object
	if !tier.IsLogKey(key) { // the history is damaged, or another program has written it
		return nil, errors.Join(ErrChanged, w.uploadAgain(ctx, key))
	}
	s, indexes, manifest := d.Objects(key)
	err := w.createBytes(ctx, s.Key+tier.IndexesSuffix, indexes)
	if isExists(err) {
		var found []byte
		found, err = w.readAll(ctx, s.Key+tier.IndexesSuffix, 0, int64(len(indexes))+1)
		if err == nil && !bytes.Equal(found, indexes) {
			return nil, errors.Join(ErrChanged, w.uploadAgain(ctx, key))
		}
	}
	if err == nil {
		err = w.createBytes(ctx, s.Key+tier.ManifestSuffix, manifest)
	}
	if err != nil && !isExists(err) {
		return nil, err
	}
	return s, nil
}

// ReplaceIndexes replaces the indexes object and the manifest of a tiered segment. It deletes both objects
// and creates them again. A concurrent reader may therefore find no indexes object, or may find the new
// object while it expects the old checksum. Such a reader rebuilds the indexes for its own use.
func (w *Writer) ReplaceIndexes(ctx context.Context, s *tier.Segment, indexes, manifest []byte) error {
	if err := w.Fenced(); err != nil {
		return err
	}
	refusal := w.delete(ctx, []string{s.Key + tier.IndexesSuffix, s.Key + tier.ManifestSuffix})
	// Continue after a refused deletion. If the store has lost the objects, they can still be created.
	if refusal != nil && !errors.Is(refusal, ErrDeletionRefused) {
		return refusal
	}
	if err := w.createBytes(ctx, s.Key+tier.IndexesSuffix, indexes); isExists(err) && refusal != nil {
		if found, err := w.readAll(ctx, s.Key+tier.IndexesSuffix, 0, int64(len(indexes))+1); err != nil || !bytes.Equal(found, indexes) {
			return cmp.Or(err, refusal)
		}
	} else if err != nil && !isExists(err) {
		return err
	}
	if err := w.createBytes(ctx, s.Key+tier.ManifestSuffix, manifest); !isExists(err) {
		return err
	}
	return nil
}

// uploadAgain treats the object `key` as lost. The next point uploads the object's local file under a new
// key.
func (w *Writer) uploadAgain(ctx context.Context, key string) error {
	return w.inTurn(ctx, func() error {
		if w.missing == nil {
			w.missing = map[string]bool{}
		}
		w.missing[key] = true
		w.compareAgain()
		return nil
	})
}

// FindLost checks that the store still has the .log object and the indexes object of each segment. It returns
// the first segment with a missing or short object, or nil if there is none. It also makes the next point
// upload the local files of all such segments again.
func (w *Writer) FindLost(ctx context.Context, segments []*tier.Segment) (*tier.Segment, error) {
	lost := make([]bool, len(segments))
	err := waiting.InParallel(ctx, parallelHeaders, len(segments), func(ctx context.Context, i int) error {
		for _, x := range objectsOf(segments[i]) {
			last, err := w.readAll(ctx, x.Object, x.Size-1, 1)
			if lost[i] = isDamage(err) || err == nil && len(last) == 0; lost[i] {
				return w.uploadAgain(ctx, segments[i].Key+tier.LogSuffix)
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if first := slices.Index(lost, true); first >= 0 && err == nil {
		return segments[first], nil
	}
	return nil, err
}

// objectsOf returns the .log object and the indexes object of s, each as one extent.
func objectsOf(s *tier.Segment) [2]Extent {
	return [2]Extent{
		{Object: s.Key + tier.LogSuffix, Size: s.Size, Of: s.Size, CRC: s.LogCRC},
		{Object: s.Key + tier.IndexesSuffix, Size: s.IndexesSize(), Of: s.IndexesSize(), CRC: s.IndexCRC},
	}
}

// isStoredAs reports whether the bytes of f are in the .log object of s.
func (f File) isStoredAs(s *tier.Segment) bool {
	return len(f.Extents) > 0 && f.Extents[0].Object == s.Key+tier.LogSuffix
}

// logKeyOf returns the key of the .log object to which an indexes object or a manifest belongs. It
// returns any other key unchanged.
func logKeyOf(key string) string {
	for _, suffix := range []string{tier.IndexesSuffix, tier.ManifestSuffix} {
		if stem, ok := strings.CutSuffix(key, suffix); ok {
			return stem + tier.LogSuffix
		}
	}
	return key
}

// remoteSegments yields the remote segments of all folders.
func (s *State) remoteSegments(yield func(*tier.Segment) bool) {
	for _, folder := range s.Folders {
		for _, r := range folder.Remote {
			if !yield(r) {
				return
			}
		}
	}
}

// changeRemote applies the changes of c to the folder's remote segments.
func (f *Folder) changeRemote(c change) error {
	if len(c.Untiered) == 0 && len(c.Tiered) == 0 {
		return nil
	}
	next := slices.DeleteFunc(slices.Clone(f.Remote), func(s *tier.Segment) bool {
		_, gone := slices.BinarySearch(c.Untiered, s.BaseOffset)
		return gone
	})
	for _, s := range c.Tiered {
		if err := s.Check(); err != nil {
			return err
		}
		at := len(next)
		for at > 0 && next[at-1].BaseOffset > s.BaseOffset {
			at--
		}
		next = slices.Insert(next, at, s)
	}
	f.Remote = next
	return tier.CheckAll(next)
}

// ErrOtherStore means that the offloaded segments of a log are not in the store that it ships to.
var ErrOtherStore = errors.New("has segments that are only in another store")

// diffRemote compares the folder's remote segments in the state with those in the capture, and adds the
// differences to c. The result `revives` is true if the capture adds a segment whose objects the last point
// does not use.
func (s *shipment) diffRemote(c *change, captured FolderCapture) (revives bool, err error) {
	var old, now []*tier.Segment
	if folder := s.state.Folders[captured.Path]; folder != nil {
		old = folder.Remote
	}
	if captured.Remote != nil && captured.Remote.History == s.state.History {
		now = captured.Remote.Slice()
	} else if captured.Log != nil && captured.Log.LocalStart > captured.Log.Start {
		return false, fmt.Errorf("%s %w", captured.Path, ErrOtherStore)
	}
	for len(old) > 0 || len(now) > 0 {
		switch {
		case len(old) > 0 && len(now) > 0 && old[0].Key == now[0].Key && old[0].IndexCRC == now[0].IndexCRC:
			old, now = old[1:], now[1:]
		case len(now) == 0 || len(old) > 0 && old[0].BaseOffset <= now[0].BaseOffset:
			c.Untiered, old = append(c.Untiered, old[0].BaseOffset), old[1:]
		default:
			f, _ := s.state.file(captured.Path, layout.LogName(now[0].BaseOffset))
			revives = revives || !f.isStoredAs(now[0])
			c.Tiered, now = append(c.Tiered, now[0]), now[1:]
		}
	}
	return revives, nil
}

// withFolders returns a modified copy of s. It copies each folder that has remote segments, and calls the
// function `change` with the copy.
func (s *State) withFolders(change func(*Folder)) *State {
	c := *s
	c.Folders = maps.Clone(s.Folders)
	for dir, f := range s.Folders {
		if len(f.Remote) > 0 && f.Log != nil {
			log := *f.Log
			c.Folders[dir] = &Folder{Log: &log, Files: maps.Clone(f.Files), Remote: f.Remote}
			change(c.Folders[dir])
		}
	}
	return &c
}

// dropBelow finds the segment that holds the offset, and removes all earlier segments and producer snapshots
// from f.Files.
func (f *Folder) dropBelow(offset int64) {
	var first int64
	for _, base := range f.bases() {
		if base <= offset {
			first = base
		}
	}
	maps.DeleteFunc(f.Files, func(name string, _ File) bool {
		file, _ := layout.ParseFile(name)
		return (file.Kind == layout.Log || file.Kind == layout.Snapshot) && file.Base < first
	})
}

// bases returns the base offsets of the folder's segments in order.
func (f *Folder) bases() (bases []int64) {
	for name := range f.Files {
		if file, _ := layout.ParseFile(name); file.Kind == layout.Log {
			bases = append(bases, file.Base)
		}
	}
	slices.Sort(bases)
	return bases
}

// AllLocal returns the state to restore for a directory that must not depend on the store. In the result,
// each offloaded segment is an ordinary file again.
func (s *State) AllLocal() *State {
	return s.withFolders(func(f *Folder) {
		f.dropBelow(f.Log.LocalStart)
		for _, r := range f.Remote {
			if r.BaseOffset < f.Log.LocalStart {
				f.Files[layout.LogName(r.BaseOffset)] = TieredFile(r)
			}
		}
		// If the log starts below its first remote segment, it began with an empty segment. An empty segment
		// has no remote copy, so create its file here.
		if first := f.Remote[0]; f.Log.LocalStart > 0 && f.Log.Start < first.BaseOffset {
			f.Files[layout.LogName(f.Log.Start)] = File{Stamp: Stamp{Modified: time.UnixMilli(first.Modified).UnixNano()}}
		}
		f.Remote, f.Log.LocalStart = nil, 0
	})
}

// AllOffloaded returns the state to restore for a directory that reads as much as possible from the remote
// tier. In the result, a log has files only for the segments that the remote tier cannot serve. There is one
// exception. If Log.Producers is true, the first local segment must have a producer snapshot, so the local
// files may begin at an earlier segment.
func (s *State) AllOffloaded() *State {
	return s.withFolders(func(f *Folder) {
		list := tier.NewList(tier.Origin{}, f.Log.Start, f.Remote)
		from := max(f.Log.Start, f.Log.LocalStart)
		for _, base := range f.bases() {
			if base <= from {
				continue
			}
			// Stop if the remote segments do not cover [from, base). Also stop if the segment file and its
			// remote segment are stored in different objects. That has two possible causes: the log's
			// background packing has merged the file's batches, or the store had lost the remote segment and
			// the file was uploaded again.
			copies := slices.Collect(list.Between(from, base))
			if !list.Covers(from, base) || !f.Files[layout.LogName(copies[0].BaseOffset)].isStoredAs(copies[0]) {
				break
			}
			if _, ok := f.Files[layout.SnapshotName(base)]; ok || !f.Log.Producers {
				f.Log.LocalStart = base
			}
			from = base
		}
		f.dropBelow(f.Log.LocalStart)
	})
}

// RemoteList returns the content of seglog.tiers for a folder of the point, or nil if it has no remote
// segments.
func (p *Point) RemoteList(dir string) *tier.List {
	f := p.Folders[dir]
	if f == nil || f.Log == nil {
		return nil
	}
	return tier.NewList(tier.Origin{History: p.History, Store: p.client.store.String()}, 0, f.Remote).From(f.Log.Start)
}

// TierNow runs merging and calls Config.Tier at once, instead of at the next interval.
func (s *Shipper) TierNow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	err := s.whileTidying(ctx, func() error {
		if s.ctx.Err() != nil {
			return nil
		}
		return s.merge(ctx, false)
	})
	return cmp.Or(waiting.Err(s.ctx), err)
}
