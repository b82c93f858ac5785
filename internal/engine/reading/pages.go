package reading

import (
	"sync/atomic"

	"github.com/seglog/seglog/segment"
)

// The start of an iteration is a look-up, so it reads through the mapping, and its pages stay resident. But many programs
// scan a log page by page, with one iteration for each. This file recognizes an iteration that begins where a recent one
// has ended. That one uses pread, like the rest of a scan.

// pageEnds has a hash of the offset at which each recent iteration of a log has ended.
type pageEnds [1 << pageEndBits]atomic.Uint32

const pageEndBits = 7

func (l *Reader) pageEnd(offset int64) (slot *atomic.Uint32, hash uint32) {
	h := uint64(offset+1) * 0x9e3779b97f4a7c15
	return &l.pageEnds[h>>(64-pageEndBits)], uint32(h >> 20)
}

// notePageEnd records the offset from which another iteration may continue, in either direction.
func (l *Reader) notePageEnd(offset int64) {
	slot, hash := l.pageEnd(offset)
	slot.Store(hash)
}

// continuesPage reports whether a recent iteration has ended at offset.
func (l *Reader) continuesPage(offset int64) bool {
	slot, hash := l.pageEnd(offset)
	return slot.Load() == hash
}

// segmentSeek returns the search for the walk's next batch. Only the first one may be a look-up.
func (w *walk) segmentSeek() segmentSeek {
	if !w.lookUp {
		return (*segment.Segment).SeekBelow
	}
	w.lookUp = false
	return (*segment.Segment).SeekPage
}
