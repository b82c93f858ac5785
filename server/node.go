package server

import (
	"net"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// Node owns a directory and its coordinators. *embedded.Node implements it.
type Node interface {
	Dir() *seglog.Dir
	Groups() *offsetslog.Store
	Transactions() *txn.Coordinator
}

// NewOn is like New for an open embedded.Node. Clients share its groups and transactional ids with the program.
// A Node can have one server at a time. Call Shutdown, which leaves the Node open, before you close the Node.
//
// The Node's options replace opts.Groups and opts.Transactions, so set the limits for clients there. A client cannot
// delete a topic whose log the program has obtained.
func NewOn(node Node, opts Options) (*Server, error) {
	if node == nil {
		return nil, &seglog.OptionError{Field: "node", Value: "nil", Want: "the result of embedded.Open"}
	}
	opts.Groups, opts.Transactions = node.Groups().Options(), node.Transactions().Options()
	return newServer(node.Dir(), node, opts)
}

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (s *Server) Hooks() serverHooks { return serverHooks{s} }

type serverHooks struct{ s *Server }

// AddObserver sets the Observer of a running server, unless it has one.
func (h serverHooks) AddObserver(o Observer) { h.s.observer.CompareAndSwap(nil, &o) }

// ServeTrusted serves one connection with all rights, and returns when that is closed.
func (h serverHooks) ServeTrusted(socket net.Conn) {
	// Its client ignores the address, but the protocol needs one.
	if e, err := (ListenerOptions{Advertise: "localhost:9092", Trusted: true}).endpoint(socket.LocalAddr(), h.s.opts); err != nil {
		h.s.log.Error("cannot serve logtool", "cause", err)
		socket.Close()
	} else if serve := h.s.admit(socket, e); serve != nil {
		serve()
	}
}
