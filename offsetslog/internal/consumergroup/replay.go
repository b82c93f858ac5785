package consumergroup

import (
	"bytes"
	"time"

	"github.com/seglog/seglog/internal/base/wire"
)

// Replay applies a stored record. After compaction, records can come in any order. A member is added
// even if its record cannot be decoded, so that the member's session can expire, which removes the
// member's records from the log.
func (g *Group) Replay(record Record, fault wire.Fault) error {
	if record.Value == nil {
		g.replayRemoval(record)
		return nil
	}
	r := newReader(record.Value, fault)
	if r.Int16("version") != 0 {
		r.Fail("version", "only 0 is supported")
	}
	switch record.KeyType {
	case groupKey:
		g.Epoch = max(g.Epoch, r.Int32("epoch"))
	case targetEpochKey:
		g.TargetEpoch = max(g.TargetEpoch, r.Int32("assignment epoch"))
	case patternKey:
		g.patterns[record.Name] = r.topics()
	case memberKey:
		r.member(g.Edit(record.Name))
	case targetKey:
		g.Edit(record.Name).Target = r.set(0)
	case currentKey:
		m := g.Edit(record.Name)
		m.Epoch, m.PreviousEpoch, m.State = r.Int32("member epoch"), r.Int32("previous epoch"), State(r.byte("state"))
		m.Assigned, m.Revoking = r.set(max(m.Epoch, 0)), r.set(max(m.Epoch, 0))
	}
	return r.Err
}

// replayRemoval applies a tombstone. It ignores a tombstone for a member's target or current
// assignment, because a tombstone for the member itself always follows.
func (g *Group) replayRemoval(record Record) {
	switch record.KeyType {
	case groupKey:
		g.Epoch = 0
	case targetEpochKey:
		g.TargetEpoch = 0
	case memberKey:
		delete(g.Members, record.Name)
	case patternKey:
		delete(g.patterns, record.Name)
	}
}

type reader struct {
	wire.Reader
	fault wire.Fault
}

func newReader(b []byte, fault wire.Fault) *reader {
	r := &reader{wire.NewReader("consumer group value", b, fault), fault}
	r.Flexible = true
	return r
}

func (r *reader) member(m *Member) {
	m.InstanceID, m.Rack = r.nullable("instance id"), r.nullable("rack")
	m.ClientID, m.ClientHost = r.String("client id"), r.String("client host")
	m.Topics, m.Pattern = r.topics(), r.nullable("pattern")
	m.RebalanceTimeout, m.Assignor = r.millis("rebalance timeout"), r.nullable("assignor")
	m.Classic = nil
	r.tagZero(func(r *reader) {
		if r.byte("classic member") != notNull {
			return
		}
		m.Classic = &Classic{SessionTimeout: r.millis("session timeout")}
		for range r.Count("protocols", 3) {
			m.Classic.Protocols = append(m.Classic.Protocols, Protocol{r.String("protocol"), bytes.Clone(r.Bytes("metadata", 4))})
			r.Tags(nil)
		}
	})
}

// set reads a set of partitions with their assignment epochs. Older brokers store no assignment
// epochs; every partition then gets the epoch in the argument `since`.
func (r *reader) set(since int32) Set {
	s := Set{}
	for range r.Count("topics", 18) {
		var id [16]byte
		copy(id[:], r.Take("topic id", len(id)))
		partitions := make([]Partition, r.Count("partitions", 4))
		for i := range partitions {
			partitions[i] = Partition{id, r.Int32("partition")}
			s[partitions[i]] = since
		}
		r.tagZero(func(r *reader) {
			if r.Length("assignment epochs", 4) == len(partitions) {
				for _, p := range partitions {
					s[p] = r.Int32("assignment epoch")
				}
			}
		})
	}
	return s
}

func (r *reader) tagZero(read func(*reader)) {
	r.Tags(func(tag uint32, b []byte) {
		if tag == 0 {
			field := newReader(b, r.fault)
			read(field)
			r.Err = field.Err
		}
	})
}

func (r *reader) topics() (names []string) {
	for range r.Count("topics", 1) {
		names = append(names, r.String("topic"))
	}
	return union(names)
}

func (r *reader) nullable(field string) string { return string(r.Bytes(field, 2)) }

func (r *reader) millis(field string) time.Duration {
	return time.Duration(r.Int32(field)) * time.Millisecond
}

func (r *reader) byte(field string) byte {
	if b := r.Take(field, 1); b != nil {
		return b[0]
	}
	return 0
}
