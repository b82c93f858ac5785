package tuning

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// largeProduce is the largest request that Kafka's producers send by default.
const largeProduce = 1 << 20

// Listener tunes the connections of a loopback listener, and returns any other listener unchanged. The
// connections use Reno congestion control, because loopback has no congestion and, where BBR is the
// default, BBR's timers take up to a third of the time of a fetch. The connections also start with a
// receive buffer that can hold a large produce request.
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
	// Enlarge the receive buffer by raising SO_RCVLOWAT briefly: the kernel grows the buffer to fit
	// that value, and does not shrink it when the value is reset. Setting SO_RCVBUF instead would
	// disable automatic growth, and most machines cap SO_RCVBUF near 200 KiB.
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
