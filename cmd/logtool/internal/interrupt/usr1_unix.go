//go:build unix

package interrupt

import (
	"os"
	"os/signal"
	"syscall"
)

// NotifyUser sends SIGUSR1 to caught, until signal.Stop.
func NotifyUser(caught chan<- os.Signal) { signal.Notify(caught, syscall.SIGUSR1) }
