package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/seglog/seglog"
)

// ErrNotLoopback says that a listener needs Options.AllowUnauthenticatedNetwork.
var ErrNotLoopback = errors.New("the server has no passwords or TLS, so it listens only on loopback")

// ListenerOptions are the settings of one listener.
type ListenerOptions struct {
	// Advertise is the host:port that this listener's clients are sent to after their
	// first request. Default: the local address of the client's connection, which is right
	// unless a port mapping or proxy lies between. An empty host or port 0 takes that part
	// from the default.
	Advertise string
}

// Check reports whether ServeListener would take the options.
func (o ListenerOptions) Check() error {
	_, err := o.advertised()
	return err
}

func (o ListenerOptions) advertised() (address, error) {
	if o.Advertise == "" {
		return address{}, nil
	}
	a, ok := parseAddress(o.Advertise)
	if !ok || net.ParseIP(a.host).IsUnspecified() {
		return a, &seglog.OptionError{Field: "Advertise", Value: strconv.Quote(o.Advertise), Want: "a host:port that clients can connect to"}
	}
	return a, nil
}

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
	advertised, err := opts.advertised()
	if err != nil {
		return err
	}
	if tcp, ok := l.Addr().(*net.TCPAddr); ok && !tcp.IP.IsLoopback() && !s.opts.AllowUnauthenticatedNetwork {
		return fmt.Errorf("serve on %s: %w", tcp, ErrNotLoopback)
	}
	defer context.AfterFunc(s.running, closeListener)()
	for {
		socket, err := s.accept(l)
		if err != nil {
			return err
		}
		if c := newConn(s, socket, advertised); s.begin(c) {
			go c.serve()
		} else {
			c.abort()
		}
	}
}

// accept outlasts a shortage of descriptors.
func (s *Server) accept(l net.Listener) (net.Conn, error) {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, time.Second) {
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
		s.log.Error("cannot accept a connection", "cause", err)
		sleep(s.running, pause)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
