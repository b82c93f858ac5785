package txn

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/wire"
)

// The package comment describes the layout of the records.

// Tagged fields of a value of version 1.
const (
	tagPreviousID = 0
	tagNextID     = 1
	tagVersion    = 2
	tagNextEpoch  = 3
	tagLocal      = 10_000 // ours; a broker skips tags that it does not know
)

var be = binary.BigEndian

func undecodable(what, field string, position int, detail string) error {
	return fmt.Errorf("%w: %s: %s at byte %d: %s", seglog.ErrCorrupt, what, field, position, detail)
}

func appendKey(dst []byte, id string) []byte {
	return append(be.AppendUint16(append(dst, 0, 0), uint16(len(id))), id...)
}

// parseKey reports known as false for a kind of record that a newer broker wrote.
func parseKey(b []byte) (id string, known bool, err error) {
	r := wire.NewReader("transaction key", b, undecodable)
	if r.Int16("type") != 0 {
		return "", false, nil
	}
	id = r.String("transactional id")
	return id, true, r.End()
}

// ParseRecord decodes a record of Topic. For a nil value it sets only the ID. known is false for a type of
// record that a newer broker wrote.
func ParseRecord(key, value []byte) (m Metadata, known bool, err error) {
	m.ID, known, err = parseKey(key)
	if known && err == nil && value != nil {
		m, err = parseValue(m.ID, value)
	}
	return m, known, err
}

func parseValue(id string, b []byte) (Metadata, error) {
	r := wire.NewReader("transaction value", b, undecodable)
	version := r.Int16("version")
	if version < 0 || version > 1 {
		r.Fail("version", fmt.Sprintf("%d is not known", version))
	}
	r.Flexible = version == 1
	m := newMetadata(id)
	m.ProducerID, m.Epoch = r.Int64("producer id"), r.Int16("epoch")
	if m.ProducerID < 0 || m.Epoch < 0 {
		r.Fail("producer", "negative id or epoch")
	}
	m.Timeout = time.Duration(r.Int32("timeout")) * time.Millisecond
	if s := r.Take("state", 1); s != nil {
		m.State = State(s[0])
		if s[0] > byte(PrepareEpochFence) {
			r.Fail("state", fmt.Sprintf("%d is not known", s[0]))
		}
	}
	for topics := r.Length("topics", 4); topics > 0 && r.Err == nil; topics-- {
		topic := r.String("topic")
		for range r.Count("partitions", 4) {
			m.Partitions = append(m.Partitions, TopicPartition{Topic: topic, Partition: r.Int32("partition")})
		}
		r.Tags(nil)
	}
	slices.SortFunc(m.Partitions, comparePartitions)
	m.Updated, m.Started = r.Int64("update time"), r.Int64("start time")
	r.Tags(m.readTag)
	return m, r.End()
}

func (m *Metadata) readTag(tag uint32, b []byte) {
	switch {
	case tag == tagPreviousID && len(b) == 8:
		m.previousID = int64(be.Uint64(b))
	case tag == tagNextID && len(b) == 8:
		m.nextID = int64(be.Uint64(b))
	case tag == tagVersion && len(b) == 2:
		m.version = int16(be.Uint16(b))
	case tag == tagNextEpoch && len(b) == 2:
		m.nextEpoch = int16(be.Uint16(b))
	case tag == tagLocal && len(b) == 1:
		m.local = b[0] == 1
	}
}

// appendValue writes version 1, as a broker does that has KIP-890.
func (m *Metadata) appendValue(dst []byte) []byte {
	dst = be.AppendUint16(dst, 1)
	dst = be.AppendUint64(dst, uint64(m.ProducerID))
	dst = be.AppendUint16(dst, uint16(m.Epoch))
	dst = be.AppendUint32(dst, uint32(m.Timeout.Milliseconds()))
	dst = append(dst, byte(m.State))
	if m.State == Empty && len(m.Partitions) == 0 {
		dst = append(dst, 0) // null
	} else {
		dst = appendPartitions(dst, m.Partitions)
	}
	dst = be.AppendUint64(dst, uint64(m.Updated))
	dst = be.AppendUint64(dst, uint64(m.Started))

	count := len(dst)
	dst = append(dst, 0)
	tag := func(present bool, tag uint64, size int, value int64) {
		if present {
			var b [8]byte
			be.PutUint64(b[:], uint64(value))
			dst = append(append(binary.AppendUvarint(dst, tag), byte(size)), b[8-size:]...)
			dst[count]++
		}
	}
	tag(m.previousID != -1, tagPreviousID, 8, m.previousID)
	tag(m.nextID != -1, tagNextID, 8, m.nextID)
	tag(m.version != 0, tagVersion, 2, int64(m.version))
	tag(m.nextEpoch != -1, tagNextEpoch, 2, int64(m.nextEpoch))
	tag(m.local, tagLocal, 1, 1)
	return dst
}

func appendPartitions(dst []byte, sorted []TopicPartition) []byte {
	topics := 0
	for rest := sorted; len(rest) > 0; rest = rest[sameTopic(rest):] {
		topics++
	}
	dst = appendLength(dst, topics)
	for len(sorted) > 0 {
		topic, n := sorted[0].Topic, sameTopic(sorted)
		dst = appendLength(append(appendLength(dst, len(topic)), topic...), n)
		for _, tp := range sorted[:n] {
			dst = be.AppendUint32(dst, uint32(tp.Partition))
		}
		dst, sorted = append(dst, 0), sorted[n:] // no tags
	}
	return dst
}

// sameTopic counts the leading partitions that share a topic.
func sameTopic(sorted []TopicPartition) (n int) {
	for n < len(sorted) && sorted[n].Topic == sorted[0].Topic {
		n++
	}
	return n
}

func appendLength(dst []byte, n int) []byte { return binary.AppendUvarint(dst, uint64(n)+1) }
