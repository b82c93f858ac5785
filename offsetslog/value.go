package offsetslog

import (
	"encoding/binary"
	"fmt"

	"github.com/seglog/seglog/internal/base/wire"
)

// Committed is a committed offset together with its stored metadata.
type Committed struct {
	// Offset is the offset of the next record to read.
	Offset int64
	// LeaderEpoch is the leader epoch of the record before Offset, or -1 if unknown. A consumer uses
	// it to detect log truncation.
	LeaderEpoch int32
	// Metadata is an arbitrary string that the client stores with the offset.
	Metadata string
	// CommitTimestamp is the time of the commit, in milliseconds since 1970.
	CommitTimestamp int64
	// ExpireTimestamp is an explicit expiry time that overrides the retention settings, or -1. Only
	// old clients set an expiry time.
	ExpireTimestamp int64
	// TopicID is the id of the topic, or zero if unknown. Brokers write it since version 4.2.
	TopicID [16]byte
	// RewoundFrom is the offset that the group had reached when the partition lost its end, if Offset was lowered
	// for that reason. Otherwise it is 0. It is stored in a header of the record, and not in the value.
	RewoundFrom int64
	// Revision is the text by which package consumer checks the offset at its next start, or "". It is stored in a
	// header too.
	Revision string
}

// none is the result for a partition that has no committed offset.
var none = Committed{Offset: -1, LeaderEpoch: -1, CommitTimestamp: -1, ExpireTimestamp: -1}

// topicIDTag is the tag number of the topic id field in an offset commit value.
const topicIDTag = 0

// ParseOffsetValue decodes the value of a commit, of version 0 to 4
// (OffsetCommitValue.json):
//
//	0, 2  version (2) offset (8) metadata commit timestamp (8)
//	1     version (2) offset (8) metadata commit timestamp (8) expire timestamp (8)
//	3     version (2) offset (8) leader epoch (4) metadata commit timestamp (8)
//	4     as 3, flexible, with the topic id as tagged field 0
//
// It also returns the version. Unknown tagged fields are skipped. For an unknown version it returns a
// *DecodeError.
func ParseOffsetValue(b []byte) (c Committed, version int16, err error) {
	c, metadata, version, err := viewOffsetValue(b)
	c.Metadata = string(metadata)
	return c, version, err
}

func viewOffsetValue(b []byte) (c Committed, metadata []byte, version int16, err error) {
	r := newReader("offset commit value", b)
	version = r.Int16("version")
	if r.Err == nil && (version < 0 || version > 4) {
		r.Fail("version", fmt.Sprintf("%d is not known", version))
	}
	r.Flexible = version >= 4
	c = none
	c.Offset = r.Int64("offset")
	if version >= 3 {
		c.LeaderEpoch = r.Int32("leader epoch")
	}
	metadata = r.View("metadata")
	c.CommitTimestamp = r.Int64("commit timestamp")
	if version == 1 {
		c.ExpireTimestamp = r.Int64("expire timestamp")
	}
	r.Tags(func(tag uint32, b []byte) {
		if tag == topicIDTag && len(b) == len(c.TopicID) {
			copy(c.TopicID[:], b)
		}
	})
	if err = r.End(); err != nil {
		return none, nil, version, err
	}
	return c, metadata, version, nil
}

// AppendValue appends the encoded value to dst. As in Kafka, it uses version 1 (which has no leader
// epoch) if there is an expire timestamp, version 4 if there is a topic id, and version 3 otherwise
// (GroupCoordinatorRecordHelpers.newOffsetCommitRecord). Metadata must not be longer than 32767 bytes.
func (c Committed) AppendValue(dst []byte) []byte {
	version := c.version()
	w := wire.Writer(dst).Int16(version).Int64(c.Offset)
	if version >= 3 {
		w = w.Int32(c.LeaderEpoch)
	}
	if version >= 4 {
		w = w.String(c.Metadata)
	} else {
		w = appendString(w, c.Metadata)
	}
	w = w.Int64(c.CommitTimestamp)
	switch version {
	case 1:
		w = w.Int64(c.ExpireTimestamp)
	case 4:
		w = w.Tags(1).Tag(topicIDTag, len(c.TopicID)).UUID(c.TopicID)
	}
	return w
}

func (c Committed) version() int16 {
	switch {
	case c.ExpireTimestamp >= 0:
		return 1
	case c.TopicID != [16]byte{}:
		return 4
	default:
		return 3
	}
}

// GroupValue is the stored metadata of a group that uses the classic protocol.
type GroupValue struct {
	// ProtocolType is "consumer" for groups of consumers, or "" if the group has no protocol type.
	ProtocolType string
	Generation   int32
	// Protocol is the selected assignor, and Leader is the member id of the group's leader. Each is
	// nil if not set.
	Protocol, Leader *string
	// StateTimestamp is the time of the group's last state change, in milliseconds since 1970. It is -1
	// if the value has version 0 or 1.
	StateTimestamp int64
	Members        []MemberValue
}

// MemberValue is a member of a group as it is stored.
type MemberValue struct {
	ID         string
	InstanceID *string // set for a static member, in version 3 and later
	ClientID   string
	ClientHost string
	// RebalanceTimeout and SessionTimeout are in milliseconds. Version 0 stores no rebalance timeout,
	// so RebalanceTimeout then equals SessionTimeout.
	RebalanceTimeout, SessionTimeout int32
	// Subscription and Assignment are encoded according to the group's protocol type. For consumers,
	// see ParseSubscription and ParseAssignment.
	Subscription, Assignment []byte
}

// ParseGroupValue decodes the metadata of a group, of version 0 to 4 (GroupMetadataValue.json), and
// returns the version, too. The byte slices in the result alias b.
func ParseGroupValue(b []byte) (g GroupValue, version int16, err error) {
	r := newReader("group metadata value", b)
	version = r.Int16("version")
	if r.Err == nil && (version < 0 || version > 4) {
		r.Fail("version", fmt.Sprintf("%d is not known", version))
	}
	r.Flexible = version >= 4
	g.ProtocolType = r.String("protocol type")
	g.Generation = r.Int32("generation")
	g.Protocol = r.Nullable("protocol")
	g.Leader = r.Nullable("leader")
	g.StateTimestamp = -1
	if version >= 2 {
		g.StateTimestamp = r.Int64("state timestamp")
	}
	// A member takes at least 9 bytes: the lengths of its empty fields, and a timeout.
	for n := r.Count("members", 9); n > 0 && r.Err == nil; n-- {
		g.Members = append(g.Members, r.member(version))
	}
	r.Tags(nil)
	if err = r.End(); err != nil {
		return GroupValue{}, version, err
	}
	return g, version, nil
}

func (r *reader) member(version int16) (m MemberValue) {
	m.ID = r.String("member id")
	if version >= 3 {
		m.InstanceID = r.Nullable("group instance id")
	}
	m.ClientID = r.String("client id")
	m.ClientHost = r.String("client host")
	m.RebalanceTimeout = -1
	if version >= 1 {
		m.RebalanceTimeout = r.Int32("rebalance timeout")
	}
	m.SessionTimeout = r.Int32("session timeout")
	if m.RebalanceTimeout == -1 {
		m.RebalanceTimeout = m.SessionTimeout
	}
	m.Subscription = r.Bytes("subscription", 4)
	m.Assignment = r.Bytes("assignment", 4)
	r.Tags(nil)
	return m
}

// AppendValue appends the encoded value to dst, in version 3, which is the version that Kafka writes.
// Strings must not be longer than 32767 bytes.
func (g GroupValue) AppendValue(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 3)
	dst = appendString(dst, g.ProtocolType)
	dst = binary.BigEndian.AppendUint32(dst, uint32(g.Generation))
	dst = appendNullable(dst, g.Protocol)
	dst = appendNullable(dst, g.Leader)
	dst = binary.BigEndian.AppendUint64(dst, uint64(g.StateTimestamp))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(g.Members)))
	for _, m := range g.Members {
		dst = appendString(dst, m.ID)
		dst = appendNullable(dst, m.InstanceID)
		dst = appendString(dst, m.ClientID)
		dst = appendString(dst, m.ClientHost)
		dst = binary.BigEndian.AppendUint32(dst, uint32(m.RebalanceTimeout))
		dst = binary.BigEndian.AppendUint32(dst, uint32(m.SessionTimeout))
		dst = appendBytes(dst, m.Subscription)
		dst = appendBytes(dst, m.Assignment)
	}
	return dst
}
