package share

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/offsetslog"
)

// Coordinator keeps the share groups of a Dir. A Dir has one Coordinator at a time.
type Coordinator struct {
	dir    *seglog.Dir
	store  *offsetslog.Store
	topics offsetslog.Topics
	opts   Options
	state  *stateLog
	remote *waiting.Limit // limits the waits for the remote store (see closeGrace); nil without Remote.Sync

	// groupLocks holds the locks of the groups; see lockOf. A group's lock is held for writing while the
	// group's states are created, replaced or removed. It is held for reading while a member joins. Lock order:
	// a group's lock, then mu or partition.mu, then the locks of the logs.
	groupLocks [64]sync.RWMutex
	mu         sync.RWMutex
	groups     map[string]map[Partition]*partition

	deadLetters deadLetters
	givenUp     atomic.Int64
	rewinding   sync.Mutex // held by followRewinds, before mu and partition.mu

	running context.Context
	stop    context.CancelFunc
	working sync.WaitGroup
	close   func() error
}

// inUse holds a key for each Dir with an open Coordinator.
var inUse sync.Map

// Open loads the share groups of a Dir. The offsetslog.Store `store` keeps the members of the groups, and its
// Options.Topics says which topics exist. The state topic is created when a group first needs it.
//
// Close the Coordinator first, then the store, and then the Dir.
func Open(dir *seglog.Dir, store *offsetslog.Store, opts Options) (*Coordinator, error) {
	if store == nil {
		return nil, &seglog.OptionError{Field: "store", Value: "nil", Want: "the result of offsetslog.Open"}
	}
	c, err := open(dir, store, store.Options().Topics, opts)
	if err != nil {
		return nil, err
	}
	for _, p := range c.all() {
		c.resume(p)
	}
	store.Hooks().Rewinds().Watchers.Store(c, c.followRewinds)
	c.followRewinds()
	// Ignore the error: the code that opened the store reports the groups that fail to load.
	groups, _ := store.Groups(c.running)
	for _, g := range groups {
		if g.Type == offsetslog.ShareGroup {
			// ResumeShareGroup writes nothing, so its error can be ignored.
			_ = store.Hooks().ResumeShareGroup(c.running, g.Group, c.Settings(g.Group).SessionTimeout)
		}
	}
	if err := c.Reconcile(c.running); err != nil {
		c.opts.Logger.Error("cannot bring the share groups up to date", "cause", err)
	}
	if !opts.HoldDeadLetters {
		c.working.Go(c.writeDeadLetters)
	}
	if c.opts.PruneInterval > 0 {
		c.working.Go(c.maintainPeriodically)
	}
	return c, nil
}

// OpenToChange is like Open, for a tool that only calls Progress, SetStarts, DeleteStarts or DeleteGroup. The
// Coordinator applies pending rewinds. Otherwise it changes only the groups named in those calls,
// and does no background work. It looks up topics
// in the parameter `topics`, so the store's Options.Topics may be nil.
func OpenToChange(dir *seglog.Dir, store *offsetslog.Store, topics offsetslog.Topics) (*Coordinator, error) {
	if store == nil {
		return nil, &seglog.OptionError{Field: "store", Value: "nil", Want: "the result of offsetslog.Open"}
	}
	c, err := open(dir, store, topics, Options{})
	if err == nil {
		c.followRewinds() // or the next Open would apply them to the new starts
	}
	return c, err
}

func open(dir *seglog.Dir, store *offsetslog.Store, topics offsetslog.Topics, opts Options) (*Coordinator, error) {
	if dir == nil {
		return nil, &seglog.OptionError{Field: "dir", Value: "nil", Want: "the result of seglog.OpenDir"}
	}
	opts, err := opts.withDefaults()
	switch {
	case err != nil:
	case topics == nil:
		err = &seglog.OptionError{Field: "Topics", Value: "nil", Want: "the topics of the Dir"}
	case dir.TopicOptions(Topic).ReadOnly:
		err = fmt.Errorf("%w: see ReadProgress", seglog.ErrReadOnly)
	default:
		if _, taken := inUse.LoadOrStore(weak.Make(dir), nil); taken {
			err = fmt.Errorf("%w: the Dir has a Coordinator already", seglog.ErrLocked)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open share groups: %w", err)
	}
	opts.Logger = dir.Hooks().ReportingLogger(opts.Logger)
	c := &Coordinator{dir: dir, store: store, topics: topics, opts: opts, groups: map[string]map[Partition]*partition{}}
	if remote := dir.Hooks().RemoteOptions(); remote.Sync {
		c.remote = waiting.NewLimit(remote.Timeout, seglog.ErrNotShipped)
	}
	c.running, c.stop = context.WithCancel(context.Background())
	c.close, c.deadLetters.ready = sync.OnceValue(c.closeOnce), make(chan struct{}, 1)
	if err := c.load(); err != nil {
		return nil, fmt.Errorf("open share groups: %w", errors.Join(err, c.Close()))
	}
	c.attachToRetention()
	return c, nil
}

func (c *Coordinator) load() error {
	state, all := loadStateLog(c.dir, c.opts)
	c.state, c.opts.Partitions = state, state.count
	for _, problem := range all.problems {
		c.opts.Logger.Error("some states of share groups cannot be read", "cause", problem)
	}
	for k, s := range all.states {
		home := state.logs[state.partitionFor(k)]
		c.add(&partition{key: k, c: c, home: home, stored: *s, savedStart: s.start, written: home.Offsets().End, doubtful: len(all.problems) > 0})
	}
	if len(state.logs) == 0 {
		return nil
	}
	return state.configure()
}

// resume adjusts a loaded share-partition to the log that the group reads, and queues its unwritten dead
// letters. It must run during Open, before any append to that log. A power loss may have shortened the log, and
// this method detects the loss from the log end offset. Once new records have reused the lost offsets, the loss
// can no longer be detected.
func (c *Coordinator) resume(p *partition) {
	if src, err := c.source(p.Partition); err == nil {
		p.adjustToRewinds(src.topic) // the Dir reports those
		if end := src.log.Offsets().End; p.start != noStart && p.end() > end {
			condition.Notice.Warn(c.opts.Logger, "a share group is past the end of a partition, which may have lost records",
				"group", p.group, "topic", src.topic, "partition", p.Number, "reached", p.end(), "continues_at", end)
		}
		p.adjustToLog(src)
	}
	truncated := p.needsSnapshot
	err := p.save()
	if err == nil && truncated {
		err = p.home.SyncLocal(p.written)
	}
	if err != nil {
		c.opts.Logger.Error("the state of a share group is only in memory", "cause", err)
	}
	limit := c.Settings(p.group).DeliveryLimit
	for i, s := range p.spans {
		if s.state == archiving {
			// The state topic does not store status.rejected, so infer it from the delivery count.
			p.spans[i].rejected = int(s.count) < limit
			c.deadLetters.add(p)
		}
	}
}

// closeGrace applies to a Dir with the option Remote.Sync. Such a Dir ships its logs to a remote store, and a
// call that waits for a durable write also waits for that upload. closeGrace is how long those calls may keep
// waiting after Coordinator.Close is called.
const closeGrace = time.Second

// Close ends the waiting fetches and the background work. Later calls of other methods get
// offsetslog.ErrNotAvailable. Records that members still hold become available after the next Open. The next
// Coordinator also writes the dead letters that are still missing.
func (c *Coordinator) Close() error { return c.close() }

func (c *Coordinator) closeOnce() error {
	defer inUse.Delete(weak.Make(c.dir))
	c.stop()
	c.remote.EndAfter(closeGrace)
	c.working.Wait()
	c.store.Hooks().Rewinds().Watchers.Delete(c)
	c.rewinding.Lock()
	defer c.rewinding.Unlock()
	for _, p := range c.all() {
		p.mu.Lock()
		if p.stopTimer(); p.needsSnapshot && !p.gone {
			// Ignore the error: the first failure was already reported, and no unsaved change was confirmed
			// to a member.
			_ = p.save()
		}
		p.mu.Unlock()
	}
	var errs []error
	for _, log := range c.state.all() {
		if err := log.SyncLocal(log.Offsets().End); c.opts.Sync == seglog.SyncNever && !errors.Is(err, seglog.ErrClosed) {
			errs = append(errs, err) // with SyncAlways, every confirmed change is already on disk
		}
	}
	return errors.Join(errs...)
}

func (c *Coordinator) lockOf(group string) *sync.RWMutex {
	return &c.groupLocks[offsetslog.PartitionFor(group, int32(len(c.groupLocks)))]
}

func (c *Coordinator) add(p *partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups[p.group] == nil {
		c.groups[p.group] = map[Partition]*partition{}
	}
	c.groups[p.group][p.Partition] = p
}

func (c *Coordinator) forget(p *partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if delete(c.groups[p.group], p.Partition); len(c.groups[p.group]) == 0 {
		delete(c.groups, p.group)
	}
}

// find returns the state of a group in a partition.
func (c *Coordinator) find(group string, id Partition) (*partition, error) {
	c.mu.RLock()
	p := c.groups[group][id]
	c.mu.RUnlock()
	if p != nil {
		return p, nil
	}
	if err := c.state.check(key{group, id}.home(c.state.count)); err != nil {
		return nil, err
	}
	return nil, errGone
}

func (c *Coordinator) partitionsOf(group string) []*partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Values(c.groups[group]))
}

func (c *Coordinator) all() (all []*partition) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, partitions := range c.groups {
		all = slices.AppendSeq(all, maps.Values(partitions))
	}
	return all
}

// source is a partition that a group reads.
type source struct {
	topic  string
	log    *seglog.Log
	serial int64
}

// source looks up the log of a partition. It returns offsetslog.ErrUnknownTopicID if the topic was deleted.
func (c *Coordinator) source(id Partition) (src source, err error) {
	src.topic = c.topics.Name(id.TopicID)
	if src.topic == "" {
		return src, offsetslog.ErrUnknownTopicID
	}
	src.serial = c.dir.Incarnation(src.topic, id.Number).Serial
	src.log, err = c.dir.Hooks().Partition(src.topic, id.Number)
	if err != nil {
		return src, err
	}
	if c.topics.Name(id.TopicID) != src.topic || c.dir.Incarnation(src.topic, id.Number).Serial != src.serial {
		return src, offsetslog.ErrUnknownTopicID // the log may belong to a new topic of this name
	}
	return src, nil
}

// syncPoint is a log and an offset. Coordinator.await waits until the records below that offset are on disk.
// The zero value needs no waiting.
type syncPoint struct {
	log *seglog.Log
	end int64
}

// await waits until the points are on disk, and returns an error or nil for each point. It syncs the logs
// concurrently. If Options.Sync is SyncNever, it returns at once.
func (c *Coordinator) await(ctx context.Context, points ...syncPoint) []error {
	errs := make([]error, len(points))
	if c.opts.Sync == seglog.SyncNever {
		return errs
	}
	type wait struct {
		syncPoint
		err error
	}
	var waits []wait
	for _, at := range points {
		if i := slices.IndexFunc(waits, func(w wait) bool { return w.log == at.log }); i >= 0 {
			waits[i].end = max(waits[i].end, at.end)
		} else if at.log != nil && at.log.Offsets().Durable < at.end {
			waits = append(waits, wait{syncPoint: at})
		}
	}
	ctx, release := c.remote.Bound(ctx)
	defer release()
	var others sync.WaitGroup
	for i := range waits {
		do := func() { waits[i].err = waits[i].log.WaitDurable(ctx, waits[i].end) }
		if i < len(waits)-1 {
			others.Go(do)
		} else {
			do()
		}
	}
	others.Wait()
	for _, w := range waits {
		for i := 0; w.err != nil && i < len(points); i++ {
			if points[i].log == w.log {
				errs[i] = w.err
			}
		}
	}
	return errs
}
