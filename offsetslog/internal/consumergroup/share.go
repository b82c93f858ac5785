package consumergroup

import (
	"bytes"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/base/wire"
)

// The key types of the __consumer_offsets records that store a share group.
const (
	shareMemberKey      = 10
	shareGroupKey       = 11
	shareTargetEpochKey = 12
	shareTargetKey      = 13
	shareCurrentKey     = 14
	shareTopicsKey      = 15
)

// Share is the membership of a share group (KIP-932). Its members read the same partitions, so a member
// takes its assignment at once and nothing is revoked.
//
// Only Replay changes a Share. The other methods return the records of a change.
type Share struct {
	// Epoch increases when the members, their subscriptions or their topics change.
	Epoch, TargetEpoch int32
	// Members use only the fields of the client, its topics, its epochs and Assigned.
	Members map[string]*Member
	// Topics lists the partitions that have a state in __share_group_state.
	Topics []SharedTopic
	listed Set
}

// SharedTopic lists the partitions of a topic for which a share group has a state.
type SharedTopic struct {
	Name       string
	ID         [16]byte
	Partitions []int32
	// Deleting means that a broker has begun to delete the states. It lists no partitions then.
	Deleting bool
}

// NewShare returns a share group without members.
func NewShare() *Share { return &Share{Members: map[string]*Member{}} }

// Lists reports whether Topics has all partitions of s.
func (g *Share) Lists(s Set) bool { return s.Within(g.listed) }

// Put returns the records that add or replace the member m, and sets its epochs. It returns no records
// if nothing changes. The argument `known` is the epoch that the client has sent.
func (g *Share) Put(m *Member, known int32) (records []Record) {
	old, epoch := g.Members[m.ID], g.Epoch
	if old == nil || !slices.Equal(old.Topics, m.Topics) || old.Epoch >= g.Epoch && !maps.Equal(old.Assigned, m.Assigned) {
		epoch++
	}
	if epoch != g.Epoch || epoch != g.TargetEpoch {
		records = shareEpochRecords(epoch)
	}
	if value := m.shareValue(); old == nil || !bytes.Equal(value, old.shareValue()) {
		records = append(records, Record{shareMemberKey, m.ID, value})
	}
	m.Epoch = epoch
	if old != nil && old.Epoch == epoch {
		return records
	}
	m.PreviousEpoch = known
	current := appendSet(value().Int32(m.Epoch).Int32(m.PreviousEpoch).Int8(int8(Stable)), m.Assigned, false).NoTags()
	return append(records, Record{shareTargetKey, m.ID, appendSet(value(), m.Assigned, false).NoTags()}, Record{shareCurrentKey, m.ID, current})
}

// Remove returns the records that remove a member, in the order that a broker requires.
func (g *Share) Remove(id string) []Record {
	return append([]Record{{shareCurrentKey, id, nil}, {shareTargetKey, id, nil}, {shareMemberKey, id, nil}}, shareEpochRecords(g.Epoch+1)...)
}

// List returns the records that replace Topics. They also create a group that has no epoch yet.
func (g *Share) List(topics []SharedTopic) (records []Record) {
	if g.Epoch == 0 {
		records = shareEpochRecords(1)
	}
	w := value().Length(0).Length(len(topics)) // none is being initialized
	for _, t := range topics {
		w = w.UUID(t.ID).String(t.Name).Length(len(t.Partitions))
		for _, n := range t.Partitions {
			w = w.Int32(n)
		}
		w = w.NoTags()
	}
	return append(records, Record{shareTopicsKey, "", w.Length(0).NoTags()}) // none is being deleted
}

// shareEpochRecords writes 0 as the hash of the topics' metadata, so that a broker that loads the group
// computes an assignment of its own.
func shareEpochRecords(epoch int32) []Record {
	return []Record{{shareGroupKey, "", value().Int32(epoch).Int64(0).NoTags()}, {shareTargetEpochKey, "", epochValue(epoch)}}
}

func (m *Member) shareValue() []byte {
	w := appendNullable(value(), m.Rack).String(m.ClientID).String(m.ClientHost)
	return appendStrings(w, m.Topics).NoTags()
}

// Replay applies a stored record. As in Group.Replay, records can come in any order, and a member is
// added even if its record cannot be decoded.
func (g *Share) Replay(record Record, fault wire.Fault) error {
	if record.Value == nil {
		switch record.KeyType {
		case shareMemberKey:
			delete(g.Members, record.Name)
		case shareTopicsKey:
			g.Topics, g.listed = nil, nil
		}
		return nil
	}
	r := newReader(record.Value, fault)
	if r.Int16("version") != 0 {
		r.Fail("version", "only 0 is supported")
	}
	switch record.KeyType {
	case shareGroupKey:
		g.Epoch = max(g.Epoch, r.Int32("epoch"))
	case shareTargetEpochKey:
		g.TargetEpoch = r.Int32("assignment epoch")
	case shareMemberKey:
		m := g.member(record.Name)
		m.Rack, m.ClientID, m.ClientHost, m.Topics = r.nullable("rack"), r.String("client id"), r.String("client host"), r.topics()
	case shareCurrentKey:
		m := g.member(record.Name)
		m.Epoch, m.PreviousEpoch, m.State = r.Int32("member epoch"), r.Int32("previous epoch"), State(r.byte("state"))
		m.Assigned, g.Epoch = r.set(0), max(g.Epoch, m.Epoch)
	case shareTopicsKey:
		g.replayTopics(r)
	}
	return r.Err
}

func (g *Share) member(id string) *Member {
	if g.Members[id] == nil {
		g.Members[id] = &Member{ID: id}
	}
	return g.Members[id]
}

// replayTopics reads the topics that are being initialized, are initialized, and are being deleted.
func (g *Share) replayTopics(r *reader) {
	g.Topics, g.listed = nil, Set{}
	for _, deleting := range [...]bool{false, false, true} {
		for range r.Count("topics", 18) {
			t := SharedTopic{Deleting: deleting}
			copy(t.ID[:], r.Take("topic id", len(t.ID)))
			t.Name = r.String("topic")
			if !deleting {
				t.Partitions = make([]int32, r.Count("partitions", 4))
			}
			for i := range t.Partitions {
				t.Partitions[i] = r.Int32("partition")
				g.listed[Partition{t.ID, t.Partitions[i]}] = 0
			}
			r.Tags(nil)
			g.Topics = append(g.Topics, t)
		}
	}
}
