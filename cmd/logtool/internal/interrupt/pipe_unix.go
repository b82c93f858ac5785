//go:build !windows

package interrupt

import (
	"errors"
	"syscall"
)

// ClosedPipe reports whether a write failed because the reader closed the pipe.
func ClosedPipe(err error) bool { return errors.Is(err, syscall.EPIPE) }
