package tuning

import (
	"net"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// slack is how late the kernel may end a sleep. Go's monitor thread sleeps 20 µs at a time
	// while a request is handled, and these wake-ups take a seventh of a server's CPU time.
	slack = time.Millisecond
	// syncProcs is a GOMAXPROCS that leaves two Ps free during the 16 fsyncs that one produce can
	// start.
	syncProcs = 18
	// largeProduce is the largest request that Kafka's producers send by default.
	largeProduce = 1 << 20
	// restarted is in the environment after the restart.
	restarted = "SEGLOG_RESTARTED"
)

// Process restarts the program in place with timer slack. Only a restart gives the slack to the
// threads that Go has started already. Call it first in main.
//
// It returns after the restart, if that fails, or if the user has set GOMAXPROCS: with few
// processors the slack would delay syncs.
func Process() {
	if os.Getenv(restarted) != "" || os.Getenv("GOMAXPROCS") != "" {
		return
	}
	program, ok := self()
	runtime.LockOSThread() // the slack belongs to a thread
	defer runtime.UnlockOSThread()
	if ok && unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0) == nil {
		// First, because Go reads the first of two entries, and there may be an empty one.
		_ = syscall.Exec(program, os.Args, append([]string{restarted + "=1"}, os.Environ()...))
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) // 0 restores it
	}
}

// ForSyncs raises GOMAXPROCS in a restarted process. A goroutine in fsync keeps its P until Go's
// monitor thread (sysmon) takes it away, and the next fsync would wait for that. Without fsyncs the
// extra Ps only cost wake-ups.
func ForSyncs() {
	if os.Getenv(restarted) != "" && runtime.GOMAXPROCS(0) < syncProcs {
		runtime.GOMAXPROCS(syncProcs)
	}
}

// self returns the program's file. It fails if a loader such as ld.so runs the program.
func self() (string, bool) {
	program, err := exec.LookPath(os.Args[0])
	if err != nil {
		return "", false
	}
	named, _ := os.Stat(program)
	running, _ := os.Stat("/proc/self/exe")
	return program, os.SameFile(named, running) // false if one is nil
}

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
