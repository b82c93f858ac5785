package offsetslog

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// ConsumerProtocol is the protocol type of groups of consumers.
const ConsumerProtocol = "consumer"

// Subscription is the metadata that a consumer sends when it joins a group.
type Subscription struct {
	Topics   []string
	UserData []byte // nil is encoded as null
	// Owned lists the partitions that the consumer still owns (version 1 and later).
	Owned []TopicPartition
	// Generation is the generation in which the consumer was assigned the Owned partitions (version 2
	// and later), or -1.
	Generation int32
	// Rack is the consumer's rack (version 3 and later), or nil if unknown.
	Rack *string
}

// ParseSubscription decodes a consumer's subscription (ConsumerProtocolSubscription.json). For versions
// above 3 it decodes the fields of version 3. UserData aliases b.
func ParseSubscription(b []byte) (s Subscription, err error) {
	r := newReader("subscription", b)
	version := r.protocolVersion()
	for n := r.Count("topics", 2); n > 0 && r.Err == nil; n-- {
		s.Topics = append(s.Topics, r.String("topic"))
	}
	s.UserData = r.Bytes("user data", 4)
	s.Generation = -1
	if version >= 1 {
		s.Owned = r.partitions()
	}
	if version >= 2 {
		s.Generation = r.Int32("generation")
	}
	if version >= 3 {
		s.Rack = r.Nullable("rack")
	}
	return s, r.Err
}

// AppendTo appends the encoded subscription to dst, in version 3.
func (s Subscription) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 3)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(s.Topics)))
	for _, t := range s.Topics {
		dst = appendString(dst, t)
	}
	dst = appendNullableBytes(dst, s.UserData)
	dst = appendPartitions(dst, s.Owned)
	dst = binary.BigEndian.AppendUint32(dst, uint32(s.Generation))
	return appendNullable(dst, s.Rack)
}

// Assignment is the data that the group leader sends to a consumer through SyncGroup.
type Assignment struct {
	Partitions []TopicPartition
	UserData   []byte // nil is encoded as null
}

// ParseAssignment decodes a consumer's assignment (ConsumerProtocolAssignment.json), of any version.
// UserData aliases b.
func ParseAssignment(b []byte) (a Assignment, err error) {
	r := newReader("assignment", b)
	r.protocolVersion()
	a.Partitions = r.partitions()
	a.UserData = r.Bytes("user data", 4)
	return a, r.Err
}

// AppendTo appends the encoded assignment to dst, in version 0. Later versions have the same fields.
func (a Assignment) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, 0)
	dst = appendPartitions(dst, a.Partitions)
	return appendNullableBytes(dst, a.UserData)
}

// protocolVersion reads a version number. Newer, unknown versions are accepted, because they begin
// with the fields of the newest known version.
func (r *reader) protocolVersion() int16 {
	version := r.Int16("version")
	if r.Err == nil && version < 0 {
		r.Fail("version", "negative")
	}
	return version
}

func (r *reader) partitions() (tps []TopicPartition) {
	for n := r.Count("topics", 6); n > 0 && r.Err == nil; n-- {
		topic := r.String("topic")
		for m := r.Count("partitions", 4); m > 0 && r.Err == nil; m-- {
			tps = append(tps, TopicPartition{topic, r.Int32("partition")})
		}
	}
	return tps
}

// appendPartitions encodes tps grouped by topic.
func appendPartitions(dst []byte, tps []TopicPartition) []byte {
	tps = slices.Clone(tps)
	slices.SortFunc(tps, comparePartitions)
	topics := 0
	for i := range tps {
		if i == 0 || tps[i].Topic != tps[i-1].Topic {
			topics++
		}
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(topics))
	for len(tps) > 0 {
		n := 1
		for n < len(tps) && tps[n].Topic == tps[0].Topic {
			n++
		}
		dst = appendString(dst, tps[0].Topic)
		dst = binary.BigEndian.AppendUint32(dst, uint32(n))
		for _, tp := range tps[:n] {
			dst = binary.BigEndian.AppendUint32(dst, uint32(tp.Partition))
		}
		tps = tps[n:]
	}
	return dst
}

func comparePartitions(a, b TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func appendNullableBytes(dst, b []byte) []byte {
	if b == nil {
		return append(dst, 0xff, 0xff, 0xff, 0xff)
	}
	return appendBytes(dst, b)
}
