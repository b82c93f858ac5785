package vfs

import "errors"

// IsNoSpace reports whether err means that the disk is full or that the user's quota is exhausted.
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

// MarkNoSpace wraps a disk-full or quota error so that it matches ErrNoSpace. It returns other errors
// unchanged. Every FS implementation applies it to the errors of calls that may need space.
func MarkNoSpace(err error) error {
	if err != nil && IsNoSpace(err) && !errors.Is(err, ErrNoSpace) {
		return noSpaceError{err}
	}
	return err
}

type noSpaceError struct{ error }

func (e noSpaceError) Unwrap() error { return e.error }

func (noSpaceError) Is(target error) bool { return target == ErrNoSpace }
