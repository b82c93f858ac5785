package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
)

var (
	// ErrNotFound means that a File has no record at an offset, or none at or after a time.
	ErrNotFound = errors.New("no such record in the segment")
	// ErrReadOnly means that the segment was opened for reading.
	ErrReadOnly = errors.New("segment is read-only")
	// ErrNotActive means that a Segment is sealed, or was opened without Activate or Recover.
	ErrNotActive = errors.New("segment is not active: call Activate before writing")
	// ErrNotAcquired means that a Segment was read while its files were closed.
	ErrNotAcquired = errors.New("segment is not acquired: call Acquire before reading")
	// ErrOrder means that the offsets of a Set do not continue those of the segment.
	ErrOrder = errors.New("offsets are out of order")
	// ErrRetired is returned by Acquire if the segment was closed, removed or replaced. The caller
	// should look the segment up again in the log's current segment list.
	ErrRetired = errors.New("segment is retired")
	// ErrOffsetOverflow means that the last offset of a batch does not fit the 32-bit relative offsets
	// of the indexes.
	ErrOffsetOverflow = errors.New("offset does not fit the segment")
	// ErrFull means that an append would grow the file past MaxBytes, or that an index of a File is full.
	ErrFull = errors.New("segment is full")
	// ErrCorrupt is matched by every CorruptionError.
	ErrCorrupt = errors.New("log is corrupt")
	// ErrOverlap means that a segment has offsets of the next one.
	ErrOverlap = errors.New("segments overlap")
	// ErrAppendNotUndone means that an append failed and its bytes could not be removed from the file.
	// Nothing may be written to the segment until the segment has been recovered.
	ErrAppendNotUndone = errors.New("failed append could not be undone")
	// ErrSyncFailed is matched by the error of a failed fsync of the log file. Every later sync of that
	// file returns the same error without a retry, because the kernel may have dropped the pages that
	// it could not write, and would report the next fsync as successful.
	ErrSyncFailed = errors.New("a sync of the log failed")
)

// syncError matches ErrSyncFailed and keeps the message of its cause.
type syncError struct{ error }

func (e syncError) Unwrap() []error { return []error{ErrSyncFailed, e.error} }

// CorruptionError describes corrupt bytes in a file. With errors.Is, it matches both ErrCorrupt and the
// error in its field Err.
type CorruptionError struct {
	File       string // file name, without its directory
	BaseOffset int64  // base offset of the segment
	Position   int64  // where the damage starts in File, in bytes
	Length     int64  // number of unusable bytes, or 0 if unknown
	// FirstOffset and LastOffset bound the affected records according to the damaged header; -1 if
	// unknown.
	FirstOffset, LastOffset int64
	Err                     error // what is wrong
}

func (e *CorruptionError) Error() string {
	msg := fmt.Sprintf("%s: position %d", e.File, e.Position)
	cause := e.Err.Error()
	if e.FirstOffset >= 0 {
		at := fmt.Sprintf("offset %d", e.FirstOffset)
		msg += ", " + at
		cause = strings.TrimPrefix(cause, at+": ") // the cause may repeat the offset
	}
	return msg + ": " + cause
}

// Unwrap makes errors.Is match ErrCorrupt and the cause.
func (e *CorruptionError) Unwrap() []error { return []error{ErrCorrupt, e.Err} }

// ExistsError reports that the log file for a new segment already exists. The file must belong to a
// segment that the caller does not know about. ExistsError matches fs.ErrExist.
type ExistsError struct {
	Path string
}

func (e *ExistsError) Error() string { return e.Path + ": there is a segment already" }

// Unwrap returns fs.ErrExist.
func (e *ExistsError) Unwrap() error { return fs.ErrExist }

func (s *Segment) corrupt(pos, length int64, first, last int64, err error) error {
	return &CorruptionError{
		File: s.Name(), BaseOffset: s.base, Position: pos, Length: length,
		FirstOffset: first, LastOffset: last, Err: err,
	}
}

// CutShort converts an unexpected end of file, which means that the file was truncated externally,
// into a *CorruptionError. It returns other errors unchanged. The segment must be acquired.
func (s *Segment) CutShort(err error) error {
	if !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, io.EOF) || s.open.log == nil {
		return err
	}
	fi, serr := s.open.log.Stat()
	if serr != nil {
		return err
	}
	return s.corrupt(fi.Size(), max(0, s.size.Load()-fi.Size()), -1, -1, err)
}
