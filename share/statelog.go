package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/offsetslog"
)

// stateLog is the topic __share_group_state. Its partitions are created on first use.
type stateLog struct {
	dir     *seglog.Dir
	count   int32
	topicID [16]byte
	// broken maps each unusable partition to its error. Such a partition failed to load, or is on another
	// broker or disk. The map does not change after loadStateLog.
	broken map[int32]error
	// kept has the partitions of the states that were stored under another partition count. It is fixed after loading.
	kept map[key]int32
	// clustered means that the directory belongs to one of several brokers or disks.
	clustered bool

	mu   sync.Mutex
	logs map[int32]*seglog.Log
}

// stored is the part of a share-partition that the state topic stores.
type stored struct {
	epochs
	window
	updates    int   // since the last snapshot
	loadedTime int64 // the timestamp of the last record that was loaded
}

// loaded is the result of replaying logs of the state topic.
type loaded struct {
	states map[key]*stored
	// problems lists the errors from loading the state topic. They include the reasons for the first few
	// snapshots and updates that were skipped. A skipped change is lost, so a group may receive records that it
	// has already finished.
	problems []error
}

func (l *loaded) replay(ctx context.Context, log *seglog.Log, n int32) error {
	for r, err := range log.Records(ctx, log.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadLogEnd, SkipDamaged: true}) {
		if err == nil {
			if err = l.apply(r.Key, r.Value, r.Timestamp); err != nil {
				err = fmt.Errorf("offset %d: %w", r.Offset, err)
			}
		} else if fault.IsMissed(err) {
			*l = loaded{states: map[key]*stored{}}
			return l.replay(ctx, log, n)
		} else if !errors.Is(err, seglog.ErrCorrupt) {
			return err
		}
		if err != nil && len(l.problems) < 20 {
			l.problems = append(l.problems, fmt.Errorf("%s-%d: %w", Topic, n, err))
		}
	}
	return nil
}

// apply applies one record of the state topic, as Kafka's ShareCoordinatorShard.replay does. A pruned log can
// begin with updates, so an update may have no snapshot before it.
func (l *loaded) apply(rawKey, rawValue []byte, timestamp int64) error {
	k, kind, err := parseKey(rawKey)
	if err != nil || kind != snapshotKey && kind != updateKey {
		return err
	}
	if rawValue == nil {
		delete(l.states, k)
		return nil
	}
	v, err := parseValue(rawValue, kind)
	if err != nil {
		return err
	}
	s := l.states[k]
	if s == nil || kind == snapshotKey {
		s = &stored{epochs: v.epochs, window: window{start: noStart}}
		l.states[k] = s
	}
	if kind == updateKey {
		s.leader, s.updates = max(s.leader, v.leader), s.updates+1
	}
	s.loadedTime = timestamp
	s.apply(v.start, v.batches)
	return nil
}

// loadStateLog reads all partitions of the state topic. If a partition fails to load, only the states in that
// partition are unavailable.
func loadStateLog(dir *seglog.Dir, opts Options) (*stateLog, loaded) {
	s := &stateLog{dir: dir, count: opts.Partitions, topicID: opts.TopicID, broken: map[int32]error{}, kept: map[key]int32{}, logs: map[int32]*seglog.Log{}}
	var numbers []int32
	for _, p := range dir.Partitions() {
		if p.Topic == Topic && p.Partition < maxPartitions {
			numbers, s.count, s.topicID = append(numbers, p.Partition), p.Partition+1, dir.Incarnation(Topic, p.Partition).TopicID
		}
	}
	if lost := dir.LostPartitions(Topic); len(lost) > 0 {
		numbers = append(lost, numbers...) // the lost ones fail to load
		s.count = min(slices.Max(numbers), maxPartitions-1) + 1
	}
	metadata, _ := brokermeta.Read(dir.TopicOptions(Topic).FS, cmp.Or(dir.Options().MetadataDir, dir.Path())) // a nil result has no topics
	if topic := metadata.Topic(Topic); topic != nil && len(topic.Partitions) > 0 {
		s.count, s.topicID = int32(len(topic.Partitions)), topic.ID
		for n := range s.count {
			// When the topic is created, a Kafka broker creates all partitions that are assigned to that
			// broker. A partition that is missing here must therefore be on another broker or disk.
			if !slices.Contains(numbers, n) {
				s.broken[n] = errors.New("the partition is on another broker or disk")
			}
		}
	}
	s.clustered = len(s.broken) > 0 || metadata != nil && len(metadata.Nodes) > 1
	all := loaded{states: map[key]*stored{}}
	for _, n := range numbers {
		if err := s.load(n, &all); err != nil {
			s.broken[n] = err
			all.problems = append(all.problems, s.check(n))
		}
	}
	for k := range all.states {
		if s.broken[k.home(s.count)] != nil {
			delete(all.states, k)
			delete(s.kept, k)
		}
	}
	return s, all
}

func (s *stateLog) load(n int32, all *loaded) error {
	log, err := s.dir.Hooks().Partition(Topic, n)
	if err != nil {
		return err
	}
	one := loaded{states: map[key]*stored{}}
	if err := one.replay(context.Background(), log, n); err != nil {
		return err
	}
	for k := range one.states {
		if other := k.home(s.count); other != n && !s.dir.Hooks().HasAllOf(Topic) {
			s.broken[other] = fmt.Errorf("a state of group %q is in partition %d but belongs in %d of %d: partitions of the topic are missing", k.group, n, other, s.count)
			return s.broken[other]
		}
	}
	if err := log.SyncLocal(log.Offsets().End); err != nil { // a killed process may have left unsynced states
		return err
	}
	for k, state := range one.states {
		isHome := n == k.home(s.count)
		if other := all.states[k]; other != nil && (other.loadedTime > state.loadedTime || other.loadedTime == state.loadedTime && !isHome) {
			continue
		}
		all.states[k] = state
		if delete(s.kept, k); !isHome {
			s.kept[k] = n
		}
	}
	all.problems, s.logs[n] = append(all.problems, one.problems...), log
	return nil
}

// partitionFor returns the partition that has the state of a key, or would get it.
func (s *stateLog) partitionFor(k key) int32 {
	if n, ok := s.kept[k]; ok {
		return n
	}
	return k.home(s.count)
}

// check returns an error if a partition of the topic is broken.
func (s *stateLog) check(n int32) error {
	if err := s.broken[n]; err != nil {
		return fmt.Errorf("%w: %s-%d: %v", offsetslog.ErrNotCoordinator, Topic, n, err)
	}
	return nil
}

// configure stores Kafka's settings for the state topic, if they are not yet in effect. These settings turn off
// retention and compaction, because both would remove records that the states need.
func (s *stateLog) configure() error {
	keepsAll := func() bool {
		o := s.dir.TopicOptions(Topic)
		expires := o.RetentionTime >= 0 && o.RetentionTime != seglog.KeepForever
		return o.CleanupPolicy == seglog.CleanupNone || (!o.CleanupPolicy.Compacts() && !expires && o.RetentionBytes <= 0)
	}
	if keepsAll() && len(s.dir.TopicSettings(Topic)) > 0 {
		return nil
	}
	err := s.dir.StoreTopicSettings(Topic, brokermeta.InternalTopics()[Topic])
	// ErrOption means that the program has set the topic's options itself. That is acceptable if those
	// options keep all records.
	if keepsAll() && (err == nil || errors.Is(err, seglog.ErrOption)) {
		return nil
	}
	return errors.Join(err, &seglog.OptionError{Field: "CleanupPolicy of " + Topic, Value: s.dir.TopicOptions(Topic).CleanupPolicy.String(), Want: "delete, without a retention"})
}

// logsFor returns the log of each key, and creates the logs that are missing.
func (s *stateLog) logsFor(keys []key) ([]*seglog.Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var missing []int32
	for _, k := range keys {
		n := s.partitionFor(k)
		if err := s.check(n); err != nil {
			return nil, err
		}
		if s.logs[n] == nil && !slices.Contains(missing, n) {
			missing = append(missing, n)
		}
	}
	if len(missing) > 0 {
		if err := s.create(missing); err != nil {
			return nil, err
		}
	}
	logs := make([]*seglog.Log, len(keys))
	for i, k := range keys {
		logs[i] = s.logs[s.partitionFor(k)]
	}
	return logs, nil
}

// create creates and opens the given partitions of the state topic. It always creates the topic's last
// partition first, because the next Open derives the partition count from the highest partition number.
func (s *stateLog) create(numbers []int32) error {
	if err := s.configure(); err != nil {
		return err
	}
	for _, some := range [][]int32{{s.count - 1}, slices.Clone(numbers)} {
		some = slices.DeleteFunc(some, func(n int32) bool { return s.broken[n] != nil || s.dir.Incarnation(Topic, n).Serial != 0 })
		if len(some) == 0 {
			continue
		}
		if err := s.dir.CreatePartitions(Topic, some, &seglog.CreateOptions{TopicID: s.topicID}); err != nil {
			return err
		}
	}
	for _, n := range numbers {
		log, err := s.dir.Hooks().Partition(Topic, n)
		if err != nil {
			return err
		}
		s.logs[n] = log
	}
	return nil
}

func (s *stateLog) all() (logs []*seglog.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, log := range s.logs {
		logs = append(logs, log)
	}
	return logs
}
