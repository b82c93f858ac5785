package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/base/wire"
)

// encoder writes the responses to produces and fetches, in the classic or the flexible encoding. kmsg writes all others.
type encoder struct {
	b        wire.Writer
	flexible bool
}

// appendBody appends a response without its header.
func appendBody(b []byte, resp kmsg.Response) []byte {
	produced, ok := resp.(*kmsg.ProduceResponse)
	if !ok || !produced.IsFlexible() {
		return resp.AppendTo(b)
	}
	e := encoder{b: b, flexible: true}
	e.produced(produced)
	return e.b
}

// produced writes the flexible versions, for which kmsg uses reflection on each partition.
// It leaves out the tags, which name other brokers.
func (e *encoder) produced(r *kmsg.ProduceResponse) {
	e.length(len(r.Topics))
	for i := range r.Topics {
		t := &r.Topics[i]
		e.nameOrID(t.Topic, t.TopicID, r.Version >= 13)
		e.length(len(t.Partitions))
		for j := range t.Partitions {
			e.producedTo(&t.Partitions[j])
		}
		e.tags()
	}
	e.int32(r.ThrottleMillis)
	e.tags()
}

func (e *encoder) producedTo(p *kmsg.ProduceResponseTopicPartition) {
	e.int32(p.Partition)
	e.int16(p.ErrorCode)
	e.int64(p.BaseOffset)
	e.int64(p.LogAppendTime)
	e.int64(p.LogStartOffset)
	e.length(len(p.ErrorRecords))
	for i := range p.ErrorRecords {
		e.int32(p.ErrorRecords[i].RelativeOffset)
		e.nullableString(p.ErrorRecords[i].ErrorMessage)
		e.tags()
	}
	e.nullableString(p.ErrorMessage)
	e.tags()
}

func (e *encoder) int16(v int16) { e.b = e.b.Int16(v) }
func (e *encoder) int32(v int32) { e.b = e.b.Int32(v) }
func (e *encoder) int64(v int64) { e.b = e.b.Int64(v) }

// length writes the length of an array or of bytes. -1 is null.
func (e *encoder) length(n int) {
	if e.flexible {
		e.b = e.b.Length(n)
	} else {
		e.int32(int32(n))
	}
}

func (e *encoder) nullableString(s *string) {
	n := -1
	if s != nil {
		n = len(*s)
	}
	if e.flexible {
		e.length(n)
	} else {
		e.int16(int16(n))
	}
	e.b = append(e.b, orEmpty(s)...)
}

func (e *encoder) nameOrID(name string, id [16]byte, byID bool) {
	if byID {
		e.b = e.b.UUID(id)
	} else {
		e.nullableString(&name)
	}
}

func (e *encoder) tags() {
	if e.flexible {
		e.b = e.b.NoTags()
	}
}
