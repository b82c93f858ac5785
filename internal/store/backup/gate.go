package backup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// RefusedError means that a point would drop or change stored records, although the log has recorded no removal
// of them. It matches segment.ErrCorrupt.
type RefusedError struct {
	Log     string // the path of the folder
	Offsets manifest.Range
	Damage  *segment.CorruptionError // not nil if the cause is a damaged batch
}

func (e *RefusedError) Error() string {
	if e.Damage != nil {
		return "a damaged segment would replace its copy in the store: " + e.Damage.Error()
	}
	return fmt.Sprintf("it lacks %v as the store has them, and has recorded no removal, so it is damaged or an older copy", e.Offsets)
}

func (e *RefusedError) Unwrap() error { return segment.ErrCorrupt }

// Overwritten is the warning for a log for which manifest.Manifest.Overwrites is true.
const Overwritten = "a power loss took shipped records, and their offsets were used again while the store was away"

// StoredSegment is a .log file of a folder, with the offsets from its base offset to the next one.
type StoredSegment struct {
	manifest.Range
	File
}

// Segments returns the .log files of a log in order.
func (f *Folder) Segments() (all []StoredSegment) {
	for _, name := range slices.Sorted(maps.Keys(f.Files)) {
		if file, _ := layout.ParseFile(name); file.Kind == layout.Log {
			if n := len(all); n > 0 {
				all[n-1].Next = file.Base
			}
			all = append(all, StoredSegment{manifest.Range{First: file.Base, Next: f.Log.End}, f.Files[name]})
		}
	}
	return all
}

// gate is the check that every point passes before any of its bytes are uploaded.
func (s *shipment) gate() error {
	var refused []*RefusedError
	s.Exceptions = Exceptions{}
	for i := range s.Folders {
		captured := &s.Folders[i]
		stored := s.state.Folders[captured.Path]
		if s.Refused == nil {
			s.noteExceptions(stored, captured)
			if err := s.noteDamage(stored, captured, s.items[i]); err != nil {
				return err
			}
		}
		if captured.Grown || captured.Log == nil || stored == nil || stored.Log == nil || s.state.Claim.Earlier {
			continue
		}
		if e, ok := captured.Manifest.Overwrites(stored.Log.Point(), captured.Log.End); ok {
			captured.Manifest = captured.Manifest.With(e)
			s.Logger.Warn(Overwritten, "log", s.nameOf(captured.Path), "from", captured.Manifest.TruncatedAt(stored.Log.Point()))
		}
		refusal := &RefusedError{Log: captured.Path}
		var err error
		refusal.Offsets, err = s.firstLoss(stored, captured, s.items[i])
		if err == nil && refusal.Offsets == (manifest.Range{}) {
			refusal.Damage, err = s.firstDamage(stored.Log.End, captured.Log.End, s.items[i])
		}
		if err != nil {
			return err
		} else if refusal.Offsets != (manifest.Range{}) || refusal.Damage != nil {
			refused = append(refused, refusal)
		}
	}
	if len(refused) == 0 {
		return nil
	} else if s.Refused == nil {
		return s.leaveOut(refused)
	}
	for _, refusal := range refused {
		s.Refused(refusal)
	}
	return fmt.Errorf("%w: %v", ErrChanged, refused[0])
}

func (s *shipment) nameOf(dir string) string {
	if dir == "." {
		return s.Source
	}
	return dir
}

// firstLoss returns the offsets of the first stored segment that the captured log may not drop or change, but does.
func (s *shipment) firstLoss(stored *Folder, captured *FolderCapture, items []*item) (manifest.Range, error) {
	permits := permission(stored.Log, captured, s.state.Claim.Owner != "")
	byName := make(map[string]*item, len(items))
	for _, it := range items {
		byName[it.Name] = it
	}
	for _, old := range stored.Segments() {
		name := layout.LogName(old.First)
		it := byName[name]
		switch {
		case old.Size == 0, it == nil && old.Next <= captured.Log.LocalStart && captured.Remote.Covers(max(old.First, captured.Log.Start), old.Next):
		case slices.Contains(captured.kept, name):
		case it != nil && it.ID != nil && it.ID == s.local[captured.Path][name].ID && old.Size <= it.Size:
		case permits(old.Range), s.state.salvaged && follows(stored.Log, captured) && old.Next <= captured.Log.End: // see salvage
		case it == nil:
			return old.Range, nil
		case stored.Log.mayLackErasure() && old.hasStamp(it.stored.Stamp, it.Size) && follows(stored.Log, captured):
		default:
			if same, err := it.beginsWith(s.buffer(), old.File); err != nil {
				return manifest.Range{}, inFolder(it, err)
			} else if !same {
				return old.Range, nil
			}
		}
	}
	for _, old := range stored.Remote {
		r := manifest.Range{First: max(old.BaseOffset, captured.Log.Start), Next: old.Next}
		local := byName[layout.LogName(old.BaseOffset)] != nil || stored.Files[layout.LogName(old.BaseOffset)].Size > 0
		if lost := overlaps(captured.Missing, old.BaseOffset, old.Next); !local && (lost || !captured.Remote.Covers(r.First, r.Next) && !permits(r)) {
			return manifest.Range{First: old.BaseOffset, Next: old.Next}, nil
		}
	}
	return manifest.Range{}, nil
}

// firstDamage checks the batches that a writer finds at its start and is about to upload, if they replace stored
// ones or belong to the last segment. A restore would end the log at damage in that segment.
func (s *shipment) firstDamage(storedEnd, end int64, items []*item) (found *segment.CorruptionError, err error) {
	for _, it := range items {
		name, _ := layout.ParseFile(it.Name)
		if s.local[it.folder.Path] != nil || it.remaining() == 0 || (it.Sealed && name.Base >= storedEnd) {
			continue
		}
		if found, err = it.firstDamage(it.stored.Size, end); found != nil || err != nil {
			break
		}
	}
	return found, err
}

// firstDamage returns the first damage in a segment that ends after the position `from`, or nil. `end` is the log end offset.
func (it *item) firstDamage(from, end int64) (found *segment.CorruptionError, err error) {
	name, _ := layout.ParseFile(it.Name)
	if name.Kind != layout.Log || it.Size == 0 {
		return nil, nil
	}
	if err = it.open(); err == nil {
		err = tier.EachBatch(it.file, name.Base, end, it.Size, func(_ record.Batch, _ int64, damage *segment.CorruptionError) error {
			if damage != nil && found == nil && damage.Position+damage.Length > from {
				found = damage
			}
			return nil
		})
	}
	it.release()
	if err = cmp.Or(it.check(), it.failure(err)); err != nil {
		return nil, inFolder(it, err)
	}
	return found, nil
}

func follows(stored *Log, captured *FolderCapture) bool {
	_, ok := captured.Manifest.Follows(stored.Point())
	return ok
}

// replaces reports whether the captured log is a new one that may take the place of the stored log. A directory that
// makes only single backups cannot know when a store has learned of a deletion.
func replaces(stored *Log, captured *FolderCapture, fetchable bool) bool {
	return captured.Manifest.ID != stored.Manifest && (captured.Replaces || !fetchable && !captured.Manifest.Rebuilt)
}

// permission returns a function that reports whether the captured log has recorded a removal that lets it drop or
// change a stored segment. `fetchable` says that the log can take lost records back from this store.
func permission(stored *Log, captured *FolderCapture, fetchable bool) func(manifest.Range) bool {
	m, point := *captured.Manifest, stored.Point()
	// A manifest ignores the changes below its start. The capture has files there if they were offloaded or deleted
	// after it was taken.
	m.Start = min(m.Start, max(captured.Log.Start, captured.Log.LocalStart))
	lost := captured.Missing
	if fetchable {
		lost = slices.Concat(lost, m.Ranges(manifest.Lost))
	}
	replaces := replaces(stored, captured, fetchable)
	follows := follows(stored, captured)
	return func(r manifest.Range) bool {
		switch {
		case replaces:
			return true
		case overlaps(lost, max(r.First, m.Start), min(r.Next, m.TruncatedAt(point))):
			return false
		case r.Next <= captured.Log.Start && (follows || r.Next <= m.Start && point.End <= captured.Log.End):
			return true
		case !follows || min(r.Next, m.TruncatedAt(point)) > captured.Log.End:
			return false
		}
		_, changed := m.Explain(point, r)
		return changed
	}
}

func overlaps(ranges []manifest.Range, from, to int64) bool {
	return slices.ContainsFunc(ranges, func(r manifest.Range) bool { return max(r.First, from) < min(r.Next, to) })
}

// beginsWith reports whether the point keeps the bytes of the stored file f.
func (it *item) beginsWith(buf []byte, f File) (bool, error) {
	defer it.release()
	if n := len(f.Extents); n <= len(it.stored.Extents) && slices.Equal(f.Extents, it.stored.Extents[:n]) {
		return true, nil
	}
	var position int64
	for _, e := range f.Extents {
		if position+e.Size > it.Size {
			return false, it.check()
		}
		sum, err := it.checksum(buf, position, e.Size)
		if err != nil || sum != e.CRC && e.sha256 == "" {
			return false, errors.Join(err, it.check())
		}
		position += e.Size
	}
	return true, nil
}
