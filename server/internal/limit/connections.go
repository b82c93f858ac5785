// Package limit counts what the clients of a server use: connections, memory, bytes per
// second and lines of the log.
package limit

import (
	"fmt"
	"net/netip"
	"sync"
)

// Connections counts connections, in all and by address.
type Connections struct {
	Max, PerAddress int
	// ExemptLocal frees loopback, and sockets without an IP address, from PerAddress.
	ExemptLocal bool

	mu     sync.Mutex
	total  int
	counts map[netip.Addr]int
}

// Add counts a connection, or names the limit that refuses it. overrides replace PerAddress
// and ExemptLocal for single addresses.
func (c *Connections) Add(peer netip.Addr, overrides map[netip.Addr]int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	exempt := c.ExemptLocal && (peer.IsLoopback() || !peer.IsValid())
	most, overridden := overrides[peer.Unmap()]
	switch {
	case c.total >= c.Max:
		return fmt.Errorf("the server has %d connections (max.connections)", c.total)
	case overridden && c.counts[peer] >= most:
		return fmt.Errorf("the address has %d connections (max.connections.per.ip.overrides)", c.counts[peer])
	case !overridden && !exempt && c.counts[peer] >= c.PerAddress:
		return fmt.Errorf("the address has %d connections (max.connections.per.ip)", c.counts[peer])
	case c.counts == nil:
		c.counts = map[netip.Addr]int{}
	}
	c.total++
	c.counts[peer]++
	return nil
}

// Remove undoes Add.
func (c *Connections) Remove(peer netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total--
	if c.counts[peer]--; c.counts[peer] == 0 {
		delete(c.counts, peer)
	}
}
