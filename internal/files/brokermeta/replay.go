package brokermeta

import (
	"bytes"
	"fmt"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/record"
)

// The types of metadata records that matter here. Others are skipped.
const (
	registerBrokerRecord   = 0
	topicRecord            = 2
	partitionRecord        = 3
	configRecord           = 4
	partitionChangeRecord  = 5
	removeTopicRecord      = 9
	producerIDsRecord      = 15
	beginTransactionRecord = 23
	endTransactionRecord   = 24
	abortTransactionRecord = 25
)

// replay builds Metadata from records.
type replay struct {
	*Metadata
	it     record.Iterator
	footer bool  // the last control record ended a snapshot
	damage error // the damage found after the last valid batch, if any

	// The records of a metadata transaction are applied only when the transaction ends.
	inTransaction bool
	pending       [][]byte
}

func newReplay() *replay {
	return &replay{Metadata: &Metadata{
		NodeID: checkpoint.NoNodeID, Topics: map[string]*Topic{}, Nodes: map[int32]bool{}, Groups: map[string]map[string]string{},
		byID: map[checkpoint.UUID]*Topic{}, brokers: map[string]map[string]string{},
	}}
}

func (r *replay) record(value []byte) error {
	d := &decoder{rest: value}
	frame, kind, version := d.uvarint(), d.uvarint(), d.uvarint()
	switch {
	case d.err != nil:
		return d.err
	case frame > 1:
		return fmt.Errorf("unknown frame version %d", frame)
	case kind == beginTransactionRecord, kind == abortTransactionRecord:
		r.inTransaction, r.pending = kind == beginTransactionRecord, nil
	case kind == endTransactionRecord:
		pending := r.pending
		r.inTransaction, r.pending = false, nil
		for _, value := range pending {
			if err := r.record(value); err != nil {
				return err
			}
		}
	case r.inTransaction:
		r.pending = append(r.pending, bytes.Clone(value))
	default:
		r.apply(kind, version, d)
	}
	return d.err
}

func (m *Metadata) apply(kind, version uint64, d *decoder) {
	switch kind {
	case registerBrokerRecord:
		m.Nodes[d.int32()] = true
	case topicRecord:
		name, _ := d.text()
		t := &Topic{Name: name, ID: d.uuid(), Partitions: map[int32]*Partition{}, Settings: map[string]string{}}
		m.Topics[name], m.byID[t.ID] = t, t
	case removeTopicRecord:
		if t := m.byID[d.uuid()]; t != nil {
			delete(m.Topics, t.Name)
			delete(m.byID, t.ID)
		}
	case partitionRecord:
		m.addPartition(version, d)
	case partitionChangeRecord:
		m.changePartition(d)
	case configRecord:
		m.configure(d)
	case producerIDsRecord:
		d.take(4 + 8) // skip the broker id and the broker epoch
		m.NextProducerID = d.int64()
	}
}

func (m *Metadata) addPartition(version uint64, d *decoder) {
	n, t := d.int32(), m.byID[d.uuid()]
	p := &Partition{Replicas: array(d, d.int32)}
	for range 3 { // skip the ISR, the removing replicas and the adding replicas
		array(d, d.int32)
	}
	d.int32() // the leader
	p.LeaderEpoch = d.int32()
	d.int32() // the partition epoch
	if version >= 1 {
		p.Directories = array(d, d.uuid)
	}
	if t != nil {
		t.Partitions[n] = p
	}
}

func (m *Metadata) changePartition(d *decoder) {
	const leaderTag, replicasTag, directoriesTag = 1, 2, 8
	const sameLeader = -2
	n, t := d.int32(), m.byID[d.uuid()]
	if t == nil || t.Partitions[n] == nil {
		return
	}
	p := t.Partitions[n]
	d.tagged(func(tag uint64, field *decoder) {
		switch tag {
		case leaderTag:
			if field.int32() != sameLeader {
				p.LeaderEpoch++
			}
		case replicasTag:
			if replicas := array(field, field.int32); replicas != nil {
				p.Replicas = replicas
			}
		case directoriesTag:
			if directories := array(field, field.uuid); directories != nil {
				p.Directories = directories
			}
		}
	})
}

func (m *Metadata) configure(d *decoder) {
	resource := d.uint8()
	name, _ := d.text()
	key, _ := d.text()
	value, set := d.text()
	var settings map[string]string
	switch {
	case resource == topicResource && m.Topics[name] != nil:
		settings = m.Topics[name].Settings
	case resource == brokerResource:
		if m.brokers[name] == nil {
			m.brokers[name] = map[string]string{}
		}
		settings = m.brokers[name]
	case resource == groupResource:
		if m.Groups[name] == nil {
			m.Groups[name] = map[string]string{}
		}
		settings = m.Groups[name]
	default:
		return
	}
	if set {
		settings[key] = value
	} else {
		delete(settings, key)
	}
}
