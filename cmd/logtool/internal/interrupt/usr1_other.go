//go:build !unix

package interrupt

import "os"

// NotifyUser does nothing, because this system has no SIGUSR1.
func NotifyUser(chan<- os.Signal) {}
