package server

import (
	"net"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/internal/auth"
)

// This file serves a program that identifies users itself, such as a web console, and acts with their rights.

// CheckPassword returns nil if the password is that of a user in s.Users, which must not be nil. It takes
// as long for an unknown user. The error is for a log: it tells an unknown user from a wrong password.
func (s Security) CheckPassword(user, password string) error {
	return auth.CheckPassword(s.Users, user, password)
}

// Allows reports whether a client has a right, by the same rules as for a request.
func (s Security) Allows(client access.Client, op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	session := auth.NewSession((*auth.Config)(&s), client.Host, false, nil)
	session.ActAs(client)
	return session.Allows(op, resource, name)
}

// Dial returns a connection within this process, on which the server speaks Kafka's protocol. It needs no
// login, and has the rights and the quota of the given client. The server advertises 127.0.0.1:9092 on it,
// so make every connection of your Kafka client with Dial. After Shutdown the connection is closed.
func (s *Server) Dial(client access.Client) net.Conn {
	theirs, ours := net.Pipe()
	if serve := s.admit(pipe{ours, client.Host}, &endpoint{client: &client}); serve != nil {
		go serve()
	}
	return theirs
}

// pipe is the server's end of a connection from Dial.
type pipe struct {
	net.Conn
	peer netip.Addr
}

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

func (pipe) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(netip.AddrPortFrom(loopback, 9092)) }

func (p pipe) RemoteAddr() net.Addr {
	if !p.peer.IsValid() {
		return p.LocalAddr()
	}
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(p.peer, 0))
}
