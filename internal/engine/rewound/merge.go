package rewound

import (
	"maps"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/vfs"
)

// This file bounds the number of rewinds that wait for a coordinator which does not run.

// keptForBrokers is how many similar rewinds stay apart in a Kafka broker's directory. A broker may have run between
// two of them, and the earlier one must spare the offsets that were committed then.
const keptForBrokers = 4

// Merge joins similar rewinds, and returns those that are left. It is no error if the disk is too full for that.
func (l Ledger) Merge() ([]Rewind, error) {
	all, err := l.change(l.merged)
	if vfs.IsNoSpace(err) {
		return l.Pending()
	}
	return all, err
}

func (l Ledger) merged(all []Rewind) []Rewind {
	if len(all) < 2 || (l.Exclusive && l.InUse == nil) {
		return all
	}
	limit := 1
	if brokermeta.HadBroker(l.FS, l.Dir) {
		limit = keptForBrokers
	}
	return merge(all, limit, func(r Rewind) bool { return r.Opened && (l.InUse == nil || !l.InUse(r)) })
}

// merge leaves at most `limit` of the eligible rewinds that have the same log, cause and parties. It joins those that
// are closest in time.
func merge(all []Rewind, limit int, eligible func(Rewind) bool) (left []Rewind) {
	type class struct {
		log, done string
		truncated bool
	}
	perLog := map[string]int{}
	for _, r := range all {
		perLog[r.Log]++
	}
	similar := map[class][]int{} // indexes of all
	joined := make([]bool, len(all))
	for i, r := range all {
		if perLog[r.Log] <= limit || !eligible(r) {
			continue
		}
		c := class{r.Log, strings.Join(slices.Sorted(slices.Values(r.Done)), " "), r.Truncated}
		kept := append(similar[c], i)
		if len(kept) > limit {
			pause := func(n int) int64 { return all[kept[n+1]].Time - all[kept[n]].Time }
			closest := 0
			for n := range limit {
				if pause(n) < pause(closest) {
					closest = n
				}
			}
			all[kept[closest+1]].include(all[kept[closest]])
			joined[kept[closest]] = true
			kept = slices.Delete(kept, closest, closest+1)
		}
		similar[c] = kept
	}
	for i, r := range all {
		if !joined[i] {
			left = append(left, r)
		}
	}
	return left
}

// include gives r the effect of an earlier rewind too.
func (r *Rewind) include(earlier Rewind) {
	r.End, r.Truncation = min(r.End, earlier.End), min(r.Truncation, earlier.Truncation)
	joined := Producers{}
	maps.Copy(joined, r.Producers)
	for id, m := range earlier.Producers {
		joined.add(id, m)
	}
	if len(joined) > 0 {
		r.Producers = joined
	}
	if r.Time != 0 { // a rewind without a time spares nothing
		r.Time = max(r.Time, earlier.Time)
	}
}
