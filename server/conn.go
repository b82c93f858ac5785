package server

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
	"github.com/seglog/seglog/server/internal/limit"
)

// shutdownGrace is how long a client has to read its last response.
const shutdownGrace = 2 * time.Second

// conn is one client's connection. One goroutine reads and handles its requests in order.
// Only the acknowledgements of produces run beside it: see acks.
type conn struct {
	*Server
	endpoint   *endpoint
	socket     net.Conn
	raw        net.Conn // socket without its TLS
	in         *bufio.Reader
	ctx        context.Context // ends with the connection, or at Shutdown
	cancel     context.CancelFunc
	peerHost   string
	advertised address
	arrived    bool // the client is known to reach the advertised address

	may       *auth.Session
	loginBy   time.Time
	bareLogin bool // after SaslHandshake version 0
	refused   bool // the login failed

	clientID      string
	header        header      // of the request being handled
	kind          kind        // of that request
	size, entries int         // of that request
	lease         limit.Lease // its memory
	kept          limit.Lease // the memory of the fetch session

	acks acks
	// offline has the batches that met a partition under repair. Those in flight behind them get the same
	// retriable error, although they are out of order.
	offline     retries
	fetcher     fetcher
	opensShares bool // it has opened a share session
}

func newConn(s *Server, socket net.Conn, e *endpoint, ip netip.Addr) *conn {
	raw, advertised := socket, e.advertised
	if e.TLS != nil {
		socket = tls.Server(raw, e.TLS)
	}
	local, _ := parseAddress(socket.LocalAddr().String())
	peer, _ := parseAddress(socket.RemoteAddr().String())
	c := &conn{Server: s, endpoint: e, socket: socket, raw: raw, in: bufio.NewReader(socket), peerHost: peer.host}
	c.advertised = address{cmp.Or(advertised.host, local.host), cmp.Or(advertised.port, local.port)}
	c.arrived = c.advertised == local && net.ParseIP(local.host).IsLoopback()
	security := (*auth.Config)(&s.opts.Security)
	if e.Trusted {
		security = &auth.Config{}
	}
	c.may = auth.NewSession(security, ip, e.SASL, c.denied)
	if e.client != nil {
		c.may.ActAs(*e.client)
	}
	c.loginBy = time.Now().Add(s.opts.Limits.LoginTimeout)
	c.lease, c.kept = s.usage.memory.Lease(), s.usage.sessions.Lease()
	c.ctx, c.cancel = context.WithCancel(s.running)
	return c
}

func (c *conn) serve() {
	defer c.end(c)
	defer c.abort()
	defer c.hangUp()
	defer c.endShareSessions()
	defer c.kept.Release()
	defer c.acks.close()
	defer func() {
		if cause := recover(); cause != nil {
			c.log.Error("closing a connection after a panic", "peer", c.socket.RemoteAddr().String(), "reason", cause, "stack", string(debug.Stack()))
		}
	}()
	err := c.handshake()
	for err == nil {
		err = c.next()
	}
	if c.may.Pending() && errors.Is(err, os.ErrDeadlineExceeded) {
		err = errSlowLogin
	}
	c.logClosing(err)
}

// next reads and handles one request. An error closes the connection.
func (c *conn) next() (err error) {
	if err := c.beginRead(c.opts.IdleTimeout); err != nil {
		return err
	}
	if c.bareLogin && c.may.Pending() {
		return c.bareLoginStep()
	}
	c.size, err = c.readHeader()
	if err != nil {
		return err
	}
	if err := c.may.Begin(c.header.key); err != nil {
		return err
	}
	if err := c.awaitQuota(); err != nil {
		return err
	}
	defer c.lease.Release()
	buf := requestBuffer(c.size, &c.lease)
	defer buf.free()
	if err := c.readBody(buf); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) && !c.may.Pending() {
			err = errSlowTransfer
		}
		return fmt.Errorf("%v ends after %d of %d bytes: %v", c.header, len(buf.b), c.size, err)
	}
	c.observeRequest()
	if err = c.dispatch(buf.b); c.entries > manyEntries {
		c.acks.wait() // the lease covers the response, too
	}
	return cmp.Or(err, c.may.Ended())
}

// beginRead gives the client its time to send. A login has one deadline for all its steps.
func (c *conn) beginRead(timeout time.Duration) error {
	if c.may.Pending() {
		c.socket.SetReadDeadline(c.loginBy)
	} else {
		c.socket.SetReadDeadline(time.Now().Add(timeout))
	}
	return c.ctx.Err() // after the deadline, which may have undone interrupt
}

// logClosing keeps the ordinary ends of a connection at the debug level.
func (c *conn) logClosing(reason error) {
	const message = "closing a connection"
	args := []any{"peer", c.socket.RemoteAddr().String(), "reason", reason}
	if user := c.may.User(); user != access.Anonymous {
		args = append(args, "user", user)
	}
	if c.clientID != "" {
		args = append(args, "client", c.clientName())
	}
	var network *net.OpError
	if c.ctx.Err() != nil || reason == io.EOF || reason == errDropped ||
		errors.As(reason, &network) && (network.Op == "read" || !network.Timeout()) {
		c.log.Debug(message, args...)
		return
	}
	if network != nil && !c.may.Pending() { // a response timed out
		args = append(args, "limit", "seglog.transfer.timeout.ms")
	}
	c.warn(&c.usage.closings, message, args...)
}

// interrupt ends the wait for the next request.
func (c *conn) interrupt() {
	c.socket.SetReadDeadline(time.Now())
	c.socket.SetWriteDeadline(time.Now().Add(shutdownGrace))
}

func (c *conn) abort() {
	c.raw.Close() // first, so that a request which stops waiting cannot respond
	c.cancel()
}

// watchPeer ends c.ctx if the client hangs up before stop is called. It is for requests
// that can wait long.
func (c *conn) watchPeer() (stop func()) {
	_ = c.beginRead(c.opts.IdleTimeout) // the caller watches c.ctx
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

var errSlowTransfer = errors.New("the client is too slow (seglog.transfer.timeout.ms)")

var errDropped = errors.New("the response was dropped by Options.Faults")

// beginWrite gives the client its time to read a response.
func (c *conn) beginWrite(h header) error {
	if h.fault.DropResponse {
		return errDropped
	}
	if c.may.Pending() {
		c.socket.SetWriteDeadline(c.loginBy)
	} else {
		c.socket.SetWriteDeadline(time.Now().Add(c.opts.Limits.TransferTimeout))
	}
	if c.ctx.Err() != nil {
		c.interrupt()
	}
	return nil
}

func (c *conn) respond(h header, resp kmsg.Response) error {
	if err := c.beginWrite(h); err != nil {
		return err
	}
	lease := c.usage.memory.Lease()
	defer lease.Release()
	buf := borrow(&responses, &lease)
	defer buf.free()
	// A client reads the error of ApiVersions before it knows the version (KIP-511).
	encoded := appendBody(h.appendResponse(buf.b, resp.IsFlexible() && h.key != kmsg.ApiVersions), resp)
	if encoded == nil {
		return fmt.Errorf("the response to %v has a string that is too long for the protocol", h)
	}
	buf.b = encoded
	binary.BigEndian.PutUint32(buf.b, uint32(len(buf.b)-sizeBytes))
	if err := buf.hold(&lease); err != nil {
		return err
	}
	c.observeResponse(h, len(buf.b))
	_, err := c.socket.Write(buf.b)
	return err
}
