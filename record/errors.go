package record

import (
	"errors"
	"strconv"
)

// Sentinel errors, for use with errors.Is. An error caused by a particular batch is an *Error, which
// identifies the batch and the faulty field.
var (
	// ErrShort means that the input ends before the batch does. At the end of a log, this indicates an
	// unfinished write.
	ErrShort = errors.New("incomplete batch")

	// ErrCorrupt means that the bytes are not what was written: a size no batch
	// can have, an unknown magic, a checksum that does not match.
	ErrCorrupt = errors.New("corrupt batch")

	// ErrInvalid means that the bytes are as written but break the rules of the
	// format, or that a Builder was asked to break them.
	ErrInvalid = errors.New("invalid record")

	// ErrUnsupported means a codec or format this package does not know or that
	// the batch's magic does not allow.
	ErrUnsupported = errors.New("unsupported format")

	// ErrTooLarge means that the decompressed size of a batch would exceed
	// DecodeOptions.MaxDecompressed, or that its encoded size would not fit in 31 bits.
	ErrTooLarge = errors.New("batch too large")

	// ErrEmpty means that Build was called on a Builder that has no records.
	ErrEmpty = errors.New("no records")
)

// Error describes a fault in a batch. It unwraps to both Kind and Err.
type Error struct {
	Kind       error  // one of the sentinels of this package
	BaseOffset int64  // as stored in the batch, so it may be wrong if the batch is damaged
	Record     int    // the record in question, counted from 0, or -1 for the batch
	Field      string // the field in question, such as "crc" or "key length"
	Detail     string // what was found there
	Err        error  // the cause, or nil
}

// Error describes the failure in one line that starts with the batch's offset.
func (e *Error) Error() string {
	b := append(make([]byte, 0, 96), "offset "...)
	b = strconv.AppendInt(b, e.BaseOffset, 10)
	if e.Record >= 0 {
		b = append(b, ": record "...)
		b = strconv.AppendInt(b, int64(e.Record), 10)
	}
	b = append(b, ": "...)
	b = append(b, e.Field...)
	if e.Detail != "" {
		b = append(b, ' ')
		b = append(b, e.Detail...)
	}
	if e.Err != nil {
		b = append(b, ": "...)
		b = append(b, e.Err.Error()...)
	}
	return string(b)
}

// Unwrap returns the kind and, if there is one, the cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}
