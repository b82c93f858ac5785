package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/internal/limit"
)

const (
	sizeBytes   = 4
	headerBytes = 8 // key, version, correlation id
)

// header is what a response needs to know of its request.
type header struct {
	key         kmsg.Key
	version     int16
	correlation uint32
	fault       Fault
	arrival     time.Time // set only for an Observer
}

func (h header) String() string {
	return fmt.Sprintf("%s (key %d) version %d", h.key.Name(), h.key, h.version)
}

// appendResponse begins a response. The caller fills in the size.
func (h header) appendResponse(b []byte, tags bool) []byte {
	b = binary.BigEndian.AppendUint32(append(b, 0, 0, 0, 0), h.correlation)
	if tags {
		b = append(b, 0)
	}
	return b
}

// readHeader refuses what it can before the body arrives, and returns the size of the rest.
func (c *conn) readHeader() (int, error) {
	b, err := c.in.Peek(sizeBytes)
	if err != nil {
		return 0, err
	}
	size := int32(binary.BigEndian.Uint32(b))
	if size < headerBytes || size > c.opts.MaxRequestBytes {
		return 0, badSize(b, c.opts.MaxRequestBytes)
	}
	if size > maxLoginBytes && c.may.Pending() {
		return 0, fmt.Errorf("a request of %d bytes without a login, and this listener wants SASL", size)
	}
	if b, err = c.in.Peek(sizeBytes + headerBytes); err != nil {
		return 0, fmt.Errorf("a request of %d bytes ends in its header: %v", size, err)
	}
	h := header{
		key:         kmsg.Key(binary.BigEndian.Uint16(b[4:])),
		version:     int16(binary.BigEndian.Uint16(b[6:])),
		correlation: binary.BigEndian.Uint32(b[8:]),
	}
	if c.kind.request == nil || h.key != c.header.key || h.version != c.header.version {
		c.kind = kind{request: c.requests[h.key]}
	}
	switch r := c.kind.request; {
	case r == nil:
		return 0, fmt.Errorf("%v is not served", h)
	case !r.serves(h.version) && h.key != kmsg.ApiVersions:
		return 0, fmt.Errorf("%v is not served, only versions %d to %d", h, r.min, r.max)
	}
	c.header = h
	_, err = c.in.Discard(len(b))
	return int(size) - headerBytes, err
}

func badSize(b []byte, limit int32) error {
	switch start := string(b); {
	case strings.HasPrefix(start, "\x16\x03"):
		return errors.New("the client speaks TLS, and this listener is PLAINTEXT")
	case slices.Contains([]string{"GET ", "POST", "PUT ", "HEAD", "PRI "}, start):
		return errors.New("the client speaks HTTP, not Kafka's protocol")
	}
	return fmt.Errorf("a request claims %d bytes, want %d to %d (socket.request.max.bytes)", int32(binary.BigEndian.Uint32(b)), headerBytes, limit)
}

// readClientID returns what follows the client id.
func (c *conn) readClientID(b []byte) ([]byte, error) {
	if len(b) < 2 {
		return nil, errors.New("no client id")
	}
	end := 2 + max(0, int(int16(binary.BigEndian.Uint16(b))))
	if end > len(b) {
		return nil, errors.New("the client id is longer than the request")
	}
	if c.clientID != string(b[2:end]) {
		c.clientID = string(b[2:end])
	}
	return b[end:], nil
}

// buffer is pooled, so that an idle connection holds no memory for requests.
type buffer struct {
	b       []byte
	pool    *sync.Pool
	counted int // how much of b a lease covers
}

// The pools are apart, so that a small request which waits long holds no large buffer.
var smallRequests, largeRequests, responses sync.Pool

const (
	smallRequest = 8 << 10
	maxPooled    = 8 << 20
)

func requestBuffer(size int, lease *limit.Lease) *buffer {
	if size <= smallRequest {
		return borrow(&smallRequests, lease)
	}
	return borrow(&largeRequests, lease)
}

// borrow returns a used buffer or, when memory is short, an empty one.
func borrow(pool *sync.Pool, lease *limit.Lease) *buffer {
	buf, _ := pool.Get().(*buffer)
	if buf == nil || !lease.Borrow(cap(buf.b)) {
		return &buffer{pool: pool}
	}
	buf.counted = cap(buf.b)
	return buf
}

// hold counts what a response has added to the buffer.
func (buf *buffer) hold(lease *limit.Lease) error {
	err := lease.Hold(cap(buf.b) - buf.counted)
	if err == nil {
		buf.counted = cap(buf.b)
	}
	return err
}

func (buf *buffer) free() {
	buf.b = buf.b[:0]
	if cap(buf.b) <= maxPooled {
		buf.pool.Put(buf)
	}
}

// readBody grows the buffer with the bytes that arrive, not with the claim.
func (c *conn) readBody(buf *buffer) error {
	if c.size > c.in.Buffered() {
		if err := c.beginRead(c.opts.Limits.TransferTimeout); err != nil {
			return err
		}
	}
	for len(buf.b) < c.size {
		have := len(buf.b)
		if have == cap(buf.b) {
			more := max(min(c.size-have, have), 4<<10)
			if err := c.lease.Take(c.ctx, more); err != nil {
				return err
			}
			buf.b = append(make([]byte, 0, have+more), buf.b...)
		}
		n, err := io.ReadFull(c.in, buf.b[have:min(c.size, cap(buf.b))])
		buf.b = buf.b[:have+n]
		if err != nil {
			return err
		}
	}
	return nil
}
