package server

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Observer gets the events from which you can make metrics. The server calls it from many
// goroutines, and clients wait for it.
type Observer interface {
	// Request reports a request that has been read.
	Request(kind kmsg.Key, bytes int)
	// Response reports a response that is ready to be sent, and the time since Request.
	// A produce with acks=0 has none.
	Response(kind kmsg.Key, bytes int, took time.Duration)
	// Refusal reports Kafka's error code for a request, or for a part of one.
	Refusal(code int16)
}

// Connections counts the open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

// Throttled counts the responses to Produce or Fetch that told a client to pause because of a quota,
// and adds up those pauses. ShareFetch counts as Fetch.
func (s *Server) Throttled(kind kmsg.Key) (responses int64, pauses time.Duration) {
	if t := s.throttled.of(kind); t != nil {
		return t.responses.Load(), millis(t.millis.Load())
	}
	return 0, 0
}

type throttled struct{ produce, fetch throttleCount }

type throttleCount struct{ responses, millis atomic.Int64 }

func (t *throttled) of(kind kmsg.Key) *throttleCount {
	switch kind {
	case kmsg.Produce:
		return &t.produce
	case kmsg.Fetch, kmsg.ShareFetch:
		return &t.fetch
	}
	return nil
}

// observeThrottle counts the pause of the present response.
func (c *conn) observeThrottle(millis int32) {
	if millis > 0 {
		t := c.throttled.of(c.header.key)
		t.responses.Add(1)
		t.millis.Add(int64(millis))
	}
}

func (c *conn) observeRequest() {
	if o := c.observer.Load(); o != nil {
		c.header.arrival = time.Now()
		(*o).Request(c.header.key, sizeBytes+headerBytes+c.size)
	}
}

func (s *Server) observeResponse(h header, bytes int) {
	if o := s.observer.Load(); o != nil && !h.arrival.IsZero() {
		(*o).Response(h.key, bytes, time.Since(h.arrival))
	}
}
