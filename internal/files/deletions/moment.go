package deletions

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Ends maps each partition of __consumer_offsets to its log end offset. A partition that is not in
// the map did not exist.
type Ends map[int32]int64

// Moment identifies when a partition was deleted. It is immutable.
type Moment struct {
	Time int64 // milliseconds since the epoch, at least 1
	ends Ends  // nil if the file has only the time
}

// Follows reports whether the deletion m happened after the offset commit that is stored at the given
// partition and offset of __consumer_offsets. It compares timestamps only if the log end offsets are
// unknown, because the clock may have been adjusted between the commit and the deletion. It returns
// false if m is nil.
func (m *Moment) Follows(partition int32, offset, timestamp int64) bool {
	switch {
	case m == nil:
		return false
	case m.ends == nil:
		return timestamp <= m.Time
	}
	return offset < m.ends[partition]
}

// sameEnds is written in place of a line's Ends if they equal the Ends of the previous line.
const sameEnds = "same"

// String formats e as partition:offset pairs, such as "9:120,49:0". It returns "" for nil.
func (e Ends) String() string {
	var pairs []string
	for _, n := range slices.Sorted(maps.Keys(e)) {
		pairs = append(pairs, fmt.Sprintf("%d:%d", n, e[n]))
	}
	return strings.Join(pairs, ",")
}

// parseEnds is the inverse of Ends.String. It returns nil for malformed text.
func parseEnds(text string) Ends {
	ends := Ends{}
	for pair := range strings.SplitSeq(text, ",") {
		var n int32
		var end int64
		if _, err := fmt.Sscanf(pair, "%d:%d", &n, &end); err != nil {
			return nil
		}
		ends[n] = end
	}
	return ends
}
