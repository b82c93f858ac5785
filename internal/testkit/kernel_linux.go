package testkit

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// CongestionControl returns the name of the connection's congestion control.
func CongestionControl(tb testing.TB, c *net.TCPConn) string {
	file, err := c.File()
	require.NoError(tb, err)
	defer file.Close()
	name, err := unix.GetsockoptString(int(file.Fd()), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
	require.NoError(tb, err)
	return strings.TrimRight(name, "\x00")
}

// ReceiveBuffer returns the size of the connection's receive buffer and its SO_RCVLOWAT, which is
// the number of buffered bytes needed to wake a reader.
func ReceiveBuffer(tb testing.TB, c *net.TCPConn) (size, lowWater int) {
	file, err := c.File()
	require.NoError(tb, err)
	defer file.Close()
	size, err = unix.GetsockoptInt(int(file.Fd()), unix.SOL_SOCKET, unix.SO_RCVBUF)
	require.NoError(tb, err)
	lowWater, err = unix.GetsockoptInt(int(file.Fd()), unix.SOL_SOCKET, unix.SO_RCVLOWAT)
	require.NoError(tb, err)
	return size, lowWater
}
