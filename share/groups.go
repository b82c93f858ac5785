package share

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog"
)

// This file creates, replaces and removes the states of a group. A state is a share-partition: the group's
// start offset and window in one partition.
//
// The state topic is authoritative. The offsetslog.Store also keeps a list of the partitions in which a group
// has a state (see offsetslog.Store.SharedTopics), because Kafka relies on that list. A change goes to the
// state topic first and to the list second. After a crash between the two, Reconcile corrects the list.

// emptyInterval caps the heartbeat interval of a member whose topics do not exist yet.
const emptyInterval = 500 * time.Millisecond

// Heartbeat joins a group, keeps the membership alive, or leaves the group. It returns once the change is on
// disk, and also returns the time until the next heartbeat. A member gets its assignment with the heartbeat
// that joins the group. The assignment is every partition of the member's topics.
//
// Leaving does not release the member's records; see ReleaseAll.
func (c *Coordinator) Heartbeat(ctx context.Context, r offsetslog.ShareHeartbeatRequest) (offsetslog.ShareHeartbeatResult, time.Duration, error) {
	set, lock := c.Settings(r.Group), c.lockOf(r.Group)
	// No other member may see a subscription before its topics have states, or it would take them for new topics.
	exclusive := slices.ContainsFunc(r.Topics, func(topic string) bool { return c.lacksState(r.Group, topic) })
	if exclusive {
		lock.Lock()
		defer lock.Unlock()
	} else {
		lock.RLock()
	}
	result, err := c.store.Hooks().ShareHeartbeat(ctx, r, offsetslog.ShareLimits{SessionTimeout: set.SessionTimeout, MaxMembers: c.opts.MaxMembers})
	if !exclusive {
		lock.RUnlock()
	}
	if err == nil && (result.Unlisted || len(c.missing(r.Group, result.Assignment)) > 0) {
		if !exclusive {
			lock.Lock()
			defer lock.Unlock()
		}
		err = c.prepare(ctx, r.Group, result.Assignment, result.Subscribed)
	}
	switch {
	case err != nil:
		return offsetslog.ShareHeartbeatResult{}, 0, err
	case r.Member.Generation == offsetslog.LeaveEpoch:
		return result, 0, nil
	case len(result.Assignment) == 0:
		return result, min(set.HeartbeatInterval, emptyInterval), nil
	}
	return result, set.HeartbeatInterval, nil
}

// lacksState reports whether a topic exists, and the group has no state for it.
func (c *Coordinator) lacksState(group, topic string) bool {
	id, partitions := c.topics.Lookup(topic)
	_, err := c.find(group, Partition{id, 0})
	return partitions > 0 && err != nil
}

// missing returns the assigned partitions that have no state yet. It leaves out a partition if key.home assigns
// its state to a broken partition of the state topic (see stateLog.broken), because that state cannot be
// stored.
func (c *Coordinator) missing(group string, assignment []offsetslog.TopicPartitions) (keys []key) {
	for _, t := range assignment {
		for _, n := range t.Partitions {
			if _, err := c.find(group, Partition{t.TopicID, n}); err == errGone {
				keys = append(keys, key{group, Partition{t.TopicID, n}})
			}
		}
	}
	return keys
}

// prepare creates a state for each assigned partition that has none. A partition gets the start offset 0 if the
// group already reads other partitions of the same topic, because the partition must then be newer than the
// group's subscription. This way the group also receives the records that were appended to the partition before
// this heartbeat. Kafka 4.4 does the same. Unlike in Kafka, that also holds for the topics to which any member had
// subscribed before: they were created, or created again, since that member's last heartbeat. The group's lock must
// be held.
func (c *Coordinator) prepare(ctx context.Context, group string, assignment []offsetslog.TopicPartitions, subscribed map[string]bool) error {
	listed, epoch, err := c.store.Hooks().SharedTopics(ctx, group)
	if err != nil {
		return err
	}
	keys := c.missing(group, assignment)
	starts := make([]int64, len(keys))
	for i, k := range keys {
		created := subscribed[c.topics.Name(k.TopicID)]
		if !created && !slices.ContainsFunc(listed, func(t offsetslog.SharedTopic) bool { return t.ID == k.TopicID }) {
			starts[i] = noStart
		}
	}
	err = c.initStates(ctx, keys, starts, epoch)
	if err == nil {
		err = c.updateSharedTopics(ctx, group)
	}
	if err != nil && !errors.As(err, new(offsetslog.Error)) {
		// Clients retry after ErrNotCoordinator. They would not retry after the unwrapped error from the log.
		return fmt.Errorf("%w: %w", offsetslog.ErrNotCoordinator, err)
	}
	return err
}

// initStates creates or replaces the share-partition of each key. The share-partition of keys[i] gets the
// start offset starts[i] and an empty window. The group's lock must be held.
func (c *Coordinator) initStates(ctx context.Context, keys []key, starts []int64, epoch int32) error {
	homes, err := c.state.logsFor(keys)
	if err != nil {
		return err
	}
	points := make([]syncPoint, len(keys))
	for i, k := range keys {
		p, _ := c.find(k.group, k.Partition)
		if p == nil {
			p = &partition{key: k, c: c, home: homes[i], stored: stored{window: window{start: noStart}}}
			// Add p before its first record is written. Otherwise Maintain could prune that record without
			// writing a snapshot of p.
			c.add(p)
		}
		serial := c.dir.Incarnation(c.topics.Name(k.TopicID), k.Number).Serial
		if err := p.lock(); err != nil {
			return err
		}
		p.replace(starts[i])
		p.state, p.created, p.serial = epoch, time.Now().UnixMilli(), serial
		err := p.save()
		points[i] = p.syncPoint()
		p.mu.Unlock()
		c.dir.Hooks().GroupPositions().Moved(k.group, c.topics.Name(k.TopicID), k.Number, true)
		if err != nil {
			return err
		}
	}
	return unconfirmed(cmp.Or(c.await(ctx, points...)...), points...)
}

// remove removes states. The group's lock must be held.
func (c *Coordinator) remove(ctx context.Context, partitions []*partition) error {
	var points []syncPoint
	for _, p := range partitions {
		at, err := p.remove()
		if err != nil {
			return err
		}
		c.forget(p)
		points = append(points, at)
	}
	return unconfirmed(cmp.Or(c.await(ctx, points...)...), points...)
}

// updateSharedTopics updates the store's list of the partitions in which the group has a state. It drops each
// partition whose state is gone. It keeps a partition whose state would be in a broken partition of the state
// topic, because that state may still exist. The group's lock must be held.
func (c *Coordinator) updateSharedTopics(ctx context.Context, group string) error {
	before, _, err := c.store.Hooks().SharedTopics(ctx, group)
	if err != nil {
		return err
	}
	var ids []Partition
	for _, p := range c.partitionsOf(group) {
		ids = append(ids, p.Partition)
	}
	names := map[[16]byte]string{}
	for _, t := range before {
		names[t.ID] = t.Name
		for _, n := range t.Partitions {
			if id := (Partition{t.ID, n}); c.state.check(key{group, id}.home(c.state.count)) != nil {
				ids = append(ids, id)
			}
		}
	}
	slices.SortFunc(ids, comparePartitions)
	var now []offsetslog.SharedTopic
	for _, id := range slices.Compact(ids) {
		if n := len(now); n == 0 || now[n-1].ID != id.TopicID {
			now = append(now, offsetslog.SharedTopic{ID: id.TopicID, Name: cmp.Or(c.topics.Name(id.TopicID), names[id.TopicID])})
		}
		now[len(now)-1].Partitions = append(now[len(now)-1].Partitions, id.Number)
	}
	now = slices.DeleteFunc(now, func(t offsetslog.SharedTopic) bool { return t.Name == "" })
	slices.SortFunc(before, func(a, b offsetslog.SharedTopic) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	if slices.EqualFunc(before, now, func(a, b offsetslog.SharedTopic) bool {
		return a.ID == b.ID && slices.Equal(slices.Sorted(slices.Values(a.Partitions)), b.Partitions)
	}) {
		return nil
	}
	return c.store.Hooks().SetSharedTopics(ctx, group, now)
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(bytes.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Number, b.Number))
}

// checkEmpty returns the epoch of a share group, or an error if the group has members.
func (c *Coordinator) checkEmpty(ctx context.Context, group string) (epoch int32, err error) {
	if _, epoch, err = c.store.Hooks().SharedTopics(ctx, group); err != nil {
		return 0, err
	}
	d, err := c.store.DescribeGroup(ctx, group)
	if err == nil && d.MemberCount > 0 {
		err = offsetslog.ErrNonEmptyGroup
	}
	return epoch, err
}

// Start is the start offset of a group in a partition.
type Start struct {
	offsetslog.TopicPartition
	// Offset is the first offset to deliver. If it is -1, Settings.Lookback decides where the group begins.
	Offset int64
}

// SetStarts sets start offsets of a group that has no members, and discards the states of the records in
// those partitions. It creates the group if necessary, and returns once the change is on disk. An offset
// outside the log is clamped to the log when the group next reads. If the error is an
// *offsetslog.PartitionsError, it lists the partitions that were refused, and all other partitions were
// changed.
func (c *Coordinator) SetStarts(ctx context.Context, group string, starts []Start) error {
	lock := c.lockOf(group)
	lock.Lock()
	defer lock.Unlock()
	if _, err := c.store.DescribeGroup(ctx, group); errors.Is(err, offsetslog.ErrGroupNotFound) {
		if err := c.store.Hooks().SetSharedTopics(ctx, group, nil); err != nil {
			return err
		}
	}
	epoch, err := c.checkEmpty(ctx, group)
	if err != nil {
		return err
	}
	var keys []key
	var offsets []int64
	var refused []offsetslog.PartitionError
	for _, s := range starts {
		if id, err := c.checkStart(s); err != nil {
			refused = append(refused, offsetslog.PartitionError{TopicPartition: s.TopicPartition, Err: err})
		} else {
			keys, offsets = append(keys, key{group, id}), append(offsets, s.Offset)
		}
	}
	if err := cmp.Or(c.initStates(ctx, keys, offsets, epoch), c.updateSharedTopics(ctx, group)); err != nil || refused == nil {
		return err
	}
	return &offsetslog.PartitionsError{Partitions: refused}
}

func (c *Coordinator) checkStart(s Start) (id Partition, err error) {
	topicID, partitions := c.topics.Lookup(s.Topic)
	switch id = (Partition{topicID, s.Partition}); {
	case s.Partition < 0 || s.Partition >= partitions:
		return id, offsetslog.ErrUnknownPartition
	case s.Offset < noStart || s.Offset >= endless:
		return id, fmt.Errorf("%w: the start offset is %d, want -1 or an offset", offsetslog.ErrInvalidRequest, s.Offset)
	}
	src, err := c.source(id)
	if err == nil && s.Offset > 0 {
		err = c.syncSource(src, s.Offset)
	}
	return id, err
}

// DeleteStarts removes a group's states in all partitions of the given topics. The group must have no
// members. DeleteStarts returns the topics in which the group had a state.
func (c *Coordinator) DeleteStarts(ctx context.Context, group string, topics []string) (had []string, err error) {
	lock := c.lockOf(group)
	lock.Lock()
	defer lock.Unlock()
	if _, err := c.checkEmpty(ctx, group); err != nil {
		return nil, err
	}
	meant := map[[16]byte]string{}
	for _, name := range topics {
		if id, partitions := c.topics.Lookup(name); partitions > 0 {
			meant[id] = name
		}
	}
	if err := c.checkReachable(ctx, group, func(id [16]byte) bool { return meant[id] != "" }); err != nil {
		return nil, err
	}
	partitions := slices.DeleteFunc(c.partitionsOf(group), func(p *partition) bool { return meant[p.TopicID] == "" })
	for _, p := range partitions {
		had = append(had, meant[p.TopicID])
	}
	slices.Sort(had)
	return slices.Compact(had), cmp.Or(c.remove(ctx, partitions), c.updateSharedTopics(ctx, group))
}

// checkReachable returns an error if one of the group's states cannot be read, because key.home assigns it to a
// broken partition of the state topic. The last parameter is a filter: only the topics for which it returns
// true are checked.
func (c *Coordinator) checkReachable(ctx context.Context, group string, meant func(topic [16]byte) bool) error {
	topics, _, err := c.store.Hooks().SharedTopics(ctx, group)
	for _, t := range topics {
		for _, n := range t.Partitions {
			if meant(t.ID) {
				err = cmp.Or(err, c.state.check(key{group, Partition{t.ID, n}}.home(c.state.count)))
			}
		}
	}
	return err
}

// DeleteGroup deletes a group of any type, as offsetslog.Store.DeleteGroup does. For a share group, it also
// removes the states. A crash during the call may leave the group with some of its states.
func (c *Coordinator) DeleteGroup(ctx context.Context, group string) error {
	lock := c.lockOf(group)
	lock.Lock()
	defer lock.Unlock()
	if _, err := c.checkEmpty(ctx, group); err == nil {
		if err := c.checkReachable(ctx, group, func([16]byte) bool { return true }); err != nil {
			return err
		}
		if err := c.remove(ctx, c.partitionsOf(group)); err != nil {
			return err
		}
	} else if !errors.Is(err, offsetslog.ErrGroupNotFound) {
		return err
	}
	return c.store.DeleteGroup(ctx, group)
}
