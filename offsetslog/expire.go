package offsetslog

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/wallclock"
)

// Expired counts what a round of Expire has removed.
type Expired struct {
	Offsets, Groups int
}

// Expire removes expired offsets, and groups that have neither members nor offsets left. It returns
// once the removals are on disk. It loads every partition, and continues if a partition fails. A Store
// calls Expire every Options.RetentionCheckInterval.
//
// An offset expires when Options.Retention has elapsed since
//
//   - the group became empty, if the group had members (or since the commit, if that time is unknown);
//   - the commit, if the group never had members;
//   - the commit, if the group is stable and not subscribed to the topic.
//
// If an idle consumer without membership was killed, the time counts at the earliest from the next Open.
//
// An offset that has its own expire timestamp expires at that time. An offset does not expire while an
// open transaction has a pending offset for the same partition, or while its topic names the group in
// seglog.retention.groups. Nothing expires while a group is
// rebalancing, has members whose protocol type is not "consumer", or is held by HoldOffsets. Share
// groups never expire. If the wall clock jumps forward while the process runs, the jump does not count
// toward the age of offsets. (ClassicGroup.offsetExpirationCondition,
// OffsetMetadataManager.cleanupExpiredOffsets)
func (s *Store) Expire(ctx context.Context) (Expired, error) {
	var all Expired
	now := time.Now().UnixMilli()
	step, _ := wallclock.Step(max(s.retention(""), leastRetention))
	now -= step.Milliseconds()
	err := s.each(ctx, func(p *partition) error {
		n, err := p.expire(now)
		all.add(n)
		return err
	})
	if err == nil {
		s.forgetIdleGroups()
	}
	return all, err
}

// leastRetention is Kafka's default of offsets.retention.minutes.
const leastRetention = 7 * 24 * time.Hour

// retention returns the effective Options.Retention for the offsets of a topic. A negative result means
// that the offsets never expire.
func (s *Store) retention(topic string) time.Duration {
	if s.opts.Retention != 0 || s.dir == nil {
		return cmp.Or(s.opts.Retention, leastRetention)
	}
	return followingRecords(topic, s.dir.TopicOptions)
}

// followingRecords is the retention of a topic's offsets with Options.ExpireWithRecords.
func followingRecords(topic string, options func(topic string) seglog.Options) time.Duration {
	longest := leastRetention
	for _, name := range [...]string{"", topic} { // no topic is named "", so "" selects the Dir's defaults
		o := options(name)
		if o.RetentionTime < 0 || !o.CleanupPolicy.Deletes() {
			return -1
		}
		longest = max(longest, o.RetentionTime)
	}
	return longest
}

// ExpiryTimes returns when each offset of a group expires if the group does not change, in milliseconds
// since 1970. It leaves out the offsets that cannot expire at present; see Expire. It is meant for a
// read-only Store, so the caller gives the writer's settings: its Options.Retention, and the method
// TopicOptions of its Dir.
func (s storeHooks) ExpiryTimes(ctx context.Context, group string, retention time.Duration, topicOptions func(topic string) seglog.Options) (map[TopicPartition]int64, error) {
	p, err := s.group(ctx, Describe, group)
	if err != nil {
		return nil, err
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	times, g := map[TopicPartition]int64{}, p.mu.groups[group]
	if g == nil || p.mu.held[group] > 0 {
		return times, nil
	}
	base := g.expiryBase()
	for tp, o := range g.offsets.all() {
		kept := retention
		if kept == 0 {
			kept = followingRecords(tp.Topic, topicOptions)
		}
		if base == nil || g.isSubscribed(tp.Topic) || g.isPending(tp) || s.holds(group, tp.Topic) {
			continue
		}
		if at, expires := expiryTime(o.Committed, base(o.Committed), kept); expires {
			times[tp] = at
		}
	}
	return times, nil
}

func (s *Store) expireOnTheClock(ctx context.Context) {
	defer s.done.Done()
	t := time.NewTicker(s.opts.RetentionCheckInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			if _, err := s.Expire(ctx); err != nil && ctx.Err() == nil && s.opts.ExpireFailed != nil {
				s.opts.ExpireFailed(err)
			}
		}
	}
}

// expire scans the groups in chunks under the read lock, so that no request waits long. It blocks
// commits only while it processes a chunk that has something to remove.
func (p *partition) expire(now int64) (n Expired, err error) {
	p.mu.RLock()
	ids := slices.Collect(maps.Keys(p.mu.groups))
	p.mu.RUnlock()
	for some := range slices.Chunk(ids, 1000) {
		e := newEncoder()
		found := p.findExpired(e, some, now)
		e.free()
		if found == (Expired{}) {
			continue
		}
		removed, err := p.removeExpired(some, now)
		n.add(removed)
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// removeExpired scans the given groups again while commits are blocked, and writes tombstones for
// whatever has expired.
func (p *partition) removeExpired(ids []string, now int64) (n Expired, err error) {
	err = p.update(func(e *encoder) error {
		n = p.findExpiredLocked(e, ids, now)
		return nil
	})
	if err != nil {
		return Expired{}, err
	}
	return n, nil
}

func (p *partition) findExpired(e *encoder, ids []string, now int64) Expired {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.findExpiredLocked(e, ids, now)
}

func (p *partition) findExpiredLocked(e *encoder, ids []string, now int64) (n Expired) {
	for _, id := range ids {
		if g := p.mu.groups[id]; g != nil && p.mu.held[id] == 0 {
			n.add(g.expire(e, now, func(topic string) (time.Duration, bool) { return p.store.retentionFor(id, topic, now) }))
		}
	}
	return n
}

func (n *Expired) add(m Expired) {
	n.Offsets += m.Offsets
	n.Groups += m.Groups
}

// retentionFor returns how long the offsets of a group in a topic are kept. The result `held` is true if the topic
// names the group, which also overrides an expire timestamp.
func (s *Store) retentionFor(group, topic string, now int64) (kept time.Duration, held bool) {
	if s.holds(group, topic) {
		return 0, true
	}
	if kept = s.retention(topic); s.mayHaveRunWithin(group, kept, now) {
		return -1, false
	}
	return kept, false
}

// expire adds tombstones to e for the expired offsets, and for the group itself if nothing remains.
func (g *group) expire(e *encoder, now int64, retention func(topic string) (kept time.Duration, held bool)) (n Expired) {
	base := g.expiryBase()
	if base == nil {
		return n
	}
	for tp, o := range g.offsets.all() {
		kept, held := retention(tp.Topic)
		needed := g.isSubscribed(tp.Topic) || g.isPending(tp) || held
		if !needed && hasExpired(o.Committed, base(o.Committed), now, kept) {
			e.remove(g, tp)
			n.Offsets++
		}
	}
	if n.Offsets == g.offsets.len() && len(g.pending) == 0 && g.mayDelete(false) == nil && !g.isShare() {
		g.ownTombstones(e)
		n.Groups++
	}
	return n
}

// expiryBase returns a function that gives the start of an offset's retention period. It returns nil if
// none of the group's offsets can expire at present.
func (g *group) expiryBase() func(Committed) int64 {
	committed := func(c Committed) int64 { return c.CommitTimestamp }
	c := g.classic
	switch {
	case g.consumer() != nil:
		return committed
	case g.modern != nil && len(g.modern.members) > 0:
		return nil // the members' subscriptions are unknown
	case c == nil || c.protocolType == "" && c.state == Empty:
		return committed
	case c.state == Empty && c.stateTimestamp >= 0:
		return func(Committed) int64 { return c.stateTimestamp }
	case c.state == Empty:
		return committed
	case c.state == Stable && c.protocolType == ConsumerProtocol && c.subscribed != nil:
		return committed
	default:
		return nil
	}
}

// hasExpired is OffsetExpirationConditionImpl.
func hasExpired(c Committed, base, now int64, retention time.Duration) bool {
	at, expires := expiryTime(c, base, retention)
	return expires && now >= at
}

func expiryTime(c Committed, base int64, retention time.Duration) (at int64, expires bool) {
	if c.ExpireTimestamp >= 0 {
		return c.ExpireTimestamp, true
	}
	at = base + retention.Milliseconds()
	return at, retention >= 0 && retention != seglog.KeepForever && at >= base // the sum may overflow
}
