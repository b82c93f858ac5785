package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// dialer opens connections, and remembers the last failure, because franz-go may report another error
// in its place.
type dialer struct {
	open     DialFunc // nil for TCP
	tls      *tls.Config
	timeout  time.Duration
	throttle *Throttle

	mu      sync.Mutex
	reached map[string]bool
	failure *dialFailure
	refused []string              // the addresses that a Survey has found down
	conns   map[string][]net.Conn // by address; nil without Options.Patience
}

type dialFailure struct {
	address   string
	cause     error
	err       error // the cause without the address
	handshake bool  // the error is from the TLS handshake
	reached   bool  // an earlier connection to this address succeeded
}

func (f *dialFailure) Error() string { return f.err.Error() }
func (f *dialFailure) Unwrap() error { return f.cause }

func (d *dialer) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	if d.refuses(address) {
		err = &net.OpError{Op: "dial", Net: network, Err: errors.New("the broker is down")}
		return nil, &dialFailure{address: address, cause: err, err: err}
	} else if d.open != nil {
		conn, err = d.open(ctx, address)
	} else {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
	}
	socket := conn
	if err == nil {
		conn = d.throttle.wrap(conn)
	}
	handshake := err == nil && d.tls != nil
	if handshake {
		config := d.tls.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
		secure := tls.Client(conn, config)
		if err = secure.HandshakeContext(ctx); err != nil {
			conn.Close()
		}
		conn = secure
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		d.reached[address], d.failure = true, nil
		if d.conns != nil {
			d.conns[address] = append(d.conns[address], socket)
		}
		return conn, nil
	}
	d.failure = &dialFailure{address, err, err, handshake, d.reached[address]}
	if op := (*net.OpError)(nil); !handshake && errors.As(err, &op) {
		d.failure.err = op.Err
	}
	return nil, d.failure
}

// refuse closes the connections to the addresses, and makes new ones fail at once.
func (d *dialer) refuse(addresses []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refused = addresses
	for _, address := range addresses {
		for _, conn := range d.conns[address] {
			conn.Close()
		}
		delete(d.conns, address)
	}
}

func (d *dialer) refuses(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Contains(d.refused, address)
}

// lastFailure returns the failure of the last dial, or nil, and forgets it.
func (d *dialer) lastFailure() *dialFailure {
	d.mu.Lock()
	defer d.mu.Unlock()
	failure := d.failure
	d.failure = nil
	return failure
}
