package vfs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/windows"
)

// busyPatience is the total of the pauses in whileBusy.
const busyPatience = 2 * time.Second

// whileBusy repeats a call that Windows refuses because someone has the file open. Virus
// scanners, indexers and readers do that for moments. Windows often reports it as
// "access denied", so a missing permission takes the whole wait too.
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
