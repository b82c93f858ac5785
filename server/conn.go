package server

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shutdownGrace is how long a client has to read its last response.
const shutdownGrace = 2 * time.Second

// conn is one client's connection. One goroutine reads and handles its requests in order.
// Only the acknowledgements of produces run beside it: see acks.
type conn struct {
	*Server
	socket     net.Conn
	in         *bufio.Reader
	ctx        context.Context // ends with the connection, or at Shutdown
	cancel     context.CancelFunc
	peerHost   string
	advertised address
	arrived    bool // the client is known to reach the advertised address

	clientID string
	header   header // of the request being handled

	acks    acks
	fetcher fetcher
}

func newConn(s *Server, socket net.Conn, advertised address) *conn {
	local, _ := parseAddress(socket.LocalAddr().String())
	peer, _ := parseAddress(socket.RemoteAddr().String())
	c := &conn{Server: s, socket: socket, in: bufio.NewReader(socket), peerHost: peer.host}
	c.advertised = address{cmp.Or(advertised.host, local.host), cmp.Or(advertised.port, local.port)}
	c.arrived = c.advertised == local && net.ParseIP(local.host).IsLoopback()
	c.ctx, c.cancel = context.WithCancel(s.running)
	return c
}

func (c *conn) serve() {
	defer c.end(c)
	defer c.abort()
	defer c.acks.close()
	defer func() {
		if cause := recover(); cause != nil {
			c.log.Error("closing a connection after a panic", "peer", c.socket.RemoteAddr().String(), "reason", cause, "stack", string(debug.Stack()))
		}
	}()
	for {
		if err := c.next(); err != nil {
			c.logClosing(err)
			return
		}
	}
}

// next reads and handles one request. An error closes the connection.
func (c *conn) next() error {
	c.socket.SetReadDeadline(time.Now().Add(c.opts.IdleTimeout))
	if err := c.ctx.Err(); err != nil { // after the deadline, which may have undone interrupt
		return err
	}
	size, err := c.readHeader()
	if err != nil {
		return err
	}
	buf := buffers.Get().(*buffer)
	defer buf.free()
	if err := buf.fill(c.in, size); err != nil {
		return fmt.Errorf("%v ends after %d of %d bytes: %v", c.header, len(buf.b), size, err)
	}
	return c.dispatch(buf.b)
}

// logClosing keeps the ordinary ends of a connection at the debug level.
func (c *conn) logClosing(reason error) {
	level := slog.LevelWarn
	var network *net.OpError
	if c.ctx.Err() != nil || reason == io.EOF || reason == errDropped ||
		errors.As(reason, &network) && (network.Op == "read" || !network.Timeout()) {
		level = slog.LevelDebug
	}
	c.log.Log(c.ctx, level, "closing a connection", "peer", c.socket.RemoteAddr().String(), "reason", reason)
}

// interrupt ends the wait for the next request.
func (c *conn) interrupt() {
	c.socket.SetReadDeadline(time.Now())
	c.socket.SetWriteDeadline(time.Now().Add(shutdownGrace))
}

func (c *conn) abort() {
	c.socket.Close() // first, so that a request which stops waiting cannot respond
	c.cancel()
}

// watchPeer ends c.ctx if the client hangs up before stop is called. It is for requests
// that can wait long.
func (c *conn) watchPeer() (stop func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err := c.in.Peek(c.in.Size())
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			c.cancel()
		}
	}()
	return func() {
		c.socket.SetReadDeadline(time.Now())
		<-done
	}
}

var errDropped = errors.New("the response was dropped by Options.Faults")

// beginWrite gives the client its time to read a response.
func (c *conn) beginWrite(h header) error {
	if h.fault.DropResponse {
		return errDropped
	}
	c.socket.SetWriteDeadline(time.Now().Add(c.opts.IdleTimeout))
	if c.ctx.Err() != nil {
		c.interrupt()
	}
	return nil
}

func (c *conn) respond(h header, resp kmsg.Response) error {
	if err := c.beginWrite(h); err != nil {
		return err
	}
	buf := buffers.Get().(*buffer)
	defer buf.free()
	// A client reads the error of ApiVersions before it knows the version (KIP-511).
	buf.b = resp.AppendTo(h.appendResponse(buf.b, resp.IsFlexible() && h.key != kmsg.ApiVersions))
	binary.BigEndian.PutUint32(buf.b, uint32(len(buf.b)-sizeBytes))
	_, err := c.socket.Write(buf.b)
	return err
}
