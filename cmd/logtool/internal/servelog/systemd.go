package servelog

import (
	"net"
	"os"
)

// NotifyReady notifies systemd that clients can connect, if a unit of Type=notify has started this
// process. See sd_notify(3).
func NotifyReady() error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	socket, err := net.Dial("unixgram", path)
	if err != nil {
		return err
	}
	defer socket.Close()
	_, err = socket.Write([]byte("READY=1"))
	return err
}
