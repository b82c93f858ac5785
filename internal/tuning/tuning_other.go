//go:build !linux

package tuning

import "net"

// Process does nothing on this system.
func Process() {}

// ForSyncs does nothing on this system.
func ForSyncs() {}

// Listener returns l on this system.
func Listener(l *net.TCPListener) net.Listener { return l }
