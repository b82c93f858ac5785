package consumergroup

import (
	"bytes"
	"maps"
	"slices"
	"time"
)

// The key types of the __consumer_offsets records that store a consumer group.
const (
	groupKey       = 3
	memberKey      = 5
	targetEpochKey = 6
	targetKey      = 7
	currentKey     = 8
	patternKey     = 16
)

// Record is a record of __consumer_offsets, without the group's name.
type Record struct {
	KeyType int16
	Name    string // a member id, a pattern, or empty
	Value   []byte // nil removes the key
}

// Records returns the records that store the current change. The tombstones of removed members come
// first, so that a partition never has two owners while the log is replayed. Each member's tombstones
// are in the order that a broker requires.
func (g *Group) Records(now time.Time) (records []Record) {
	for id, old := range g.edited {
		if old != nil && g.Members[id] == nil {
			records = append(records, Record{currentKey, id, nil}, Record{targetKey, id, nil}, Record{memberKey, id, nil})
		}
	}
	if g.Epoch != g.before.Epoch {
		records = append(records, Record{groupKey, "", epochValue(g.Epoch)})
	}
	for id, old := range g.edited {
		if m := g.Members[id]; m != nil {
			records = m.diff(records, old)
		}
	}
	if g.assignments != g.before.assignments || len(g.Members) == 0 {
		records = g.diffPatterns(records, now)
	}
	if g.TargetEpoch != g.before.TargetEpoch {
		records = append(records, Record{targetEpochKey, "", epochValue(g.TargetEpoch)})
	}
	return records
}

func (g *Group) diffPatterns(records []Record, now time.Time) []Record {
	for pattern := range g.before.patterns {
		if _, ok := g.patterns[pattern]; !ok {
			records = append(records, Record{patternKey, pattern, nil})
		}
	}
	for pattern, topics := range g.patterns {
		if before, ok := g.before.patterns[pattern]; !ok || !slices.Equal(before, topics) {
			records = append(records, Record{patternKey, pattern, patternValue(topics, now)})
		}
	}
	return records
}

// diff appends a record for each part of m that differs from `old`, which may be nil.
func (m *Member) diff(records []Record, old *Member) []Record {
	if value := m.memberValue(); old == nil || !bytes.Equal(value, old.memberValue()) {
		records = append(records, Record{memberKey, m.ID, value})
	}
	if old == nil || !maps.Equal(m.Target, old.Target) {
		records = append(records, Record{targetKey, m.ID, m.targetValue()})
	}
	if old == nil || m.Epoch != old.Epoch || m.PreviousEpoch != old.PreviousEpoch || m.State != old.State ||
		!maps.Equal(m.Assigned, old.Assigned) || !maps.Equal(m.Revoking, old.Revoking) {
		records = append(records, Record{currentKey, m.ID, m.currentValue()})
	}
	return records
}
