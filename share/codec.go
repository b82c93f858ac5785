package share

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/base/wire"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/offsetslog"
)

// This file encodes and decodes the records of __share_group_state. Kafka defines them in
// ShareSnapshotKey.json, ShareSnapshotValue.json, ShareUpdateKey.json and ShareUpdateValue.json.

// The types of keys. A snapshot replaces the stored state of a share-partition, and an update is merged into
// that state.
const snapshotKey, updateKey = 0, 1

// Partition identifies a partition by topic id and number. A topic that is re-created under the same name has
// a new id, so its partitions count as different partitions.
type Partition struct {
	TopicID [16]byte
	Number  int32
}

// key names the state of one group in one partition.
type key struct {
	group string
	Partition
}

// home returns a partition number in the state topic. That partition stores the records for k. The mapping is
// the same as in Kafka's SharePartitionKey.asCoordinatorKey.
func (k key) home(partitions int32) int32 {
	return offsetslog.PartitionFor(fmt.Sprintf("%s:%s:%d", k.group, checkpoint.UUID(k.TopicID), k.Number), partitions)
}

func (k key) append(b []byte, kind uint16) []byte {
	b = binary.BigEndian.AppendUint16(b, kind)
	b = append(binary.BigEndian.AppendUint16(b, uint16(len(k.group))), k.group...)
	return binary.BigEndian.AppendUint32(append(b, k.TopicID[:]...), uint32(k.Number))
}

// epochs are the fields of a snapshot that only a Kafka cluster needs. Kafka uses them to fence old writers.
type epochs struct {
	snapshot, state, leader int32
	created                 int64
}

// value holds the decoded value of a record in the state topic. An update record omits the fields epochs.state,
// epochs.created and value.written.
type value struct {
	epochs
	start    int64
	finished int64 // Kafka's DeliveryCompleteCount: the number of finished offsets in the window
	written  int64
	batches  []span
}

func (v *value) append(b []byte, kind uint16) []byte {
	const version, finishedTag = 0, 0
	w := wire.Writer(b).Int16(version).Int32(v.snapshot)
	if kind == snapshotKey {
		w = w.Int32(v.state)
	}
	w = w.Int32(v.leader).Int64(v.start)
	if kind == snapshotKey {
		w = w.Int64(v.created).Int64(v.written)
	}
	w = w.Length(len(v.batches))
	for _, s := range v.batches {
		w = w.Int64(s.first).Int64(s.last).Int8(int8(s.state)).Int16(s.count).NoTags()
	}
	if v.start == noStart {
		return w.NoTags()
	}
	return w.Tags(1).Tag(finishedTag, 4).Int32(int32(min(v.finished, math.MaxInt32)))
}

func decodeError(what, field string, position int, detail string) error {
	return &offsetslog.DecodeError{What: what, Field: field, Position: position, Detail: detail}
}

// parseKey decodes a key. For a key of an unknown type, which a newer broker may write, it returns only the
// type.
func parseKey(b []byte) (k key, kind int16, err error) {
	r := wire.NewReader("share state key", b, decodeError)
	if kind = r.Int16("type"); kind != snapshotKey && kind != updateKey {
		return k, kind, nil
	}
	k.group = r.String("group")
	k.TopicID = r.UUID("topic id")
	k.Number = r.Int32("partition")
	return k, kind, r.End()
}

func parseValue(b []byte, kind int16) (v value, err error) {
	r := wire.NewReader("share state value", b, decodeError)
	r.Flexible = true
	if r.Int16("version") != 0 {
		r.Fail("version", "only 0 is supported")
	}
	v.snapshot = r.Int32("snapshot epoch")
	if kind == snapshotKey {
		v.state = r.Int32("state epoch")
	}
	v.leader, v.start = r.Int32("leader epoch"), r.Int64("start offset")
	if v.start < noStart || v.start >= endless {
		r.Fail("start offset", fmt.Sprint(v.start))
	}
	if kind == snapshotKey {
		v.created, v.written = r.Int64("creation time"), r.Int64("write time")
	}
	for range r.Count("batches", 20) {
		s := span{first: r.Int64("first offset"), last: r.Int64("last offset")}
		s.state = state(r.Int8("state"))
		s.count = r.Int16("delivery count")
		if s.first < 0 || s.last < s.first || s.last >= endless || s.state < available || s.state > archived || s.count < 0 {
			r.Fail("batch", fmt.Sprintf("offsets %d to %d, state %d, count %d", s.first, s.last, s.state, s.count))
		}
		r.Tags(nil)
		v.batches = append(v.batches, s)
	}
	r.Tags(nil)
	return v, r.End()
}

// StateRecord is a record of Topic.
type StateRecord struct {
	Group     string
	Partition Partition
	// Snapshot is true if the record replaces the earlier state, and false if it is merged into that.
	Snapshot bool
	// Start is the first offset that is not finished, or -1.
	Start  int64
	Ranges []StateRange
}

// StateRange is the state of the offsets from First to Last, inclusive.
type StateRange struct {
	First, Last int64
	// State is "available", "acquired", "acknowledged", "archiving" or "archived".
	State      string
	Deliveries int
}

// ParseRecord decodes a record of Topic. For a nil value, Start is -1 and there are no Ranges. known is false
// for a type of record that a newer broker wrote.
func ParseRecord(key, value []byte) (r StateRecord, known bool, err error) {
	k, kind, err := parseKey(key)
	r = StateRecord{Group: k.group, Partition: k.Partition, Snapshot: kind == snapshotKey, Start: noStart}
	known = kind == snapshotKey || kind == updateKey
	if err != nil || !known || value == nil {
		return r, known, err
	}
	v, err := parseValue(value, kind)
	if err != nil {
		return r, known, err
	}
	r.Start = v.start
	for _, s := range v.batches {
		name := [...]string{available: "available", acquired: "acquired", acknowledged: "acknowledged", archiving: "archiving", archived: "archived"}[s.state]
		r.Ranges = append(r.Ranges, StateRange{First: s.first, Last: s.last, State: name, Deliveries: int(s.count)})
	}
	return r, known, nil
}
