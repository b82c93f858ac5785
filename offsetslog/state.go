package offsetslog

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// state is the result of replaying one partition of __consumer_offsets. Both loading and committing
// update the state through state.replay, so the Store returns the same offsets before and after a
// restart. A state is not safe for concurrent use.
type state struct {
	groups map[string]*group
	// `open` maps a producer id to the groups in which the producer has pending offsets.
	open map[int64]map[string]struct{}
	// `topics` interns topic names, so that memory holds only one copy of each name.
	topics  map[string]string
	offsets int // number of committed offsets
	skipped map[KeyType]int64
	// `assigns` is true if the Store coordinates KIP-848 consumer groups, and so must decode their
	// records.
	assigns bool
}

func newState() *state {
	return &state{
		groups: map[string]*group{}, open: map[int64]map[string]struct{}{},
		topics: map[string]string{}, skipped: map[KeyType]int64{},
	}
}

// group is a consumer group. It exists as long as it has offsets or membership state.
type group struct {
	id      string
	offsets table
	// `pending` holds the offsets committed within open transactions, by producer id.
	pending map[int64]*table
	// `old` holds the partitions that have a record of type OffsetKeyV0 in the log. Compaction treats
	// the V0 key and the current key as different keys, so the V0 key needs its own tombstone.
	// Otherwise the old offset would reappear once compaction removes the current key's tombstone.
	old map[TopicPartition]struct{}
	// `classic` is nil for a group that only commits offsets (a "simple" group). `modern` is nil
	// unless the group uses one of the newer protocols.
	classic *classic
	modern  *modern
	// `written` is the offset of the last record that appendMembership wrote.
	written int64
}

// entry is a committed offset, together with the offset of its commit record in __consumer_offsets.
type entry struct {
	Committed
	record int64
}

// replay applies one record. If the record cannot be decoded, replay changes nothing and returns a
// *DecodeError. It keeps no reference to the slices `key` and `value`. (GroupCoordinatorShard.replay,
// OffsetMetadataManager.replay)
func (s *state) replay(offset, producerID int64, key, value []byte, headers ...seglog.Header) error {
	k, err := viewKey(key)
	switch {
	case err != nil:
		return err
	case k.kind.IsOffset():
		return s.replayOffset(offset, producerID, k, value, headers)
	case k.kind == GroupKey:
		return s.replayGroup(k, value)
	case s.assigns && k.kind.ofConsumerGroup():
		return cmp.Or(s.replayModern(k, key, value), s.replayConsumer(k, value))
	case s.assigns && k.kind.ofShareGroup():
		return cmp.Or(s.replayModern(k, key, value), s.replayShare(k, value))
	case k.kind.Known():
		s.skipped[k.kind]++
		err := s.replayModern(k, key, value)
		if k.kind.ofShareGroup() {
			_ = s.replayShare(k, value) // only for SharedTopics: this Store does not coordinate the group
		}
		return err
	default:
		s.skipped[k.kind]++
		return nil
	}
}

func (s *state) replayOffset(offset, producerID int64, k keyView, value []byte, headers []seglog.Header) error {
	if value == nil {
		if g := s.groups[string(k.group)]; g != nil {
			tp := TopicPartition{string(k.topic), k.partition}
			if s.remove(g, tp); k.kind == OffsetKeyV0 {
				delete(g.old, tp)
			}
			s.tidy(g)
		}
		return nil
	}
	c, metadata, _, err := viewOffsetValue(value)
	if err != nil {
		return err
	}
	c.readHeaders(headers)
	g := s.group(k.group)
	tp := TopicPartition{s.topic(k.topic), k.partition}
	if k.kind == OffsetKeyV0 {
		if g.old == nil {
			g.old = map[TopicPartition]struct{}{}
		}
		g.old[tp] = struct{}{}
	}
	if producerID != record.NoProducerID {
		c.Metadata = string(metadata)
		s.open[producerID] = with(s.open[producerID], g.id)
		if g.pending == nil {
			g.pending = map[int64]*table{}
		}
		if g.pending[producerID] == nil {
			g.pending[producerID] = &table{}
		}
		g.pending[producerID].put(tp, entry{c, offset})
		return nil
	}
	before, had := g.offsets.get(tp)
	c.Metadata = before.Metadata
	if c.Metadata != string(metadata) {
		c.Metadata = string(metadata)
	}
	if !had {
		s.offsets++
	}
	g.offsets.put(tp, entry{c, offset})
	return nil
}

// remove drops the committed offset for tp, and any pending transactional offsets for tp.
func (s *state) remove(g *group, tp TopicPartition) {
	if g.offsets.delete(tp) {
		s.offsets--
	}
	for id, offsets := range g.pending {
		if offsets.delete(tp); offsets.len() == 0 {
			delete(g.pending, id)
		}
	}
}

// end ends the transaction of a producer. For each partition, the offset whose record is last in the
// log wins, regardless of the order in which transactions end.
// (OffsetMetadataManager.replayEndTransactionMarker)
func (s *state) end(producerID int64, commit bool) {
	for id := range s.open[producerID] {
		g := s.groups[id]
		if g == nil || g.pending[producerID] == nil {
			continue
		}
		for tp, e := range g.pending[producerID].all() {
			before, had := g.offsets.get(tp)
			if !commit || had && before.record > e.record {
				continue
			}
			if !had {
				s.offsets++
			}
			g.offsets.put(tp, e)
		}
		delete(g.pending, producerID)
		s.tidy(g)
	}
	delete(s.open, producerID)
}

func (s *state) replayGroup(k keyView, value []byte) error {
	if value == nil {
		if g := s.groups[string(k.group)]; g != nil && g.classic != nil {
			g.classic.become(Dead)
			g.classic = nil
			s.tidy(g)
		}
		return nil
	}
	v, _, err := ParseGroupValue(value)
	if err != nil {
		return err
	}
	s.group(k.group).classic = loadedGroup(v)
	return nil
}

// replayModern tracks the members of groups of newer protocols. It needs little decoding: the key holds
// the group id and the member id, and the value of a current assignment record has the member epoch
// right after the version.
func (s *state) replayModern(k keyView, key, value []byte) error {
	if value == nil {
		g := s.groups[string(k.group)]
		if g == nil || g.modern == nil {
			return nil
		}
		delete(g.modern.keys, string(key))
		if k.kind.isMember() {
			delete(g.modern.members, string(k.member))
		}
		if len(g.modern.keys) == 0 {
			g.modern = nil
			s.tidy(g)
		}
		return nil
	}
	g := s.group(k.group)
	if g.modern == nil {
		g.modern = &modern{members: map[string]int32{}, keys: map[string]struct{}{}}
	}
	g.modern.keys[string(key)] = struct{}{}
	switch {
	case k.kind.isMember():
		if _, known := g.modern.members[string(k.member)]; !known {
			g.modern.members[string(k.member)] = -1
		}
	case k.kind.isAssignment():
		if len(value) < 6 {
			return &DecodeError{What: "member assignment value", Field: "member epoch", Detail: fmt.Sprintf("%d bytes", len(value))}
		}
		g.modern.members[string(k.member)] = int32(binary.BigEndian.Uint32(value[2:]))
	}
	return nil
}

// group returns the group with the given id, and creates the group if necessary. It keeps no reference
// to the slice `id`.
func (s *state) group(id []byte) *group {
	if g := s.groups[string(id)]; g != nil {
		return g
	}
	g := &group{id: string(id)}
	s.groups[g.id] = g
	return g
}

// topic interns a topic name.
func (s *state) topic(name []byte) string {
	if t, ok := s.topics[string(name)]; ok {
		return t
	}
	t := string(name)
	s.topics[t] = t
	return t
}

// forgetMembers drops all members from memory.
func (s *state) forgetMembers() {
	for _, g := range s.groups {
		if c := g.classic; c != nil {
			c.state, c.leader, c.protocol = Empty, "", nil
			clear(c.members)
			clear(c.static)
		}
		if g.modern != nil {
			clear(g.modern.members)
			g.modern.consumer = nil
		}
	}
}

// tidy drops g if g has no offsets and no membership state left.
func (s *state) tidy(g *group) {
	if g.offsets.len() == 0 && len(g.pending) == 0 && g.classic == nil && g.modern == nil && s.groups[g.id] == g {
		delete(s.groups, g.id)
	}
}

// isPending reports whether an open transaction has a pending offset for tp.
func (g *group) isPending(tp TopicPartition) bool {
	for _, offsets := range g.pending {
		if offsets.has(tp) {
			return true
		}
	}
	return false
}

func with(set map[string]struct{}, id string) map[string]struct{} {
	if set == nil {
		set = map[string]struct{}{}
	}
	set[id] = struct{}{}
	return set
}
