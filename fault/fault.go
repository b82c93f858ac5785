// Package fault has the errors that several packages of seglog return. Package seglog
// offers each under the same name.
package fault

import (
	"errors"
	"fmt"
)

// Categories of errors, for errors.Is. Package seglog says when each is returned.
var (
	ErrOffsetOutOfRange = errors.New("offset out of range")
	ErrOption           = errors.New("invalid option")
	ErrNotALog          = errors.New("not a log directory")
	ErrMoved            = errors.New("the log was moved or deleted")
)

// OffsetError is an offset outside of what the log holds. It matches
// ErrOffsetOutOfRange.
type OffsetError struct {
	Offset     int64 // what was asked for
	Start, End int64 // the log holds [Start, End)
}

func (e *OffsetError) Error() string {
	return fmt.Sprintf("offset %d is outside [%d, %d)", e.Offset, e.Start, e.End)
}

// Unwrap returns ErrOffsetOutOfRange.
func (e *OffsetError) Unwrap() error { return ErrOffsetOutOfRange }

// OptionError is an option out of its range. It matches ErrOption.
type OptionError struct {
	Field, Value, Want string
}

func (e *OptionError) Error() string {
	return fmt.Sprintf("option %.300s is %.500s, want %s", e.Field, e.Value, e.Want)
}

// Unwrap returns ErrOption.
func (e *OptionError) Unwrap() error { return ErrOption }
