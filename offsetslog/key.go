package offsetslog

import (
	"encoding/binary"
	"fmt"
	"strconv"
)

// KeyType is the kind of a record of __consumer_offsets: the first two bytes of its
// key. These values are written to disk and never change.
type KeyType int16

const (
	// OffsetKeyV0 and OffsetKey are the key types of offset commits. This package writes OffsetKey and
	// reads both types the same way, but compaction treats them as different keys.
	OffsetKeyV0 KeyType = 0
	OffsetKey   KeyType = 1
	// GroupKey is the key type of the metadata record of a classic group.
	GroupKey KeyType = 2
	// The key types from ConsumerGroupKey to StreamsGroupTopologyKey belong to the newer group
	// protocols (KIP-848, KIP-932, KIP-1071), as in Kafka's CoordinatorRecordType.
	ConsumerGroupKey                  KeyType = 3
	ConsumerGroupPartitionsKey        KeyType = 4
	ConsumerGroupMemberKey            KeyType = 5
	ConsumerGroupTargetKey            KeyType = 6
	ConsumerGroupTargetMemberKey      KeyType = 7
	ConsumerGroupCurrentAssignmentKey KeyType = 8
	ShareGroupPartitionsKey           KeyType = 9
	ShareGroupMemberKey               KeyType = 10
	ShareGroupKey                     KeyType = 11
	ShareGroupTargetKey               KeyType = 12
	ShareGroupTargetMemberKey         KeyType = 13
	ShareGroupCurrentAssignmentKey    KeyType = 14
	ShareGroupStateKey                KeyType = 15
	ConsumerGroupRegexKey             KeyType = 16
	StreamsGroupKey                   KeyType = 17
	StreamsGroupMemberKey             KeyType = 19
	StreamsGroupTargetKey             KeyType = 20
	StreamsGroupTargetMemberKey       KeyType = 21
	StreamsGroupCurrentAssignmentKey  KeyType = 22
	StreamsGroupTopologyKey           KeyType = 23
)

// IsOffset reports whether t is the key type of an offset commit or its tombstone.
func (t KeyType) IsOffset() bool { return t == OffsetKeyV0 || t == OffsetKey }

// Known reports whether ParseKey can decode keys of this type. Unknown types come from newer brokers.
func (t KeyType) Known() bool {
	return t >= OffsetKeyV0 && t <= StreamsGroupKey || t >= StreamsGroupMemberKey && t <= StreamsGroupTopologyKey
}

// hasMember reports whether keys of this type include a member id.
func (t KeyType) hasMember() bool {
	switch t {
	case ConsumerGroupMemberKey, ConsumerGroupTargetMemberKey, ConsumerGroupCurrentAssignmentKey,
		ShareGroupMemberKey, ShareGroupTargetMemberKey, ShareGroupCurrentAssignmentKey,
		StreamsGroupMemberKey, StreamsGroupTargetMemberKey, StreamsGroupCurrentAssignmentKey:
		return true
	}
	return false
}

// isMember reports whether t is the key type of a member's metadata record, in any of the newer
// protocols. Similarly, isGroup tests for a group's metadata record, and isAssignment tests for a
// member's current assignment record.
func (t KeyType) isMember() bool {
	return t == ConsumerGroupMemberKey || t == ShareGroupMemberKey || t == StreamsGroupMemberKey
}

func (t KeyType) ofConsumerGroup() bool {
	return t >= ConsumerGroupKey && t <= ConsumerGroupCurrentAssignmentKey || t == ConsumerGroupRegexKey
}

func (t KeyType) ofShareGroup() bool { return t >= ShareGroupMemberKey && t <= ShareGroupStateKey }

func (t KeyType) isGroup() bool {
	return t == ConsumerGroupKey || t == ShareGroupKey || t == StreamsGroupKey
}

func (t KeyType) isAssignment() bool {
	return t == ConsumerGroupCurrentAssignmentKey || t == ShareGroupCurrentAssignmentKey || t == StreamsGroupCurrentAssignmentKey
}

// Key is the key of a record of __consumer_offsets:
//
//	offset commit (0, 1)               type (2) group topic partition (4)
//	group metadata (2), and the rest   type (2) group
//	a member's (5, 7, 8, 10, 13, 14,
//	19, 21, 22)                        type (2) group member
//	a regular expression (16)          type (2) group expression
//
// A string is a two-byte length followed by UTF-8 bytes.
type Key struct {
	Type  KeyType
	Group string
	// TopicPartition is set for an offset commit.
	TopicPartition
	// Member is the member id, in a record about a member. Regex is the regular expression of a
	// ConsumerGroupRegexKey.
	Member, Regex string
}

// TopicPartition names a partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

func (tp TopicPartition) String() string {
	const most = 300 // longer than any valid name; keeps huge names out of error messages
	return tp.Topic[:min(len(tp.Topic), most)] + "-" + strconv.Itoa(int(tp.Partition))
}

// ParseKey decodes a key. For a type that is not Known it decodes only the type, and returns no error.
// For a malformed key it returns a *DecodeError. (OffsetCommitKey.json, GroupMetadataKey.json and
// Kafka's other key schemas)
func ParseKey(b []byte) (Key, error) {
	k, err := viewKey(b)
	if err != nil {
		return Key{Type: k.kind}, err
	}
	key := Key{Type: k.kind, Group: string(k.group), TopicPartition: TopicPartition{string(k.topic), k.partition}, Member: string(k.member)}
	if k.kind == ConsumerGroupRegexKey {
		key.Member, key.Regex = "", key.Member
	}
	return key, nil
}

// keyView is like Key, but its fields point into the record's bytes. For a ConsumerGroupRegexKey, the
// field `member` holds the regular expression.
type keyView struct {
	kind                 KeyType
	group, topic, member []byte
	partition            int32
}

func viewKey(b []byte) (k keyView, err error) {
	r := newReader("key", b)
	k.kind = KeyType(r.Int16("type"))
	if r.Err == nil && !k.kind.Known() {
		return k, nil
	}
	k.group = r.View("group")
	switch {
	case k.kind.IsOffset():
		k.topic = r.View("topic")
		k.partition = r.Int32("partition")
	case k.kind.hasMember():
		k.member = r.View("member id")
	case k.kind == ConsumerGroupRegexKey:
		k.member = r.View("regular expression")
	}
	return k, r.End()
}

// String returns the key's type and fields.
func (k Key) String() string {
	switch {
	case k.Type.IsOffset():
		return fmt.Sprintf("type %d: group %q, %s", k.Type, k.Group, k.TopicPartition)
	case k.Type.hasMember():
		return fmt.Sprintf("type %d: group %q, member %q", k.Type, k.Group, k.Member)
	case k.Type == ConsumerGroupRegexKey:
		return fmt.Sprintf("type %d: group %q, expression %q", k.Type, k.Group, k.Regex)
	default:
		return fmt.Sprintf("type %d: group %q", k.Type, k.Group)
	}
}

// Append appends the encoded key to dst. Its strings must not be longer than 32767
// bytes.
func (k Key) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(k.Type))
	dst = appendString(dst, k.Group)
	switch {
	case k.Type.IsOffset():
		dst = appendString(dst, k.Topic)
		dst = binary.BigEndian.AppendUint32(dst, uint32(k.Partition))
	case k.Type.hasMember():
		dst = appendString(dst, k.Member)
	case k.Type == ConsumerGroupRegexKey:
		dst = appendString(dst, k.Regex)
	}
	return dst
}

// PartitionFor returns the partition of __consumer_offsets that holds a group's records. The result is
// the absolute value of Java's String.hashCode of the group id (over UTF-16 code units), modulo
// `partitions`. The argument `partitions` must be above 0. (GroupCoordinatorService.partitionFor,
// Utils.abs)
func PartitionFor(group string, partitions int32) int32 {
	var h int32
	for _, c := range group {
		if c >= 0x10000 {
			c -= 0x10000
			h = 31*h + 0xd800 + c>>10
			c = 0xdc00 + c&0x3ff
		}
		h = 31*h + c
	}
	if h < 0 {
		h = -h // MinInt32 stays negative; the next check maps it to 0, as Utils.abs does
	}
	if h < 0 {
		h = 0
	}
	return h % partitions
}

// utf16Length returns the length of s in UTF-16 code units, like Java's String.length.
func utf16Length(s string) int {
	n := 0
	for _, c := range s {
		n++
		if c >= 0x10000 {
			n++
		}
	}
	return n
}
