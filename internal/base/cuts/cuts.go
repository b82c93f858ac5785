// Package cuts tells a reader the lowest offset to which a log was truncated since the reader last looked.
package cuts

import (
	"math"
	"sort"
)

// Cut is a truncation. Number says when it happened, in any order that the owner of the List chooses.
type Cut struct{ Number, Offset int64 }

// List has the truncations of a log that no later one has undercut, so the offsets increase along the list. It is
// exact for any number of truncations, and never longer than the log has offsets, apart from a few.
type List []Cut

// unmerged is the length up to which a List keeps the truncations below the log start offset apart.
const unmerged = 64

// Add appends the latest truncation, in place. A long list merges the truncations at or below the log start offset
// `start`, because each of them has replaced all records that the log has now.
func (l *List) Add(c Cut, start int64) {
	all := *l
	for len(all) > 0 && all[len(all)-1].Offset >= c.Offset {
		all = all[:len(all)-1]
	}
	all = append(all, c)
	for len(all) > unmerged && all[1].Offset <= start {
		all[1].Offset = all[0].Offset
		all = all[1:]
	}
	*l = all
}

// Since returns the lowest offset of the truncations with a higher number, or math.MaxInt64.
func (l List) Since(number int64) int64 {
	i := sort.Search(len(l), func(i int) bool { return l[i].Number > number })
	if i == len(l) {
		return math.MaxInt64
	}
	return l[i].Offset
}

// Last returns the latest truncation, or the zero Cut.
func (l List) Last() Cut {
	if len(l) == 0 {
		return Cut{}
	}
	return l[len(l)-1]
}
