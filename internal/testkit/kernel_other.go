//go:build !linux

package testkit

import (
	"net"
	"testing"
)

// CongestionControl returns "": only Linux is asked.
func CongestionControl(testing.TB, *net.TCPConn) string { return "" }

// ReceiveBuffer returns zeros: only Linux is asked.
func ReceiveBuffer(testing.TB, *net.TCPConn) (size, lowWater int) { return 0, 0 }
