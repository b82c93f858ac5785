package interop

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A LongLink is a TCP proxy on loopback that delays all bytes in both directions. It does not limit their rate.
type LongLink struct {
	Addr   string
	target atomic.Value // a string
	delay  atomic.Int64 // in one direction
	filter atomic.Pointer[func([]byte) bool]
	lose   atomic.Pointer[func([]byte) bool]
}

// StartLongLink listens until the test ends. See BrokerOptions.Link.
func StartLongLink(t testing.TB) *LongLink {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { socket.Close() })
	l := &LongLink{Addr: socket.Addr().String()}
	l.To("")
	go func() {
		for near, err := socket.Accept(); err == nil; near, err = socket.Accept() {
			go l.serve(near)
		}
	}()
	return l
}

// To sets the address that new connections lead to.
func (l *LongLink) To(address string) { l.target.Store(address) }

// SetRoundTrip changes the delay, also for open connections. It is 0 at first.
func (l *LongLink) SetRoundTrip(d time.Duration) { l.delay.Store(int64(d / 2)) }

// Filter makes new connections call `pass` with each Kafka request, without its length. The request waits until
// that call returns. If the result is false, the connection is closed instead.
func (l *LongLink) Filter(pass func(request []byte) bool) { l.filter.Store(&pass) }

// LoseAnswers makes new connections call `from` with each Kafka request, as Filter does. Once the result is true, that
// connection passes only requests.
func (l *LongLink) LoseAnswers(from func(request []byte) bool) { l.lose.Store(&from) }

// mutedConn discards what is written to it while `muted` is set.
type mutedConn struct {
	net.Conn
	muted atomic.Bool
}

func (c *mutedConn) Write(p []byte) (int, error) {
	if c.muted.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// filteredConn reads whole requests, and shows each to a filter first.
type filteredConn struct {
	net.Conn
	pass   func([]byte) bool
	unread bytes.Buffer
}

func (c *filteredConn) Read(p []byte) (int, error) {
	if c.unread.Len() == 0 {
		_, err := io.CopyN(&c.unread, c.Conn, 4)
		if err == nil {
			_, err = io.CopyN(&c.unread, c.Conn, int64(binary.BigEndian.Uint32(c.unread.Bytes())))
		}
		if err != nil || !c.pass(c.unread.Bytes()[4:]) {
			return 0, io.EOF
		}
	}
	return c.unread.Read(p)
}

func (l *LongLink) serve(near net.Conn) {
	time.Sleep(2 * time.Duration(l.delay.Load())) // TCP's handshake
	far, err := net.Dial("tcp", l.target.Load().(string))
	if err != nil {
		near.Close()
		return
	}
	if pass := l.filter.Load(); pass != nil {
		near = &filteredConn{Conn: near, pass: *pass}
	}
	if from := l.lose.Load(); from != nil {
		conn := &mutedConn{Conn: near}
		near = &filteredConn{Conn: conn, pass: func(request []byte) bool {
			if (*from)(request) {
				conn.muted.Store(true)
			}
			return true
		}}
	}
	go l.pass(near, far)
	l.pass(far, near)
}

type chunk struct {
	buffer *[64 << 10]byte
	size   int
	due    time.Time
}

var buffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// pass copies one direction, with up to 256 MiB on the way.
func (l *LongLink) pass(from, to net.Conn) {
	chunks := make(chan chunk, 4096)
	go func() {
		defer to.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			if _, err := to.Write(c.buffer[:c.size]); err != nil {
				from.Close()
			}
			buffers.Put(c.buffer)
		}
	}()
	defer close(chunks)
	for {
		buffer := buffers.Get().(*[64 << 10]byte)
		n, err := from.Read(buffer[:])
		if err != nil {
			return
		}
		chunks <- chunk{buffer, n, time.Now().Add(time.Duration(l.delay.Load()))}
	}
}
