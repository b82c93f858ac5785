package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/vfs"
)

type address struct {
	host string
	port int32
}

func parseAddress(s string) (address, bool) {
	host, port, _ := net.SplitHostPort(s)
	n, err := strconv.ParseUint(port, 10, 16)
	return address{host, int32(n)}, err == nil && len(host) <= 255
}

func (a address) String() string { return net.JoinHostPort(a.host, strconv.Itoa(int(a.port))) }

// Serve answers the clients of l until Shutdown, and then returns ErrServerClosed. It
// always closes l. Call it once for each listener.
func (s *Server) Serve(l net.Listener) error { return s.ServeListener(l, ListenerOptions{}) }

// ServeListener is Serve with settings for the listener.
func (s *Server) ServeListener(l net.Listener, opts ListenerOptions) error {
	if !s.begin(nil) {
		l.Close()
		return ErrServerClosed
	}
	defer s.end(nil)
	closeListener := sync.OnceFunc(func() { l.Close() })
	defer closeListener()
	e, err := opts.endpoint(l.Addr(), s.opts)
	if err != nil {
		return fmt.Errorf("serve on %s: %w", l.Addr(), err)
	}
	defer context.AfterFunc(s.running, closeListener)()
	defer s.trackCertificates(e.certificates)()
	for {
		socket, err := s.accept(l)
		if err != nil {
			return err
		}
		if serve := s.admit(socket, e); serve != nil {
			go serve()
		}
	}
}

// admit returns the function that serves a connection, or closes it and returns nil.
func (s *Server) admit(socket net.Conn, e *endpoint) (serve func()) {
	peer, _ := netip.ParseAddrPort(socket.RemoteAddr().String())
	if err := s.usage.connections.Add(peer.Addr(), s.tuned.Load().connectionLimits()); err != nil {
		s.warn(&s.usage.closings, "refusing a connection", "peer", socket.RemoteAddr().String(), "reason", err)
		socket.Close()
		return nil
	}
	c := newConn(s, socket, e, peer.Addr())
	if !s.begin(c) {
		c.abort()
		return nil
	}
	return func() {
		defer s.usage.connections.Remove(peer.Addr())
		c.serve()
	}
}

// accept outlasts a shortage of descriptors.
func (s *Server) accept(l net.Listener) (net.Conn, error) {
	backoff := waiting.Backoff{First: 5 * time.Millisecond, Max: time.Second}
	for {
		socket, err := l.Accept()
		var passing interface{ Temporary() bool }
		switch {
		case err == nil:
			return socket, nil
		case s.running.Err() != nil:
			return nil, ErrServerClosed
		case !errors.As(err, &passing) || !passing.Temporary():
			return nil, err
		}
		if vfs.IsShortage(err) {
			vfs.FreeDescriptors()
		}
		s.log.Error("cannot accept a connection", "cause", err)
		_ = waiting.Sleep(s.running, backoff.Next())
	}
}
