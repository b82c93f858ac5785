package storefs

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/remote"
)

// segmentKey matches the key of an object of Aiven's plugin. A key prefix that does not end with a slash
// cannot be told from the topic's name, and counts as part of that name.
var segmentKey = regexp.MustCompile(`^(.*/)?([\w.-]+)-([\w-]{22})/(0|[1-9]\d{0,9})/(\d{20})-[\w-]{22}(\.log|\.indexes|\.rsm-manifest)$`)

// idLength is the length of a topic id.
const idLength = 22

// noObject is the size of an object that does not exist.
const noObject = -1

// objects has the sizes of the three objects of a segment.
type objects struct {
	key                    string // without a suffix
	base                   int64
	log, indexes, manifest int64
}

// listing holds the segments of a cluster's store, by topic, topic id and partition.
type listing struct {
	topics map[string]map[string]map[int32][]objects
	old    bool   // the store holds a backup of seglog 0.2
	deeper string // a longer prefix under which there are segments, or ""
}

// add notes an object, unless it belongs to a partition other than `only`; see View.list. Objects must
// be added in the order of their keys.
func (l *listing) add(o remote.Object, only int32) {
	m := segmentKey.FindStringSubmatch(o.Key)
	l.old = l.old || o.Key == layout.BackupManifestName
	if m == nil {
		return
	}
	topic, id := m[2], m[3]
	partition, badPartition := strconv.ParseInt(m[4], 10, 32)
	base, badBase := strconv.ParseInt(m[5], 10, 64)
	if m[1] != "" {
		l.deeper = m[1]
	}
	if m[1] != "" || badPartition != nil || badBase != nil || layout.CheckTopic(topic) != nil {
		return
	}
	if l.topics[topic] == nil {
		l.topics[topic] = map[string]map[int32][]objects{}
	}
	if l.topics[topic][id] == nil {
		l.topics[topic][id] = map[int32][]objects{}
	}
	if only >= 0 && int32(partition) != only {
		return
	}
	all, stem := l.topics[topic][id][int32(partition)], strings.TrimSuffix(o.Key, m[6])
	if len(all) == 0 || all[len(all)-1].key != stem {
		all = append(all, objects{stem, base, noObject, noObject, noObject})
		l.topics[topic][id][int32(partition)] = all
	}
	switch last := &all[len(all)-1]; m[6] {
	case tier.LogSuffix:
		last.log = o.Size
	case tier.IndexesSuffix:
		last.indexes = o.Size
	default:
		last.manifest = o.Size
	}
}

// list lists the objects whose keys begin with `start`. It keeps the segments of one partition number,
// or of all partitions if the argument `partition` is negative. Between two pages it skips the keys that
// it would not keep.
func (v *View) list(start string, partition int32) (*listing, error) {
	l := &listing{topics: map[string]map[string]map[int32][]objects{}}
	for after, more := start, true; more; {
		page, another, err := v.reader.List(v.ctx, "", after)
		if err != nil {
			return nil, err
		}
		for _, o := range page {
			if after = o.Key; !strings.HasPrefix(o.Key, start) {
				return l, nil
			}
			l.add(o, partition)
		}
		if dir, _, ok := strings.Cut(after, "/"); ok {
			// "0" is the character after the slash, so DIR0 sorts after all keys in DIR/.
			switch own := fmt.Sprintf("%s/%d/", dir, partition); {
			case !withTopicID.MatchString(dir), start != "" && len(dir) != len(start)+idLength:
				after = dir + "0"
			case partition < 0 || strings.HasPrefix(after, own):
			case after < own:
				after = own
			default:
				after = dir + "0"
			}
		}
		more = another
	}
	return l, nil
}
