//go:build !linux

package tuning

import "net"

// Process does nothing on this system.
func Process() {}

// ForSyncs does nothing on this system.
func ForSyncs() {}

// Listener does nothing on this system.
func Listener(*net.TCPListener) {}
