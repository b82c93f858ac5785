package vfs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/windows"
)

// busyPatience is the total time that whileBusy sleeps between retries before it gives up.
const busyPatience = 2 * time.Second

// whileBusy retries a call that Windows refuses because another program has the file open. Virus
// scanners, indexers and log readers keep files open briefly. Windows often reports this conflict as
// "access denied", so a real permission error is also retried for all of busyPatience.
func whileBusy(call func() error) error {
	for waited := time.Duration(0); ; {
		err := call()
		if !isBusy(err) {
			return err
		}
		if waited >= busyPatience {
			return fmt.Errorf("%w (another program has it open, or you lack the permission)", err)
		}
		pause := time.Millisecond + rand.N(min(waited, 10*time.Millisecond)+1) // jitter, to avoid lockstep with a poller
		time.Sleep(pause)
		waited += pause
	}
}

func isBusy(err error) bool {
	return errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED) ||
		errors.Is(err, windows.ERROR_DELETE_PENDING) || refusedWhileMapped(err)
}
