// Package limit counts what the clients of a server use: connections, memory, bytes per
// second and lines of the log.
package limit

import (
	"fmt"
	"net/netip"
	"sync"
)

// ConnectionLimits are the limits at the time of one Add.
type ConnectionLimits struct {
	Max, PerAddress int
	// ExemptLocal frees loopback, and sockets without an IP address, from PerAddress.
	ExemptLocal bool
	// Overrides replace PerAddress and ExemptLocal for single addresses.
	Overrides map[netip.Addr]int
}

// Connections counts connections, in all and by address.
type Connections struct {
	mu     sync.Mutex
	total  int
	counts map[netip.Addr]int
}

// Add counts a connection, or names the limit that refuses it.
func (c *Connections) Add(peer netip.Addr, limits ConnectionLimits) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	exempt := limits.ExemptLocal && (peer.IsLoopback() || !peer.IsValid())
	most, overridden := limits.Overrides[peer.Unmap()]
	switch {
	case c.total >= limits.Max:
		return fmt.Errorf("the server has %d connections (max.connections)", c.total)
	case overridden && c.counts[peer] >= most:
		return fmt.Errorf("the address has %d connections (max.connections.per.ip.overrides)", c.counts[peer])
	case !overridden && !exempt && c.counts[peer] >= limits.PerAddress:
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
	c.counts[peer]--
	if c.counts[peer] == 0 {
		delete(c.counts, peer)
	}
}
