package cat

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// splitKeys are the keys of a topic that have records in several partitions. Nothing tells which of those records is
// the latest: producers choose the timestamps.
type splitKeys struct {
	partitions map[string][]int32 // nil for a key that has been reported
	topic      string
	reported   int64
}

func findSplitKeys(logs []*latest) *splitKeys {
	split := &splitKeys{partitions: map[string][]int32{}}
	if len(logs) < 2 {
		return split
	}
	firstIn := map[string]int32{}
	for _, l := range logs {
		for key := range l.offsets {
			switch first, seen := firstIn[key]; {
			case !seen:
				firstIn[key] = l.Partition
			case first != l.Partition: // two copies of one partition may have been named
				split.partitions[key] = append(split.partitions[key], first, l.Partition)
			}
		}
	}
	return split
}

// report returns whether a key is in several partitions, and names it the first time. It is called for the records that
// would be printed, so a key that is deleted everywhere, or that no search wants, raises no alarm.
func (k *splitKeys) report(s *source, key []byte) bool {
	partitions, is := k.partitions[string(key)]
	if partitions == nil {
		return is
	}
	slices.Sort(partitions)
	var numbers []string
	for _, n := range slices.Compact(partitions) {
		numbers = append(numbers, strconv.Itoa(int(n)))
	}
	s.app.Notef("%s: the key %q has no latest value: it is in the partitions %s", s.Topic, key, strings.Join(numbers, ", "))
	k.partitions[string(key)], k.topic = nil, s.Topic
	k.reported++
	return true
}

// explain gives the cause once, and makes the exit status 3.
func (k *splitKeys) explain(c *catter) {
	if k.reported == 0 {
		return
	}
	c.damage = fmt.Errorf("%s: %s left out; a key gets into several partitions if partitions are added, or if producers use different partitioners; "+
		"cat --last --key KEY shows its last record in each", k.topic, app.Plural(k.reported, "key is", "keys are"))
	c.app.Notef("%v", c.damage)
}
