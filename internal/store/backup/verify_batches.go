package backup

import (
	"context"
	"errors"
	"fmt"
	"path"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// The checksum of an extent shows only that the store has the bytes that were shipped. Those bytes may have
// been damaged before they were shipped. So Verify also checks the batches of each segment. If several points
// have different versions of a segment, Verify checks the last version.

// storedSegment is a segment whose offsets are in [base, upper).
type storedSegment struct {
	File
	dir         string
	base, upper int64
}

// addSegments queues segments of the folder f for checkSegments. It considers the segments in f.Files and in
// f.Remote, and queues each one for which the function `wanted` returns true.
func (v *verifying) addSegments(dir string, f *Folder, wanted func(base int64, tiered bool) bool) {
	if f == nil || f.Log == nil {
		return
	}
	bases := f.bases()
	for i, base := range bases {
		upper := f.Log.End
		if i+1 < len(bases) {
			upper = bases[i+1]
		}
		if wanted(base, false) {
			v.addSegment(storedSegment{f.Files[layout.LogName(base)], dir, base, upper})
		}
	}
	for _, r := range f.Remote {
		if wanted(r.BaseOffset, true) {
			v.addSegment(storedSegment{TieredFile(r), dir, r.BaseOffset, r.Next})
		}
	}
}

func (v *verifying) addSegment(s storedSegment) {
	if s.Size == 0 {
		return
	}
	if key := s.Extents[0].Object; tier.IsLogKey(key) && s.Extents[0].Of == s.Size {
		if v.queued[key] { // the same object can occur both as a file and as a tiered segment
			return
		}
		v.queued[key] = true
	}
	v.segments = append(v.segments, s)
}

// addRemoved queues the segments that an entry removes from the state s.
func (v *verifying) addRemoved(s *State, e *entry) {
	for _, c := range e.Changes {
		if !c.Deleted && len(c.Removed)+len(c.Untiered) == 0 {
			continue
		}
		files, tiered := map[string]bool{}, map[int64]bool{}
		for _, name := range c.Removed {
			files[name] = true
		}
		for _, base := range c.Untiered {
			tiered[base] = true
		}
		v.addSegments(c.Path, s.Folders[c.Path], func(base int64, isTiered bool) bool {
			return c.Deleted || isTiered && tiered[base] || !isTiered && files[layout.LogName(base)]
		})
	}
}

// checkSegments checks the batches of the queued segments. The result `sound` has the extents of the
// undamaged segments, which need not be read again. The result `damaged` has an error for each segment with a
// damaged batch. checkSegments skips a segment whose stored bytes are lost or damaged, because flush reports
// that damage when it checks the extents.
func (v *verifying) checkSegments(ctx context.Context) (sound map[Extent]bool, damaged []error, err error) {
	segments := v.segments
	v.segments, sound = nil, map[Extent]bool{}
	err = waiting.InParallel(ctx, parallelTransfers, len(segments), func(ctx context.Context, i int) error {
		s := segments[i]
		file := Reader{v.client}.Open(ctx, layout.LogName(s.base), s.File)
		err := tier.EachBatch(file, s.base, s.upper, s.Size, func(_ record.Batch, _ int64, damage *segment.CorruptionError) error {
			if damage != nil {
				return damage
			}
			return nil
		})
		v.mu.Lock()
		defer v.mu.Unlock()
		var damage *segment.CorruptionError
		switch {
		case err == nil:
			for _, e := range s.Extents {
				sound[e] = true
			}
		case errors.As(err, &damage):
			cause := fmt.Errorf("it holds a batch that was damaged before it was shipped: %s", path.Join(s.dir, damage.Error()))
			damaged = append(damaged, &DamageError{s.objectAt(damage.Position), cause})
		case !isDamage(err):
			return err
		}
		return nil
	})
	return sound, damaged, err
}

// objectAt returns the key of the object that holds a position of the file.
func (f File) objectAt(position int64) (key string) {
	for _, e := range f.Extents {
		if key, position = e.Object, position-e.Size; position < 0 {
			break
		}
	}
	return key
}
