package reading

import (
	"iter"
	"slices"

	"github.com/seglog/seglog/internal/base/cuts"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
)

// View is the state of a log that appends do not change. A published View is immutable, so its fields are always
// consistent with each other.
type View struct {
	Set        *segmentset.Set
	Start      int64              // log start offset
	Remote     *tier.List         // the segments that have a remote copy
	Local      int64              // if above Start: the records below it are read from remote segments
	Swaps      int64              // counts segment replacements by compaction or packing
	Generation int64              // counts truncations
	Point      manifest.Point     // the last change of the manifest that the segments reflect
	Undecided  []replay.Undecided // only in a read-only log that has lost or damaged batches
	// Expired is checkpoint.State.Expired, and Harmless the offset below which a reader that begins now needs no tombstone.
	Expired, Harmless int64
	// Missed is the error of a reader that needs a record below Expired.
	Missed error
	// PastEnd means that the active segment of a read-only log has offsets past the end that its writer recorded at
	// its close. Readers then check that segment against the log end, as they check a sealed one against the next.
	PastEnd bool

	cuts cuts.List // the lowest offset that each generation truncated
}

// LocalStart returns the lowest offset that is read from local segments.
func (v *View) LocalStart() int64 { return max(v.Start, v.Local) }

// Offloads reports whether some records of the log are only in remote segments.
func (v *View) Offloads() bool { return v.Start < v.Local }

// OffloadsIn reports whether that would be so if the log had the given list.
func (v *View) OffloadsIn(list *tier.List) bool {
	return list != nil && max(v.Start, list.Start) < v.Local
}

// IsOffloaded reports whether offset is in the log, and is read from a remote segment.
func (v *View) IsOffloaded(offset int64) bool { return offset < v.Local && offset >= v.Start }

// Offloaded yields the offloaded segments from an offset on.
func (v *View) Offloaded(from int64) iter.Seq[*tier.Segment] {
	return v.Remote.Between(max(from, v.Start), v.Local)
}

// Truncate begins a new generation, and records that all offsets >= lowest were removed.
func (v *View) Truncate(lowest int64) {
	v.Generation++
	v.cuts = slices.Clone(v.cuts) // a published list never changes
	v.cuts.Add(cuts.Cut{Number: v.Generation, Offset: lowest}, v.Start)
}

// TruncatedSince returns the lowest offset that was truncated after the given generation, or math.MaxInt64.
func (v *View) TruncatedSince(generation int64) int64 { return v.cuts.Since(generation) }
