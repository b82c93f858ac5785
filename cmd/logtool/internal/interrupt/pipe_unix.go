//go:build !windows

package interrupt

import (
	"errors"
	"syscall"
)

// ClosedPipe reports whether a write failed because nobody reads any more.
func ClosedPipe(err error) bool { return errors.Is(err, syscall.EPIPE) }
