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
	ErrNoRecord         = errors.New("no record at this offset")
	ErrAborted          = errors.New("the record belongs to an aborted transaction")
	ErrTransactionOpen  = errors.New("the record belongs to a transaction that is still open")
	ErrTruncated        = errors.New("log was truncated below the read position")
	ErrRecreated        = fmt.Errorf("%w: the partition was deleted and created again", ErrOffsetOutOfRange)
	ErrTombstoneExpired = errors.New("compaction has removed a tombstone before it was read")
	ErrInvalidRevision  = errors.New("the text is no revision")
	ErrStartLowered     = fmt.Errorf("%w: the log has records again that were deleted before the reader began", ErrOffsetOutOfRange)
	ErrErased           = errors.New("records were erased after they were read")
	ErrOption           = errors.New("invalid option")
	ErrNotALog          = errors.New("not a log directory")
	ErrMoved            = errors.New("the log was moved or deleted")
	ErrNeedsStore       = errors.New("the remote store is needed")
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

// NeedsStoreError is a log whose offloaded segments were needed without its remote store. It matches
// ErrNeedsStore.
type NeedsStoreError struct {
	Path  string // the log's directory
	Store string // the URL that the store had when the last segment was tiered
}

func (e *NeedsStoreError) Error() string {
	return fmt.Sprintf("%s has segments that are only in the remote store %.300q; pass that store as Remote.Store, or to logtool with --remote", e.Path, e.Store)
}

// Unwrap returns ErrNeedsStore.
func (e *NeedsStoreError) Unwrap() error { return ErrNeedsStore }

// GapError reports that an offset lies inside the log but has no record. It matches ErrNoRecord.
type GapError struct {
	Offset int64 // the requested offset
	Next   int64 // the next offset that has a record, or the log end
}

func (e *GapError) Error() string {
	return fmt.Sprintf("no record at offset %d, the next is at %d", e.Offset, e.Next)
}

// Unwrap returns ErrNoRecord.
func (e *GapError) Unwrap() error { return ErrNoRecord }

// ErrCompactedAndCut takes the place of ErrTombstoneExpired if a log has lost the end of its compacted part. It matches
// ErrTruncated.
var ErrCompactedAndCut error = compactedAndCut{}

type compactedAndCut struct{}

func (compactedAndCut) Unwrap() error { return ErrTruncated }
func (compactedAndCut) Error() string {
	return "the log was truncated after a compaction, and has lost records that had replaced earlier ones of their keys"
}

// IsMissed reports whether a reader must read again because of what compaction has removed.
func IsMissed(err error) bool {
	return errors.Is(err, ErrTombstoneExpired) || errors.Is(err, ErrCompactedAndCut)
}

// TruncationError ends an iteration if a truncation removed records that the iteration had already
// read. It matches ErrTruncated.
type TruncationError struct {
	Offset int64 // the next offset that the iteration would have read
	// TruncatedTo is the lowest offset that was removed. Discard the records that you have read at or
	// above this offset, and resume reading at it.
	TruncatedTo int64
	End         int64 // the current log end; later appends may have moved it above TruncatedTo
}

func (e *TruncationError) Error() string {
	return fmt.Sprintf("%v: truncated to offset %d, the read position was %d, the log now ends at %d", ErrTruncated, e.TruncatedTo, e.Offset, e.End)
}

// Unwrap returns ErrTruncated.
func (e *TruncationError) Unwrap() error { return ErrTruncated }

// ErrCommitted is seglog.ErrCommitted.
var ErrCommitted = errors.New("below the high watermark")
