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
	w := wire.Writer(dst).Int16(1).Int64(m.ProducerID).Int16(m.Epoch).Int32(int32(m.Timeout.Milliseconds())).Int8(int8(m.State))
	if m.State == Empty && len(m.Partitions) == 0 {
		w = w.Null()
	} else {
		w = appendPartitions(w, m.Partitions)
	}
	w = w.Int64(m.Updated).Int64(m.Started)

	count := len(w) // the position of the number of tags, which fits into one byte
	w = w.Tags(0)
	tag := func(present bool, tag uint32, size int, value int64) {
		if present {
			var b [8]byte
			be.PutUint64(b[:], uint64(value))
			w = append(w.Tag(tag, size), b[8-size:]...)
			w[count]++
		}
	}
	tag(m.previousID != -1, tagPreviousID, 8, m.previousID)
	tag(m.nextID != -1, tagNextID, 8, m.nextID)
	tag(m.version != 0, tagVersion, 2, int64(m.version))
	tag(m.nextEpoch != -1, tagNextEpoch, 2, int64(m.nextEpoch))
	tag(m.local, tagLocal, 1, 1)
	return w
}

func appendPartitions(w wire.Writer, sorted []TopicPartition) wire.Writer {
	topics := 0
	for rest := sorted; len(rest) > 0; rest = rest[sameTopic(rest):] {
		topics++
	}
	w = w.Length(topics)
	for len(sorted) > 0 {
		n := sameTopic(sorted)
		w = w.String(sorted[0].Topic).Length(n)
		for _, tp := range sorted[:n] {
			w = w.Int32(tp.Partition)
		}
		w, sorted = w.NoTags(), sorted[n:]
	}
	return w
}

// sameTopic counts the leading partitions that share a topic.
func sameTopic(sorted []TopicPartition) (n int) {
	for n < len(sorted) && sorted[n].Topic == sorted[0].Topic {
		n++
	}
	return n
}
