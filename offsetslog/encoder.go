package offsetslog

import (
	"slices"
	"strconv"
	"sync"

	"github.com/seglog/seglog"
)

// encoder holds the records of one append in a single buffer, until they have been applied to the
// in-memory state.
type encoder struct {
	buf     []byte
	ends    []int // end position in buf of each record's key and value; -1 for a null value
	records []seglog.Record
	headers map[int][]seglog.Header // by the number of the record; few have any
	seen    []int                   // the numbers of the records that get seenHeaders
}

var encoders = sync.Pool{New: func() any { return new(encoder) }}

func newEncoder() *encoder { return encoders.Get().(*encoder) }

// free returns the encoder to the pool. A large encoder is left to the garbage collector instead.
func (e *encoder) free() {
	const keep = 64 << 10
	if cap(e.buf) > keep || cap(e.ends) > keep/8 {
		return
	}
	clear(e.records)
	clear(e.headers)
	e.seen = e.seen[:0]
	e.buf, e.ends, e.records = e.buf[:0], e.ends[:0], e.records[:0]
	encoders.Put(e)
}

func (e *encoder) len() int { return len(e.ends) / 2 }

// offset adds the record of a committed offset.
func (e *encoder) offset(group string, tp TopicPartition, c Committed) {
	if c.RewoundFrom > 0 {
		e.header(seglog.Header{Key: rewoundHeader, Value: strconv.AppendInt(nil, c.RewoundFrom, 10)})
	}
	if c.Revision != "" {
		e.header(seglog.Header{Key: revisionHeader, Value: []byte(c.Revision)})
	}
	e.buf = Key{Type: OffsetKey, Group: group, TopicPartition: tp}.Append(e.buf)
	e.ends = append(e.ends, len(e.buf))
	e.buf = c.AppendValue(e.buf)
	e.ends = append(e.ends, len(e.buf))
}

// header adds a header to the next record.
func (e *encoder) header(h seglog.Header) {
	if e.headers == nil {
		e.headers = map[int][]seglog.Header{}
	}
	e.headers[e.len()] = append(e.headers[e.len()], h)
}

// group adds the record of a group's metadata.
func (e *encoder) group(id string, v GroupValue) {
	e.buf = Key{Type: GroupKey, Group: id}.Append(e.buf)
	e.ends = append(e.ends, len(e.buf))
	e.buf = v.AppendValue(e.buf)
	e.ends = append(e.ends, len(e.buf))
}

// record adds a record with the key k and an already encoded value. A nil value adds a tombstone.
func (e *encoder) record(k Key, value []byte) {
	if e.tombstone(k); value != nil {
		e.buf = append(e.buf, value...)
		e.ends[len(e.ends)-1] = len(e.buf)
	}
}

// tombstone adds a tombstone for k.
func (e *encoder) tombstone(k Key) {
	e.buf = k.Append(e.buf)
	e.ends = append(e.ends, len(e.buf), -1)
}

// remove adds the tombstones that remove a committed offset.
func (e *encoder) remove(g *group, tp TopicPartition) {
	if _, ok := g.old[tp]; ok {
		e.tombstone(Key{Type: OffsetKeyV0, Group: g.id, TopicPartition: tp})
	}
	e.tombstone(Key{Type: OffsetKey, Group: g.id, TopicPartition: tp})
}

func (e *encoder) rawTombstone(key string) {
	e.buf = append(e.buf, key...)
	e.ends = append(e.ends, len(e.buf), -1)
}

// build returns the records, which are valid until e.free is called.
func (e *encoder) build(timestamp int64) []seglog.Record {
	e.records = e.records[:0]
	at := 0
	for i := 0; i < len(e.ends); i += 2 {
		r := seglog.Record{Timestamp: timestamp, Key: e.buf[at:e.ends[i]], Headers: e.headers[i/2]}
		at = e.ends[i]
		if end := e.ends[i+1]; end >= 0 {
			r.Value = e.buf[at:end]
			at = end
		}
		e.records = append(e.records, r)
	}
	for _, i := range e.seen {
		if r := &e.records[i]; r.Headers == nil {
			r.Headers = seenHeaders
		} else {
			r.Headers = slices.Concat(seenHeaders, r.Headers) // readers look only at the first header
		}
	}
	return e.records
}
