package deletions

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Ends has the log end offset of each partition of __consumer_offsets. One that is left out
// did not exist.
type Ends map[int32]int64

// Moment is when a partition was deleted. It does not change.
type Moment struct {
	Time int64 // milliseconds since the epoch, at least 1
	ends Ends  // nil if the file has only the time
}

// Follows reports whether m came after the commit that is stored at an offset of a partition
// of __consumer_offsets. The clock may have stepped between the two, so the commit's
// timestamp counts only if the ends are unknown. A nil Moment follows nothing.
func (m *Moment) Follows(partition int32, offset, timestamp int64) bool {
	switch {
	case m == nil:
		return false
	case m.ends == nil:
		return timestamp <= m.Time
	}
	return offset < m.ends[partition]
}

// sameEnds stands for the ends of the line before.
const sameEnds = "same"

// String returns "9:120,49:0", or "" for nil.
func (e Ends) String() string {
	var pairs []string
	for _, n := range slices.Sorted(maps.Keys(e)) {
		pairs = append(pairs, fmt.Sprintf("%d:%d", n, e[n]))
	}
	return strings.Join(pairs, ",")
}

// parseEnds returns nil for text that String has not written.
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
