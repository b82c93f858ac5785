package vfs

import "errors"

// IsNoSpace reports whether err says that the disk, or the user's quota of it,
// is full.
func IsNoSpace(err error) bool {
	for _, e := range noSpace {
		if errors.Is(err, e) {
			return true
		}
	}
	return errors.Is(err, ErrNoSpace)
}

// ErrNoSpace matches the errors of a full disk or quota on every system.
var ErrNoSpace = errors.New("no space")

// MarkNoSpace makes the error of a full disk match ErrNoSpace, and returns others as they
// are. Every FS passes the errors of the calls that may need space through it.
func MarkNoSpace(err error) error {
	if err != nil && IsNoSpace(err) && !errors.Is(err, ErrNoSpace) {
		return noSpaceError{err}
	}
	return err
}

type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() error { return e.error }

func (noSpaceError) Is(target error) bool { return target == ErrNoSpace }
