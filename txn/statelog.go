package txn

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/offsetslog"
)

// errUnusable marks a partition of the topic that could not be loaded. Skipping a damaged
// record could turn a commit into an abort, so its ids are refused instead.
var errUnusable = errors.New("cannot be loaded")

// stateLog is the topic __transaction_state. Its partitions are created on first use.
type stateLog struct {
	dir     *seglog.Dir
	count   int32
	topicID [16]byte
	broken  map[int32]error // fixed after load
	// kept has the partitions of the ids that were stored under another partition count. It is fixed after load.
	kept map[string]int32

	mu   sync.Mutex
	logs map[int32]*seglog.Log
}

// statePartitions lists the partitions of the topic that a directory has, in order.
func statePartitions(dir *seglog.Dir) (numbers []int32) {
	for _, p := range dir.Partitions() {
		if p.Topic == Topic {
			numbers = append(numbers, p.Partition)
		}
	}
	return numbers
}

// loadStateLog reads all partitions, and returns the last state of each id.
func loadStateLog(dir *seglog.Dir, cluster cluster, opts Options) (*stateLog, []Metadata) {
	s := &stateLog{dir: dir, count: opts.Partitions, topicID: opts.TopicID, broken: map[int32]error{}, kept: map[string]int32{}, logs: map[int32]*seglog.Log{}}
	numbers := statePartitions(dir)
	if len(numbers) > 0 {
		s.topicID = dir.Incarnation(Topic, numbers[len(numbers)-1]).TopicID
	}
	numbers = slices.Sorted(slices.Values(append(dir.LostPartitions(Topic), numbers...))) // the lost ones fail to load
	if len(numbers) > 0 {
		s.count = min(numbers[len(numbers)-1], maxPartitions) + 1
	}
	if topic := cluster.metadata.Topic(Topic); topic != nil && len(topic.Partitions) > 0 {
		s.count, s.topicID = int32(len(topic.Partitions)), topic.ID
	}
	for _, n := range cluster.missingState(numbers) {
		s.broken[n] = fmt.Errorf("%s-%d: %w", Topic, n, errElsewhere)
	}
	newest := map[string]Metadata{}
	for _, n := range numbers {
		loaded, err := s.load(n)
		if err != nil {
			s.broken[n] = fmt.Errorf("%s-%d %w: %w", Topic, n, errUnusable, err)
		}
		for id, m := range loaded {
			isHome := n == offsetslog.PartitionFor(id, s.count)
			if other, twice := newest[id]; twice && (other.Updated > m.Updated || other.Updated == m.Updated && !isHome) {
				continue
			}
			newest[id] = m
			if delete(s.kept, id); !isHome {
				s.kept[id] = n
			}
		}
	}
	for id := range s.kept {
		if s.broken[offsetslog.PartitionFor(id, s.count)] != nil { // that partition may have a newer state
			delete(s.kept, id)
			delete(newest, id)
		}
	}
	return s, slices.Collect(maps.Values(newest))
}

func (s *stateLog) load(n int32) (map[string]Metadata, error) {
	log, err := s.dir.Hooks().Partition(Topic, n)
	if err != nil {
		return nil, err
	}
	ids := map[string]Metadata{}
	if err := replay(context.Background(), log, log.Offsets().Start, ids); err != nil {
		return nil, err
	}
	for id := range ids {
		if other := offsetslog.PartitionFor(id, s.count); other != n && !s.dir.Hooks().HasAllOf(Topic) {
			err := fmt.Errorf("the id %q is in partition %d but belongs in %d of %d: partitions of the topic are missing", id, n, other, s.count)
			s.broken[other] = fmt.Errorf("%s-%d %w: %w", Topic, other, errUnusable, err)
			return nil, err
		}
	}
	s.logs[n] = log
	return ids, nil
}

// replay applies the records of a log to ids.
func replay(ctx context.Context, log *seglog.Log, from int64, ids map[string]Metadata) error {
	for r, err := range log.Records(ctx, from, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		if fault.IsMissed(err) {
			clear(ids)
			return replay(ctx, log, from, ids)
		} else if err != nil {
			return err
		}
		id, known, err := parseKey(r.Key)
		m := Metadata{State: Dead}
		if err == nil && known && r.Value != nil {
			m, err = parseValue(id, r.Value)
		}
		switch {
		case err != nil:
			return fmt.Errorf("offset %d: %w", r.Offset, err)
		case !known:
		case m.State == Dead:
			delete(ids, id)
		default:
			ids[id] = m
		}
	}
	return nil
}

// partitionFor hashes a transactional id as Kafka hashes a group, unless the id is stored elsewhere.
func (s *stateLog) partitionFor(id string) int32 {
	if n, ok := s.kept[id]; ok {
		return n
	}
	return offsetslog.PartitionFor(id, s.count)
}

// logFor returns the log of an id, and creates it if necessary.
func (s *stateLog) logFor(id string) (*seglog.Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// The last partition comes first, because it tells the next Open how many there are.
	n := s.partitionFor(id)
	for _, n := range [...]int32{s.count - 1, n} {
		if s.logs[n] != nil || s.broken[n] != nil {
			continue
		}
		log, err := s.dir.Hooks().CreatePartition(Topic, n, &seglog.CreateOptions{TopicID: s.topicID})
		if errors.Is(err, seglog.ErrPartitionExists) { // an earlier try failed halfway
			log, err = s.dir.Hooks().Partition(Topic, n)
		}
		if err != nil {
			return nil, err
		}
		s.logs[n] = log
	}
	return s.logs[n], s.broken[n]
}

// ends returns the end of each log.
func (s *stateLog) ends() positions {
	s.mu.Lock()
	defer s.mu.Unlock()
	ends := positions{}
	for _, log := range s.logs {
		ends[log] = log.Offsets().End
	}
	return ends
}
