package testbroker

import (
	"fmt"
	"net"
	"time"
)

// socket is a listener with a deadline, such as a *net.TCPListener.
type socket interface {
	net.Listener
	SetDeadline(time.Time) error
}

// Port lends a socket to one server after another. The socket stays bound in between, so no other
// test can take its port during a restart.
type Port struct {
	address  *net.TCPAddr
	listen   func(*net.TCPAddr) (net.Listener, error)
	socket   socket        // nil while the port is closed
	returned chan struct{} // closed when the last server has closed its listener
}

// NewPort takes over a TCP listener. After Close, Open calls listen for another one on the same address.
func NewPort(l net.Listener, listen func(*net.TCPAddr) (net.Listener, error)) *Port {
	return &Port{address: l.Addr().(*net.TCPAddr), listen: listen, socket: l.(socket)}
}

// Addr returns the host:port. Only this method may be called from any goroutine.
func (p *Port) Addr() string { return p.address.String() }

// Close makes the system refuse connections, as it does when a broker is down.
func (p *Port) Close() {
	if p.socket != nil {
		p.socket.Close()
		p.socket = nil
	}
}

// Open binds the address again, if the port is closed.
func (p *Port) Open() error {
	if p.socket != nil {
		return nil
	}
	l, err := p.listen(p.address)
	if err != nil {
		return fmt.Errorf("the broker cannot get its port back: %w", err)
	}
	p.socket = l.(socket)
	return nil
}

// Lend returns the listener of an open port for the next server, which must close it exactly once.
// Lend waits until the previous server has done so.
func (p *Port) Lend() (net.Listener, error) {
	if p.returned != nil {
		<-p.returned
	}
	if err := p.socket.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	p.returned = make(chan struct{})
	return loan{p.socket, p.returned}, nil
}

type loan struct {
	socket
	returned chan struct{}
}

// Close ends a waiting Accept, and leaves the socket open.
func (l loan) Close() error {
	defer close(l.returned)
	return l.SetDeadline(time.Now())
}
