package brokermeta

import (
	"bytes"
	"fmt"

	"github.com/seglog/seglog/internal/base/wire"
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
	d := newReader(value)
	frame, kind, version := d.Uvarint("frame version"), d.Uvarint("type"), d.Uvarint("version")
	switch {
	case d.Err != nil:
		return d.Err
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
	return d.Err
}

func (m *Metadata) apply(kind, version uint32, d *wire.Reader) {
	switch kind {
	case registerBrokerRecord:
		m.Nodes[d.Int32("broker id")] = true
	case topicRecord:
		name := string(d.Bytes("name", 2))
		t := &Topic{Name: name, ID: d.UUID("topic id"), Partitions: map[int32]*Partition{}, Settings: map[string]string{}}
		m.Topics[name], m.byID[t.ID] = t, t
	case removeTopicRecord:
		if t := m.byID[d.UUID("topic id")]; t != nil {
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
		d.Take("broker id and epoch", 4+8)
		m.NextProducerID = d.Int64("next producer id")
	}
}

func (m *Metadata) addPartition(version uint32, d *wire.Reader) {
	n, t := d.Int32("partition"), m.byID[d.UUID("topic id")]
	p := &Partition{Replicas: array(d, "replicas", d.Int32)}
	array(d, "in-sync replicas", d.Int32)
	array(d, "removing replicas", d.Int32)
	array(d, "adding replicas", d.Int32)
	d.Int32("leader")
	p.LeaderEpoch = d.Int32("leader epoch")
	d.Int32("partition epoch")
	if version >= 1 {
		p.Directories = directoriesIn(d)
	}
	if t != nil {
		t.Partitions[n] = p
	}
}

func (m *Metadata) changePartition(d *wire.Reader) {
	const leaderTag, replicasTag, directoriesTag = 1, 2, 8
	const sameLeader = -2
	n, t := d.Int32("partition"), m.byID[d.UUID("topic id")]
	if t == nil || t.Partitions[n] == nil {
		return
	}
	p := t.Partitions[n]
	d.Tags(func(tag uint32, b []byte) {
		field := newReader(b)
		switch tag {
		case leaderTag:
			if field.Int32("leader") != sameLeader {
				p.LeaderEpoch++
			}
		case replicasTag:
			if replicas := array(field, "replicas", field.Int32); replicas != nil {
				p.Replicas = replicas
			}
		case directoriesTag:
			if directories := directoriesIn(field); directories != nil {
				p.Directories = directories
			}
		}
		d.Err = field.Err // d has no error yet, and this one ends its loop
	})
}

func directoriesIn(d *wire.Reader) []checkpoint.UUID {
	return array(d, "directories", func(field string) checkpoint.UUID { return d.UUID(field) })
}

func (m *Metadata) configure(d *wire.Reader) {
	resource := d.Int8("resource type")
	name := string(d.Bytes("resource name", 2))
	key := string(d.Bytes("name", 2))
	value := d.Nullable("value")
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
	if value != nil {
		settings[key] = *value
	} else {
		delete(settings, key)
	}
}
