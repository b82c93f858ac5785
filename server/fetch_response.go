package server

import (
	"encoding/binary"
	"net"

	"github.com/seglog/seglog/internal/vfs"
)

// fetchResponse is not encoded by kmsg, which wants all records in memory: here they go from
// the file to the socket.
type fetchResponse struct {
	code      int16
	sessionID int32
	throttle  int32 // milliseconds
	parts     []fetchPartition
}

// isNews reports whether the response has to name the partition.
func (p *fetchPartition) isNews() bool {
	return p.code != 0 || p.size() > 0 || p.diverged != nil || p.bounds != p.told
}

func (c *conn) sendFetch(r fetchResponse, copied []byte) error {
	if err := c.beginWrite(c.header); err != nil {
		return err
	}
	buf := borrow(&responses, &c.lease)
	defer buf.free()
	e := fetchEncoder{version: c.header.version, copied: copied, committed: c.fetcher.req.IsolationLevel == 1}
	e.flexible = c.fetcher.req.IsFlexible()
	e.b = c.header.appendResponse(buf.b, e.flexible)
	e.response(r)
	buf.b = e.b
	if err := buf.hold(&c.lease); err != nil {
		return err
	}
	binary.BigEndian.PutUint32(e.b, uint32(len(e.b)-sizeBytes+e.spliced))
	c.observeResponse(c.header, len(e.b)+e.spliced)
	sent := 0
	for i := range r.parts {
		p := &r.parts[i]
		if p.section.Len() == 0 {
			continue
		}
		if _, err := vfs.WriteSection(c.socket, e.b[sent:p.splice], p.section); err != nil {
			return &net.OpError{Op: "write", Net: "tcp", Err: err}
		}
		sent = p.splice
	}
	if sent == len(e.b) {
		return nil
	}
	_, err := c.socket.Write(e.b[sent:])
	return err
}

type fetchEncoder struct {
	encoder
	version   int16
	committed bool
	copied    []byte
	spliced   int // bytes that are in sections, not in b
}

func (e *fetchEncoder) response(r fetchResponse) {
	e.int32(r.throttle)
	if e.version >= 7 {
		e.int16(r.code)
		e.int32(r.sessionID)
	}
	topics := 0
	eachTopic(r.parts, func([]fetchPartition, int) { topics++ })
	e.length(topics)
	eachTopic(r.parts, e.topic)
	e.tags()
}

// eachTopic calls do for each run of partitions of one topic that has news.
func eachTopic(parts []fetchPartition, do func(run []fetchPartition, news int)) {
	for len(parts) > 0 {
		n, news := 0, 0
		for ; n < len(parts) && parts[n].fetchTopic == parts[0].fetchTopic; n++ {
			if parts[n].isNews() {
				news++
			}
		}
		if news > 0 {
			do(parts[:n], news)
		}
		parts = parts[n:]
	}
}

func (e *fetchEncoder) topic(run []fetchPartition, news int) {
	e.nameOrID(run[0].name, run[0].id, e.version >= 13)
	e.length(news)
	for i := range run {
		if run[i].isNews() {
			e.partition(&run[i])
		}
	}
	e.tags()
}

func (e *fetchEncoder) partition(p *fetchPartition) {
	e.int32(p.partition)
	e.int16(p.code)
	e.int64(p.high)
	e.int64(p.stable)
	if e.version >= 5 {
		e.int64(p.start)
	}
	if e.committed {
		e.length(len(p.aborted))
	} else {
		e.length(-1)
	}
	for _, t := range p.aborted {
		e.int64(t.ProducerID)
		e.int64(t.FirstOffset)
		e.tags()
	}
	if e.version >= 11 {
		e.int32(-1) // no preferred replica
	}
	e.length(p.size()) // never null: librdkafka and sarama take that for a broken response
	e.b = append(e.b, e.copied[p.from:p.to]...)
	p.splice = len(e.b)
	e.spliced += p.section.Len()
	if p.diverged == nil {
		e.tags()
		return
	}
	e.b = e.b.Tags(1).Tag(0, 13) // the diverging epoch
	e.int32(p.diverged.Epoch)
	e.int64(p.diverged.EndOffset)
	e.tags()
}
