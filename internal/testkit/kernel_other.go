//go:build !linux

package testkit

import (
	"net"
	"testing"
)

// CongestionControl returns "", because it is implemented only for Linux.
func CongestionControl(testing.TB, *net.TCPConn) string { return "" }

// ReceiveBuffer returns zeros, because it is implemented only for Linux.
func ReceiveBuffer(testing.TB, *net.TCPConn) (size, lowWater int) { return 0, 0 }
