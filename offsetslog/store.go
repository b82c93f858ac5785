package offsetslog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/offsetslog/internal/rewinds"
)

// Topic is the name of the topic that stores offsets and group metadata.
const Topic = "__consumer_offsets"

// Options are the settings of a Store. The zero value is useful. Most fields correspond to a broker
// setting, and a field left at zero generally gets Kafka's default for that setting.
type Options struct {
	// Partitions is offsets.topic.num.partitions: the partition count of a new topic. 0 means 50. An existing
	// topic keeps its count. Only a Kafka broker's directory may lack some partitions: there Open fails if
	// the count contradicts this value, or if it is 0 and the count cannot be inferred.
	Partitions int32
	// Elsewhere means that any partition of the topic that is missing from the Dir exists in another
	// log directory or on another broker. (By default, a missing partition is assumed not to have been
	// created yet.) The Store does not create such partitions, and requests for their groups fail with
	// ErrNotCoordinator. Elsewhere requires Options.Partitions to be set.
	Elsewhere bool
	// MembersGone makes OpenReadOnly ignore the stored members, so that groups appear empty. Set it if
	// you know that the broker has stopped. In a writable Store, use RemoveMembers.
	MembersGone bool
	// TopicID is the topic id for newly created partitions. A broker in KRaft mode requires one.
	TopicID [16]byte
	// Sync determines whether a commit is on disk when the call returns. The zero value is
	// seglog.SyncAlways. With seglog.SyncNever, a power loss may lose the latest commits, and
	// consumers then reread the records that those commits covered.
	Sync seglog.SyncPolicy

	// MaxMetadata is offset.metadata.max.bytes, in UTF-16 code units as in Kafka. 0
	// means 4096, and NoMetadata allows only empty metadata.
	MaxMetadata int
	// Retention is offsets.retention.minutes: how long offsets are kept after the group becomes empty.
	// If the group never had members, the time counts from the commit. Default: no limit, as with a
	// negative value.
	Retention time.Duration
	// ExpireWithRecords gives Retention the default of "logtool serve", which keeps an offset at least as long as
	// the records of its topic. That is the largest of 7 days, the RetentionTime of DirOptions.Log, the RetentionTime
	// of the offset's topic, and the Retention that the directory remembers. If DirOptions.Log or the topic keeps
	// records forever, through RetentionTime or CleanupPolicy, the offset never expires.
	ExpireWithRecords bool
	// RetentionCheckInterval is offsets.retention.check.interval.ms: the time between two background
	// rounds of Expire. 0 means 10 minutes. A negative value disables the background rounds, so the
	// caller must call Expire.
	RetentionCheckInterval time.Duration

	// MinSessionTimeout and MaxSessionTimeout are group.min.session.timeout.ms and
	// group.max.session.timeout.ms. The defaults are 6 seconds and 30 minutes.
	MinSessionTimeout, MaxSessionTimeout time.Duration
	// InitialRebalanceDelay is group.initial.rebalance.delay.ms: how long an empty group waits for
	// more members after the first member joins. 0 means 3 seconds. A negative value disables the
	// delay.
	InitialRebalanceDelay time.Duration
	// MaxGroupSize is group.max.size. 0 means 2147483647.
	MaxGroupSize int
	// MaxGroups limits the number of groups in the loaded partitions. At the limit, a join or commit
	// that would add a group is rejected. The limit is not exact, because several concurrent requests
	// can pass the check and each add a group. Default: no limit.
	MaxGroups int

	// Topics lets the Store coordinate groups of KIP-848: see ConsumerHeartbeat. If Topics is nil, the
	// Store does not modify such a group while the group has members.
	Topics Topics
	// ConsumerSessionTimeout is group.consumer.session.timeout.ms. Default: 45 seconds.
	ConsumerSessionTimeout time.Duration
	// ConsumerHeartbeatInterval is group.consumer.heartbeat.interval.ms. Default: 5 seconds,
	// or a third of ConsumerSessionTimeout if that is less.
	ConsumerHeartbeatInterval time.Duration
	// GroupTimes, if not nil, returns the times that replace these two for one group. It is called at
	// each heartbeat, from several goroutines at a time, and must not call the Store.
	GroupTimes func(group string) ConsumerTimes

	// Authorize, if not nil, is called before every operation on a group. An error rejects the
	// operation with ErrGroupAuthorization. It may be called from several goroutines at a time.
	Authorize func(op Operation, group string) error
	// ExpireFailed, if not nil, is called with the error of a failed background round of Expire. The
	// next round tries again.
	ExpireFailed func(error)
	// Logger, if not nil, gets a line for each rebalance and each expelled member. The group waits for it.
	Logger *slog.Logger
}

// NoMetadata is a value for Options.MaxMetadata that allows only empty metadata, like
// offset.metadata.max.bytes=0.
const NoMetadata = -1 << 31

// Operation is a kind of access to a group, for Options.Authorize.
type Operation int8

// The operations, as Kafka's ACLs name them.
const (
	Read     Operation = iota // commit offsets, or take part in the group as a member
	Describe                  // fetch offsets, or list or describe the group
	Delete                    // delete offsets, or delete the group
)

// maxPartitions limits the partition count, because Open allocates memory for every partition. The
// limit is far above any real count.
const maxPartitions = 100_000

func (o Options) withDefaults() (Options, error) {
	refuse := func(field string, value any, want string) (Options, error) {
		return o, &seglog.OptionError{Field: field, Value: fmt.Sprint(value), Want: want}
	}
	switch {
	case o.Partitions < 0 || o.Partitions > maxPartitions || o.Elsewhere && o.Partitions == 0:
		return refuse("Partitions", o.Partitions, fmt.Sprintf("0 to %d, and above 0 with Elsewhere", maxPartitions))
	case o.Sync < seglog.SyncAlways || o.Sync > seglog.SyncNever:
		return refuse("Sync", o.Sync, "SyncAlways or SyncNever")
	case o.MaxMetadata < 0 && o.MaxMetadata != NoMetadata || o.MaxMetadata > maxString:
		return refuse("MaxMetadata", o.MaxMetadata, fmt.Sprintf("0 to %d", maxString))
	case o.MaxGroupSize < 0:
		return refuse("MaxGroupSize", o.MaxGroupSize, "0 or above")
	case o.MaxGroups < 0:
		return refuse("MaxGroups", o.MaxGroups, "0 or above")
	case o.ConsumerSessionTimeout < 0 || o.ConsumerSessionTimeout > maxTimeout:
		return refuse("ConsumerSessionTimeout", o.ConsumerSessionTimeout, fmt.Sprintf("0 to %v", maxTimeout))
	case o.MinSessionTimeout < 0 || o.MinSessionTimeout > maxTimeout:
		return refuse("MinSessionTimeout", o.MinSessionTimeout, fmt.Sprintf("0 to %v", maxTimeout))
	case o.MaxSessionTimeout < 0 || o.MaxSessionTimeout > maxTimeout:
		return refuse("MaxSessionTimeout", o.MaxSessionTimeout, fmt.Sprintf("0 to %v", maxTimeout))
	}
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	if !o.ExpireWithRecords {
		def(&o.Retention, -1)
	}
	def(&o.RetentionCheckInterval, 10*time.Minute)
	def(&o.MinSessionTimeout, 6*time.Second)
	def(&o.MaxSessionTimeout, 30*time.Minute)
	def(&o.InitialRebalanceDelay, 3*time.Second)
	def(&o.ConsumerSessionTimeout, 45*time.Second)
	def(&o.ConsumerHeartbeatInterval, min(5*time.Second, o.ConsumerSessionTimeout/3))
	if o.ConsumerHeartbeatInterval < time.Millisecond || o.ConsumerHeartbeatInterval >= o.ConsumerSessionTimeout {
		return refuse("ConsumerHeartbeatInterval", o.ConsumerHeartbeatInterval, fmt.Sprintf("at least 1ms, and less than ConsumerSessionTimeout, %v", o.ConsumerSessionTimeout))
	}
	if o.MinSessionTimeout > o.MaxSessionTimeout {
		return refuse("MinSessionTimeout", o.MinSessionTimeout, fmt.Sprintf("no more than MaxSessionTimeout, %v", o.MaxSessionTimeout))
	}
	if o.MaxMetadata == 0 {
		o.MaxMetadata = 4096
	}
	o.MaxMetadata = max(o.MaxMetadata, 0)
	if o.MaxGroupSize == 0 {
		o.MaxGroupSize = 1<<31 - 1
	}
	return o, nil
}

// Configure returns opts with an entry for __consumer_offsets in opts.Topics, unless that entry already
// exists. The entry is a copy of opts.Log with a broker's overrides for this topic: compaction,
// segments of 100 MiB (offsets.topic.segment.bytes) and no compression. A Dir uses these settings by
// default even without Configure. The only difference is that with Configure, the Dir ignores any
// settings that are stored in the directory for the topic.
func Configure(opts seglog.DirOptions) seglog.DirOptions {
	if _, ok := opts.Topics[Topic]; ok {
		return opts
	}
	topic := opts.Log
	topic.CleanupPolicy = seglog.CleanupCompact
	topic.SegmentBytes = 100 << 20
	topic.Compression, topic.CompressionLevel = 0, 0
	topic.MaxBytes, topic.KeyIndex = 0, false
	topics := make(map[string]seglog.Options, len(opts.Topics)+1)
	for name, o := range opts.Topics {
		topics[name] = o
	}
	topics[Topic] = topic
	opts.Topics = topics
	return opts
}

// Store keeps the offsets of consumer groups in a Dir, and coordinates their members.
// Its methods may be called from any goroutine.
//
// A Dir has one Store at a time: a second Open returns seglog.ErrLocked.
type Store struct {
	logs       Logs
	dir        *seglog.Dir // the same object as s.logs; nil for a read-only Store
	opts       Options
	partitions []*partition
	whole      bool           // no partition of the topic is elsewhere, so the Store finds a group in any of them
	remote     *waiting.Limit // nil unless the Dir has Remote.Sync

	rewinds   *rewinds.List // nil for a read-only Store
	rewinding sync.Mutex    // held by followRewinds, before the locks of the partitions

	idle idleGroups

	gathering sync.Mutex // held by gather, before the locks of the partitions
	gathered  bool       // only for a read-only Store

	groupTimes atomic.Pointer[func(string) ConsumerTimes] // of a server that was started later

	closed atomic.Bool
	// `ending` ensures that the Store is closed only once, and holds the result of Close.
	ending struct {
		sync.Once
		err error
	}
	stop context.CancelFunc
	done sync.WaitGroup
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (s *Store) Hooks() storeHooks { return storeHooks{s} }

type storeHooks struct{ *Store }

// Open opens the Store of a Dir, and creates __consumer_offsets if the topic does not exist. It fails
// if the topic's cleanup policy is anything other than compact, because retention would delete
// offsets. It loads the partitions (see Load). If the topic has gained partitions, it moves each group to
// the partition in which it now belongs.
//
// Closing the Store does not close the Dir. Close the Store first, and then the Dir.
func Open(dir *seglog.Dir, opts Options) (*Store, error) {
	if dir == nil {
		return nil, &seglog.OptionError{Field: "dir", Value: "nil", Want: "the result of seglog.OpenDir"}
	}
	opts, err := opts.withDefaults()
	if err == nil {
		opts.Retention, err = dir.Hooks().RememberedLimit(topicfile.OffsetsRetention, opts.Retention, leastRetention)
	}
	if err != nil {
		return nil, fmt.Errorf("open offsets: %w", err)
	}
	s := &Store{logs: dir.Hooks(), dir: dir, opts: opts, rewinds: rewinds.New(dir)}
	if remote := dir.Hooks().RemoteOptions(); remote.Sync {
		s.remote = waiting.NewLimit(remote.Timeout, seglog.ErrNotShipped)
	}
	if _, taken := inUse.LoadOrStore(weak.Make(dir), nil); taken {
		return nil, fmt.Errorf("open offsets: %w: the Dir has a Store already; share that one, or close it first", seglog.ErrLocked)
	}
	dir.Hooks().GroupPositions().Attach(retention.Coordinators{}) // those of an earlier Store miss what happens from now on
	if err := s.open(); err != nil {
		inUse.Delete(weak.Make(dir))
		return nil, fmt.Errorf("open offsets: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	release := dir.Hooks().KeepOffsets(s.forgetDeleted)
	s.stop = func() { stop(); release(); s.rewinds.Watchers.Delete(s) }
	s.rewinds.Watchers.Store(s, s.onRewind)
	s.onRewind()
	if err := s.gather(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open offsets: %w", err), s.Close())
	}
	s.attachToRetention()
	s.loadIdleGroups()
	if !dir.Stats().Clean { // after a clean close, the checkpoints show a loss
		_ = s.Load(ctx) // it compares the offsets with their logs; a request reports a partition that fails
	}
	if opts.RetentionCheckInterval > 0 {
		s.done.Add(1)
		go s.expireOnTheClock(ctx)
	}
	return s, nil
}

// inUse has a key for each Dir with an open Store. It prevents a second Store on the same Dir, because
// two Stores would undo each other's commits.
var inUse sync.Map

// defaultPartitions is offsets.topic.num.partitions.
const defaultPartitions = 50

// open determines the partition count. It creates the highest-numbered partition immediately, so that
// the count can always be inferred from the directory. The other partitions are created on their first
// write.
func (s *Store) open() error {
	topic := s.dir.TopicOptions(Topic)
	if topic.ReadOnly {
		return fmt.Errorf("%w: see OpenReadOnly", seglog.ErrReadOnly)
	}
	if p := topic.CleanupPolicy; !p.Compacts() || p.Deletes() {
		return &seglog.OptionError{Field: "CleanupPolicy of " + Topic, Value: p.String(), Want: "compact: remove the policy from the settings of the topic"}
	}
	exists := map[int32]bool{}
	last := int32(-1)
	for _, p := range s.dir.Partitions() {
		if p.Topic == Topic {
			exists[p.Partition] = true
			last = max(last, p.Partition)
		}
	}
	for _, n := range s.dir.LostPartitions(Topic) { // they fail to load
		exists[n] = true
		last = max(last, n)
	}
	s.whole = !s.opts.Elsewhere && s.dir.Hooks().HasAllOf(Topic)
	opts := s.opts
	if s.whole && last >= 0 {
		opts.Partitions = last + 1
	}
	n, err := opts.count(int32(len(exists)), last)
	if err != nil {
		return err
	}
	if !exists[n-1] && !s.opts.Elsewhere {
		if _, err := s.dir.Hooks().CreatePartition(Topic, n-1, &seglog.CreateOptions{TopicID: s.opts.TopicID}); err != nil {
			return err
		}
	}
	for i := range n {
		s.partitions = append(s.partitions, newPartition(s, i, exists[i]))
	}
	s.dir.Hooks().OnRewind(s.rewinds.Changed)
	return s.rewinds.Load()
}

// count infers the topic's partition count from the number of partitions present (`are`) and the
// highest partition number (`last`). The inference can be wrong, because a broker's directory may lack
// the topic's last partition. A wrong count would map groups to the wrong partitions. So if partitions
// are missing, the inferred count is accepted only if it equals the default. (Loading checks the count
// too: see MisplacedError.)
func (o Options) count(are, last int32) (int32, error) {
	n := last + 1
	unfit := func(want string) (int32, error) {
		return 0, &seglog.OptionError{Field: "Partitions", Value: fmt.Sprint(o.Partitions), Want: want}
	}
	switch {
	case last >= maxPartitions:
		return unfit(fmt.Sprintf("at most %d, but %s-%d exists", maxPartitions, Topic, last))
	case o.Partitions > 0 && n > o.Partitions:
		return unfit(fmt.Sprintf("%d or above, because %s-%d exists", n, Topic, last))
	case o.Partitions > 0 && n > 0 && n < o.Partitions && !o.Elsewhere:
		return unfit(fmt.Sprintf("%d, the number of existing partitions, or set Elsewhere", n))
	case o.Partitions > 0:
		return o.Partitions, nil
	case n == 0:
		return defaultPartitions, nil
	case are < n && n != defaultPartitions:
		return unfit(fmt.Sprintf("the topic's partition count: the highest partition here is %s-%d, and some are missing", Topic, last))
	default:
		return n, nil
	}
}

// Logs gives a Store access to logs: the partitions of __consumer_offsets, and the partitions that
// committed offsets refer to. Partition returns seglog.ErrNoPartition for a missing partition.
// *seglog.Dir implements Logs.
type Logs interface {
	Partition(topic string, n int32) (*seglog.Log, error)
	// Incarnation lets the Store leave out the offsets of a deleted partition of the same name.
	Incarnation(topic string, n int32) seglog.Incarnation
	// RetentionGroups names the groups whose offsets in a topic do not expire.
	RetentionGroups(topic string) []string
}

// OpenReadOnly opens a Store that only reads. Use it while a broker or another process is writing to
// the logs, and open the logs with seglog.Options.ReadOnly. Calls that would change anything are
// rejected with an error that matches ErrNotCoordinator and seglog.ErrReadOnly. The Store shows the
// members that are stored in the log, whether or not they are alive, unless Options.MembersGone is set.
//
// Each partition is a snapshot from the time it was loaded. The caller must pass the partition count,
// because some partitions may be in another directory. The Store does not close the logs.
func OpenReadOnly(logs Logs, partitions int32, opts Options) (*Store, error) {
	if logs == nil {
		return nil, &seglog.OptionError{Field: "logs", Value: "nil", Want: "a Dir, or another source of partitions"}
	}
	opts, err := opts.withDefaults()
	if err == nil && (partitions < 1 || partitions > maxPartitions) {
		err = &seglog.OptionError{Field: "partitions", Value: fmt.Sprint(partitions), Want: fmt.Sprintf("1 to %d", maxPartitions)}
	}
	if err != nil {
		return nil, fmt.Errorf("open offsets: %w", err)
	}
	s := &Store{logs: logs, opts: opts, whole: !opts.Elsewhere, stop: func() {}}
	if dir, ok := logs.(*seglog.Dir); ok {
		s.whole = s.whole && dir.Hooks().HasAllOf(Topic)
		if s.whole { // the topic may have grown
			partitions = max(partitions, min(dir.PartitionCounts()[Topic], maxPartitions))
		}
	}
	for i := range partitions {
		s.partitions = append(s.partitions, newPartition(s, i, true))
	}
	return s, nil
}

var errReadOnly = fmt.Errorf("%w: %w", ErrNotCoordinator, seglog.ErrReadOnly)

// Close stops the Store's background tasks. A caller that waits in JoinGroup or SyncGroup gets
// ErrNotAvailable, and so do later calls. Close appends no records. If Options.Sync is
// seglog.SyncNever, Close fsyncs the logs. A second Close waits for the first call and returns the same
// result.
func (s *Store) Close() error {
	s.ending.Do(func() { s.ending.err = s.closeOnce() })
	return s.ending.err
}

// closeGrace is how long calls in progress may keep waiting for the remote store after Close is called.
const closeGrace = time.Second

func (s *Store) closeOnce() error {
	defer inUse.Delete(weak.Make(s.dir))
	s.stop()
	s.remote.EndAfter(closeGrace)
	s.loadHoldingGroups()
	s.closed.Store(true)
	s.done.Wait()
	s.rewinding.Lock()
	defer s.rewinding.Unlock()
	var errs []error
	for _, p := range s.partitions {
		errs = append(errs, p.close())
	}
	return errors.Join(errs...)
}

// Partitions returns the partition count of __consumer_offsets.
func (s *Store) Partitions() int32 { return int32(len(s.partitions)) }

// Load loads all partitions. Calling Load is optional. A partition that Open has not loaded is loaded by the first
// call that uses it, or by the Dir's background work, and concurrent calls get ErrLoading. Loading reads
// the whole log, and keeps the log's live records in memory. If a partition fails to load, Load continues
// with the others and returns all errors joined. It stops early when ctx ends.
func (s *Store) Load(ctx context.Context) error {
	return s.each(ctx, func(p *partition) error {
		if p.unchecked.Load() != nil {
			_ = p.awaitChecked(ctx) // the next request of a group tries again, and reports the error
		}
		return nil
	})
}

// each loads every partition of this directory and calls the function `do` with the partition. It
// continues after a failure, but stops when ctx ends.
func (s *Store) each(ctx context.Context, do func(*partition) error) error {
	if err := s.gatherOnce(ctx); err != nil {
		return err
	}
	var errs []error
	for _, p := range s.partitions {
		err := p.ready(ctx, true)
		if err == nil {
			err = do(p)
		}
		if err != nil && !errors.Is(err, errElsewhere) {
			errs = append(errs, fmt.Errorf("%s-%d: %w", Topic, p.n, err))
			if ctx.Err() != nil {
				break
			}
		}
	}
	return errors.Join(errs...)
}

// Stats is a snapshot of a Store's statistics. It covers only the loaded partitions.
type Stats struct {
	Loaded int // number of loaded partitions
	Groups int
	// Offsets counts the committed offsets, and Pending counts the offsets of open transactions.
	Offsets, Pending int
	// Skipped counts, by key type, the records that the Store has read but does not interpret.
	Skipped map[KeyType]int64
	// Undecodable counts the records that could not be decoded, and Damaged counts the ranges of the
	// log that could not be read. Loading skipped these records and ranges. Problems holds the first
	// few of their errors.
	Undecodable, Damaged int
	Problems             []error
}

// Stats returns the Store's current statistics.
func (s *Store) Stats() Stats {
	st := Stats{Skipped: map[KeyType]int64{}}
	for _, p := range s.partitions {
		p.addTo(&st)
	}
	return st
}

// group runs the checks common to all requests, and returns the group's partition. It loads the
// partition if necessary.
func (s *Store) group(ctx context.Context, op Operation, group string) (*partition, error) {
	if len(group) > maxString {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", ErrInvalidGroupID, len(group), maxString)
	}
	if s.dir == nil && op != Describe {
		return nil, errReadOnly
	}
	if s.opts.Authorize != nil {
		if err := s.opts.Authorize(op, group); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrGroupAuthorization, err)
		}
	}
	if err := s.gatherOnce(ctx); err != nil {
		return nil, err
	}
	p := s.partitions[PartitionFor(group, int32(len(s.partitions)))]
	if err := p.ready(ctx, false); err != nil {
		return nil, err
	}
	if err := p.awaitChecked(ctx); err != nil {
		return nil, err
	}
	return p, nil
}

// groupOrNew is like Store.group, but also enforces Options.MaxGroups. It is for requests that can
// create a group.
func (s *Store) groupOrNew(ctx context.Context, group string) (*partition, error) {
	p, err := s.group(ctx, Read, group)
	if err != nil || s.opts.MaxGroups == 0 {
		return p, err
	}
	p.mu.RLock()
	exists := p.mu.groups[group] != nil
	p.mu.RUnlock()
	if !exists && s.countGroups() >= s.opts.MaxGroups {
		return nil, fmt.Errorf("%w: group %.100q is new, and the limit is %d groups (Options.MaxGroups)", ErrGroupFull, group, s.opts.MaxGroups)
	}
	return p, nil
}

func (s *Store) countGroups() (n int) {
	for _, p := range s.partitions {
		p.mu.RLock()
		n += len(p.mu.groups)
		p.mu.RUnlock()
	}
	return n
}

// Options returns the options in effect, with their defaults filled in. If Retention was left at 0, the
// returned Retention is the value for topics that have no settings of their own.
func (s *Store) Options() Options {
	o := s.opts
	o.Partitions, o.Retention = s.Partitions(), s.retention("")
	if o.MaxMetadata == 0 {
		o.MaxMetadata = NoMetadata
	}
	return o
}
