package tuning

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// largeProduce is the largest request that Kafka's producers send by default.
const largeProduce = 1 << 20

// Listener tunes the connections of a loopback listener. They get the congestion control Reno:
// loopback has no congestion, and where BBR is the default, its timers take up to a third of a
// fetch. They also start with a receive buffer that holds a large produce.
func Listener(l *net.TCPListener) net.Listener {
	if !l.Addr().(*net.TCPAddr).IP.IsLoopback() {
		return l
	}
	control(l, func(fd int) { _ = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") })
	return loopback{l}
}

type loopback struct{ *net.TCPListener }

func (l loopback) Accept() (net.Conn, error) {
	c, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	// The kernel enlarges the buffer to fit a low-water mark, and leaves it so. SO_RCVBUF
	// would stop it from enlarging the buffer later, and most machines cap that near 200 KiB.
	control(c, func(fd int) {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, largeProduce)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1)
	})
	return c, nil
}

func control(socket syscall.Conn, set func(fd int)) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { set(int(fd)) })
	}
}
