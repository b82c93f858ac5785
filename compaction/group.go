package compaction

import (
	"math"

	"github.com/seglog/seglog/segment"
)

// source is a segment that is to be cleaned.
type source struct {
	seg              *segment.Segment
	base             int64
	next             int64 // base offset of the next segment
	size             int64 // size of the log file, in bytes
	index, timeIndex int64 // sizes of the two indexes, in bytes
}

// group splits sources into runs of adjacent segments that together fit the size limits of a single
// segment. Each run is cleaned into one segment, so that segments do not keep getting smaller. A
// segment that exceeds a limit by itself forms its own group. Kafka: groupSegmentsBySize.
func group(sources []source, maxBytes, maxIndexBytes int64) [][]source {
	var groups [][]source
	for len(sources) > 0 {
		sum := sources[0]
		n := 1
		for ; n < len(sources); n++ {
			s := sources[n]
			sum.size += s.size
			sum.index += s.index
			sum.timeIndex += s.timeIndex
			// The last offset is unknown without a read, so use next-1. Empty segments are exempt:
			// otherwise one empty segment would remain for every 2^31 offsets.
			far := s.size > 0 && s.next-1-sum.base > math.MaxInt32
			if far || sum.size > maxBytes || sum.index > maxIndexBytes || sum.timeIndex > maxIndexBytes {
				break
			}
		}
		groups = append(groups, sources[:n:n])
		sources = sources[n:]
	}
	return groups
}
