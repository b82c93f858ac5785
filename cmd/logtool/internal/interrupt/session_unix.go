//go:build !windows

package interrupt

import "syscall"

// NewSession calls setsid, so that a signal to the parent's process group does not reach this process.
// It does nothing if the process leads a group already.
func NewSession() error {
	if syscall.Getpgrp() == syscall.Getpid() {
		return nil
	}
	_, err := syscall.Setsid()
	return err
}
