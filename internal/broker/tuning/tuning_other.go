//go:build !linux

package tuning

import "net"

// Listener returns l on this system.
func Listener(l *net.TCPListener) net.Listener { return l }
