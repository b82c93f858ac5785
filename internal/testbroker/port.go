package testbroker

import (
	"net"
	"time"
)

// Socket is a listener with a deadline, such as a *net.TCPListener.
type Socket interface {
	net.Listener
	SetDeadline(time.Time) error
}

// Port lends a socket to one server after another. The socket stays bound in between, so no other
// test can take its port during a restart. The owner of the socket closes it in the end.
type Port struct {
	Socket   Socket
	returned chan struct{} // closed when the last server has closed its listener
}

// Lend returns the listener for the next server, which must close it exactly once. Lend waits until
// the previous server has done so.
func (p *Port) Lend() (net.Listener, error) {
	if p.returned != nil {
		<-p.returned
	}
	if err := p.Socket.SetDeadline(time.Time{}); err != nil {
		return nil, err
	}
	p.returned = make(chan struct{})
	return loan{p.Socket, p.returned}, nil
}

type loan struct {
	Socket
	returned chan struct{}
}

// Close ends a waiting Accept, and leaves the socket open.
func (l loan) Close() error {
	defer close(l.returned)
	return l.SetDeadline(time.Now())
}
