//go:build !linux

package mappedtest

import "errors"

// LimitAddressSpace works only on Linux.
func LimitAddressSpace(uint64) error { return errors.ErrUnsupported }

// AddMappings works only on Linux.
func AddMappings(int) error { return errors.ErrUnsupported }

// Evict works only on Linux.
func Evict(string, uintptr, uintptr) error { return errors.ErrUnsupported }
